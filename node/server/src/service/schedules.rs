//! Creates, changes, deletes, pauses, resumes and triggers schedules.
//!
//! Every attempt plans the write again, from the state to which it will be applied.

use std::sync::Arc;
use std::time::Duration;

use campanile_api;
use campanile_api::firing::Firing;
use campanile_api::payload::{JsonBody, Payload};
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::Warning;
use campanile_api::schedule_commands::{TriggerRequest, overrides};
use campanile_api::spec::keep_anchors;
use campanile_api::{edit, merge_patch, parse_definition};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    DismissFailure, Operation, Precondition, PutSchedule, SetLastSuccess,
};
use campanile_core::model::definition::{CatchUp, Definition, ScheduleName};
use campanile_core::model::reply::{DecidedFiring, Reply, WriteResult};
use campanile_core::model::schedule::Schedule;
use campanile_core::model::task::{APPLICATION, ENVIRONMENT, OWNER, is_task};
use campanile_core::model::trace::TraceContext;
use campanile_core::plan::{FiringOverrides, PauseOptions, ResumeFrom, WriteTarget};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::time::Timestamp;
use tokio::time::Instant;

use super::admission::JobChange;
use super::former_names::{check_former_name, follow_renames};
use super::namespace_check::{NamespaceCheck, has_limited_author};
use super::write::{Caller, PlanOutcome, PlanWithService, PlanWrite, WriteError, rejection_error};
use super::{Service, one_offs};
use crate::history::{self, NamespaceFilter};
use crate::reports::schedule_lookup::schedule_not_found;
use campanile_api::times::cannot_evaluate;

/// Maximum number of attempts to merge a patch while other requests change the schedule.
pub(super) const MAX_PATCH_ATTEMPTS: usize = 16;
/// How long a trigger waits for the first list of workers. The leader needs about a second for it.
const WORKER_LIST_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of a write, and the schedule after it.
#[derive(Debug, Clone)]
pub struct WrittenSchedule {
    pub written: WriteResult,
    /// The current schedule. `None` if it was removed since the write, which can happen immediately to a finished
    /// schedule.
    pub schedule: Option<Arc<Schedule>>,
}

impl Service {
    /// Gives the references of a definition their present names, and its intervals the anchors that must stay. Returns the warnings about putting it that its view
    /// cannot have afterwards.
    pub(crate) async fn prepare_put(
        self: &Arc<Self>,
        name: &ScheduleName,
        definition: &mut Definition,
        is_anchored_by_start: bool,
    ) -> Result<Vec<Warning>, Problem> {
        let machine = self.cluster.state();
        if let Some(stored) = machine.named(name).filter(|_| is_anchored_by_start) {
            keep_anchors(&stored.definition, definition);
        }
        let mut warnings = Vec::from_iter(check_former_name(&machine, name));
        if let Some((followed, warning)) = follow_renames(&machine, (name, definition), |_| false) {
            *definition = followed;
            warnings.push(warning);
        }
        if machine.named(name).is_none()
            && one_offs::last_time(definition).is_some_and(|at| at <= machine.clock())
        {
            let (own, definition) = (name.clone(), definition.clone());
            let has_completed =
                self.run_blocking_for_write(move |it| it.has_completed(&machine, [&own], &definition));
            warnings.extend(has_completed.await?.then(|| one_offs::completed(name)));
        }
        Ok(warnings)
    }

