//! The rules for scheduled times as JSON: `{"cron": …}`, `{"every": …}`, `{"at": …}`, `{"rrule": …}`, `{"fixed_delay": …}`.
//!
//! `campanile_core` parses patterns, recurrence rules and time zones. Its errors are passed on with their column.

use std::sync::Arc;

use campanile_core::model::definition::Definition;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, DayMatch, DstGap, DstOverlap, parse_timestamp};
use campanile_core::recurrence::rrule::Rule;
use campanile_core::recurrence::spec::{CronSpec, RRuleSpec, Spec as CoreSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::wire::object_reader::{FromJson, Json, ObjectReader};
use crate::wire::time::{DurationText, Rfc3339};

/// A rule for scheduled times. Set exactly one of `cron`, `every`, `at`, `rrule` and `fixed_delay`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Spec {
    /// A cron expression in a time zone.
    Cron(CronFields),
    /// A fixed interval.
    Every(EveryFields),
    /// A single time.
    At(AtFields),
    /// A recurrence rule in a time zone.
    Rule(RuleFields),
    /// A delay after the end of each run.
    FixedDelay(FixedDelayFields),
}

/// A delay after the end of each run. It must be the only spec. The first run is due at once, or at `start_at`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FixedDelayFields {
    /// The time from the end of a scheduled run, with any result and after its retries, to the next one. At least `1s`.
    pub fixed_delay: DurationText,
}

/// A cron expression in a time zone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CronFields {
    /// Five fields (minute, hour, day of month, month, day of week), six fields (seconds first), or a nickname such as
    /// `@daily`.
    #[schema(examples("30 2 * * *"))]
    pub cron: String,
    /// An IANA time zone name.
    #[schema(default = "UTC", examples("Europe/Berlin"))]
    pub time_zone: Option<String>,
    /// If both day fields are restricted: whether `any` or `all` of them must match.
    #[schema(default = "any", pattern = "^(any|all)$")]
    pub day_match: Option<String>,
    /// What happens if daylight saving time skips the local time: `run_after` runs right after the change, `skip` does
    /// not run. Expressions that run at regular intervals, such as `*/10 * * * *`, are not affected.
    #[schema(default = "run_after", pattern = "^(run_after|skip)$")]
    pub dst_gap: Option<String>,
    /// Which occurrence runs if daylight saving time repeats the local time: `first`, `second` or `both`. Expressions that
    /// run at regular intervals are not affected.
    #[schema(default = "first", pattern = "^(first|second|both)$")]
    pub dst_overlap: Option<String>,
}

/// A fixed interval. Restarts, failovers and edits do not move it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EveryFields {
    /// The interval, at least `1s`.
    pub every: DurationText,
    /// A time from which the interval is counted. The default is `start_at`, or else the Unix epoch.
    #[schema(nullable = false)]
    pub anchor: Option<Rfc3339>,
}

/// A single time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AtFields {
    /// The time. A time in the past is rejected, unless the catch-up window includes it.
    pub at: Rfc3339,
}

/// A recurrence rule (RFC 5545) in a time zone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleFields {
    /// The rule. `FREQ` must be `DAILY` or longer.
    #[schema(examples("FREQ=MONTHLY;BYDAY=-1FR"))]
    pub rrule: String,
    /// The local date and time from which the rule is counted (`DTSTART`).
    #[schema(examples("2026-01-30T09:00:00"))]
    pub start: String,
    /// An IANA time zone name.
    #[schema(default = "UTC", examples("Europe/Berlin"))]
    pub time_zone: Option<String>,
    /// What happens if daylight saving time skips the local time: `run_after` runs right after the change, `skip` does
    /// not run.
    #[schema(default = "run_after", pattern = "^(run_after|skip)$")]
    pub dst_gap: Option<String>,
    /// Which occurrence runs if daylight saving time repeats the local time: `first`, `second` or `both`.
    #[schema(default = "first", pattern = "^(first|second|both)$")]
    pub dst_overlap: Option<String>,
}

