//! Warnings for excluded cron patterns that do not do what they seem to.

use campanile_api::schedule::Warning;
use campanile_core::cron::{Cron, timestamp_text};
use campanile_core::definition::Definition;
use campanile_core::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::spec::{Exclusion, Spec};
use campanile_core::time::{Span, Timestamp};

use super::warning;
use crate::planners::MAX_SEARCH_UNITS;

/// How often the search moves from a scheduled time to the next match of the pattern. For daily times, that is over a year.
const STEPS: usize = 400;

/// Returns the warnings for the patterns of a definition. `bare` has its times without exclusions.
pub(in crate::service) fn of(
    definition: &Definition,
    bare: &Occurrences,
    texts: &mut ParseCache,
    now: Timestamp,
) -> Vec<Warning> {
    let own_zone = definition.specs.iter().map(Spec::time_zone).find(|zone| !zone.ends_with("UTC"));
    let (work, mut warnings) = (SearchBudget::up_to(MAX_SEARCH_UNITS / 10), Vec::new());
    for (place, exclusion) in definition.exclude.iter().enumerate() {
        let Exclusion::Cron(pattern) = exclusion else { continue };
        // The stored pattern does not say whether its zone was left out.
        if let Some(zone) = own_zone.filter(|_| &*pattern.time_zone == "UTC") {
            let message = format!(
                "the exclusion is in UTC, and the times are in {zone}; set its time_zone to {zone}, or to Etc/UTC if you mean that"
            );
            warnings.push(warning("exclusion_in_utc", &format!("/exclude/{place}/time_zone"), message));
        } else if let Some(until) =
            texts.cron(pattern).ok().and_then(|cron| idle_until(&cron, bare, now, &work))
        {
            let until = timestamp_text(until);
            let message = format!(
                "it excludes no scheduled time up to {until}; for whole days, write * as its minute and hour"
            );
            warnings.push(warning("excludes_nothing", &format!("/exclude/{place}/cron"), message));
        }
    }
    warnings
}

/// Returns how far the search has come without an excluded time. `None` if it has found one, or cannot tell.
fn idle_until(pattern: &Cron, bare: &Occurrences, now: Timestamp, work: &SearchBudget) -> Option<Timestamp> {
    (0..STEPS).try_fold(now, |from, _| {
        let (_, time) = (!work.is_over()).then(|| bare.next_of(from - Span::from_millis(1), work))??;
        if pattern.excludes(time.at) { None } else { Some(pattern.next(time.at)?.at) }
    })
}
