//! The replicated state machine. It applies the commands of the log, with the same result on every replica.
//!
//! Each private module has one group of commands: their data and the functions that apply them. [`command`] lists all
//! commands. [`snapshot`] saves and loads a machine, [`invariant`] checks it, and [`recreate`] copies its definitions
//! into a new one. This module has no clock, time zones, randomness or IO: the proposer puts such values into the
//! command. A rejection is a [`Reply`]. A broken invariant is a panic, which stops this node while the others continue.
//!
//! # The life of a firing
//!
//! A tick (`decide`, `timers`, `follow_up`), a user (`manual`, `backfill`) or a ping asks for a firing. `start` creates
//! it, unless [`crate::query::admission`] refuses it. It then is in one [`Phase`] at a time:
//!
//! ```text
//!                                 start
//!            ┌──────────────────────┼─────────────────────────┐
//!   earlier firings run             │                 jitter, or a freeze
//!            ▼                      ▼                         ▼
//!       ┌─────────┐  unblock   ┌─────────┐   postpone    ┌─────────┐
//!       │ Blocked │───────────▶│  Ready  │──────────────▶│ Waiting │◀─┐ postpone
//!       └─────────┘            └─────────┘               └─────────┘──┘
//!            ┊                      │                      │     ▲
//!            ┊ only a ping          │ start_attempt        │     │ await_retry
//!            ┊                      ▼                      │     │
//!            ┊                 ┌─────────┐  start_attempt  │     │
//!            └┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄▶│ Running │◀────────────────┘     │
//!              extend_lease ┌─▶│         │───────────────────────┘
//!                           └──└─────────┘
//! ```
//! The arrows are the functions of `phase`. `block` returns a firing that is about to start to `Blocked` if another one
//! holds its job by then (`release`), and `unblock` makes it `Waiting` if it has had an attempt.
//! A pause can also hold a firing; that keeps its phase (`waiting`). An edit gives the firings that wait the new definition
//! (`revision`), and a scheduled run that is late waits for the end of an exclusion (`exclusion`).
//! [`crate::query::hold`] has all reasons to wait. Times and timers can wait before they have a firing (`defer`).
//!
//! | it ends, in `finish` | from | as |
//! |---|---|---|
//! | after its last attempt (`settle`) | `Running` | `succeeded`, `failed`, `timed_out`, `cancelled` or `unknown` |
//! | by the late report of a worker (`late_report`) | `Waiting` or `Blocked` | `succeeded` or `failed` |
//! | because it did not start in time (`settle`) | any other than `Running` | `timed_out`; `failed` without a ping |
//! | by `catch_up` or a pause (`waiting`) | any, before its first attempt | `skipped` |
//! | by a user, a newer firing or a deletion | any | `cancelled` |
//! | because it may have run before a restore (`restore`) | any | `unknown` or `cancelled` |
//!
//! An ended firing leaves the state, and the ledger keeps its rows. Its end counts in the results of its schedule,
//! creates the dead letter and the follow-ups, and unblocks the next firing of its concurrency group.
//!
//! [`Phase`]: crate::model::firing::Phase

// A new variant must not compile until each rule here handles it.
#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

mod alerts;
mod backfill;
mod bulk;
mod calendar;
mod cluster;
pub mod command;
mod cycle;
mod decide;
mod defer;
mod deployment;
mod dropped;
mod exclusion;
mod finish;
mod fixed_delay;
mod follow_up;
mod in_doubt;
#[allow(clippy::wildcard_enum_match_arm, reason = "it has no rules of `apply`")]
pub mod invariant;
mod join;
mod last_success;
mod late_report;
mod lease;
mod lifecycle;
mod maintenance;
mod manual;
mod namespace;
mod phase;
mod ping;
mod queue;
#[allow(clippy::wildcard_enum_match_arm, reason = "it has no rules of `apply`")]
pub mod recreate;
mod release;
mod rename;
mod replay_admission;
mod replay_lock;
mod resource;
mod restore;
mod retention;
mod revision;
mod schedule;
mod settle;
#[allow(clippy::wildcard_enum_match_arm, reason = "it has no rules of `apply`")]
pub mod snapshot;
mod start;
mod tick;
mod timers;
mod token;
mod waiting;
mod workers;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use crate::collections::fair_share::TableQuota;
use crate::model::definition::ScheduleName;
use crate::model::event::{Event, EventRow};
use crate::model::firing::CommitPoint;
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::Schedule;
use crate::model::task::with_handler;
use crate::primitives::format::FormatVersion;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;
use crate::state::MachineState;
use crate::state::capacity::Capacities;
use crate::state::due::DueIndex;
use alerts::notice;
use command::{Command, Operation};

