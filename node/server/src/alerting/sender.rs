//! Composes one message or page, with details from the ledger, and sends it within a time limit.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::notify::{NotifyEvent, NotifyMessage};
use campanile_api::output::is_cut;
use campanile_core::machine::Machine;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::health::HealthContext;
use campanile_core::state::incident::{Page, PageStatus};
use campanile_core::state::notice::Notice;
use campanile_raft::runtime;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::digest::{Digest, DigestKind};
use super::message::{self, UnsentNotice, is_end};
use super::{Notifier, Recipient, SendError, has_pages, pagerduty, weekly_report};
use crate::history::{HistoryStore, NamespaceFilter};
use crate::reports::period::{self, Selection};

/// Maximum time for one message.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// When the outputs in a message have this many bytes, further ones have only their last lines.
const OUTPUT_BYTES: usize = 256 * 1024;

/// Reads the output of a firing from the node that stores it.
#[derive(Clone)]
pub struct OutputReader(
    pub(crate) Arc<dyn Fn(FiringId) -> BoxFuture<'static, Option<Vec<u8>>> + Send + Sync>,
);

impl fmt::Debug for OutputReader {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("OutputReader")
    }
}

/// The channels, and the sources of the details in messages.
#[derive(Clone)]
pub(crate) struct Sender {
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) records: HistoryStore,
    pub(crate) outputs: Option<OutputReader>,
}

impl Sender {
    pub(super) async fn send_page(&self, service: &Recipient, page: &Page) -> Result<(), SendError> {
        let request = match (&page.status, service) {
            (_, Recipient::Unreadable(_, why)) => return Err(why.to_string().into()),
            (PageStatus::Triggering(payload), _) => {
                let payload = serde_json::from_str(payload).map_err(|error| error.to_string())?;
                pagerduty::trigger(&self.notifier.cluster, &page.dedup_key, &payload)
            }
            (PageStatus::Open | PageStatus::Resolving(_), _) => pagerduty::resolve(&page.dedup_key),
        };
        in_time(self.notifier.page(service, vec![request])).await
    }

    /// Resolves the page of [`super::no_leader`]. If that fails, the end of the next problem of the cluster does it.
    pub(super) async fn resolve_no_leader(&self, service: &Recipient) {
        let resolve = pagerduty::resolve(&pagerduty::no_leader_key(&self.notifier.cluster));
        if let Err(error) = in_time(self.notifier.page(service, vec![resolve])).await {
            tracing::debug!(%service, error.why, "cannot resolve the page of a node without a leader");
        }
    }

    /// Returns true if some notices end the last problem that can be in the [overflow](pagerduty::OVERFLOW) of a service.
    fn ends_overflow(&self, view: &Machine, recipient: &Recipient, unsent: &[UnsentNotice]) -> bool {
        let mut open = view
            .problems()
            .schedules()
            .filter(|uid| !has_pages(view, *uid))
            .filter_map(|uid| view.schedule(uid));
        matches!(recipient, Recipient::PagerDuty(_))
            && unsent.iter().any(|it| it.notice.uid != Notice::CLUSTER && is_end(it.notice.kind))
            && !open.any(|it| {
                self.notifier.recipients(view, &self.notifier.settings_of(view, it)).contains(recipient)
            })
    }

    pub(super) async fn send(
        &self,
        view: Arc<Machine>,
        recipient: &Recipient,
        unsent: &[UnsentNotice],
    ) -> Result<(), SendError> {
        let ends_overflow = self.ends_overflow(&view, recipient, unsent);
        let composed = self.compose(view, recipient, unsent).await?;
        if composed.events.is_empty() {
            return Ok(());
        }
        in_time(self.notifier.send(recipient, &composed)).await?;
        if ends_overflow {
            let resolve = pagerduty::resolve(&pagerduty::key(&self.notifier.cluster, pagerduty::OVERFLOW));
            in_time(self.notifier.page(recipient, vec![resolve])).await?;
        }
        Ok(())
    }

    pub(super) async fn send_digest(
        &self,
        view: Arc<Machine>,
        recipient: &Recipient,
        digest: Digest,
        now: Timestamp,
    ) -> Result<(), SendError> {
        let composed = self.compose(Arc::clone(&view), recipient, &digest.notices).await?;
        let (subject, notes) = match digest.kind {
            DigestKind::Unheard => (format!("Still open: {}", composed.subject), Vec::new()),
            DigestKind::Reminder(mut notes) => {
                notes.insert(
                    0,
                    "This reminder is sent daily until these problems are resolved or dismissed.".into(),
                );
                (format!("Reminder: {}", composed.subject), notes)
            }
            DigestKind::Report(namespace, week) => {
                let (records, grace_period) = (self.records.clone(), self.notifier.pace.grace_period);
                let namespaces = namespace.as_deref().map(NamespaceFilter::only).unwrap_or_default();
                let report = runtime::blocking(move || {
                    let context = HealthContext { state: &view, now, grace_period };
                    period::report(
                        &records,
                        &view,
                        context,
                        &week,
                        &Selection { namespaces, labels: Vec::new() },
                    )
                });
                let report =
                    report.await.map_err(|error| error.to_string())?.map_err(|problem| problem.detail)?;
                let namespace = namespace.as_deref();
                (weekly_report::subject(&report, namespace), weekly_report::lines(&report, namespace))
            }
        };
        in_time(self.notifier.send(recipient, &message::with_notes(composed, digest.id, subject, notes)))
            .await
    }

    async fn compose(
        &self,
        view: Arc<Machine>,
        recipient: &Recipient,
        unsent: &[UnsentNotice],
    ) -> Result<NotifyMessage, String> {
        let (records, notices) = (self.records.clone(), unsent.to_vec());
        let is_for_team = self.notifier.is_of_team(&view, recipient);
        let events = runtime::blocking(move || message::events(&notices, &records, &view, is_for_team));
        let mut events = events.await.map_err(|error| error.to_string())?;
        // If the node with the output hangs, send the message with only the last lines.
        let _ = timeout(SEND_TIMEOUT, self.complete_outputs(&mut events)).await;
        let (cluster, notices, max_events) =
            (self.notifier.cluster.clone(), unsent.to_vec(), recipient.max_events());
        let composed = runtime::blocking(move || message::compose(&cluster, &notices, events, max_events));
        composed.await.map_err(|error| error.to_string())
    }

    /// Replaces the last lines, which are all that the ledger has, with the complete outputs.
    async fn complete_outputs(&self, events: &mut [NotifyEvent]) {
        let (Some(OutputReader(read)), mut bytes) = (&self.outputs, 0) else { return };
        for event in events.iter_mut().filter(|event| event.output.as_deref().is_some_and(is_cut)) {
            let id = event.firing.as_ref().and_then(|firing| firing.id.parse().ok());
            if let Some(id) = id.filter(|_| bytes < OUTPUT_BYTES)
                && let Some(whole) = read(id).await
            {
                bytes += whole.len();
                event.output = Some(String::from_utf8_lossy(&whole).into_owned());
            }
        }
    }
}

pub(super) async fn in_time(sent: impl Future<Output = Result<(), SendError>>) -> Result<(), SendError> {
    let late = |_| Err(format!("no response within {} s", SEND_TIMEOUT.as_secs()).into());
    timeout(SEND_TIMEOUT, sent).await.unwrap_or_else(late)
}
