//! Sets, cancels and lists timers.
//!
//! ```text
//!   small request ─────────────────────────────────▶ shares a log entry with others that arrive together
//!   large request ──▶ StageSchedules, StageSchedules, … ──▶ its last part applies all of them, or none
//! ```

use std::sync::Arc;

use campanile_api::page::Page;
use campanile_api::problem::{Code, Problem};
use campanile_api::timer::{Timer, page_token, read_page_token};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{ChangeTimers, Operation, StageSchedules, TimerChange};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::reply::{Rejection, Reply, TimersChanged};
use campanile_core::model::timer::Timer as CoreTimer;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::staged_sets::StagedPart;
use tokio::time::timeout_at;

use super::Service;
use super::schedules::unexpected;
use super::write::guard::check_payload;
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError, rejection_error};
use crate::cluster::handle::NotCommitted;
use crate::reports::schedule_lookup::schedule_not_found;

/// The maximum size of the changes in one log entry, which may have 100 KiB. A single change always fits, because a
/// payload has at most 64 KiB.
const PART_BYTES: usize = 90 << 10;
/// The maximum number of requests that are staged at once. The state keeps only four staged sets, of timers and
/// schedules together.
pub(super) const MAX_STAGED: usize = 2;
/// A log entry with this many changes lets the ticks that are due go first.
const MANY_CHANGES: usize = 100;
/// A page ends after this many bytes of payloads.
const PAGE_BYTES: usize = 4 << 20;

/// Selects timers, and their order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimerSelection {
    /// Those between two times, in the order in which they fire.
    Between(Option<Timestamp>, Option<Timestamp>),
    /// Those whose keys start with a text, in the order of the keys.
    Prefix(String),
}

impl Service {
    /// Sets and cancels timers of a schedule, all or none.
    ///
    /// Fails with `too_many_timers` if a limit is reached.
    pub async fn change_timers(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        changes: &Arc<[TimerChange]>,
    ) -> Result<TimersChanged, WriteError> {
        self.check_clock_jump()?;
        if changes.iter().any(|change| change.set.is_some()) {
            self.disk.check_space()?;
        }
        self.check_timers(caller, &name, changes)?;
        let (mut part, mut rest) = split_part(changes);
        let (mut staged, mut _permit) = (None, None);
        if !rest.is_empty() {
            let permit = timeout_at(caller.deadline, self.staged_timers.acquire()).await;
            _permit = Some(permit.map_err(|_| {
                Problem::new(Code::RateLimited, "other large requests took too long; try again")
            })?);
        }
        while !rest.is_empty() {
            match self.stage_timers(caller, staged, part).await? {
                Reply::Staged(set) => staged = Some(set),
                // An earlier try of this request was committed.
                Reply::Timers(changed) => return Ok(changed),
                other => return Err(unexpected(&other)),
            }
            (part, rest) = split_part(rest);
        }
        if part.len() >= MANY_CHANGES {
            self.yield_to_ticks().await;
        }
        let changes = if staged.is_some() { part.into() } else { changes.clone() };
        let limits = self.replica.options.timer_limits;
        let command = ChangeTimers { name: name.clone(), staged, changes, limits, request: caller.request() };
        match self.timer_commands.change_timers(command, caller.deadline).await {
            Ok(changed) => changed.map_err(|rejection| refusal(&name, rejection)),
            // The node that has received the request repeats it with the next leader.
            Err(error @ (NotCommitted::NotSent(_) | NotCommitted::Unknown(_))) => {
                Err(WriteError::NotCommitted(error))
            }
            Err(error) => Err(self.replica.submit_error(error).await.into()),
        }
    }

    fn check_timers(
        &self,
        caller: &Caller,
        name: &ScheduleName,
        changes: &[TimerChange],
    ) -> Result<(), Problem> {
        let machine = self.cluster_handle().state();
        let payloads = changes.iter().filter_map(|change| Some(&*change.set.as_ref()?.payload));
        machine
            .named_now_or_before(name)
            .map_or(Ok(()), |schedule| check_payload(&machine, &caller.namespaces, schedule, payloads))
    }

