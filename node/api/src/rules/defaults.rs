//! The policies that a definition gets for the fields that it leaves out. No client has defaults of its own.
//!
//! 1. After an outage of any length, the latest missed run starts, once.
//! 2. A job does not run beside itself: the next run waits.
//! 3. A command starts at most once, while webhooks and functions are retried for about an hour.
//!
//! "Defaults" in `docs/reference/schedules.md` has the table of combinations. The values are stored with the definition, so a
//! change here affects no stored schedule.

use campanile_core::model::definition::{
    CatchUp, CatchUpMode, Delivery, Overlap, Policy, RetryOn, RetryPolicy, Target,
};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::spec::Spec;
use serde_json::json;

use super::interval::interval_down_to;
use super::policy::{DELIVERIES, read_catch_up, read_retry_on, retry_or};
use crate::wire::object_reader::ObjectReader;

/// The preset that gives a function the policies of a command.
pub const CRON: &str = "cron";

/// The shortest and the longest default timeout of a webhook.
const TIMEOUT: (Span, Span) = (Span::from_secs(60), Span::from_secs(600));
/// The waits double from a second, and take 54 minutes on average. A short interruption delays a run by little, and a
/// receiver that is back gets it within ten minutes.
const ATTEMPTS: u32 = 20;
const LONGEST_WAIT: Span = Span::from_secs(600);

/// Reads the fields `preset`, `overlap`, `catch_up`, `delivery`, `retry` and `retry_on`, whose defaults depend on each other.
pub(crate) fn read_policy(fields: &mut ObjectReader<'_>, specs: &[Spec], target: Option<&Target>) -> Policy {
    let has_preset = fields.enum_value("preset", &[(CRON, ())]).is_some();
    let is_ping = target.is_some_and(|target| target.ping().is_some());
    if has_preset && is_ping {
        fields.add_error("preset", "does not apply to a job that runs elsewhere", "leave it out");
    }
    let has_workers = target.is_none_or(|target| target.queue().is_some());
    let has_fixed_delay = matches!(specs, [Spec::FixedDelay(..)]);

    let overlap = fields.read("overlap").unwrap_or(if is_ping { Overlap::Allow } else { Overlap::AUTO });
    let merges = match specs {
        // A single time is never merged, but needs `in_queue` to be refused in the past, unless a window asks for that.
        [Spec::At(_)] => fields.get("catch_up").is_none_or(|rule| rule["window"].is_null()),
        // `queue_all` asks for each run, and a merged run would count towards `max_firings`.
        _ => overlap != Overlap::QueueAll && fields.get("max_firings").is_none(),
    };
    let latest = CatchUp { in_queue: Since(merges), ..CatchUp::new(CatchUpMode::Latest, None) };
    let has_rule = !is_ping && !has_fixed_delay;
    let catch_up = read_catch_up(fields, if has_rule { latest } else { CatchUp::default() }, has_rule);

    let given_retry = fields.get("retry").filter(|retry| **retry != json!({}));
    let retry_on = read_retry_on(fields, has_workers, given_retry.is_some());
    let asks_for_retries = match given_retry {
        Some(retry) => retry["max_attempts"] != 1,
        None => retry_on != RetryOn::default(),
    };
    let is_command = has_workers && has_preset || target.is_some_and(|it| it.command().is_some());
    let usual = if is_command && !asks_for_retries { Delivery::AtMostOnce } else { Delivery::AtLeastOnce };
    let given_delivery = fields.enum_value("delivery", &DELIVERIES);

    let is_auto = Since(!is_ping && given_delivery.is_none() && given_retry.is_none() && !asks_for_retries);
    let short = RetryPolicy { is_auto, ..RetryPolicy::default() };
    let until_next = catch_up.mode != CatchUpMode::All && overlap != Overlap::QueueAll;
    let long = RetryPolicy { max_attempts: ATTEMPTS, max: LONGEST_WAIT, until_next, ..short };
    // The delay begins only after the retries, and the run that follows is as good as one of them.
    let retry = if has_rule { long } else { short };
    Policy {
        overlap,
        catch_up,
        delivery: given_delivery.unwrap_or(usual),
        retry: fields.read_with("retry", |json| retry_or(json, retry)).unwrap_or(retry),
        retry_on,
        ..Policy::default()
    }
}

/// Lets a webhook without a timeout take until its next run, within [`TIMEOUT`].
pub(crate) fn set_timeout(fields: &mut ObjectReader<'_>, specs: &[Spec], target: &mut Target) {
    let is_left_out = fields.get("target").is_some_and(|target| target["webhook"]["timeout"].is_null());
    if let Target::Webhook(webhook) = target
        && is_left_out
    {
        let (min, max) = TIMEOUT;
        let interval = specs.iter().filter_map(|spec| interval_down_to(&spec.into(), min)).min();
        webhook.timeout = interval.unwrap_or(max).clamp(min, max);
    }
}

#[cfg(test)]
mod tests;