    /// Creates or replaces a schedule. The definition may act only in the given namespaces.
    pub async fn put(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        condition: Precondition,
        mut definition: Definition,
        namespaces: &NamespaceFilter,
    ) -> Result<WrittenSchedule, WriteError> {
        self.record_author(&self.cluster.state(), namespaces, &name, &mut definition).await?;
        let wanted = WriteTarget { name: name.clone(), condition, request: caller.request() };
        // The plan of a change can count the times since the last firing, and that of a follow-up visits other
        // schedules.
        let is_short = definition.has_frequent_times()
            && definition.actions().next().is_none()
            && self.cluster_handle().state().named(&name).is_none();
        let (definition, namespaces) = (Arc::new(definition), namespaces.clone());
        // Validate and plan on one thread, with the same state.
        let plan: PlanWithService = Arc::new(move |service, planner, at, machine| {
            let current = machine.named(&wanted.name).map(|schedule| &**schedule);
            let has_completed = match current
                .map_or_else(|| service.has_completed(machine, [&wanted.name], &definition), |_| Ok(false))
            {
                Ok(has_completed) => has_completed,
                Err(problem) => return PlanOutcome::Refuse(problem),
            };
            let validated = match is_replay(machine, &wanted) {
                true => Ok(()),
                false => check_application(machine, (&wanted.name, wanted.condition), &definition)
                    .and_then(|()| {
                        NamespaceCheck::new(machine, &namespaces).check(&wanted.name, current, &definition)
                    })
                    .and_then(|()| service.validate_definition(machine, at, current, &definition)),
            };
            let put = validated.and_then(|()| {
                let put = planner.put(machine, at, wanted.clone(), definition.clone());
                put.map_err(|bad| cannot_evaluate(&bad, &definition.specs, &definition.exclude))
            });
            put.map_or_else(PlanOutcome::Refuse, |put| match put {
                // It begins after its time, and so deletes itself at once.
                Operation::PutSchedule(put) if has_completed => {
                    propose(Operation::PutSchedule(PutSchedule { since: at, next_at: None, ..put }))
                }
                put => propose(put),
            })
        });
        let reply = self
            .write_planned(caller, plan, is_short, rejection_error)
            .await
            .map_err(|failure| if_match_missing(&name, failure))?;
        self.written_schedule(&reply)
    }

    /// Records whether a team has written a definition. Fails if the job would then stop.
    pub(super) async fn record_author(
        &self,
        machine: &Machine,
        user: &NamespaceFilter,
        name: &ScheduleName,
        definition: &mut Definition,
    ) -> Result<(), Problem> {
        definition.has_limited_author = has_limited_author(machine, user, name, definition);
        let old = machine.named(name).map(|old| &*old.definition);
        let job = JobChange { pointer: String::new(), name, old, new: definition };
        self.check_admission((machine, machine), vec![job]).await
    }

    /// Changes the fields of a JSON merge patch. If another request changes the schedule meanwhile, the patch is merged
    /// again, unless the caller has given a version.
    pub async fn patch(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        condition: Precondition,
        change: Arc<JsonBody>,
        namespaces: &NamespaceFilter,
    ) -> Result<WrittenSchedule, WriteError> {
        for _ in 0..MAX_PATCH_ATTEMPTS {
            let machine = self.cluster_handle().state();
            if let Ok(Some(reply)) = machine.requests().lookup(&caller.request()) {
                return self.written_schedule(&reply);
            }
            let current = machine.named(&name).ok_or_else(|| schedule_not_found(&name))?;
            let (old, change, schedule_name) = (current.clone(), change.clone(), name.clone());
            let definition = self
                .run_blocking_for_write(move |_| {
                    parse_definition::read(&merge(&old, &change), &schedule_name)
                })
                .await?;
            let expected = match condition {
                Precondition::None => Precondition::Unchanged(current.updated_index),
                given => given,
            };
            match self.put(caller, name.clone(), expected, definition, namespaces).await {
                Err(WriteError::Problem(problem))
                    if problem.code == Code::VersionConflict && condition == Precondition::None => {}
                other => return other,
            }
        }
        Err(Problem::new(
            Code::VersionConflict,
            "the schedule was changed by other requests in every attempt; try again",
        )
        .into())
    }

    /// Deletes a schedule. Returns `false` if it did not exist.
    pub async fn delete(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        condition: Precondition,
    ) -> Result<bool, WriteError> {
        let wanted = WriteTarget { name, condition, request: caller.request() };
        let plan: PlanWrite =
            Arc::new(move |planner, at, machine| propose(planner.delete(machine, at, wanted.clone())));
        match self.write(caller, plan).await? {
            Reply::Deleted(was_there) => Ok(was_there),
            other => Err(unexpected(&other)),
        }
    }

    pub async fn pause(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        until: PauseOptions,
    ) -> Result<WrittenSchedule, WriteError> {
        let wanted = WriteTarget { name, condition: Precondition::None, request: caller.request() };
        let plan: PlanWrite = Arc::new(move |planner, at, machine| match until.until {
            Some(end) if end <= at && !is_replay(machine, &wanted) => PlanOutcome::Refuse(past_end()),
            _ => propose(planner.pause(machine, at, wanted.clone(), until.clone())),
        });
        let reply = self.write(caller, plan).await?;
        self.written_schedule(&reply)
    }

