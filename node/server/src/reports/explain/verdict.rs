//! Classifies what happened at a time.

use campanile_core::schedule::ScheduleState;
use campanile_core::time::Timestamp;

use super::ExplainContext;

/// What happened at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The schedule ran.
    Fired,
    /// The scheduled time was skipped.
    Skipped,
    /// The schedule was paused.
    Paused,
    /// The schedule could not be evaluated.
    Errored,
    /// The specs do not include the time.
    NotScheduled,
    /// An exclusion removes the time.
    Excluded,
    /// The time is outside `start_at` and `end_at`.
    OutsideWindow,
    /// The schedule had no more scheduled times.
    Finished,
    /// The schedule did not exist yet.
    NotCreated,
    /// The schedule was already deleted.
    Deleted,
    /// The time is in the future.
    Planned,
    /// The time has passed, but is not decided yet.
    Undecided,
    /// Retention has deleted the record.
    Expired,
    /// The ledger has no record, although it should.
    MissingRecord,
    /// This node cannot evaluate the definition, or there are too many runs around the time to search.
    Unknown,
}

impl Verdict {
    /// The name in the API.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Fired => "fired",
            Self::Skipped => "skipped",
            Self::Paused => "paused",
            Self::Errored => "errored",
            Self::NotScheduled => "not_scheduled",
            Self::Excluded => "excluded",
            Self::OutsideWindow => "outside_window",
            Self::Finished => "finished",
            Self::NotCreated => "not_created",
            Self::Deleted => "deleted",
            Self::Planned => "planned",
            Self::Undecided => "undecided",
            Self::Expired => "forgotten",
            Self::MissingRecord => "unaccounted",
            Self::Unknown => "unknown",
        }
    }
}

/// Classifies a time. Checks the ledger rows first, then the retention, the specs, and the state of the schedule.
pub(super) fn classify(context: &ExplainContext<'_>) -> Verdict {
    let (record, at) = (context.record, context.at);
    if !record.firings.is_empty() {
        return Verdict::Fired;
    }
    if record.skip.is_some() {
        return Verdict::Skipped;
    }
    if record.created_later.is_some() {
        return Verdict::NotCreated;
    }
    if record.past.is_deleted {
        return Verdict::Deleted;
    }
    if at < record.known_since && at <= context.now {
        return Verdict::Expired;
    }
    match context.check.is_scheduled {
        Some(true) => classify_scheduled_time(context),
        Some(false) if context.check.excluded.is_some() => Verdict::Excluded,
        Some(false) if context.check.outside.is_some() => Verdict::OutsideWindow,
        Some(false) => Verdict::NotScheduled,
        None if matches!(record.past.state, ScheduleState::Errored { .. }) => Verdict::Errored,
        None => Verdict::Unknown,
    }
}

fn classify_scheduled_time(context: &ExplainContext<'_>) -> Verdict {
    let (record, at) = (context.record, context.at);
    let ends = record.past.until().is_some_and(|until| until <= at);
    match &record.past.state {
        ScheduleState::Paused { .. } if !ends => return Verdict::Paused,
        ScheduleState::Errored { .. } => return Verdict::Errored,
        ScheduleState::Finished => return Verdict::Finished,
        _ if reached_max_firings(context) => return Verdict::Finished,
        _ => {}
    }
    let begins_later =
        |definition: &super::ActiveDefinition| definition.mark >= at && definition.revision == 1;
    if record.definition.as_ref().is_some_and(begins_later) {
        return Verdict::NotCreated;
    }
    match context.watermark_now {
        _ if at > context.now => Verdict::Planned,
        Some(mark) if mark < at => Verdict::Undecided,
        _ if !record.search_complete => Verdict::Unknown,
        _ => Verdict::MissingRecord,
    }
}

/// Returns true if the schedule reached `max_firings` at or before this time. Later times were then not decided.
fn reached_max_firings(context: &ExplainContext<'_>) -> bool {
    let record = context.record;
    let is_bounded = record.definition.as_ref().is_some_and(|it| it.definition.max_firings.is_some());
    let finished = record.finished_at.unwrap_or(Timestamp::NEVER);
    is_bounded && finished <= context.now && finished >= context.at
}
