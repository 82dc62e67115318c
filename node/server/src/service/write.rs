//! Plans writes on a blocking thread, proposes them, and plans them again after a conflict.
//!
//! ```text
//!   blocking thread:       plan(planner, time, state)      searches scheduled times, reads the ledger
//!   under the proposal lock: Prepared::at(time in the log) compares times
//! ```
//! The leader also needs the proposal lock to decide scheduled times, so no search and no disk read runs under it.
//!
//! Every write has an idempotency key, from the client or generated here. A request whose outcome is unknown can
//! therefore be sent again.

mod caller;
pub(super) mod guard;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::plan::{Planner, Prepared};
use campanile_core::primitives::time::Timestamp;

use super::Service;
use crate::cluster::handle::NotCommitted;

pub use caller::{CLIENT_KEY_KEPT, Caller, RequestKey, fingerprint, time_limit};

/// Maximum number of plans for one write. A plan fails only if another write or a scheduled time of the same schedule
/// comes first.
pub(super) const MAX_CONFLICT_RETRIES: usize = 32;
/// Delay before a manual run is planned again because its millisecond is taken.
const NEXT_MILLISECOND: Duration = Duration::from_millis(2);

/// Result of planning a write.
#[derive(Debug)]
pub enum PlanOutcome {
    Propose(Box<Operation>),
    /// The millisecond is taken. Plan again in the next one.
    RetryNextMillisecond,
    /// The write is not possible. The problem goes to the user.
    Refuse(Problem),
}

/// Reasons why a write has no reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteError {
    /// An error for the user.
    Problem(Box<Problem>),
    /// This node could not commit the write. The sender tries again, or tries another node.
    NotCommitted(NotCommitted),
}

impl WriteError {
    /// Returns true if the write may have been committed.
    pub(super) fn may_be_committed(&self) -> bool {
        matches!(self, Self::NotCommitted(NotCommitted::Unknown(_)))
    }
}

impl From<Problem> for WriteError {
    fn from(problem: Problem) -> Self {
        Self::Problem(Box::new(problem))
    }
}

/// Plans a write for one point in time. Runs on a blocking thread with exclusive use of the planner.
pub type PlanWrite = Arc<dyn Fn(&mut Planner, Timestamp, &Machine) -> PlanOutcome + Send + Sync>;

/// Like [`PlanWrite`], with access to the service.
pub(super) type PlanWithService =
    Arc<dyn Fn(&Service, &mut Planner, Timestamp, &Machine) -> PlanOutcome + Send + Sync>;

impl Service {
    /// Plans and proposes until the log accepts or rejects the write.
    ///
    /// Fails with the rejection as a problem, or with [`WriteError::NotCommitted`] if the write was not committed or
    /// its outcome is unknown.
    pub async fn write(self: &Arc<Self>, caller: &Caller, plan: PlanWrite) -> Result<Reply, WriteError> {
        self.write_or(caller, plan, rejection_error).await
    }

    /// Like [`Service::write`], with `refused` to convert a rejection into an error.
    pub(super) async fn write_or(
        self: &Arc<Self>,
        caller: &Caller,
        plan: PlanWrite,
        refused: impl Fn(Rejection) -> WriteError,
    ) -> Result<Reply, WriteError> {
        let plan: PlanWithService = Arc::new(move |_, planner, at, machine| plan(planner, at, machine));
        self.write_planned(caller, plan, false, refused).await
    }

    /// Like [`Service::write_or`], for a plan that reads more than the state. A plan that `is_short` takes
    /// microseconds.
    ///
    /// Fails with `not_ready` if planning does not end before the deadline.
    pub(super) async fn write_planned(
        self: &Arc<Self>,
        caller: &Caller,
        plan: PlanWithService,
        is_short: bool,
        refused: impl Fn(Rejection) -> WriteError,
    ) -> Result<Reply, WriteError> {
        let mut now = self.now();
        for _ in 0..MAX_CONFLICT_RETRIES {
            // A recorded reply stays valid whatever the state is now. Only new requests are planned.
            if let Some(reply) = recorded_reply(&self.cluster.state(), caller)? {
                return Ok(reply);
            }
            self.check_clock_jump()?;
            let prepared =
                match tokio::time::timeout_at(caller.deadline, self.prepare(caller, now, &plan, is_short))
                    .await
                {
                    Ok(prepared) => prepared?,
                    Err(_) => return Err(planning_timed_out().into()),
                };
            now = match prepared {
                None => self.next_millisecond().await,
                Some(prepared) => match self.propose(caller, now, prepared, &refused).await? {
                    Proposed::Replied(reply) => return Ok(reply),
                    Proposed::Conflict(at) => at.unwrap_or_else(|| self.now()),
                },
            };
        }
        Err(too_many_conflicts())
    }

