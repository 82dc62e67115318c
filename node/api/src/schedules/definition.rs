//! The definition of a schedule as JSON. The server, the client and the command line share this type.
//!
//! `read_fields` and `From<&CoreDefinition>` list every field. [`super::parse_definition`] reads a whole body.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::model::definition::{
    Deadline, Definition as CoreDefinition, Policy, ScheduleName, Target as CoreTarget,
};
use campanile_core::primitives::format::Since;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::notify::Notify;
use super::parse_definition::{read_concurrency_key, read_metadata};
use crate::rules::after::read_after;
use crate::rules::defaults::{read_policy, set_timeout};
use crate::rules::exclusion::{Exclusion, if_excluded_name, read_exclusions, read_window};
use crate::rules::policy::{
    COMPLETIONS, CatchUpFields, RetryFields, RetryOnCodes, completion_name, deadline_text, delivery_name,
    jitter_text, span_or_unlimited,
};
use crate::rules::spec::{Spec, read_specs};
use crate::targets::action::{Action, read_action};
use crate::targets::target::{KeyedTarget, TARGET_HINT, Target};
use crate::wire::object_reader::ObjectReader;
use crate::wire::payload::Payload;
use crate::wire::time::{DurationText, Rfc3339};

/// The definition of a schedule. Only `specs` and `target` are required.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleDefinition {
    /// A human-readable name of up to 200 characters.
    #[serde(default)]
    pub display_name: String,
    /// A free-form description of up to 4,096 characters.
    #[serde(default)]
    pub description: String,
    /// Key-value labels, by which you can filter schedules.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Whether the schedule is paused. `true` pauses the schedule when the definition is stored. A definition without
    /// it ends only a pause that a definition started, not one that a user or a rule started.
    #[serde(default)]
    pub paused: bool,
    /// The rules for the scheduled times. The schedule runs at every time that any of them produces. With an
    /// empty list, it runs only when it is triggered or follows another schedule.
    #[schema(max_items = 16)]
    pub specs: Vec<Spec>,
    /// Exclusions, such as holidays. The schedule does not run at times that any of them covers.
    #[serde(default)]
    pub exclude: Vec<Exclusion>,
    /// What happens to an excluded time: `drop`, or it moves to the same local time on the `next_day` or the `previous_day`
    /// that allows it, at most 31 days away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(default = "drop", pattern = "^(drop|next_day|previous_day)$")]
    pub if_excluded: Option<String>,
    /// Runs the schedule once for each period in which all of these upstream schedules have succeeded:
    /// `namespace/name`, or a name in the same namespace. `specs` must then be empty, and a request can leave it out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16)]
    pub after: Vec<String>,
    /// The times at which a period of `after` begins. The default is midnight in the time zone of its first schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Spec>,
    /// Which result of each schedule in `after` counts: the `first` success in the period (the default), or its `last` time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^(first|last)$")]
    pub wait_for: Option<String>,
    /// The first possible scheduled time, inclusive.
    pub start_at: Option<Rfc3339>,
    /// The last possible scheduled time, inclusive.
    pub end_at: Option<Rfc3339>,
    /// The schedule is finished after this number of firings. Skipped times do not count.
    #[schema(minimum = 1)]
    pub max_firings: Option<u64>,
    /// What happens to a finished schedule: `keep` keeps it, `delete` removes it after its last firing has ended.
    #[schema(default = "keep", pattern = "^(keep|delete)$")]
    pub after_completion: Option<String>,
    /// Delays each firing by up to this duration, to spread load. The delay ends before the next scheduled time.
    /// `auto` is a tenth of the interval, at most 10 s.
    #[schema(
        default = "0s",
        min_length = 2,
        pattern = "^(auto|([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?)$"
    )]
    pub jitter: Option<String>,
    /// What each firing runs.
    pub target: Target,
    /// Any JSON, at most 64 KiB. It is sent with each firing.
    #[serde(default)]
    pub payload: Payload,
    /// `cron` gives a function the policies of a command, so that it starts at most once. It is expanded when the schedule is
    /// written, so responses show `delivery` instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^cron$")]
    pub preset: Option<String>,
    /// The concurrency policy: what happens at a scheduled time while an earlier firing is still active. It is `auto` (the run
    /// waits, unless it is a timer or a trigger with a payload), `allow`, `skip`, `queue_one`, `queue_all`, `replace` or `terminate`. Pings and
    /// `deliver: every_worker` have the default `allow`.
    #[schema(default = "auto", pattern = "^(auto|allow|skip|queue_one|queue_all|replace|terminate)$")]
    pub overlap: Option<String>,
    /// The maximum number of waiting firings. The default is 10,000 with overlap `auto` and 1,000 with `queue_all`, and further times are
    /// skipped as `overlap`. With `allow` and a webhook the default is 100, and further times are skipped as `backlog`.
    #[schema(minimum = 1, maximum = 10000)]
    pub queue_limit: Option<u32>,
    /// Schedules with the same key share one overlap policy: a firing of one of them counts as active for all. For a
    /// queue target, responses show the key in `target.queue`.
    pub concurrency_key: Option<String>,
    /// What happens to scheduled times that were missed.
    #[schema(nullable = false)]
    pub catch_up: Option<CatchUpFields>,
    /// The delivery guarantee for the receiver: `at_least_once` or `at_most_once`. The default is `at_most_once` for a
    /// command that has no `retry` and no `retry_on`, and otherwise `at_least_once`.
    #[schema(pattern = "^(at_least_once|at_most_once)$")]
    pub delivery: Option<String>,
    /// The time after which an unfinished firing ends as `timed_out`, counted from its decision. No attempt starts
    /// later, and no lease lasts longer. `unlimited` disables it. By default, a webhook times out if no attempt could
    /// start for an hour, for example because its host does not respond. A firing in a queue, also a webhook that names one, never times
    /// out by default.
    #[schema(examples("15m", "unlimited"))]
    pub deadline: Option<String>,
    /// How failed attempts are retried, with exponential backoff.
    #[schema(nullable = false)]
    pub retry: Option<RetryFields>,
    /// Which failed commands are retried: `any`, or a list of exit codes. A command that ended by signal `n` has the
    /// code `128 + n`. The default is `any` if `retry` is set, and otherwise `[75]`, the code for "try again later". Webhooks
    /// ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_on: Option<RetryOnCodes>,
    /// Pauses the schedule after this number of consecutive failed firings.
    #[schema(minimum = 1)]
    pub pause_after_failures: Option<u32>,
    /// The follow-up of a firing that ended as `failed`, `timed_out` or `unknown`.
    pub on_failure: Option<Action>,
    /// The follow-up of a firing that succeeded.
    pub on_success: Option<Action>,
    /// The notification channels for alerts about the schedule. The default is the channels of its namespace or of the
    /// cluster. An empty object disables alerts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notify: Option<Notify>,
    /// The longest time between two successful firings. After it, the schedule is reported as `missing`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect_success_within: Option<DurationText>,
    /// The longest normal duration of an attempt. A longer attempt is reported as `slow`, but is not stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect_duration: Option<DurationText>,
}