    async fn stage_timers(
        self: &Arc<Self>,
        caller: &Caller,
        set: Option<LogIndex>,
        changes: &[TimerChange],
    ) -> Result<Reply, WriteError> {
        let timers = Since(changes.to_vec());
        // `rules_at` detects changed calendars, which matter only for staged schedules.
        let part =
            Arc::new(StagedPart { rules_at: LogIndex(0), puts: Vec::new(), prunes: Vec::new(), timers });
        let plan: PlanWrite = Arc::new(move |_, _, _| {
            PlanOutcome::Propose(Box::new(Operation::StageSchedules(StageSchedules {
                set,
                part: part.clone(),
            })))
        });
        self.write_part(caller, plan).await
    }
}

/// Returns the changes that fit into one log entry, and the others.
fn split_part(changes: &[TimerChange]) -> (&[TimerChange], &[TimerChange]) {
    let mut bytes = 0;
    let fits = |change: &&TimerChange| {
        bytes += change.encoded_size();
        bytes <= PART_BYTES
    };
    changes.split_at(changes.iter().take_while(fits).count())
}

fn refusal(name: &ScheduleName, rejection: Rejection) -> WriteError {
    match rejection {
        Rejection::NotFound => schedule_not_found(name).into(),
        Rejection::Limit(why) => {
            let detail = format!(
                "{why}, and nothing was changed: cancel timers, wait until some are done, or raise the limit"
            );
            // `lasting` says that a retry would meet the same limit.
            Problem { lasting: true, ..Problem::new(Code::TooManyTimers, detail) }.into()
        }
        Rejection::StalePlan => {
            WriteError::NotCommitted(NotCommitted::NotSent("the timers must be staged again".into()))
        }
        other => rejection_error(other),
    }
}

/// Returns the timer that waits under a key.
pub(crate) fn timer(machine: &Machine, name: &ScheduleName, key: &str) -> Result<Timer, Problem> {
    let uid = machine.named_now_or_before(name).ok_or_else(|| schedule_not_found(name))?.uid;
    machine
        .timers_of(uid)
        .and_then(|set| set.get(key))
        .map(Timer::from)
        .ok_or_else(|| no_such_timer(name, key))
}

pub(crate) fn no_such_timer(name: &ScheduleName, key: &str) -> Problem {
    Problem::not_found(format!("{name} has no timer {key:?}: it has fired, was cancelled or was never set"))
}

/// Returns a page of the timers of a schedule.
pub(crate) fn page(
    machine: &Machine,
    name: &ScheduleName,
    selection: &TimerSelection,
    limit: usize,
    token: Option<&str>,
) -> Result<Page<Timer>, Problem> {
    let uid = machine.named_now_or_before(name).ok_or_else(|| schedule_not_found(name))?.uid;
    let start = token.map(read_page_token).transpose()?;
    let Some(set) = machine.timers_of(uid) else { return Ok(fill(std::iter::empty(), limit)) };
    Ok(match selection {
        TimerSelection::Prefix(prefix) => {
            let from = start.as_ref().map_or(prefix, |(_, key)| key.max(prefix));
            fill(set.by_key(from).take_while(|timer| timer.key.starts_with(prefix)), limit)
        }
        TimerSelection::Between(after, before) => {
            let first =
                (after.map_or(Timestamp::from_millis(i64::MIN), Timestamp::next_millis), String::new());
            let (at, key) = start.unwrap_or_else(|| first.clone()).max(first);
            fill(
                set.by_time(at, &key).take_while(|timer| before.is_none_or(|before| timer.at < before)),
                limit,
            )
        }
    })
}

fn fill<'a>(timers: impl Iterator<Item = CoreTimer<'a>>, limit: usize) -> Page<Timer> {
    let (mut items, mut bytes) = (Vec::new(), 0);
    for timer in timers {
        if items.len() == limit || bytes > PAGE_BYTES {
            return Page { items, next_page_token: Some(page_token(timer)) };
        }
        bytes += timer.payload.len();
        items.push(timer.into());
    }
    Page { items, next_page_token: None }
}