    /// Like [`Service::run_blocking_for_write`]. Runs work that `is_short` on this thread, because a switch to another
    /// one would take longer.
    pub(super) async fn run_for_write<T: Send + 'static>(
        self: &Arc<Self>,
        is_short: bool,
        work: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        if is_short { work(self) } else { self.run_blocking_for_write(work).await }
    }

    /// Waits for the next millisecond. If the wall clock is behind the log's time, returns the log's time plus 1 ms.
    /// Waiting for a clock that was set back could take hours.
    async fn next_millisecond(&self) -> Timestamp {
        tokio::time::sleep(NEXT_MILLISECOND).await;
        let (now, log) = (self.now(), self.cluster_handle().state().clock());
        if now < log { log.next_millis() } else { now }
    }

    /// Plans for `now`, or for the log's time if that is later. Returns `None` if the millisecond is taken.
    async fn prepare(
        self: &Arc<Self>,
        caller: &Caller,
        now: Timestamp,
        plan: &PlanWithService,
        is_short: bool,
    ) -> Result<Option<Prepared>, Problem> {
        let (plan, user, machine) = (plan.clone(), caller.namespaces.clone(), self.cluster_handle().state());
        self.run_for_write(is_short, move |service| {
            let at = now.max(machine.clock());
            service.planners.with(|planner| match plan(service, planner, at, &machine) {
                PlanOutcome::Propose(body) => {
                    guard::check(&machine, &user, &body)?;
                    service.disk.check(&body)?;
                    service.check_byte_quota(&machine, &body)?;
                    Ok(Some(planner.prepare(&machine, at, *body)))
                }
                PlanOutcome::RetryNextMillisecond => Ok(None),
                PlanOutcome::Refuse(problem) => Err(problem),
            })
        })
        .await
    }

    /// Refuses a trigger or a re-run whose payload exceeds the quota that its namespace has for timers and payloads.
    fn check_byte_quota(&self, machine: &Machine, operation: &Operation) -> Result<(), Problem> {
        let (schedule, payload) = match operation {
            Operation::Trigger(trigger) => (machine.named(&trigger.name), &trigger.payload),
            Operation::Rerun(rerun) => (machine.schedule(rerun.firing.uid), &rerun.payload),
            _ => return Ok(()),
        };
        let (Some(schedule), Some(payload)) = (schedule, payload) else { return Ok(()) };
        let limits = self.replica.options.timer_limits;
        match machine.exceeded_byte_quota(schedule.name.namespace(), payload.len() as u64, limits) {
            Some(why) => Err(Problem { lasting: true, ..Problem::new(Code::RateLimited, why) }),
            None => Ok(()),
        }
    }

    async fn propose(
        &self,
        caller: &Caller,
        now: Timestamp,
        prepared: Prepared,
        refused: &impl Fn(Rejection) -> WriteError,
    ) -> Result<Proposed, WriteError> {
        let log_time = Arc::new(OnceLock::new());
        let observed = log_time.clone();
        let propose = Box::new(move |at: Timestamp, machine: &Machine| {
            observed.get_or_init(|| at);
            prepared.at(at, machine)
        });
        let proposed = tokio::time::timeout_at(caller.deadline, self.cluster.propose(now, propose)).await;
        match proposed {
            Err(_) => {
                Err(WriteError::NotCommitted(NotCommitted::Unknown("no majority answered in time".into())))
            }
            Ok(Err(NotCommitted::Busy)) => {
                Err(Problem::new(Code::RateLimited, "this node has too many requests in progress; try again")
                    .into())
            }
            Ok(Err(NotCommitted::Closed(why))) => Err(Problem::new(Code::NotReady, why).into()),
            Ok(Err(NotCommitted::NeedsUpgrade(upgrade))) => {
                Err(Problem::new(Code::UpgradeRequired, upgrade.to_string()).into())
            }
            Ok(Err(error)) => Err(WriteError::NotCommitted(error)),
            Ok(Ok(Some(Reply::Rejected(rejection)))) => match rejection {
                Rejection::StalePlan | Rejection::ClockBehind(_) => Ok(Proposed::Conflict(None)),
                other => Err(refused(other)),
            },
            Ok(Ok(Some(reply))) => {
                if let Reply::Fired(firing) = &reply {
                    self.count_fired(firing.kind);
                }
                Ok(Proposed::Replied(reply))
            }
            // If this clock is ahead, the log's time may be earlier than planned. The next plan is for the log's time.
            Ok(Ok(None)) => Ok(Proposed::Conflict(log_time.get().copied())),
        }
    }
}

/// Result of one proposal.
enum Proposed {
    Replied(Reply),
    /// Another command came first. Plan again, for this time if there is one.
    Conflict(Option<Timestamp>),
}

/// Returns the recorded reply if this request was already committed.
pub(super) fn recorded_reply(machine: &Machine, caller: &Caller) -> Result<Option<Reply>, WriteError> {
    machine.requests().lookup(&caller.request()).map_err(rejection_error)
}

fn too_many_conflicts() -> WriteError {
    Problem::new(Code::RateLimited, "the schedule was changed by other requests in every attempt; try again")
        .into()
}

fn planning_timed_out() -> Problem {
    Problem::new(Code::NotReady, "planning took too long and nothing was changed; try again")
}

/// Converts a rejection of the log into an error for the user.
pub(super) fn rejection_error(rejection: Rejection) -> WriteError {
    match rejection {
        Rejection::StaleEpoch(_) => {
            WriteError::NotCommitted(NotCommitted::NotSent("another leader was elected".into()))
        }
        other => Problem::from(other).into(),
    }
}
