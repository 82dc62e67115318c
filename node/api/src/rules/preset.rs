//! Presets: named sets of policies. They are expanded when a definition is read, and are not stored.

use campanile_core::model::definition::{
    CatchUp, CatchUpMode, Delivery, Policy, RetryOn, RetryPolicy, Target,
};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, CronSpec};
use campanile_core::recurrence::rrule::Rule;
use campanile_core::recurrence::spec::RRuleSpec;
use serde_json::{Value, json};

use super::policy::{RetryFields, RetryOnCodes};
use super::spec::Spec;
use crate::wire::object_reader::ObjectReader;

/// The preset with the policies of an imported crontab line.
pub const CRON: &str = "cron";

/// The retries of a webhook that outlast a deployment of its receiver: five minutes on average.
const LASTING_RETRY: RetryPolicy = RetryPolicy {
    max_attempts: 10,
    initial: Span::from_secs(5),
    max: Span::from_secs(120),
    factor: 2,
    until_next: true,
    lacks_jitter: Since(false),
};
const HOUR: Span = Span::from_secs(3600);
/// Maximum catch-up window. A job that is later than this would start on a day that its author did not choose.
const MAX_WINDOW: Span = Span::from_secs(24 * 3600);
/// The interval of a spec with only one time.
const ONCE: Span = Span::from_secs(366 * 86_400);
/// Number of scheduled times that are compared.
const SAMPLES: usize = 100;

/// Returns the policies of a cron job on a worker. No run starts twice, and at most one waits for a worker.
#[must_use]
pub fn cron_on_worker(specs: &[Spec]) -> Policy {
    let window = catch_up_window(specs).or(CatchUp::default().window);
    let catch_up = match specs {
        [Spec::FixedDelay(_)] => CatchUp::default(),
        // No later run makes up for it, so it waits for a worker however long that takes.
        _ => CatchUp { in_queue: Since(!is_one_off(specs)), ..CatchUp::new(CatchUpMode::Latest, window) },
    };
    Policy { delivery: Delivery::AtMostOnce, catch_up, ..Policy::default() }
}

/// Returns the policies of a cron job that a node runs, such as a webhook.
#[must_use]
pub fn cron_on_node(specs: &[Spec]) -> Policy {
    let latest = |window| CatchUp::new(CatchUpMode::Latest, Some(window));
    let catch_up = catch_up_window(specs).map(latest).unwrap_or_default();
    let retry = RetryPolicy { until_next: !matches!(specs, [Spec::FixedDelay(_)]), ..LASTING_RETRY };
    Policy { catch_up, retry, ..Policy::default() }
}

fn is_one_off(specs: &[Spec]) -> bool {
    !specs.is_empty() && specs.iter().all(|spec| matches!(spec, Spec::At(_)))
}

/// Returns half of the time to the next firing, for a job that runs hourly or less often.
#[must_use]
pub fn catch_up_window(specs: &[Spec]) -> Option<Span> {
    let interval =
        specs.iter().filter_map(|spec| interval_down_to(spec, HOUR)).min().filter(|it| *it >= HOUR)?;
    Some(Span::from_secs(interval.as_millis() / 2000).min(MAX_WINDOW))
}

/// Returns the shortest time between two firings of a spec. That of a spec with one time is longer than any window. It
/// ignores the date and the time zone, so that a definition always expands to the same policies.
#[must_use]
pub fn shortest_interval(spec: &Spec) -> Option<Span> {
    interval_down_to(spec, Span::ZERO)
}

/// Like [`shortest_interval`], but returns the first interval that it finds below `enough`.
fn interval_down_to(spec: &Spec, enough: Span) -> Option<Span> {
    match spec {
        Spec::Every(fields) => Some(fields.every.0),
        Spec::At(_) => Some(ONCE),
        Spec::FixedDelay(_) => None,
        Spec::Cron(fields) => {
            let pattern = cron_spec(&fields.cron, "UTC");
            let cron = Cron::parse(&pattern).ok()?;
            shortest_gap(|after| Some(cron.next(after)?.at), cycle_of(&pattern), enough)
        }
        Spec::Rule(fields) => {
            let (rule, start) = (fields.rrule.as_str().into(), fields.start.as_str().into());
            let (dst_gap, dst_overlap) = Default::default();
            let rule = Rule::parse(&RRuleSpec { rule, start, time_zone: "UTC".into(), dst_gap, dst_overlap })
                .ok()?;
            shortest_gap(|after| Some(rule.next(after)?.at), None, enough).or(Some(ONCE))
        }
    }
}

