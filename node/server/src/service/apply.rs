//! Applies a set of schedules with one log entry. Validates outside the proposal lock, plans on the leader,
//! reports by name. A set that does not fit into one entry is staged first.

mod changes;
mod credentials;
mod deployment;
mod dry_run;
mod lock;
mod ownership;
mod prune;
mod rename;
mod resources;
mod staged;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_api::apply::{ApplyParams, ApplyResponse};
use campanile_api::object_reader::ValidationErrors;
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::Warning;
use campanile_api::spec::keep_anchors;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Precondition, RequestMeta};
use campanile_core::model::definition::{Definition, ScheduleName};
use campanile_core::model::reply::{Change, Rejection, Reply, WriteResult};
use campanile_core::plan::{BulkWrite, Planner};
use campanile_core::primitives::id::{Revision, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::occurrences::SpecError;
use parking_lot::Mutex;

use self::changes::Changes;
use self::deployment::{change_by, check_deployment};
pub(crate) use self::lock::Footprint;
use self::lock::SetGuard;
pub(super) use self::lock::SetLocks;
use self::rename::Renames;
use self::resources::ResourcePlan;
use super::Service;
use super::admission::JobChange;
use super::dry_run::{change, changed_fields};
use super::former_names::follow_renames;
use super::namespace_check::{NamespaceCheck, has_limited_author};
use super::one_offs;
use super::schedules::{check_application, unexpected};
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError, guard, rejection_error};
use crate::cluster::handle::NotCommitted;
use crate::history::NamespaceFilter;
use campanile_api::lint;
use campanile_api::times::{PastTimes, cannot_evaluate};

/// The maximum number of schedules whose changed fields a response has.
const MAX_DESCRIBED: usize = 50;

/// The schedule names for the parts of the last planned command: first puts, then prunes.
type PlannedNames = Arc<Mutex<Vec<ScheduleName>>>;

/// A set of schedules that has passed validation.
#[derive(Default)]
struct ValidSet {
    warnings: Vec<Warning>,
    changes: Arc<Changes>,
    /// The schedules that the set would delete or pause, but that stay as they are.
    retired: Vec<String>,
    /// The approximate size of the definitions that would change, in bytes.
    size: usize,
}

impl Service {
    /// Waits until no earlier apply changes the same objects. The caller then reads the state, and keeps the guard until the set
    /// is applied.
    pub(crate) async fn lock_set(&self, caller: &Caller, footprint: Footprint) -> Result<SetGuard, Problem> {
        let guard = tokio::time::timeout_at(caller.deadline, self.set_locks.lock(footprint)).await;
        let why = "another apply of the same schedules is still running, so nothing was changed; try again";
        guard.map_err(|_| Problem::new(Code::NotReady, why))
    }

    /// Fails if a set would stop a working job. An application is exempt, because its new workers start only afterwards.
    async fn check_set_admission(
        &self,
        params: &ApplyParams,
        resources: &ResourcePlan,
    ) -> Result<(), Problem> {
        if params.deployment.is_some() {
            return Ok(());
        }
        let stored = &resources.stored;
        let renamed: BTreeMap<_, _> =
            params.formerly.iter().filter_map(|(old, new)| Some((new, stored.named(old)?))).collect();
        let mut jobs = Vec::new();
        for (index, (name, new)) in
            params.schedules.iter().enumerate().filter(|(_, (_, it))| it.has_limited_author.0)
        {
            let old =
                stored.named_now_or_before(name).or(renamed.get(name).copied()).map(|old| &*old.definition);
            jobs.push(JobChange { pointer: format!("/schedules/{index}"), name, old, new });
        }
        self.check_admission((stored, &resources.machine), jobs).await
    }

