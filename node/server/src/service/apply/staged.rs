//! Applies a set that is too large for one log entry.
//!
//! ```text
//!   what differs ──▶ StageSchedules, StageSchedules, … ──▶ nothing of it is due ──▶ ApplyStaged: all or nothing
//!        ▲                        │
//!        └── more differs by now ─┘
//! ```
//! The schedules do not change before the last entry. If the leader dies, the request is repeated, and the
//! next leader stages the set again.

use std::collections::BTreeSet;
use std::sync::Arc;

use campanile_api::apply::ApplyParams;
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{ApplyStaged, Operation};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::COMMAND_LIMIT;

use super::changes::{Changes, Put, bulk_write};
use super::{check_conflicts, refuse, refused_part};
use crate::cluster::handle::NotCommitted;
use crate::service::Service;
use crate::service::write::{Caller, PlanOutcome, PlanWrite, WriteError, rejection_error};

/// A set with larger definitions than this never fits into one entry. The estimated size of a definition is
/// up to four times the real one.
pub(super) const ALWAYS_STAGED: usize = 4 * COMMAND_LIMIT;
/// The estimated size of a part that usually fits into one entry. Others are halved.
const PART_SIZE: usize = 2 * COMMAND_LIMIT;
/// Maximum number of schedules to delete in one part. Each takes 8 bytes.
const PRUNES_PER_PART: usize = 10_000;
/// With more due schedules than this, the leader is still busy with ticks.
const MANY_DUE: usize = 1_000;

/// The content of one entry.
#[derive(Debug, Default)]
struct Part {
    /// The schedules to put, by their position in the request.
    indexes: Vec<usize>,
    prunes: Vec<ScheduleUid>,
}

impl Part {
    /// Splits a part that is too large. The halves are in reverse order, because parts are popped from a stack.
    fn halves(&self) -> [Self; 2] {
        let (one, two) = self.indexes.split_at(self.indexes.len() / 2);
        [two, one].map(|indexes| Self { indexes: indexes.to_vec(), prunes: Vec::new() })
    }
}

/// The schedules that differ from the set.
#[derive(Debug, Default)]
struct Differences {
    /// In reverse order, because parts are popped from the end.
    parts: Vec<Part>,
    /// The differing schedules that already exist.
    existing: Vec<ScheduleUid>,
}

impl Service {
    /// Stages a set, and applies it with one entry.
    pub(super) async fn apply_staged(
        self: &Arc<Self>,
        caller: &Caller,
        params: &Arc<ApplyParams>,
        changes: &Arc<Changes>,
    ) -> Result<Reply, WriteError> {
        let (mut set, mut indexes) = (None, Vec::<usize>::new());
        let prunes: Vec<ScheduleUid> = changes.prunes.iter().map(|schedule| schedule.uid).collect();
        let mut touched: BTreeSet<ScheduleUid> = prunes.iter().copied().collect();
        let prunes = prunes.chunks(PRUNES_PER_PART);
        let mut parts: Vec<Part> =
            prunes.map(|prunes| Part { indexes: Vec::new(), prunes: prunes.to_vec() }).collect();
        loop {
            while let Some(part) = parts.pop().map(Arc::new) {
                match self.stage(caller, (params, changes), set, &part).await {
                    Ok(Reply::Staged(first)) => {
                        set = Some(first);
                        indexes.extend(&part.indexes);
                    }
                    // An earlier try of this request was committed.
                    Ok(reply) => return Ok(reply),
                    Err(WriteError::NotCommitted(NotCommitted::TooLarge { .. }))
                        if part.indexes.len() > 1 =>
                    {
                        parts.extend(part.halves());
                    }
                    Err(failure) => return Err(failure),
                }
            }
            let staged: BTreeSet<usize> = indexes.iter().copied().collect();
            let (machine, wanted, changes) = (self.cluster_handle().state(), params.clone(), changes.clone());
            let different = self
                .run_blocking_for_write(move |_| Ok(differences(&machine, &wanted, &changes, &staged)))
                .await?;
            if different.parts.is_empty() {
                break;
            }
            parts = different.parts;
            touched.extend(different.existing);
        }
        let Some(set) = set else { return self.apply_in_one_entry(caller, params, changes).await };
        self.wait_until_decided(caller, &touched).await?;
        let pruned_resources = Since(changes.pruned_resources.clone());
        let command = ApplyStaged {
            set,
            prune_label: params.prune.clone(),
            pruned_resources,
            request: caller.request(),
        };
        let wanted = params.clone();
        let plan: PlanWrite = Arc::new(move |_, at, machine| match check_conflicts(machine, &wanted, at) {
            Ok(()) => PlanOutcome::Propose(Box::new(Operation::ApplyStaged(command.clone()))),
            Err(problem) => PlanOutcome::Refuse(problem),
        });
        let refused = |why| match why {
            Rejection::NotFound => not_staged(),
            why => {
                let names = indexes.iter().map(|index| params.schedules[*index].0.clone());
                refused_part(params, &names.collect::<Vec<ScheduleName>>(), why)
            }
        };
        self.write_or(caller, plan, refused).await
    }