/// Returns the time after which a pattern repeats, if it names no month and no day of the month.
fn cycle_of(pattern: &CronSpec) -> Option<Span> {
    let days = match pattern.text.split_whitespace().collect::<Vec<_>>()[..] {
        [.., "*", "*", "*"] => Some(1),
        [.., "*", "*", weekdays] if !weekdays.contains(['#', 'L', 'l']) => Some(7),
        _ => None,
    };
    days.map(|days| Span::from_secs(days * 86_400))
}

fn shortest_gap(
    next: impl Fn(Timestamp) -> Option<Timestamp>,
    cycle: Option<Span>,
    enough: Span,
) -> Option<Span> {
    let first = next(Timestamp::EPOCH)?;
    let (mut last, mut shortest) = (first, None::<Span>);
    for _ in 1..SAMPLES {
        let Some(at) = next(last) else { break };
        shortest = Some(shortest.map_or(at.since(last), |known| known.min(at.since(last))));
        last = at;
        if shortest < Some(enough) || cycle.is_some_and(|cycle| at >= first + cycle) {
            break;
        }
    }
    shortest
}

/// Returns a pattern with the rules of cron.
#[must_use]
pub fn cron_spec(text: &str, time_zone: &str) -> CronSpec {
    CronSpec::new(text, time_zone)
}

/// Removes the fields of a stored definition that a preset sets. A response has all of them, so they would otherwise
/// override a preset that an edit adds. Retries that the user has chosen stay.
pub fn clear_fields(definition: &mut Value) {
    let keeps_retries = definition["delivery"] != "at_most_once" && has_chosen_retries(definition);
    let is_cleared = |name: &str| match name {
        "retry" | "retry_on" => !keeps_retries,
        name => name == "delivery" || name == "catch_up",
    };
    if let Some(fields) = definition.as_object_mut() {
        fields.retain(|name, _| !is_cleared(name));
    }
}

/// Returns true if `retry` or `retry_on` of a stored definition is not the default.
fn has_chosen_retries(definition: &Value) -> bool {
    definition["retry"] != json!(RetryFields::from(&RetryPolicy::default()))
        || !definition["retry_on"].is_null() && !are_usual_codes(&definition["retry_on"])
}

fn are_usual_codes(codes: &Value) -> bool {
    *codes == json!(RetryOnCodes::from(&RetryOn::default()))
}

/// Reads the field `preset`, and returns the policies for the fields that a definition leaves out.
pub(crate) fn read_defaults(
    fields: &mut ObjectReader<'_>,
    specs: &[campanile_core::recurrence::spec::Spec],
    target: Option<&Target>,
) -> Policy {
    let (Some(()), Some(target)) = (fields.enum_value("preset", &[(CRON, ())]), target) else {
        return Policy::default();
    };
    let specs: Vec<Spec> = specs.iter().map(Spec::from).collect();
    match target {
        Target::Webhook(_) | Target::Backup(..) => cron_on_node(&specs),
        // `at_most_once` would cancel the retries that the definition asks for.
        Target::Queue(_) | Target::Command(_) if asks_for_retries(fields) => {
            Policy { delivery: Delivery::AtLeastOnce, ..cron_on_worker(&specs) }
        }
        Target::Queue(_) | Target::Command(_) => cron_on_worker(&specs),
        Target::Ping(..) => {
            fields.add_error("preset", "does not apply to a job that runs elsewhere", "leave it out");
            Policy::default()
        }
    }
}

fn asks_for_retries(fields: &mut ObjectReader<'_>) -> bool {
    match fields.get("retry") {
        Some(retry) => retry["max_attempts"] != 1,
        None => fields.get("retry_on").is_some_and(|codes| !are_usual_codes(codes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rarer_a_job_is_the_longer_its_window() {
        for (spec, hours) in [
            (json!({"cron": "*/5 * * * *"}), None),
            (json!({"cron": "0 1,23 * * *"}), Some(1)),
            (json!({"cron": "0 1,23 * * mon"}), Some(11)),
            (json!({"cron": "0 1,23 * * wed,thu"}), Some(1)),
            (json!({"cron": "0 3 1 * *"}), Some(24)),
            (json!({"rrule": "FREQ=DAILY", "start": "2027-01-01T09:00:00"}), Some(12)),
            (json!({"rrule": "FREQ=MONTHLY;COUNT=1", "start": "2027-01-01T09:00:00"}), Some(24)),
            (json!({"at": "2027-01-01T09:00:00Z"}), Some(24)),
            (json!({"fixed_delay": "1d"}), None),
        ] {
            let specs = [serde_json::from_value(spec).expect("a spec")];
            assert_eq!(
                catch_up_window(&specs),
                hours.map(|hours| Span::from_secs(hours * 3600)),
                "{specs:?}"
            );
        }
    }
}