/// The replicated state machine. It dereferences to its [`MachineState`]; only [`Machine::apply`] changes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Machine {
    state: MachineState,
}

impl Deref for Machine {
    type Target = MachineState;

    fn deref(&self) -> &MachineState {
        &self.state
    }
}

impl Machine {
    /// Returns an empty machine that writes this format version. The default writes the oldest one.
    pub fn at_version(format_level: FormatVersion) -> Self {
        let due = DueIndex::new(format_level, Default::default());
        Self::from_state(MachineState { format_level, due, ..MachineState::default() })
    }

    /// Returns the machine with tables of these sizes.
    #[must_use]
    pub fn with_capacities(mut self, capacities: Capacities) -> Self {
        self.state.set_capacities(capacities);
        self
    }

    pub(crate) fn from_state(state: MachineState) -> Self {
        Self { state }
    }

    /// Applies the log entry at `index`. Returns the reply and the ledger rows.
    ///
    /// # Panics
    /// If `index` was already applied, or if an invariant is broken. Both are bugs, and the node must stop.
    pub fn apply(&mut self, index: LogIndex, command: &Command) -> (Reply, Vec<EventRow>) {
        self.pass(index);
        let applied = match self.check_proposer(command) {
            Ok(()) => self.apply_operation(index, command),
            Err(rejection) => (Reply::Rejected(rejection), Vec::new()),
        };
        if let Operation::PutSecret(put) = &command.body {
            self.state.note_secret_put(&put.name, &put.text);
        } else if let Operation::ReencryptSecrets(new) = &command.body {
            new.texts().for_each(|(name, text)| self.state.note_secret_put(name, text));
        }
        applied
    }

    fn apply_operation(&mut self, index: LogIndex, command: &Command) -> (Reply, Vec<EventRow>) {
        let state = &mut self.state;
        let before = std::mem::replace(&mut state.clock, command.at);
        state.expire_replies();
        state.staged.expire(command.at);
        state.end_replaced_secrets();
        let mut cx =
            ApplyContext::new(state, CommitPoint { at: command.at, index, epoch: command.epoch }, before);
        notice::report_missing(&mut cx);
        let reply = apply_idempotent(&mut cx, &command.body);
        let at = command.at;
        (reply, cx.events.into_iter().map(|event| EventRow { at, event }).collect())
    }

    /// Checks whether a set of any size would be applied as the next entry, at `at`.
    ///
    /// # Errors
    /// The rejection that it would get.
    pub fn check_set(&self, at: Timestamp, set: &command::BulkApply) -> Result<(), Rejection> {
        let mut state = self.state.clone();
        let before = std::mem::replace(&mut state.clock, at);
        let commit = CommitPoint { at, index: LogIndex(self.applied().0 + 1), epoch: self.epoch() };
        bulk::simulate(&mut ApplyContext::new(&mut state, commit, before), set).map(drop)
    }

    /// Returns a copy in which an operation has taken effect, to check others against. The ledger has no rows for it, so
    /// the copy stays at the same log index.
    ///
    /// # Errors
    /// The rejection that the operation would get.
    pub fn with_operation(&self, at: Timestamp, body: Operation) -> Result<Self, Rejection> {
        let mut copy = self.clone();
        let command = Command { at: at.max(self.clock()), epoch: self.epoch(), body };
        if let (Reply::Rejected(why), _) = copy.apply(LogIndex(self.applied().0 + 1), &command) {
            return Err(why);
        }
        copy.state.applied = self.applied();
        Ok(copy)
    }