    /// Commits one part.
    async fn stage(
        self: &Arc<Self>,
        caller: &Caller,
        (params, changes): (&Arc<ApplyParams>, &Arc<Changes>),
        set: Option<LogIndex>,
        part: &Arc<Part>,
    ) -> Result<Reply, WriteError> {
        let (params, changes, part, request) =
            (params.clone(), changes.clone(), part.clone(), caller.request());
        let plan: PlanWrite = Arc::new(move |planner, at, machine| {
            // A schedule that no longer differs keeps its place, by which errors find it.
            let puts = part.indexes.iter().map(|index| {
                let (name, definition) = &params.schedules[*index];
                changes.put(machine, &params, *index).unwrap_or(Put { name, definition, stored: None })
            });
            let write = bulk_write(puts, Vec::new(), request.clone());
            match planner.stage(machine, at, set, write.puts, &write.renamed_from, part.prunes.clone()) {
                Ok(body) => PlanOutcome::Propose(Box::new(body)),
                Err((index, bad)) => refuse(&params, &params.schedules[part.indexes[index]], &bad),
            }
        });
        self.write_part(caller, plan).await
    }

    /// Commits a part of a set of schedules or timers.
    pub(in crate::service) async fn write_part(
        self: &Arc<Self>,
        caller: &Caller,
        plan: PlanWrite,
    ) -> Result<Reply, WriteError> {
        let refused = |why| match why {
            Rejection::NotFound => not_staged(),
            why => rejection_error(why),
        };
        self.yield_to_ticks().await;
        match self.write_or(caller, plan, refused).await {
            // A part has no effect, so the set was certainly not applied.
            Err(WriteError::NotCommitted(NotCommitted::Unknown(why))) => {
                Err(WriteError::NotCommitted(NotCommitted::NotSent(why)))
            }
            reply => reply,
        }
    }

    /// Waits until the leader has decided everything that is due for these schedules. Until then, the final entry would
    /// be rejected as stale.
    async fn wait_until_decided(
        &self,
        caller: &Caller,
        schedules: &BTreeSet<ScheduleUid>,
    ) -> Result<(), WriteError> {
        let decided =
            self.replica.wait_for_state(caller.deadline, |machine| !is_due(machine, self.now(), schedules));
        let why = "schedules of the set were due all the time, so nothing was changed; try again";
        decided.await.map(drop).ok_or_else(|| Problem::new(Code::NotReady, why).into())
    }
}

/// Returns the error for a set of which the log has no parts. This node was elected again since, or other sets
/// have replaced it. The request is repeated.
fn not_staged() -> WriteError {
    WriteError::NotCommitted(NotCommitted::NotSent("the set must be staged again".into()))
}

/// Returns true if one of the schedules is due at `now`.
fn is_due(machine: &Machine, now: Timestamp, schedules: &BTreeSet<ScheduleUid>) -> bool {
    let mut due = machine.due().schedules().take_while(|(at, _)| *at <= now).enumerate();
    machine.rules().recompute.is_some()
        || due.any(|(count, (_, uid))| count == MANY_DUE || schedules.contains(&uid))
}

/// Returns the schedules of the set that differ from the state and are not staged. Slow.
fn differences(
    machine: &Machine,
    params: &ApplyParams,
    changes: &Changes,
    staged: &BTreeSet<usize>,
) -> Differences {
    let (mut different, mut size) = (Differences::default(), usize::MAX);
    for index in (0..params.schedules.len()).filter(|index| !staged.contains(index)) {
        let Some(Put { definition, stored, .. }) = changes.put(machine, params, index) else { continue };
        different.existing.extend(stored.map(|schedule| schedule.uid));
        size = size.saturating_add(definition.encoded_size());
        match different.parts.last_mut().filter(|_| size <= PART_SIZE) {
            Some(part) => part.indexes.push(index),
            None => {
                different.parts.push(Part { indexes: vec![index], prunes: Vec::new() });
                size = definition.encoded_size();
            }
        }
    }
    different.parts.reverse();
    different
}