impl Spec {
    /// Returns a spec for a cron expression in a time zone.
    #[must_use]
    pub fn cron(pattern: &str, time_zone: &str) -> Self {
        Self::Cron(CronFields {
            cron: pattern.to_owned(),
            time_zone: Some(time_zone.to_owned()),
            ..CronFields::default()
        })
    }

    /// Returns a spec for an interval without an anchor.
    #[must_use]
    pub const fn every(every: Span) -> Self {
        Self::Every(EveryFields { every: DurationText(every), anchor: None })
    }

    /// Returns a spec for a delay after the end of each run.
    #[must_use]
    pub const fn fixed_delay(delay: Span) -> Self {
        Self::FixedDelay(FixedDelayFields { fixed_delay: DurationText(delay) })
    }

    /// Returns a spec for a single time.
    #[must_use]
    pub const fn at(at: Timestamp) -> Self {
        Self::At(AtFields { at: Rfc3339(at) })
    }
}

/// The values of `day_match` in JSON.
pub const DAY_MATCHES: [(&str, DayMatch); 2] = [("any", DayMatch::Any), ("all", DayMatch::All)];
const DST_GAPS: [(&str, DstGap); 2] = [("run_after", DstGap::RunAfter), ("skip", DstGap::Skip)];
const DST_OVERLAPS: [(&str, DstOverlap); 3] =
    [("first", DstOverlap::First), ("second", DstOverlap::Second), ("both", DstOverlap::Both)];

