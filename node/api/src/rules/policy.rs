//! The rules for scheduling and delivery as JSON. [`super::defaults`] has the values of fields that are left out.

use campanile_core::model::definition::{
    AfterCompletion, CatchUp, CatchUpMode, Deadline, Delivery, Jitter, Overlap, RetryOn, RetryPolicy,
};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::spec::name_of;
use crate::wire::object_reader::{FromJson, Json, ObjectReader};
use crate::wire::suggest;
use crate::wire::time::DurationText;

/// What happens to scheduled times that were missed for longer than the failover grace (30 seconds by default).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CatchUpFields {
    /// `all` runs each missed time in order, `latest` runs only the newest one, `none` skips all. The default is
    /// `latest`, or `all` if there is a `window`.
    #[schema(default = "latest", pattern = "^(all|latest|none)$")]
    pub mode: String,
    /// How late a missed time can still run: a duration or `unlimited`. Older times are skipped as `too_late`.
    #[schema(
        default = "unlimited",
        min_length = 2,
        pattern = "^(unlimited|([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?)$"
    )]
    pub window: String,
    /// Applies the rule also to runs that wait for a worker, a node or the previous run. They are skipped when they are older
    /// than the window, or than the failover grace with `none`. With `latest`, a newer run replaces them after that grace. The
    /// default is `true`, unless there is `max_firings` or `overlap: queue_all`, and no window.
    #[serde(default)]
    pub in_queue: bool,
}

/// The rules for retrying failed attempts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetryFields {
    /// The maximum number of attempts, including the first one. With a fixed delay, the default is 5.
    #[schema(default = 20, minimum = 1, maximum = 1000)]
    pub max_attempts: u32,
    /// The maximum delay before the second attempt, `1s` by default. Each delay is random, between zero and its maximum.
    #[schema(nullable = false)]
    pub initial: Option<DurationText>,
    /// The upper limit for all delays. The default is `10m` (`1m` with a fixed delay), or `initial` if that is longer.
    #[schema(nullable = false)]
    pub max: Option<DurationText>,
    /// The factor by which the maximum delay grows with each attempt.
    #[schema(required, nullable = false, default = 2, minimum = 1, maximum = 100)]
    pub factor: Option<u32>,
    /// Ends the firing if the next attempt would not start before the next scheduled time, but not within the first 15
    /// seconds of delays. The default is `true`, unless each run is wanted: with the catch-up mode `all`, `overlap: queue_all` or a
    /// fixed delay.
    #[schema(required, nullable = false, default = true)]
    pub until_next: Option<bool>,
    /// `false` makes each delay its maximum. With `factor: 1`, all delays are then `initial`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, default = true)]
    pub jitter: Option<bool>,
    /// The target decides what is safe to repeat: a command that runs at most once is retried after exit code 75, and a webhook
    /// that has timed out is sent again only for a timer. The default is `true` unless `delivery`, `retry` or `retry_on` is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto: bool,
}

/// Which failed commands are tried again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum RetryOnCodes {
    /// `any`: all exit codes except 0, and all signals.
    Any(AnyCode),
    /// These exit codes.
    Codes(Vec<u8>),
}

/// The word `any`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AnyCode {
    /// Every code.
    Any,
}

impl From<&RetryOn> for RetryOnCodes {
    fn from(retry_on: &RetryOn) -> Self {
        match retry_on {
            RetryOn::Any => Self::Any(AnyCode::Any),
            RetryOn::Codes(codes) => Self::Codes(codes.to_vec()),
        }
    }
}

impl RetryOnCodes {
    /// Returns true if a command that ended with this code is tried again.
    #[must_use]
    pub fn includes(&self, code: u8) -> bool {
        match self {
            Self::Any(AnyCode::Any) => code != 0,
            Self::Codes(codes) => codes.contains(&code),
        }
    }
}

pub(crate) const COMPLETIONS: [(&str, AfterCompletion); 2] =
    [("keep", AfterCompletion::Keep), ("delete", AfterCompletion::Delete)];
const AUTO: &str = "auto";
const MODES: [(&str, CatchUpMode); 3] =
    [("all", CatchUpMode::All), ("latest", CatchUpMode::Latest), ("none", CatchUpMode::None)];
pub(crate) const DELIVERIES: [(&str, Delivery); 2] =
    [("at_least_once", Delivery::AtLeastOnce), ("at_most_once", Delivery::AtMostOnce)];
const UNLIMITED: &str = "unlimited";

/// Returns the name of an `after_completion` value.
#[must_use]
pub fn completion_name(after: AfterCompletion) -> &'static str {
    name_of(&COMPLETIONS, &after)
}

/// Returns the jitter as text: a duration or `auto`.
#[must_use]
pub fn jitter_text(jitter: Jitter) -> String {
    match jitter {
        Jitter::Fixed(max) => max.to_string(),
        Jitter::Auto => AUTO.to_owned(),
    }
}

/// Returns the name of a delivery guarantee.
#[must_use]
pub fn delivery_name(delivery: Delivery) -> &'static str {
    name_of(&DELIVERIES, &delivery)
}

/// Returns the deadline as text: a duration or `unlimited`. `None` is the default.
#[must_use]
pub fn deadline_text(deadline: Deadline) -> Option<String> {
    match deadline {
        Deadline::Unset => None,
        Deadline::After(after) => Some(after.to_string()),
        Deadline::Unlimited => Some(UNLIMITED.to_owned()),
    }
}

impl From<&CatchUp> for CatchUpFields {
    fn from(catch_up: &CatchUp) -> Self {
        Self {
            mode: name_of(&MODES, &catch_up.mode).into(),
            window: catch_up.window.map_or_else(|| UNLIMITED.into(), |window| window.to_string()),
            in_queue: catch_up.in_queue.0,
        }
    }
}