    /// Puts the resources of a set. Then puts its schedules and removes what it prunes, all or nothing. Removes only
    /// schedules in the given namespaces, which must include those of the set.
    ///
    /// Fails with `invalid_schedule`, which lists the errors of every schedule.
    pub(crate) async fn apply(
        self: &Arc<Self>,
        caller: &Caller,
        params: ApplyParams,
        resources: ResourcePlan,
        namespaces: NamespaceFilter,
    ) -> Result<ApplyResponse, WriteError> {
        let (params, before) = (Arc::new(params), Arc::clone(&resources.machine));
        let resources = Arc::new(resources);
        let (reply, mut valid) = match before.requests().lookup(&caller.request()).ok().flatten() {
            Some(reply) => (reply, ValidSet::default()),
            None => self.apply_new(caller, &params, &resources, namespaces).await?,
        };
        let Reply::Applied(written) = reply else { return Err(unexpected(&reply)) };
        if written.iter().any(|written| written.change != Change::Unchanged) {
            let all = params.schedules.iter().map(|(name, definition)| (name, &**definition));
            valid.warnings.extend(self.worker_warnings(all.filter(|(_, it)| !it.paused).collect()).await);
        }
        let response = self
            .run_blocking_for_write(move |service| Ok(service.response(&params, &before, &written, valid)));
        Ok(resources.add_to(response.await?))
    }

    /// Completes the definitions of a set with their owner, the times that must stay, the present names of their references, and whether their author is
    /// restricted to some namespaces. Slow.
    pub(crate) fn prepare_set(
        &self,
        stored: &Arc<Machine>,
        params: &mut ApplyParams,
        namespaces: &NamespaceFilter,
    ) -> Vec<Warning> {
        let machine = Renames::find(stored, params, namespaces).machine;
        let declared: BTreeSet<ScheduleName> =
            params.schedules.iter().map(|(name, _)| name.clone()).collect();
        let mut warnings = ownership::record(&machine, params);
        warnings.extend(self.keep_next_runs(&machine, params));
        warnings.extend(credentials::keep_hidden(&machine, params));
        for (name, definition) in &mut params.schedules {
            if let Some(stored) = machine.named(name).filter(|_| params.anchored_by_start.contains(name)) {
                keep_anchors(&stored.definition, Arc::make_mut(definition));
            }
            if let Some((followed, warning)) =
                follow_renames(&machine, (name, definition), |it| declared.contains(it))
            {
                *definition = Arc::new(followed);
                warnings.push(warning);
            }
            warnings.extend(one_offs::keep_count(name, definition));
            let mark = has_limited_author(&machine, namespaces, name, definition);
            if mark.0 {
                Arc::make_mut(definition).has_limited_author = mark;
            }
        }
        warnings
    }

    /// Validates and applies a set that no earlier try of the request has applied.
    async fn apply_new(
        self: &Arc<Self>,
        caller: &Caller,
        params: &Arc<ApplyParams>,
        resources: &Arc<ResourcePlan>,
        namespaces: NamespaceFilter,
    ) -> Result<(Reply, ValidSet), WriteError> {
        let (planned, set) = (Arc::clone(resources), params.clone());
        // The log would reject the schedules only after the resources have changed.
        let needs_simulation = resources.changed(params).next().is_some();
        let valid = self.run_blocking_for_write(move |service| {
            Ok(service.validate_set(&planned, &set, &namespaces, needs_simulation))
        });
        let valid = valid.await??;
        self.check_set_admission(params, resources).await?;
        self.put_resources(caller, params, resources).await?;
        // The lock is that of this node, so another leader can have applied another set since the plan.
        if !params.resources.is_empty() && self.cluster.state().epoch() != resources.stored.epoch() {
            return Err(WriteError::NotCommitted(NotCommitted::NotSent("another leader was elected".into())));
        }
        if valid.size <= staged::ALWAYS_STAGED {
            match self.apply_in_one_entry(caller, params, &valid.changes).await {
                Err(WriteError::NotCommitted(NotCommitted::TooLarge { .. })) => {}
                applied => return Ok((applied?, valid)),
            }
        }
        Ok((self.apply_staged(caller, params, &valid.changes).await?, valid))
    }