/// Returns the name of a value.
pub fn name_of<T: PartialEq>(words: &[(&'static str, T)], meaning: &T) -> &'static str {
    // Every table lists every variant. A round-trip test checks this.
    words.iter().find(|(_, known)| known == meaning).map_or("", |(word, _)| word)
}

impl From<&CoreSpec> for Spec {
    fn from(spec: &CoreSpec) -> Self {
        match spec {
            CoreSpec::Cron(cron) => Self::Cron(CronFields {
                cron: cron.text.to_string(),
                time_zone: Some(cron.time_zone.to_string()),
                day_match: Some(name_of(&DAY_MATCHES, &cron.day_match).into()),
                dst_gap: Some(name_of(&DST_GAPS, &cron.dst_gap).into()),
                dst_overlap: Some(name_of(&DST_OVERLAPS, &cron.dst_overlap).into()),
            }),
            CoreSpec::Every { every, anchor } => {
                Self::Every(EveryFields { every: DurationText(*every), anchor: Some(Rfc3339(*anchor)) })
            }
            CoreSpec::FixedDelay(delay, _) => Self::fixed_delay(*delay),
            CoreSpec::At(at) => Self::At(AtFields { at: Rfc3339(*at) }),
            CoreSpec::RRule(rule) => Self::Rule(RuleFields {
                rrule: rule.rule.to_string(),
                start: rule.start.to_string(),
                time_zone: Some(rule.time_zone.to_string()),
                dst_gap: Some(name_of(&DST_GAPS, &rule.dst_gap).into()),
                dst_overlap: Some(name_of(&DST_OVERLAPS, &rule.dst_overlap).into()),
            }),
        }
    }
}

pub(crate) const ONE_OF: &str = "one of {\"cron\": \"30 2 * * *\"}, {\"every\": \"15m\"}, {\"at\": \"2026-12-01T01:30:00Z\"}, {\"rrule\": …}, {\"fixed_delay\": \"10m\"}";

/// Reads the list `specs` of an object. It can be empty, but not left out. Returns `None` if one of them is
/// wrong.
pub fn read_specs(fields: &mut ObjectReader<'_>) -> Option<Vec<CoreSpec>> {
    const HINT: &str =
        "a list such as [{\"cron\": \"30 2 * * *\"}], or [] for a schedule that runs only when triggered";
    let mut specs: Vec<CoreSpec> = fields.required("specs", "a schedule needs specs", HINT)?;
    // The reader of `start_at` reports a wrong one.
    let start_at = fields.get("start_at").and_then(Value::as_str).and_then(parse_timestamp);
    for (spec, given) in specs.iter_mut().zip(fields.list("specs")) {
        if let (CoreSpec::Every { anchor, .. }, Some(start_at), true) = (spec, start_at, lacks_anchor(given))
        {
            *anchor = start_at;
        }
    }
    Some(specs)
}

fn lacks_anchor(spec: &Value) -> bool {
    !spec["every"].is_null() && spec["anchor"].is_null()
}

/// Returns true if an interval of a definition takes its anchor from `start_at`.
#[must_use]
pub fn is_anchored_by_start(definition: &Value) -> bool {
    !definition["start_at"].is_null()
        && definition["specs"].as_array().into_iter().flatten().any(lacks_anchor)
}

/// Keeps the times of a stored interval that counts from the Unix epoch, for a definition that
/// [is anchored by the same start](is_anchored_by_start). Up to 0.5.0, that is what the same file has stored.
pub fn keep_anchors(stored: &Definition, new: &mut Definition) {
    let Some(start_at) = new.window.start_at.filter(|start| stored.window.start_at == Some(*start)) else {
        return;
    };
    for spec in Arc::make_mut(&mut new.specs) {
        let CoreSpec::Every { every, anchor } = *spec else { continue };
        let unanchored = CoreSpec::Every { every, anchor: Timestamp::EPOCH };
        if anchor == start_at && stored.specs.contains(&unanchored) && !stored.specs.contains(spec) {
            *spec = unanchored;
        }
    }
}

impl FromJson for CoreSpec {
    fn from_json(json: Json<'_>) -> Option<Self> {
        match json.one_of(&["cron", "every", "at", "rrule", "fixed_delay"], ONE_OF)? {
            "cron" => json.object(read_cron),
            "every" => json.object(|fields| {
                let every = fields.read("every");
                let anchor = fields.read("anchor").unwrap_or(Timestamp::EPOCH);
                Some(Self::Every { every: every?, anchor })
            }),
            "at" => json.object(|fields| fields.read("at").map(Self::At)),
            "fixed_delay" => json.object(|fields| Some(Self::FixedDelay(fields.read("fixed_delay")?, Needs))),
            _ => json.object(read_rule),
        }
    }
}

fn read_cron(fields: &mut ObjectReader<'_>) -> Option<CoreSpec> {
    let text = fields.read("cron");
    let time_zone = read_zone(fields);
    let spec = CronSpec {
        day_match: fields.enum_value("day_match", &DAY_MATCHES).unwrap_or_default(),
        dst_gap: fields.enum_value("dst_gap", &DST_GAPS).unwrap_or_default(),
        dst_overlap: fields.enum_value("dst_overlap", &DST_OVERLAPS).unwrap_or_default(),
        text: text?,
        time_zone: time_zone?,
    };
    let parsed = Cron::parse(&spec).map_err(|wrong| fields.add_pattern_error("cron", wrong));
    parsed.ok().map(|_| CoreSpec::Cron(Box::new(spec)))
}

fn read_rule(fields: &mut ObjectReader<'_>) -> Option<CoreSpec> {
    let rule = fields.read("rrule");
    let start =
        fields.required("start", "a recurrence rule needs a start", "such as \"2026-01-30T09:00:00\"");
    let time_zone = read_zone(fields);
    let spec = RRuleSpec {
        dst_gap: fields.enum_value("dst_gap", &DST_GAPS).unwrap_or_default(),
        dst_overlap: fields.enum_value("dst_overlap", &DST_OVERLAPS).unwrap_or_default(),
        rule: rule?,
        start: start?,
        time_zone: time_zone?,
    };
    let parsed = Rule::parse(&spec).map_err(|wrong| fields.add_pattern_error("rrule", wrong));
    parsed.ok().map(|_| CoreSpec::RRule(Box::new(spec)))
}

/// Returns the field `time_zone`, or UTC if it is left out.
fn read_zone(fields: &mut ObjectReader<'_>) -> Option<Box<str>> {
    if fields.get("time_zone").is_none() { Some("UTC".into()) } else { fields.read("time_zone") }
}