/// Reads the fields of the definition. `schedule` is its name.
pub(super) fn read_fields(fields: &mut ObjectReader<'_>, schedule: &ScheduleName) -> Option<CoreDefinition> {
    let is_dependent = fields.get("specs").is_none() && fields.get("after").is_some();
    let specs = if is_dependent { Some(Vec::new()) } else { read_specs(fields) };
    let mut target: Option<KeyedTarget> = fields.required("target", "a schedule needs a target", TARGET_HINT);
    let times = specs.as_deref().unwrap_or_default();
    target.iter_mut().for_each(|it| set_timeout(fields, times, &mut it.target));
    let key = target.as_ref().and_then(|target| target.concurrency_key.as_deref());
    Some(CoreDefinition {
        about: Arc::new(read_metadata(fields)),
        paused: fields.read("paused").unwrap_or(false),
        has_limited_author: Since(false),
        exclude: read_exclusions(fields, times),
        window: read_window(fields).into(),
        max_firings: fields.read_in_range("max_firings", 0..=i64::MAX as u64),
        payload: fields.payload().into(),
        concurrency_key: read_concurrency_key(fields, key),
        policy: Arc::new(Policy {
            after_completion: fields.enum_value("after_completion", &COMPLETIONS).unwrap_or_default(),
            jitter: fields.read("jitter").unwrap_or_default(),
            queue_limit: fields.read("queue_limit"),
            deadline: match fields.read_with("deadline", span_or_unlimited) {
                None => Deadline::Unset,
                Some(None) => Deadline::Unlimited,
                Some(Some(after)) => Deadline::After(after),
            },
            pause_after_failures: fields.read("pause_after_failures"),
            notify: fields.read("notify").map(Arc::new),
            expect_success_within: fields.read("expect_success_within"),
            expect_duration: Since(fields.read("expect_duration")),
            after: Since(read_after(fields, schedule)),
            ..read_policy(fields, times, target.as_ref().map(|it| &it.target))
        }),
        on_failure: fields.read_with("on_failure", |json| read_action(json, schedule)).map(Box::new),
        on_success: fields.read_with("on_success", |json| read_action(json, schedule)).map(Box::new),
        // These come last, so that errors in all other fields are found too.
        specs: specs?.into(),
        target: target?.target,
    })
}