    /// Resumes a schedule. Without `from`, the catch-up policy decides about the runs that were missed in the pause.
    pub async fn resume(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        from: Option<ResumeFrom>,
    ) -> Result<WrittenSchedule, WriteError> {
        let wanted = WriteTarget { name, condition: Precondition::None, request: caller.request() };
        let plan: PlanWrite = Arc::new(move |planner, at, machine| {
            let from = from.unwrap_or_else(|| default_resume(machine, &wanted.name));
            propose(planner.resume(machine, at, wanted.clone(), from))
        });
        let reply = self.write(caller, plan).await?;
        self.written_schedule(&reply)
    }

    /// Dismisses the failure of a schedule. Returns false if it had none.
    pub(crate) async fn dismiss(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
    ) -> Result<bool, WriteError> {
        let command = DismissFailure { name, request: caller.request(), needs: Needs };
        let plan: PlanWrite = Arc::new(move |_, _, _| propose(Operation::DismissFailure(command.clone())));
        match self.write(caller, plan).await? {
            Reply::Changed(was_failing) => Ok(was_failing),
            other => Err(unexpected(&other)),
        }
    }

    /// Sets or clears the last success of a schedule.
    pub(crate) async fn set_last_success(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        to: Option<Timestamp>,
    ) -> Result<(), WriteError> {
        let command = SetLastSuccess { name, to, request: caller.request(), needs: Needs };
        let plan: PlanWrite = Arc::new(move |_, _, _| propose(Operation::SetLastSuccess(command.clone())));
        self.write(caller, plan).await.map(drop)
    }

    /// Starts a run now, or for a given scheduled time.
    ///
    /// Fails with `overlap` if another run is active and the overlap policy is `skip`.
    pub async fn trigger(
        self: &Arc<Self>,
        caller: &Caller,
        name: ScheduleName,
        trigger: TriggerRequest,
        trace: Option<TraceContext>,
    ) -> Result<DecidedFiring, WriteError> {
        self.wait_for_workers(&name).await;
        let instead = FiringOverrides { trace, ..overrides(trigger.payload, trigger.overlap) };
        if let Some(scheduled_at) = trigger.scheduled_at {
            return self.trigger_at(caller, name, scheduled_at.0, instead).await;
        }
        let wanted = WriteTarget { name, condition: Precondition::None, request: caller.request() };
        let plan: PlanWrite = Arc::new(move |planner, at, machine| {
            let body = planner.trigger(machine, at, wanted.clone(), instead.clone());
            body.map_or(PlanOutcome::RetryNextMillisecond, propose)
        });
        expect_fired(&self.write(caller, plan).await?)
    }

    /// Waits until the leader has collected the workers of a new schedule that runs on every worker.
    async fn wait_for_workers(&self, name: &ScheduleName) {
        let has_list = |machine: &Machine| {
            machine.named(name).is_none_or(|schedule| machine.firings_per_time(schedule).is_some())
        };
        self.replica.wait_for_state(Instant::now() + WORKER_LIST_TIMEOUT, has_list).await;
    }

    /// Returns the result of a write with the current schedule.
    fn written_schedule(&self, reply: &Reply) -> Result<WrittenSchedule, WriteError> {
        let Reply::Schedule(written) = reply else { return Err(unexpected(reply)) };
        let schedule = self.cluster_handle().state().schedule(written.uid).cloned();
        Ok(WrittenSchedule { written: *written, schedule })
    }

    /// Returns a run that was just decided, as far as the state knows it.
    pub fn decided(&self, firing: &DecidedFiring) -> Firing {
        history::decided(firing, &self.cluster_handle().state())
    }
}

/// Converts `not_found` to `version_conflict`: `If-Match` fails if the schedule does not exist (RFC 9110 §13.1.1).
pub(super) fn if_match_missing(name: &ScheduleName, failure: WriteError) -> WriteError {
    match failure {
        WriteError::Problem(problem) if problem.code == Code::NotFound => Problem::new(
            Code::VersionConflict,
            format!("the request has If-Match, but schedule {name} does not exist"),
        )
        .into(),
        other => other,
    }
}

/// Refuses a definition that would take a schedule from the application that it belongs to.
pub(super) fn check_application(
    machine: &Machine,
    (name, condition): (&ScheduleName, Precondition),
    new: &Definition,
) -> Result<(), Problem> {
    check_undeclared(machine, name, new)?;
    // An edit of a known version can change the owner.
    if condition == Precondition::None { check_owner(machine, name, new) } else { Ok(()) }
}

