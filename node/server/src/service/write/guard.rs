//! Refuses writes that the scopes of a user allow, but that would act with the rights of another.
//!
//! - A backup schedule deletes old backups, so only an admin can change, run or delete it.
//! - A payload is signed with the secrets of its schedule, or runs with them. So only their owner can choose one.
//!
//! Every planned operation passes [`check`]. Timers and re-runs also pass [`check_payload`], because timers are not
//! planned, and a re-run can keep a payload that another user has chosen.

use std::collections::BTreeMap;

use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{Action, Definition, ScheduleName, Target};
use campanile_core::model::schedule::Schedule;

use crate::history::NamespaceFilter;

/// Checks what an operation does to existing schedules.
pub(in crate::service) fn check(
    machine: &Machine,
    user: &NamespaceFilter,
    operation: &Operation,
) -> Result<(), Problem> {
    if !user.lacks_admin {
        return Ok(());
    }
    let named = |name| machine.named(name).map_or(Ok(()), |schedule| check_backup(user, schedule));
    let known = |uid| machine.schedule(uid).map_or(Ok(()), |schedule| check_backup(user, schedule));
    let check_in_set = |name, renamed_from: Option<_>, definition| {
        renamed_from.map_or(Ok(()), named)?;
        check_put(machine, user, renamed_from.unwrap_or(name), definition)
    };
    match operation {
        Operation::PutSchedule(put) => check_put(machine, user, &put.name, &put.definition),
        Operation::BulkApply(set) => {
            let present: BTreeMap<_, _> = set.renames.0.iter().map(|(from, to)| (to, from)).collect();
            for put in &set.puts {
                check_in_set(&put.name, present.get(&put.name).copied(), &put.definition)?;
            }
            set.prunes.iter().try_for_each(|prune| named(&prune.name))
        }
        Operation::StageSchedules(staged) => {
            for put in &staged.part.puts {
                check_in_set(&put.name, put.renamed_from.0.as_ref(), &put.definition)?;
            }
            staged.part.prunes.iter().copied().try_for_each(known)
        }
        Operation::DeleteSchedule(delete) => named(&delete.name),
        Operation::PauseSchedule(pause) => named(&pause.name),
        Operation::ResumeSchedule(resume) => named(&resume.name),
        Operation::RenameSchedule(rename) => named(&rename.from),
        Operation::SetWatermark(set) => named(&set.name),
        Operation::SetLastSuccess(set) => named(&set.name),
        Operation::CreateBackfill(backfill) => named(&backfill.name),
        Operation::Rerun(rerun) => known(rerun.firing.uid),
        Operation::Trigger(trigger) => machine
            .named(&trigger.name)
            .map_or(Ok(()), |schedule| check_payload(machine, user, schedule, trigger.payload.as_deref())),
        _ => Ok(()),
    }
}

/// Checks that a user can run a schedule with these payloads.
pub(in crate::service) fn check_payload<'a>(
    machine: &Machine,
    user: &NamespaceFilter,
    schedule: &Schedule,
    payloads: impl IntoIterator<Item = &'a str>,
) -> Result<(), Problem> {
    check_backup(user, schedule)?;
    let definition = &schedule.definition;
    let foreign = definition.targets().flat_map(Target::secrets).find(|secret| !user.owns(machine, secret));
    let is_chosen = |payload: &str| !payload.is_empty() && payload != &*definition.payload;
    match foreign {
        Some(secret) if payloads.into_iter().any(is_chosen) => Err(Problem::new(
            Code::Forbidden,
            format!(
                "{} uses the secret {secret}, which does not belong to your namespace, so you cannot choose its payload: \
                 leave the payload out, or use a secret of your own",
                schedule.name
            ),
        )),
        _ => Ok(()),
    }
}

/// Refuses a change to a backup schedule, and a new follow-up that would trigger one. An unchanged backup schedule is
/// allowed, so that a set can contain it.
fn check_put(
    machine: &Machine,
    user: &NamespaceFilter,
    name: &ScheduleName,
    new: &Definition,
) -> Result<(), Problem> {
    let current = machine.named(name);
    if let Some(changed) = current.filter(|current| !current.is_as_defined_by(new)) {
        check_backup(user, changed)?;
    }
    let is_known = |next: &&ScheduleName| {
        current.is_some_and(|it| it.definition.actions().any(|old| old.schedule() == Some(*next)))
    };
    let followers = new.actions().filter_map(Action::schedule).filter(|next| !is_known(next));
    followers.filter_map(|next| machine.follower_named(next)).try_for_each(|next| check_backup(user, next))
}

fn check_backup(user: &NamespaceFilter, schedule: &Schedule) -> Result<(), Problem> {
    if user.lacks_admin && matches!(schedule.definition.target, Target::Backup(..)) {
        let detail = format!("{} writes and deletes backups, so this needs the scope admin", schedule.name);
        return Err(Problem::new(Code::Forbidden, detail));
    }
    Ok(())
}
