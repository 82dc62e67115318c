//! Times and durations as text: RFC 3339 with `Z`, and `1h30m`.
//!
//! `campanile_core` parses them. This module adds serde and the OpenAPI schemas.

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// Parses a time in RFC 3339 with any UTC offset.
#[must_use]
pub fn parse(text: &str) -> Option<Timestamp> {
    cron::parse_timestamp(text)
}

/// A time. It is written in RFC 3339 with `Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rfc3339(pub Timestamp);

impl Rfc3339 {
    /// Returns `None` for [`Timestamp::NEVER`] too, since JSON has only `null` for both.
    #[must_use]
    pub fn known(instant: Option<Timestamp>) -> Option<Self> {
        instant.filter(|at| *at != Timestamp::NEVER).map(Self)
    }
}

impl std::fmt::Display for Rfc3339 {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // A range that begins in the year 9999 can end after it, and RFC 3339 has four digits for the year.
        const LAST: Timestamp = Timestamp::from_millis(253_402_300_799_999);
        out.write_str(&cron::timestamp_text(self.0.min(LAST)))
    }
}

impl Serialize for Rfc3339 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Rfc3339 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse(&text)
            .map(Self)
            .ok_or_else(|| serde::de::Error::custom(format!("{text:?} is not an RFC 3339 time")))
    }
}

impl PartialSchema for Rfc3339 {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(SchemaType::new(Type::String))
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime)))
            .description(Some("A time in RFC 3339. Responses use `Z`."))
            .examples([serde_json::json!("2026-12-01T01:30:00Z")])
            .build()
            .into()
    }
}

impl ToSchema for Rfc3339 {}

/// A duration, such as `1h30m`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DurationText(pub Span);

impl std::fmt::Display for DurationText {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(out)
    }
}

impl Serialize for DurationText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for DurationText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map(Self).map_err(|_| serde::de::Error::custom(format!("{text:?} is not a duration")))
    }
}

impl PartialSchema for DurationText {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(SchemaType::new(Type::String))
            .description(Some(
                "A duration: whole numbers with the units `d`, `h`, `m`, `s` and `ms`, largest first, each at most once.",
            ))
            .min_length(Some(2))
            .pattern(Some("^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$"))
            .examples([serde_json::json!("1h30m")])
            .build()
            .into()
    }
}

impl ToSchema for DurationText {}
