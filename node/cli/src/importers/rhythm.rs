//! Derives from the times of a job which missed times it catches up, and how many of its commands can run at once.

use campanile_api::policy::CatchUpFields;
use campanile_api::spec::Spec;
use campanile_core::cron::{Cron, CronSpec, DayMatch, DstGap, DstOverlap};
use campanile_core::time::{Span, Timestamp};

const MINUTE: Span = Span::from_secs(60);
const HOUR: Span = Span::from_secs(3600);
/// Maximum catch-up window. A job that is later than this would start on a day that its author did not choose.
const MAX_WINDOW: Span = Span::from_secs(24 * 3600);
/// The duration of a command that [`slots_needed`] assumes.
const SLOW_COMMAND: Span = Span::from_secs(600);
/// Number of scheduled times that are compared.
const SAMPLES: usize = 100;

/// Returns the rule for missed times of a command. At most one firing waits for a worker.
pub(super) fn catch_up_of_command(spec: &Spec) -> CatchUpFields {
    CatchUpFields { in_queue: true, ..latest(window(spec).unwrap_or(MINUTE)) }
}

/// Returns the rule for missed times of a webhook. `None` selects the default of the cluster.
pub(super) fn catch_up_of_webhook(spec: &Spec) -> Option<CatchUpFields> {
    window(spec).map(latest)
}

/// Returns how many commands of a job run at once if each takes ten minutes.
pub(crate) fn slots_needed(specs: &[Spec]) -> usize {
    let starts = |interval: Span| SLOW_COMMAND.as_millis().div_ceil(interval.as_millis().max(1));
    let slots: u64 = specs.iter().filter_map(shortest_interval).map(starts).sum();
    usize::try_from(slots.max(1)).unwrap_or(usize::MAX)
}

fn latest(window: Span) -> CatchUpFields {
    CatchUpFields { mode: "latest".to_owned(), window: window.to_string(), in_queue: false }
}

/// Returns half of the time to the next firing, for a job that runs hourly or less often.
fn window(spec: &Spec) -> Option<Span> {
    let interval = shortest_interval(spec).filter(|interval| *interval >= HOUR)?;
    Some(Span::from_secs(interval.as_millis() / 2000).min(MAX_WINDOW))
}

/// Returns the shortest time between two firings. It ignores the date and the time zone, so that each import of a
/// line gives the same result.
pub(crate) fn shortest_interval(spec: &Spec) -> Option<Span> {
    let pattern = match spec {
        Spec::Cron(fields) => &fields.cron,
        Spec::Every(fields) => return Some(fields.every.0),
        Spec::At(_) | Spec::Rule(_) => return None,
    };
    let cron = Cron::parse(&cron_spec(pattern, "UTC")).ok()?;
    let next = |after: &Timestamp| cron.next(*after).map(|found| found.at);
    let times: Vec<Timestamp> = std::iter::successors(next(&Timestamp::EPOCH), next).take(SAMPLES).collect();
    times.windows(2).map(|pair| pair[1].since(pair[0])).min()
}

/// Returns a pattern with the rules of cron.
pub(super) fn cron_spec(text: &str, time_zone: &str) -> CronSpec {
    CronSpec {
        text: text.into(),
        time_zone: time_zone.into(),
        day_match: DayMatch::Any,
        dst_gap: DstGap::RunAfter,
        dst_overlap: DstOverlap::First,
    }
}