impl From<&RetryPolicy> for RetryFields {
    fn from(retry: &RetryPolicy) -> Self {
        Self {
            max_attempts: retry.max_attempts,
            initial: Some(DurationText(retry.initial)),
            max: Some(DurationText(retry.max)),
            factor: Some(retry.factor),
            until_next: Some(retry.until_next),
            auto: retry.is_auto.0,
            jitter: retry.lacks_jitter.0.then_some(false),
        }
    }
}

impl FromJson for Overlap {
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.enum_value(&Self::ALL.map(|mode| (mode.as_str(), mode)))
    }
}

impl FromJson for Jitter {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let text = json.text()?;
        if text == AUTO {
            return Some(Self::Auto);
        }
        let longest = text.parse().ok();
        if longest.is_none() {
            json.add_error(format!("{text:?} is not a duration"), "a text such as \"30s\", or \"auto\"");
        }
        longest.map(Self::Fixed)
    }
}

/// Reads a catch-up rule. The fields that it leaves out come from `defaults`, but a window alone means each time inside it.
/// If runs `can_wait`, a window limits that wait too.
fn catch_up_or(json: Json<'_>, defaults: CatchUp, can_wait: bool) -> Option<CatchUp> {
    json.object(|fields| {
        let window = fields.read_with("window", span_or_unlimited);
        let usual = if window.is_some() { CatchUpMode::All } else { defaults.mode };
        let mode = fields.enum_value("mode", &MODES).unwrap_or(usual);
        let in_queue = match window {
            Some(Some(_)) => can_wait,
            // Such a rule drops nothing, and without `in_queue` it reaches a one-off time in the past (`CatchUp::reach`).
            Some(None) if mode == CatchUpMode::All => false,
            Some(None) | None => defaults.in_queue.0,
        };
        let in_queue = Since(fields.read("in_queue").unwrap_or(in_queue));
        Some(CatchUp { mode, window: window.unwrap_or(defaults.window), in_queue })
    })
}

/// Reads a retry policy. The fields that it leaves out come from `defaults`.
pub(crate) fn retry_or(json: Json<'_>, defaults: RetryPolicy) -> Option<RetryPolicy> {
    json.object(|fields| {
        let initial = fields.read("initial").unwrap_or(defaults.initial);
        Some(RetryPolicy {
            max_attempts: fields.read("max_attempts").unwrap_or(defaults.max_attempts),
            initial,
            // If only `initial` is set, and it is above the default maximum, the delay stays constant.
            max: fields.read("max").unwrap_or(defaults.max.max(initial)),
            factor: fields.read("factor").unwrap_or(defaults.factor),
            until_next: fields.read("until_next").unwrap_or(defaults.until_next),
            lacks_jitter: Since(fields.read("jitter") == Some(false)),
            is_auto: Since(fields.read("auto").unwrap_or(defaults.is_auto.0)),
        })
    })
}

/// Reads the field `retry_on`. Its default depends on whether the definition `has_retry`.
pub(crate) fn read_retry_on(fields: &mut ObjectReader<'_>, has_workers: bool, has_retry: bool) -> RetryOn {
    const HINT: &str = "\"any\", or a list of exit codes such as [1, 75]";
    let given = fields.read_with("retry_on", |json| match json.value() {
        Value::String(word) if word == "any" => Some(RetryOn::Any),
        Value::Array(codes) => {
            let code = |code: &Value| {
                code.as_u64().and_then(|code| u8::try_from(code).ok()).filter(|code| *code > 0)
            };
            let codes: Option<Vec<u8>> = codes.iter().map(code).collect();
            if codes.is_none() {
                json.add_error("is not a list of exit codes between 1 and 255", HINT);
            }
            codes.map(|codes| RetryOn::Codes(codes.into()))
        }
        _ => {
            json.add_error("is not a valid value", HINT);
            None
        }
    });
    match given {
        // A patch can replace a command by a webhook, and leave this field.
        _ if !has_workers => RetryOn::default(),
        Some(retry_on) => retry_on,
        None if has_retry => RetryOn::Any,
        None => RetryOn::default(),
    }
}

/// Reads the fields `catch_up` and `automatic_backfill`.
pub(crate) fn read_catch_up(fields: &mut ObjectReader<'_>, defaults: CatchUp, can_wait: bool) -> CatchUp {
    let given = fields.read_with("catch_up", |json| catch_up_or(json, defaults, can_wait));
    if fields.read("automatic_backfill") != Some(true) {
        return given.unwrap_or(defaults);
    }
    // This field exists for users of the scheduler that Campanile replaces.
    if given.is_some_and(|given| (given.mode, given.window) != (CatchUpMode::All, None)) {
        fields.add_error(
            "automatic_backfill",
            "means {\"mode\": \"all\", \"window\": \"unlimited\"}, but catch_up has other values",
            "keep one of the two",
        );
    }
    CatchUp::UNLIMITED
}

/// Reads a duration or `unlimited`. Returns `Some(None)` for `unlimited`.
pub(crate) fn span_or_unlimited(json: Json<'_>) -> Option<Option<Span>> {
    let given = json.text()?;
    if given == UNLIMITED {
        return Some(None);
    }
    let span = given.parse().ok();
    if span.is_none() {
        let hint = match suggest::closest_match(given, [UNLIMITED]) {
            Some(word) => format!("did you mean \"{word}\"?"),
            None => "a duration such as \"1h30m\", or \"unlimited\"".into(),
        };
        json.add_error(format!("{given:?} is not a duration"), hint);
    }
    span.map(Some)
}
