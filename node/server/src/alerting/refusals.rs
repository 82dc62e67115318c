//! Records the channels that do not accept their alerts. Each is a problem of whoever has set it: the cluster, or a team.

use campanile_api::cluster::ClusterProblem;
use campanile_api::ledger::hex;
use campanile_core::machine::Machine;
use campanile_core::machine::command::IncidentChange;
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::{OwnedChannel, RefusingChannel};
use sha2::{Digest, Sha256};

use super::{Notifier, Recipient};
use crate::history::text::{printable, shortened};

/// Maximum number of characters of an error.
const MAX_ERROR: usize = 200;

/// Returns the change for a recipient that has refused an alert about a schedule, or about the cluster.
pub(super) fn begun(
    notifier: &Notifier,
    machine: &Machine,
    recipient: &Recipient,
    about: Option<(ScheduleUid, &ScheduleName)>,
    error: &str,
    now: Timestamp,
) -> Option<IncidentChange> {
    let mut levels = vec![(None, None, "campanile notify test".to_owned())];
    if let Some((uid, name)) = about {
        let namespace = name.namespace();
        levels.push((Some(namespace.into()), None, format!("campanile notify test --namespace {namespace}")));
        levels.push((Some(namespace.into()), Some(uid), format!("campanile notify test {name}")));
    }
    levels.into_iter().find_map(|(namespace, schedule, test)| {
        let channel = (namespace, recipient.id());
        find(notifier, machine, &channel, schedule)?;
        let text = format!(
            "{} ({}): correct that, and run `{test}`",
            summary(recipient),
            shortened(&printable(error), MAX_ERROR),
        );
        Some(IncidentChange::Refusal(
            channel,
            Some(RefusingChannel { schedule, since: now, text: text.into() }),
        ))
    })
}

/// Returns the changes for a recipient that has accepted a message, even a test message.
pub(super) fn ended(machine: &Machine, recipient: &Recipient) -> impl Iterator<Item = IncidentChange> {
    let id = recipient.id();
    let own = machine.problems().incidents().refusals.keys().filter(move |(_, channel)| *channel == id);
    own.map(|channel| IncidentChange::Refusal(channel.clone(), None))
}

/// Returns the changes for refusing channels that are no longer set.
pub(super) fn unset(notifier: &Notifier, machine: &Machine) -> impl Iterator<Item = IncidentChange> {
    let all = machine.problems().incidents().refusals.iter();
    let unset = all.filter(|(channel, refusal)| find(notifier, machine, channel, refusal.schedule).is_none());
    unset.map(|(channel, _)| IncidentChange::Refusal(channel.clone(), None))
}

/// Returns a problem for each refusing channel of the cluster itself.
pub(crate) fn cluster_refusals(notifier: &Notifier, machine: &Machine) -> Vec<ClusterProblem> {
    let own =
        machine.problems().incidents().refusals.iter().filter(|((namespace, _), _)| namespace.is_none());
    let problems = own.filter_map(|(channel, refusal)| {
        let recipient = find(notifier, machine, channel, None)?;
        Some(ClusterProblem {
            id: Some(format!("{}-{}", recipient.channel(), hex(&Sha256::digest(recipient.address())[..4]))),
            detail: refusal.text.to_string(),
            ..ClusterProblem::of_cluster(ClusterProblem::NOTIFICATION_FAILED, summary(&recipient))
        })
    });
    problems.collect()
}

fn summary(recipient: &Recipient) -> String {
    format!("notifications by {} to {recipient} fail", recipient.channel())
}

/// Returns a channel if it applies to its namespace, or to a schedule in it.
fn find(
    notifier: &Notifier,
    machine: &Machine,
    (namespace, id): &OwnedChannel,
    schedule: Option<ScheduleUid>,
) -> Option<Recipient> {
    let own = schedule.and_then(|uid| machine.schedule(uid)?.definition.policy.notify.as_deref());
    let (_, settings) = notifier.settings(machine, namespace.as_deref(), own)?;
    notifier.recipients(machine, &settings).into_iter().find(|recipient| recipient.id() == *id)
}
