//! Timers as JSON: delayed triggers of a schedule.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use campanile_core::machine::command::{SetTimer, TimerChange, When};
use campanile_core::model::reply::TimersChanged;
use campanile_core::model::timer::Timer as CoreTimer;
use campanile_core::model::trace::TraceContext;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::firing::Firing;
use crate::wire::object_reader::{FromJson, Json, ObjectReader, ValidationErrors, read};
use crate::wire::page::{decode_page_token, encode_page_token};
use crate::wire::payload::{JsonBody, Payload, count_values, raw_payload};
use crate::wire::problem::{Code, Problem};
use crate::wire::time::{DurationText, Rfc3339};

pub use campanile_core::model::timer::{MAX_CHANGES, MAX_KEY};

/// The maximum size of a request for several timers, in bytes.
pub const MAX_BATCH_BYTES: usize = 16 << 20;
/// The longest delay: 100 years.
const MAX_DELAY: Span = Span::from_secs(36_525 * 86_400);

/// A timer that waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Timer {
    /// The key, which identifies it within its schedule.
    pub key: String,
    /// When it fires.
    pub at: Rfc3339,
    /// The payload of its firing. `null` means that of the schedule.
    #[serde(default, deserialize_with = "raw_payload")]
    pub payload: Payload,
}

impl From<CoreTimer<'_>> for Timer {
    fn from(CoreTimer { key, at, payload, .. }: CoreTimer<'_>) -> Self {
        Self { key: key.into(), at: Rfc3339(at), payload: Payload(payload.into()) }
    }
}

/// The time and the payload of a timer. Set either `at` or `delay`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
#[non_exhaustive]
pub struct TimerRequest {
    /// When it fires, to the millisecond. A past time means now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Rfc3339>,
    /// How long after the request it fires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<DurationText>,
    /// The payload of its firing. The default is that of the schedule.
    #[schema(required = false)]
    pub payload: Payload,
}

/// A timer in a request for several.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
#[non_exhaustive]
pub struct NewTimer {
    /// The key: any text of 1 to 256 bytes.
    #[schema(min_length = 1, max_length = 256)]
    pub key: String,
    /// The time and the payload.
    #[serde(flatten)]
    pub timer: TimerRequest,
    /// If true, a timer that waits under this key stays as it is.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub if_absent: bool,
    /// The W3C trace context that its firing continues, instead of that in the header. An invalid one is ignored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// Sets and cancels up to 10,000 timers. Each key can occur only once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
#[non_exhaustive]
pub struct TimerBatch {
    /// The timers to set or move.
    #[schema(required = false)]
    pub set: Vec<NewTimer>,
    /// The keys of the timers to cancel. A key without a timer is no error.
    #[schema(required = false)]
    pub cancel: Vec<String>,
}

/// The result of a request for several timers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TimerBatchResult {
    /// The number of new timers.
    pub created: u32,
    /// The number of timers that were replaced.
    pub moved: u32,
    /// The number of timers that stayed because of `if_absent`.
    pub kept: u32,
    /// The number of timers that were cancelled.
    pub cancelled: u32,
    /// The keys that had a timer: those that were moved, kept or cancelled.
    pub existed: Vec<String>,
}

impl TimerBatchResult {
    /// Returns the result of these changes.
    #[must_use]
    pub fn of(changes: &[TimerChange], changed: &TimersChanged) -> Self {
        let mut result = Self::default();
        for (index, TimerChange { key, set }) in changes.iter().enumerate() {
            let existed = changed.existed(index);
            match (set.as_ref().map(|set| set.if_absent), existed) {
                (Some(_), false) => result.created += 1,
                (Some(false), true) => result.moved += 1,
                (Some(true), true) => result.kept += 1,
                (None, _) => result.cancelled += u32::from(existed),
            }
            result.existed.extend(existed.then(|| key.to_string()));
        }
        result
    }
}

/// Explains what became of the timers with one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TimerExplanation {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// The key.
    pub key: String,
    /// What happened last: `waiting`, `fired`, `cancelled`, or `unknown` if the ledger has neither.
    pub verdict: String,
    /// The explanation in plain English.
    pub text: String,
    /// The timer, if one waits.
    pub timer: Option<Timer>,
    /// The last 10 firings with this key, including reruns, newest first.
    pub firings: Vec<Firing>,
}

/// The timers with one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FoundTimers {
    /// One item for each schedule in which the key waits, has fired or was cancelled.
    pub items: Vec<TimerExplanation>,
    /// False if not all schedules were searched.
    pub complete: bool,
}

/// Returns why a text is not a key.
#[must_use]
pub fn key_error(key: &str) -> Option<String> {
    let length = key.len();
    (!(1..=MAX_KEY).contains(&length))
        .then(|| format!("a key has 1 to {MAX_KEY} bytes, and this one has {length}"))
}

/// Reads the body of a request for one timer.
///
/// # Errors
/// `unknown_field` or `invalid_schedule`, with every error.
pub fn read_timer(body: &JsonBody, if_absent: bool) -> Result<SetTimer, Problem> {
    let errors = ValidationErrors::default();
    let timer = Json::new(body, "", &errors).object(|fields| {
        // So that a response can be sent back.
        fields.ignore(&["key"]);
        read_set(fields, if_absent)
    });
    errors.finish(timer)
}

