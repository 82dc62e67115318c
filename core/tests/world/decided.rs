//! Extracts the decisions from a ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::definition::Definition;
use campanile_core::event::{Event, EventRow};
use campanile_core::firing::FiringKind;
use campanile_core::id::{Revision, ScheduleUid};
use campanile_core::occurrences::{NoCalendars, Occurrences, ParseCache};
use campanile_core::time::{Span, Timestamp};

/// One decided scheduled time. The creation time identifies the schedule, because uids differ between worlds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Decided {
    name: String,
    created_at: Timestamp,
    scheduled_at: Timestamp,
}

/// Returns every decided scheduled time in the ledger. A skipped range is expanded with the definition at that time.
pub fn decided(rows: &[EventRow]) -> Vec<Decided> {
    let mut texts = ParseCache::default();
    let mut incarnations: BTreeMap<ScheduleUid, (String, Timestamp)> = BTreeMap::new();
    let mut definitions: BTreeMap<(ScheduleUid, Revision), Arc<Definition>> = BTreeMap::new();
    let mut decided = Vec::new();
    for row in rows {
        match &row.event {
            Event::Defined { uid, name, revision, definition, .. } => {
                incarnations.entry(*uid).or_insert((name.to_string(), row.at));
                definitions.insert((*uid, *revision), definition.clone());
            }
            Event::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                let (name, created_at) = incarnations[&firing.uid].clone();
                decided.push(Decided { name, created_at, scheduled_at: firing.scheduled_at });
            }
            Event::Skipped { uid, revision, from, to, count, .. } => {
                let series =
                    Occurrences::from_definition(&definitions[&(*uid, *revision)], &NoCalendars, &mut texts)
                        .unwrap();
                let (name, created_at) = incarnations[uid].clone();
                let mut after = *from - Span::from_millis(1);
                for _ in 0..*count {
                    let scheduled_at = series.next(after).expect("the skipped times exist").at;
                    decided.push(Decided { name: name.clone(), created_at, scheduled_at });
                    after = scheduled_at;
                }
                assert_eq!(after, *to, "a row of skips ends at a scheduled time");
            }
            _ => {}
        }
    }
    decided
}