/// Refuses a schedule that calls a task, and would replace a job or a task that an application declares.
fn check_undeclared(machine: &Machine, name: &ScheduleName, new: &Definition) -> Result<(), Problem> {
    let is_caller =
        new.handler().is_some() && !is_task(name, new) && !new.about.labels.contains_key(APPLICATION);
    let declared = machine.named_now_or_before(name).filter(|_| is_caller);
    declared.and_then(|it| it.definition.about.labels.get(APPLICATION)).map_or(Ok(()), |owner| {
        let detail =
            format!("the application {owner} declares {name}, so nothing was changed: use another name");
        Err(Problem::new(Code::Conflict, detail))
    })
}

/// Refuses to replace the schedule of one environment with that of another.
fn check_owner(machine: &Machine, name: &ScheduleName, new: &Definition) -> Result<(), Problem> {
    let Some(current) = machine.named(name).map(|it| &*it.definition) else { return Ok(()) };
    match current.about.labels.get(OWNER).zip(new.about.labels.get(OWNER)) {
        Some((stored, owner))
            if stored != owner && !have_one_environment(machine, [(stored, current), (owner, new)]) =>
        {
            let detail = format!(
                "{name} belongs to the application in the namespace {stored}, so nothing was changed: use another name, or \
                 delete it first"
            );
            Err(Problem::new(Code::Conflict, detail))
        }
        _ => Ok(()),
    }
}

/// Returns true if one environment has declared both tasks, each given by the owner and the definition of a caller.
fn have_one_environment(machine: &Machine, callers: [(&str, &Definition); 2]) -> bool {
    let [one, other] = callers.map(|(owner, caller)| {
        let name = caller.handler().and_then(|handler| ScheduleName::new(owner, handler).ok());
        let task = name.and_then(|name| machine.named_now_or_before(&name));
        let declared = task.and_then(|task| {
            [ENVIRONMENT, OWNER].into_iter().find_map(|key| task.definition.about.labels.get(key))
        });
        declared.map_or(owner, |it| &**it)
    });
    one == other && !one.contains(',')
}

/// Returns true if the request was already committed. It then gets the recorded reply, and is not validated again.
fn is_replay(machine: &Machine, wanted: &WriteTarget) -> bool {
    matches!(machine.requests().lookup(&wanted.request), Ok(Some(_)))
}

/// A schedule that wants each of its times, such as a one-off job, continues from the watermark.
fn default_resume(machine: &Machine, name: &ScheduleName) -> ResumeFrom {
    match machine.named(name) {
        Some(schedule) if schedule.definition.catch_up() == CatchUp::UNLIMITED => ResumeFrom::Mark,
        _ => ResumeFrom::Now,
    }
}

fn merge(current: &Schedule, change: &JsonBody) -> JsonBody {
    let mut shown = campanile_api::schedule::definition_of(&current.definition, &current.state);
    // The pause of a user does not become part of the definition.
    shown.paused &= current.definition.paused;
    // A struct of strings, numbers and lists always serializes.
    let mut value = serde_json::to_value(&shown).unwrap_or_default();
    edit::prepare(&mut value, &current.name, change.value["preset"].is_string());
    merge_patch::merge_definition(value, &Payload(current.definition.payload.clone()), change)
}

pub(super) fn propose(body: Operation) -> PlanOutcome {
    PlanOutcome::Propose(Box::new(body))
}

fn past_end() -> Problem {
    let error = campanile_api::problem::FieldError {
        pointer: "/until".into(),
        detail: "the pause would end in the past".into(),
        hint: "use a time in the future, or leave it out".into(),
        column: None,
    };
    Problem::validation(Code::InvalidSchedule, vec![error])
}

/// Returns the run that a trigger has started.
pub(super) fn expect_fired(reply: &Reply) -> Result<DecidedFiring, WriteError> {
    match reply {
        Reply::Fired(firing) => Ok(*firing),
        Reply::Overlapped => Err(Problem::new(
            Code::Overlap,
            "another run is active, and the overlap policy lets no further one wait; try again later, or send {\"overlap\": \"allow\"} to run both",
        )
        .into()),
        other => Err(unexpected(other)),
    }
}

/// Returns an internal error for a reply of the wrong kind. A reused key cannot cause it, because its fingerprint
/// differs.
pub(super) fn unexpected(reply: &Reply) -> WriteError {
    Problem::new(Code::Internal, format!("internal error: unexpected reply {reply:?}")).into()
}
