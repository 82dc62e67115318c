//! Estimates how often a spec fires.

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, CronSpec};
use campanile_core::recurrence::rrule::Rule;
use campanile_core::recurrence::spec::RRuleSpec;

use super::spec::Spec;

/// The interval of a spec with only one time.
const ONCE: Span = Span::from_secs(366 * 86_400);
/// Number of scheduled times that are compared.
const SAMPLES: usize = 100;

/// Returns the shortest time between two firings of a spec. That of a spec with one time is a year. It
/// ignores the date and the time zone, so that a definition always gets the same policies.
#[must_use]
pub fn shortest_interval(spec: &Spec) -> Option<Span> {
    interval_down_to(spec, Span::ZERO)
}

/// Like [`shortest_interval`], but returns the first interval that it finds of at most `enough`.
pub(super) fn interval_down_to(spec: &Spec, enough: Span) -> Option<Span> {
    match spec {
        Spec::Every(fields) => Some(fields.every.0),
        Spec::At(_) => Some(ONCE),
        Spec::FixedDelay(_) => None,
        Spec::Cron(fields) => {
            let pattern = CronSpec::new(&fields.cron, "UTC");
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
        if shortest <= Some(enough) || cycle.is_some_and(|cycle| at >= first + cycle) {
            break;
        }
    }
    shortest
}