impl From<&CoreDefinition> for ScheduleDefinition {
    fn from(definition: &CoreDefinition) -> Self {
        let CoreDefinition {
            specs,
            exclude,
            target,
            payload,
            about,
            window,
            max_firings,
            concurrency_key,
            policy,
            on_failure,
            on_success,
            paused,
            has_limited_author: _,
        } = definition;
        let key = concurrency_key.as_deref();
        let stands_in_target = matches!(target, CoreTarget::Queue(_));
        Self {
            display_name: about.display_name.to_string(),
            description: about.description.to_string(),
            labels: about.labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
            specs: specs.iter().map(Spec::from).collect(),
            exclude: exclude.iter().map(Exclusion::from).collect(),
            if_excluded: if_excluded_name(window.if_excluded.0),
            after: definition.upstream().iter().map(ToString::to_string).collect(),
            period: policy.after.0.as_ref().and_then(|after| after.period.as_ref()).map(Spec::from),
            wait_for: policy.after.0.as_ref().filter(|after| after.waits_for_last.0).map(|_| "last".into()),
            start_at: window.start_at.map(Rfc3339),
            end_at: window.end_at.map(Rfc3339),
            max_firings: *max_firings,
            after_completion: Some(completion_name(policy.after_completion).into()),
            jitter: Some(jitter_text(policy.jitter)),
            target: Target::of(target, key),
            payload: Payload(payload.clone()),
            preset: None,
            overlap: Some(policy.overlap.as_str().into()),
            queue_limit: policy.queue_limit,
            concurrency_key: key.filter(|_| !stands_in_target).map(str::to_owned),
            catch_up: definition.fixed_delay().is_none().then(|| (&policy.catch_up).into()),
            delivery: Some(delivery_name(policy.delivery).into()),
            deadline: deadline_text(policy.deadline),
            retry: Some((&policy.retry).into()),
            retry_on: target.queue().map(|_| (&policy.retry_on).into()),
            pause_after_failures: policy.pause_after_failures,
            on_failure: on_failure.as_deref().map(Action::from),
            on_success: on_success.as_deref().map(Action::from),
            notify: policy.notify.as_deref().map(Notify::from),
            expect_success_within: policy.expect_success_within.map(DurationText),
            expect_duration: policy.expect_duration.0.map(DurationText),
            paused: *paused,
        }
    }
}