    /// Returns a copy in which these schedules have their new names, to compare a set with. It has no revisions for them,
    /// and so must not apply commands.
    #[must_use]
    pub fn with_names<'a>(
        &self,
        new_names: impl IntoIterator<Item = (&'a Schedule, &'a ScheduleName)>,
    ) -> Self {
        let mut copy = self.clone();
        for (schedule, to) in new_names {
            copy.state.rename(schedule.uid, to);
            if schedule.is_task() {
                copy.state.redefine(schedule.uid, &Arc::new(with_handler(&schedule.definition, to.name())));
            }
        }
        copy
    }

    /// Skips a log entry without a command, such as a membership change.
    ///
    /// # Panics
    /// If `index` was already applied.
    pub fn pass(&mut self, index: LogIndex) {
        assert!(index > self.state.applied, "log entry {index} applied after {}", self.state.applied);
        self.state.applied = index;
    }

    /// Rejects commands that are not from the current leader, or whose time is before the log's time.
    ///
    /// The epoch is the index of the [`command::LeaderEpoch`] that a leader commits before anything else. So a command
    /// of an earlier leader either precedes that entry, and the new leader plans from its result, or has no effect.
    fn check_proposer(&self, command: &Command) -> Result<(), Rejection> {
        let starts_epoch = matches!(command.body, Operation::LeaderEpoch(_));
        let is_stale =
            command.epoch != self.state.current_leader.epoch && !mutant::is_on(Mutant::NoEpochCheck);
        if !starts_epoch && is_stale {
            return Err(Rejection::StaleEpoch(self.state.current_leader.epoch));
        }
        if command.at < self.state.clock {
            return Err(Rejection::ClockBehind(self.state.clock));
        }
        Ok(())
    }
}

/// Applies an operation. A request that was applied before gets the cached reply and changes nothing.
fn apply_idempotent(cx: &mut ApplyContext<'_>, body: &Operation) -> Reply {
    let Some(request) = body.request() else { return apply_once(cx, body) };
    match cx.state.earlier_reply(request) {
        Err(rejection) => Reply::Rejected(rejection),
        Ok(Some(reply)) => reply,
        Ok(None) => {
            let reply = apply_once(cx, body);
            cx.state.remember_reply(request, &reply);
            record_request(cx, request, body.name());
            reply
        }
    }
}

fn apply_once(cx: &mut ApplyContext<'_>, body: &Operation) -> Reply {
    let reply = body.apply(cx);
    restore::resolve_new_firings(cx);
    reply
}

/// Records who sent a request, from where and through which node, as the last row of the log entry. A request
/// that wrote no rows changed nothing, so it is not recorded.
fn record_request(cx: &mut ApplyContext<'_>, request: &RequestMeta, operation: &str) {
    if let Some(origin) = &request.origin
        && !cx.events.is_empty()
    {
        cx.emit(Event::UserRequest {
            by: request.by.clone(),
            origin: origin.clone(),
            operation: operation.into(),
        });
    }
}

/// The context of one command.
struct ApplyContext<'a> {
    /// The time, the log index and the epoch of the command.
    commit: CommitPoint,
    /// The log's time before the command.
    before: Timestamp,
    state: &'a mut MachineState,
    events: Vec<Event>,
    /// The number of leases that this log entry has granted.
    leases_given: usize,
    /// The number of follow-ups that this log entry has created.
    chained: u32,
    /// The last millisecond of each schedule that follow-ups of this log entry have taken, and how many of them.
    followed: BTreeMap<ScheduleUid, (Timestamp, u32)>,
}

impl<'a> ApplyContext<'a> {
    fn new(state: &'a mut MachineState, commit: CommitPoint, before: Timestamp) -> Self {
        Self {
            commit,
            before,
            state,
            events: Vec::new(),
            leases_given: 0,
            chained: 0,
            followed: Default::default(),
        }
    }

    /// Returns true if the log has reached the format version of this gate. Every change to the behaviour of a command
    /// is behind one, because old nodes and old logs must get the old result.
    fn has(&self, gate: impl Into<FormatVersion>) -> bool {
        self.state.has(gate)
    }

    fn capacities(&self) -> &Capacities {
        &self.state.capacities
    }

    /// Returns the quota rule for a table that namespaces share.
    fn quota(&self, size: impl FnOnce(&Capacities) -> usize) -> TableQuota {
        self.state.table_quota(size(self.capacities()))
    }

    /// Returns true if this log entry can grant another lease.
    fn can_grant(&self) -> bool {
        self.leases_given < self.capacities().leases_per_entry
    }

    fn emit(&mut self, event: Event) {
        self.events.push(event);
    }
}