    /// Applies a set that fits into one log entry.
    async fn apply_in_one_entry(
        self: &Arc<Self>,
        caller: &Caller,
        params: &Arc<ApplyParams>,
        changes: &Arc<Changes>,
    ) -> Result<Reply, WriteError> {
        let parts = PlannedNames::default();
        let plan = plan(caller, params.clone(), changes.clone(), parts.clone());
        self.write_or(caller, plan, |why| refused_part(params, &names(&parts), why)).await
    }

    /// Validates every schedule that would change. Slow.
    fn validate_set(
        &self,
        resources: &ResourcePlan,
        params: &ApplyParams,
        namespaces: &NamespaceFilter,
        needs_simulation: bool,
    ) -> Result<ValidSet, WriteError> {
        let before = &resources.machine;
        let now = self.now().max(before.clock());
        check_conflicts(before, params, now)?;
        let renames = Renames::find(before, params, namespaces);
        renames.check(before, params)?;
        let (machine, errors, mut size) = (&*renames.machine, ValidationErrors::default(), 0);
        let (completed, mut warnings) = self.completed_one_offs(machine, params)?;
        warnings.extend(renames.warnings(params, &completed));
        let mut retired = Vec::new();
        let namespace_check = NamespaceCheck::new(machine, namespaces);
        let set: BTreeMap<_, _> =
            params.schedules.iter().map(|(name, definition)| (name, &**definition)).collect();
        for (index, (name, definition)) in params.schedules.iter().enumerate() {
            let pointer = format!("/schedules/{index}");
            let current = machine.named(name).map(|schedule| &**schedule);
            if current.is_none() && completed.contains(name) {
                continue;
            }
            warnings.extend(deployment::disagreement(machine, params, (name, definition), &pointer));
            if deployment::pause_waits(machine, params, name, definition) {
                retired.push(name.to_string());
                warnings.push(deployment::postponed(name, &pointer, "paused"));
            }
            let is_changed = change_by(machine, params, name, definition) != Change::Unchanged;
            if is_changed || renames.stored.contains_key(name) {
                size += definition.encoded_size();
            }
            // A pause by hand is no drift, but whoever compares the files must learn of it. An application is told only of changes.
            if is_changed || params.deployment.is_none() {
                warnings.extend(
                    lint::check_stays_paused(current, definition).map(|warning| warning.inside(&pointer)),
                );
            }
            if !is_changed {
                continue;
            }
            if params.deployment.is_none() {
                check_application(machine, (name, Precondition::None), definition)?;
            }
            if errors.is_full() {
                break;
            }
            let mut found = namespace_check.errors(name, current, definition);
            // An application must still be able to start when the time of one of its one-off schedules has passed.
            let past = if params.deployment.is_some() { PastTimes::Accept } else { PastTimes::Reject };
            found.extend(self.validate(machine, now, current, definition, past));
            if !found.is_empty() {
                errors.merge_nested(&pointer, Problem::validation(Code::InvalidSchedule, found));
                continue;
            }
            let series = self.series(machine, definition)?;
            let found_warnings = self.warnings(machine, current, definition, &series, &set);
            warnings.extend(
                found_warnings
                    .into_iter()
                    .chain(lint::check_calendars(machine, definition, now))
                    .chain(lint::check_references(machine, definition, |it| {
                        set.contains_key(it) || params.formerly.contains_key(it)
                    }))
                    .map(|warning| warning.inside(&pointer)),
            );
        }
        errors.finish(Some(()))?;
        let pruned = prune::plan(machine, params, namespaces, now);
        warnings.extend(pruned.warnings);
        retired.extend(pruned.retired);
        let changes = Arc::new(Changes {
            renames,
            completed,
            prunes: pruned.deleted,
            pruned_resources: resources.pruned.clone(),
        });
        if needs_simulation {
            self.simulate(before, params, &changes, namespaces, now)?;
        }
        Ok(ValidSet { warnings, changes, retired, size })
    }

