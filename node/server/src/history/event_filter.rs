//! Filters ledger rows by type, schedule and namespace.

use std::collections::BTreeMap;

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::Event;
use campanile_core::primitives::id::ScheduleUid;

use super::NamespaceFilter;
use campanile_api::problem::Problem;

/// The maximum number of cached schedules. A schedule that is removed from the cache is looked up again.
const MAX_CACHED: usize = 100_000;

/// Filters ledger rows. Caches which uids belong to the selected schedules, including deleted ones.
#[derive(Debug, Clone, Default)]
pub struct EventFilter {
    /// Only these types; empty for all.
    types: Vec<&'static str>,
    /// Only this schedule, in every incarnation.
    schedule: Option<ScheduleName>,
    /// Only schedules in these namespaces.
    namespaces: NamespaceFilter,
    known: BTreeMap<ScheduleUid, bool>,
}

impl EventFilter {
    /// Selects events of these types (all if empty) and of this schedule.
    pub fn new(types: Vec<&'static str>, schedule: Option<ScheduleName>) -> Self {
        Self { types, schedule, ..Self::default() }
    }

    /// Selects only events of schedules in these namespaces, and events of the cluster without data of a namespace or a
    /// user.
    #[must_use]
    pub fn in_namespaces(self, namespaces: NamespaceFilter) -> Self {
        Self { namespaces, ..self }
    }

    /// Returns true if every row matches.
    pub(crate) fn is_unfiltered(&self) -> bool {
        self.types.is_empty() && self.selects_all_schedules()
    }

    fn selects_all_schedules(&self) -> bool {
        self.schedule.is_none() && self.namespaces.is_all()
    }

    /// Returns true if events of this type match.
    pub(super) fn matches_type(&self, event_type: &str) -> bool {
        self.types.is_empty() || self.types.contains(&event_type)
    }

    /// Returns true if an event belongs to a selected schedule. `uid` is its schedule, if it has one. `name_of` returns
    /// the name for a uid that is not cached.
    pub(super) fn matches(
        &mut self,
        event: &Event,
        uid: Option<ScheduleUid>,
        name_of: impl FnOnce(ScheduleUid) -> Result<Option<ScheduleName>, Problem>,
    ) -> Result<bool, Problem> {
        if self.selects_all_schedules() {
            return Ok(true);
        }
        let Some(uid) = uid else { return Ok(self.schedule.is_none() && is_public(event)) };
        if let Some(known) = self.known.get(&uid) {
            return Ok(*known);
        }
        let is_selected = |name: &ScheduleName| {
            self.schedule.as_ref().is_none_or(|wanted| name == wanted) && self.namespaces.includes(name)
        };
        let is_wanted = match event {
            Event::Defined { name, .. } | Event::ScheduleCheckpoint { name, .. } => is_selected(name),
            // Without a name nothing is cached, because a row that defines the schedule may follow.
            _ => match name_of(uid)? {
                Some(name) => is_selected(&name),
                None => return Ok(false),
            },
        };
        if self.known.len() >= MAX_CACHED {
            self.known.clear();
        }
        self.known.insert(uid, is_wanted);
        Ok(is_wanted)
    }
}

/// Returns true if an event of the cluster has no data of a namespace, a user or a node's address. New events are not
/// public by default.
const fn is_public(event: &Event) -> bool {
    matches!(
        event,
        Event::LeaderEpoch { .. }
            | Event::Outage { .. }
            | Event::TzdbVersionSet { .. }
            | Event::LedgerCompared { .. }
            | Event::CheckpointStarted { .. }
            | Event::CheckpointCompleted { .. }
            | Event::LedgerTruncated { .. }
            | Event::FormatVersionSet { .. }
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Returns true if the filter selects the event, for the schedule that the event itself names.
    fn matches(
        filter: &mut EventFilter,
        event: &Event,
        name_of: impl FnOnce(ScheduleUid) -> Result<Option<ScheduleName>, Problem>,
    ) -> bool {
        filter.matches(event, event.uid(), name_of).unwrap()
    }

    #[test]
    fn a_schedule_name_is_cached_but_a_missing_name_is_looked_up_again() {
        let wanted = ScheduleName::parse("a/b").unwrap();
        let mut filter = EventFilter::new(Vec::new(), Some(wanted.clone()));
        let event = |uid| Event::Finished { uid: ScheduleUid(uid) };
        let never = |_| panic!("it is known");
        assert!(!matches(&mut filter, &event(1), |_| Ok(None)));
        assert!(matches(&mut filter, &event(1), |_| Ok(Some(wanted.clone()))));
        assert!(matches(&mut filter, &event(1), never));
        assert!(!matches(&mut filter, &event(2), |_| Ok(ScheduleName::parse("a/c").ok())));
        assert!(!matches(&mut filter, &event(2), never));
        let without_schedule =
            Event::CheckpointCompleted { from: campanile_core::primitives::id::LogIndex(1) };
        assert!(!matches(&mut filter, &without_schedule, never));
        assert!(matches(&mut EventFilter::default(), &without_schedule, never));
    }

    #[test]
    fn rows_of_other_namespaces_and_of_users_are_hidden() {
        let mut filter = EventFilter::default().in_namespaces(NamespaceFilter::only("a"));
        assert!(!filter.is_unfiltered());
        let named = |name: &str| ScheduleName::parse(name).ok();
        assert!(matches(&mut filter, &Event::Finished { uid: ScheduleUid(1) }, |_| Ok(named("a/x"))));
        assert!(!matches(&mut filter, &Event::Finished { uid: ScheduleUid(2) }, |_| Ok(named("b/x"))));
        let never = |_| panic!("the event has no schedule");
        let of_user = Event::SecretDeleted { name: "key".into(), by: "ann".into() };
        assert!(!matches(&mut filter, &of_user, never));
        let zones = Event::TzdbVersionSet { version: "2026a".into() };
        assert!(matches(&mut filter, &zones, never));
    }

    #[test]
    fn events_are_filtered_by_type() {
        let filter = EventFilter::new(vec!["fired"], None);
        assert!(filter.matches_type("fired") && !filter.matches_type("skipped") && !filter.is_unfiltered());
        assert!(EventFilter::default().matches_type("fired") && EventFilter::default().is_unfiltered());
    }
}
