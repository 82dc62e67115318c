//! Tracks the recipients that do not accept their messages. Each is a problem of the cluster, because its alerts are
//! lost.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use campanile_api::cluster::ClusterProblem;
use campanile_api::ledger::hex;
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use sha2::{Digest, Sha256};

use super::{Notifier, Recipient};
use crate::history::text::{printable, shortened};

/// The start of the text of such a problem, by which a message ranks it.
pub(super) const PREFIX: &str = "notifications by";
/// Maximum number of recipients that are tracked.
const MAX_RECIPIENTS: usize = 20;
/// Maximum number of characters of an error.
const MAX_ERROR: usize = 200;

/// The recipients whose last message has failed, each with its description.
#[derive(Default)]
pub(super) struct Refusals(Mutex<BTreeMap<Recipient, (Origin, String)>>);

/// Where to look whether a recipient is still set. The default is the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Origin {
    pub(crate) namespace: Option<Box<str>>,
    pub(crate) schedule: Option<ScheduleUid>,
}

impl Notifier {
    /// Records that a recipient has refused a message. The next message that it accepts clears this, even a test
    /// message.
    pub(crate) fn record_refusal(
        &self,
        machine: &Machine,
        recipient: &Recipient,
        origin: Origin,
        error: &str,
    ) {
        let schedule = origin.schedule.and_then(|uid| machine.schedule(uid));
        let own = schedule.and_then(|schedule| schedule.definition.policy.notify.as_deref());
        let level = self.settings(machine, origin.namespace.as_deref(), own).map(|(level, _)| level);
        let test = match (level, schedule, &origin.namespace) {
            (Some("schedule"), Some(schedule), _) => format!("`campanile notify test {}`", schedule.name),
            (Some("namespace"), _, Some(namespace)) => {
                format!("`campanile notify test --namespace {namespace}`")
            }
            _ => "`campanile notify test`".to_owned(),
        };
        let detail = format!(
            "{PREFIX} {} to {recipient} fail ({}): correct that, and run {test}",
            recipient.channel(),
            shortened(&printable(error), MAX_ERROR),
        );
        self.refusals.add(recipient.clone(), origin, detail);
    }

    /// Returns a problem for each recipient that refuses its messages and is still set.
    pub(crate) fn refusals(&self, machine: &Machine) -> Vec<ClusterProblem> {
        let mut all = self.refusals.lock();
        all.retain(|recipient, (origin, _)| {
            self.recipients_at(machine, origin).any(|other| other == *recipient)
        });
        let problem = |(recipient, (_, detail)): (&Recipient, &(Origin, String))| ClusterProblem {
            id: Some(problem_id(recipient)),
            ..ClusterProblem::of_cluster(ClusterProblem::NOTIFICATION_FAILED, detail.clone())
        };
        all.iter().map(problem).collect()
    }

    /// Continues with the refusals that an earlier leader has reported. If there are some, it reads all schedules.
    pub(crate) fn resume_refusals(&self, machine: &Machine) {
        self.refusals.lock().clear();
        let reported: BTreeMap<&str, &str> = (machine.problems().of_cluster().iter())
            .filter_map(|problem| {
                let (kind, id) = problem.key.split_once('/')?;
                (kind == ClusterProblem::NOTIFICATION_FAILED).then_some((id, &*problem.text))
            })
            .collect();
        if reported.is_empty() {
            return;
        }
        let namespaces = machine.recipients().keys().chain(self.configured.keys());
        let of_namespaces =
            namespaces.map(|name| Origin { namespace: name.as_deref().map(Into::into), schedule: None });
        let schedules = machine.schedules_after(None).filter(|it| it.definition.policy.notify.is_some());
        let of_schedules = schedules
            .map(|it| Origin { namespace: Some(it.name.namespace().into()), schedule: Some(it.uid) });
        for origin in of_namespaces.chain(of_schedules) {
            for recipient in self.recipients_at(machine, &origin) {
                if let Some(detail) = reported.get(problem_id(&recipient).as_str()) {
                    self.refusals.add(recipient, origin.clone(), (*detail).to_owned());
                }
            }
        }
    }

    fn recipients_at(&self, machine: &Machine, origin: &Origin) -> impl Iterator<Item = Recipient> + use<> {
        let own = origin.schedule.and_then(|uid| machine.schedule(uid)?.definition.policy.notify.as_deref());
        let settings = self.settings(machine, origin.namespace.as_deref(), own);
        self.recipients(machine, settings.iter().flat_map(|(_, all)| all)).into_iter()
    }
}

impl Refusals {
    pub(super) fn remove(&self, recipient: &Recipient) {
        self.lock().remove(recipient);
    }

    fn add(&self, recipient: Recipient, origin: Origin, detail: String) {
        let mut all = self.lock();
        if all.len() < MAX_RECIPIENTS {
            all.entry(recipient).or_insert((origin, detail));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Recipient, (Origin, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns a hash that is too short to reveal a secret address.
fn problem_id(recipient: &Recipient) -> String {
    let (Recipient::Email(address)
    | Recipient::Slack(address)
    | Recipient::PagerDuty(address)
    | Recipient::Webhook(address)
    | Recipient::Unreadable(_, address)) = recipient;
    format!("{}-{}", recipient.channel(), hex(&Sha256::digest(&**address)[..4]))
}