    /// Returns the one-off schedules of a set that have deleted themselves, each with a warning, and those that can do so before the commit.
    fn completed_one_offs(
        &self,
        machine: &Machine,
        params: &ApplyParams,
    ) -> Result<(BTreeSet<ScheduleName>, Vec<Warning>), Problem> {
        let (mut completed, mut warnings) = (BTreeSet::new(), Vec::new());
        let mut former = BTreeMap::<_, Vec<_>>::new();
        params.formerly.iter().for_each(|(old, new)| former.entry(new).or_default().push(old));
        for (name, definition) in params.schedules.iter().filter(|(_, it)| one_offs::last_time(it).is_some())
        {
            let names = former.remove(name).into_iter().flatten().chain([name]);
            match machine.named(name) {
                Some(stored) if stored.definition.specs == definition.specs => {}
                None if self.has_completed(machine, names, definition)? => {
                    warnings.push(one_offs::completed(name))
                }
                _ => continue,
            }
            completed.insert(name.clone());
        }
        Ok((completed, warnings))
    }

    /// Applies a set to a copy of the state, to get the checks that only the log makes. Slow.
    fn simulate(
        &self,
        machine: &Machine,
        params: &ApplyParams,
        changes: &Changes,
        namespaces: &NamespaceFilter,
        now: Timestamp,
    ) -> Result<(), WriteError> {
        let write =
            changes.write(machine, params, RequestMeta { origin: None, by: "campanile".into(), key: None });
        let names = part_names(&write);
        // A planner of the pool would remember the times of calendars that are not committed.
        let Ok(planned) = Planner::new(self.planners.options).apply(machine, now, write) else {
            return Ok(());
        };
        guard::check(machine, namespaces, &planned)?;
        let Operation::BulkApply(set) = planned else { return Ok(()) };
        match machine.check_set(now, &set) {
            // A stale plan is made again.
            Ok(()) | Err(Rejection::StalePlan) => Ok(()),
            Err(why) => Err(refused_part(params, &names, why)),
        }
    }

    /// Returns the response for a committed set. `before` is the state before it.
    fn response(
        &self,
        params: &ApplyParams,
        before: &Machine,
        written: &[WriteResult],
        ValidSet { warnings, retired, changes, .. }: ValidSet,
    ) -> ApplyResponse {
        let written: Vec<&WriteResult> =
            written.iter().filter(|written| written.change != Change::Unchanged).collect();
        let uids: Vec<ScheduleUid> = written.iter().map(|written| written.uid).collect();
        let mut applied =
            ApplyResponse { retired, warnings, renamed: changes.renames.names(), ..ApplyResponse::default() };
        let mut changes: BTreeMap<ScheduleName, Change> =
            changes.renames.stored.keys().map(|to| (to.clone(), Change::Changed)).collect();
        for (name, written) in self.names(before, &uids).into_iter().zip(written) {
            let is_deleted = written.revision == Revision(0);
            match name {
                Some(name) if is_deleted => applied.pruned.push(name.to_string()),
                None if is_deleted => applied.pruned.push(format!("uid {}", written.uid)),
                Some(name) => drop(changes.insert(name, written.change)),
                None => {}
            }
        }
        for (name, definition) in &params.schedules {
            let stored = before.named(name).filter(|_| changes.get(name) == Some(&Change::Changed));
            if let Some(stored) = stored.filter(|_| applied.fields.len() < MAX_DESCRIBED) {
                applied
                    .fields
                    .insert(name.to_string(), changed_fields(Some(stored), definition, params.credentials));
            }
            let list = match changes.get(name) {
                Some(Change::Created) => &mut applied.created,
                Some(Change::Changed) => &mut applied.changed,
                Some(Change::Unchanged) | None => &mut applied.unchanged,
            };
            list.push(name.to_string());
        }
        applied
    }

    /// Returns the names of schedules. Those that exist neither now nor in `before` are in the ledger. They are
    /// `None` if it cannot be read.
    fn names(&self, before: &Machine, uids: &[ScheduleUid]) -> Vec<Option<ScheduleName>> {
        let now = self.cluster_handle().state();
        let known = |uid: &ScheduleUid| {
            let schedule = now.schedule(*uid).or_else(|| before.schedule(*uid));
            schedule.map(|schedule| schedule.name.clone())
        };
        let names: Vec<Option<ScheduleName>> = uids.iter().map(known).collect();
        if names.iter().all(Option::is_some) {
            return names;
        }
        self.history_store().names_of(&now, uids.iter().copied()).unwrap_or(names)
    }
}