fn read_set(fields: &mut ObjectReader<'_>, if_absent: bool) -> Option<SetTimer> {
    let payload: Payload = fields.read("payload").unwrap_or_default();
    let when = match (fields.get("at"), fields.get("delay")) {
        (Some(_), None) => When::At(fields.read("at")?),
        (None, Some(_)) => When::After(fields.read_in_range("delay", Span::ZERO..=MAX_DELAY)?),
        (at, _) => {
            let detail = if at.is_some() { "cannot be combined with at" } else { "is missing, and so is at" };
            fields.add_error(
                "delay",
                detail,
                "either \"delay\": \"20m\" or \"at\": \"2026-12-01T01:30:00Z\"",
            );
            return None;
        }
    };
    Some(SetTimer { when, payload: payload.0, if_absent, trace: Since(None) })
}

/// The items of a batch as text, so that each payload keeps its bytes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Items<'a> {
    #[serde(borrow)]
    set: Option<Vec<&'a RawValue>>,
    #[serde(borrow)]
    cancel: Option<Vec<&'a RawValue>>,
}

impl FromJson for Items<'_> {
    /// Reports why a body is not a batch.
    fn from_json(json: Json<'_>) -> Option<Self> {
        json.object(|fields| {
            fields.list("set");
            fields.list("cancel");
            Some(Self { set: None, cancel: None })
        })
    }
}

/// Reads the body of a request for several timers: first those to set, then those to cancel.
///
/// # Errors
/// `unknown_field` or `invalid_schedule`, with every error. `payload_too_large` for too many timers or bytes.
pub fn read_batch(bytes: &[u8]) -> Result<Vec<TimerChange>, Problem> {
    let too_large = || {
        let detail =
            format!("a request has at most {MAX_CHANGES} timers and {MAX_BATCH_BYTES} bytes: send several");
        Problem::new(Code::PayloadTooLarge, detail)
    };
    // The two lists are values too, and an empty one counts as one item.
    if bytes.len() > MAX_BATCH_BYTES || count_values(bytes, 2) > MAX_CHANGES + 3 {
        return Err(too_large());
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let is_object = bytes.trim_ascii_start().starts_with(b"{");
    let Some(Items { set, cancel }) = serde_json::from_slice(bytes).ok().filter(|_| is_object) else {
        read::<Items<'_>>(&JsonBody::parse(bytes)?)?;
        return Err(Problem::bad_request("the body must have \"set\" or \"cancel\", and each only once"));
    };
    let (set, cancel) = (set.unwrap_or_default(), cancel.unwrap_or_default());
    if set.len() + cancel.len() > MAX_CHANGES {
        return Err(too_large());
    }
    let errors = ValidationErrors::default();
    let changes = read_items("set", &set, &errors, |json| {
        json.object(|fields| {
            let key = fields.required::<Key>("key", "is missing", "any text, such as \"order-42\"");
            let if_absent = fields.read("if_absent").unwrap_or(false);
            let trace =
                Since(fields.read::<String>("traceparent").and_then(|text| TraceContext::parse(&text)));
            Some(TimerChange { set: Some(SetTimer { trace, ..read_set(fields, if_absent)? }), key: key?.0 })
        })
    });
    let cancels = read_items("cancel", &cancel, &errors, |json| {
        Some(TimerChange { key: Key::from_json(json)?.0, set: None })
    });
    let changes: Vec<TimerChange> = changes.chain(cancels).collect();
    let mut keys = BTreeSet::new();
    if let Some(twice) = changes.iter().find(|change| !keys.insert(&change.key)) {
        let list = if twice.set.is_some() { "/set" } else { "/cancel" };
        errors.add(
            list.to_owned(),
            format!("the key {:?} is in the request twice", twice.key),
            "keep its last change",
        );
    }
    errors.finish(Some(changes))
}

fn read_items<'a>(
    list: &'a str,
    items: &'a [&RawValue],
    errors: &'a ValidationErrors,
    read: impl Fn(Json<'_>) -> Option<TimerChange> + 'a,
) -> impl Iterator<Item = TimerChange> + 'a {
    items.iter().enumerate().take_while(|_| !errors.is_full()).filter_map(move |(index, item)| {
        let pointer = format!("/{list}/{index}");
        let body =
            JsonBody::parse(item.get().as_bytes()).map_err(|problem| errors.merge_nested(&pointer, problem));
        read(Json::new(&body.ok()?, &pointer, errors))
    })
}

struct Key(Box<str>);

impl FromJson for Key {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let key = json.text()?;
        key_error(key)
            .into_iter()
            .for_each(|why| json.add_error(why, "use an id, or a hash of a longer text"));
        Some(Self(key.into()))
    }
}

/// Returns the token of the page that starts with this timer.
#[must_use]
pub fn page_token(first: CoreTimer<'_>) -> String {
    // A key can contain the separator of the parts.
    encode_page_token(&[&first.at.as_millis().to_string(), &URL_SAFE_NO_PAD.encode(first.key)])
}

/// Reads the time and the key in a [`page_token`].
///
/// # Errors
/// `bad_request` if the text is not a token of this list.
pub fn read_page_token(token: &str) -> Result<(Timestamp, String), Problem> {
    let [at, key] = decode_page_token(token)?;
    let key = URL_SAFE_NO_PAD.decode(key).ok().and_then(|key| String::from_utf8(key).ok());
    let read = at.parse().ok().map(Timestamp::from_millis).zip(key);
    read.ok_or_else(|| Problem::bad_request("page_token does not belong to this list; start without it"))
}