/// Refuses a set that would undo the work of a newer deployment, of another set, or of an edit since its file was saved.
fn check_conflicts(machine: &Machine, params: &ApplyParams, now: Timestamp) -> Result<(), Problem> {
    check_deployment(machine, params, now)?;
    if params.copies.is_empty() {
        return Ok(());
    }
    for (name, definition) in &params.schedules {
        let Some((copy, stored)) = params.copies.get(name).zip(machine.named(name)) else { continue };
        // A file that is applied a second time changes nothing, and so undoes nothing.
        if copy.is_outdated_by(stored) && change(Some(stored), definition) != Change::Unchanged {
            let detail = format!(
                "{name} is a copy of revision {}, and would undo the changes up to revision {}, so nothing was changed: edit \
                 the output of `campanile schedule get {name} -o yaml`, or remove `revision` from the file to replace them",
                copy.revision, stored.revision.0
            );
            return Err(Problem::new(Code::VersionConflict, detail));
        }
    }
    Ok(())
}

/// Plans the schedules that differ from the state at this log position.
fn plan(caller: &Caller, params: Arc<ApplyParams>, changes: Arc<Changes>, parts: PlannedNames) -> PlanWrite {
    let request = caller.request();
    Arc::new(move |planner, at: Timestamp, machine| {
        if let Err(problem) = check_conflicts(machine, &params, at) {
            return PlanOutcome::Refuse(problem);
        }
        let write = changes.write(machine, &params, request.clone());
        *parts.lock() = part_names(&write);
        let puts = write.puts.clone();
        match planner.apply(machine, at, write) {
            Ok(body) => PlanOutcome::Propose(Box::new(body)),
            Err((index, bad)) => refuse(&params, &puts[index], &bad),
        }
    })
}

fn part_names(write: &BulkWrite) -> Vec<ScheduleName> {
    write.puts.iter().map(|(name, _)| name).chain(&write.prunes).cloned().collect()
}

/// Refuses a set because of a definition that this node cannot evaluate.
fn refuse(
    params: &ApplyParams,
    (name, definition): &(ScheduleName, Arc<Definition>),
    bad: &SpecError,
) -> PlanOutcome {
    let errors = ValidationErrors::default();
    let problem = cannot_evaluate(bad, &definition.specs, &definition.exclude);
    errors.merge_nested(&schedule_pointer(params, Some(name)), problem);
    let problem = errors.finish(None::<()>).err();
    PlanOutcome::Refuse(problem.unwrap_or_else(|| Problem::new(Code::InvalidSchedule, bad.to_string())))
}

/// Converts a rejection into an error that names the schedule and its position in the set.
fn refused_part(params: &ApplyParams, parts: &[ScheduleName], rejection: Rejection) -> WriteError {
    let Rejection::Part(index, why) = rejection else { return rejection_error(rejection) };
    let name = parts.get(index as usize);
    match rejection_error(*why) {
        WriteError::Problem(mut problem) => {
            let detail = match name {
                Some(name) => format!("{name}: {}", problem.detail),
                None => problem.detail.clone(),
            };
            if problem.errors.is_empty() {
                let hint = "no schedule was changed; correct this one and apply the set again";
                *problem = problem.at(schedule_pointer(params, name), hint);
            }
            problem.detail = detail;
            WriteError::Problem(problem)
        }
        error @ WriteError::NotCommitted(_) => error,
    }
}

fn schedule_pointer(params: &ApplyParams, name: Option<&ScheduleName>) -> String {
    let index = params.schedules.iter().position(|(wanted, _)| Some(wanted) == name);
    index.map_or_else(|| "/prune_label".to_owned(), |index| format!("/schedules/{index}"))
}

fn names(parts: &PlannedNames) -> Vec<ScheduleName> {
    parts.lock().clone()
}
