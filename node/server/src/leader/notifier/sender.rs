//! Composes one message and sends it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::notify::NotifyEvent;
use campanile_api::output::is_cut;
use campanile_core::firing::FiringId;
use campanile_core::machine::Machine;
use campanile_raft::runtime;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::history::HistoryStore;
use crate::notify::message::{self, UnsentNotice};
use crate::notify::{Notifier, Recipient, SendError};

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

/// Composes one message and sends it. It has the channels, and the sources of the details in messages.
#[derive(Clone)]
pub(in crate::leader) struct Sender {
    pub(in crate::leader) notifier: Arc<Notifier>,
    pub(in crate::leader) records: HistoryStore,
    pub(in crate::leader) outputs: Option<OutputReader>,
}

impl Sender {
    pub(super) async fn send(
        &self,
        view: Arc<Machine>,
        recipient: &Recipient,
        unsent: &[UnsentNotice],
        is_all_clear: bool,
    ) -> Result<(), SendError> {
        let (records, notices) = (self.records.clone(), unsent.to_vec());
        let events = runtime::blocking(move || message::events(&notices, &records, &view));
        let mut events = events.await.map_err(|error| error.to_string())?;
        if events.is_empty() {
            return Ok(());
        }
        // If the node with the output hangs, send the message with only the last lines.
        let _ = timeout(SEND_TIMEOUT, self.complete_outputs(&mut events)).await;
        let (cluster, notices, max_events) =
            (self.notifier.cluster.clone(), unsent.to_vec(), recipient.max_events());
        let composed = runtime::blocking(move || message::compose(&cluster, &notices, events, max_events));
        let composed = composed.await.map_err(|error| error.to_string())?;
        let sent = timeout(SEND_TIMEOUT, self.notifier.send(recipient, &composed, is_all_clear)).await;
        sent.unwrap_or_else(|_| Err(format!("no response within {} s", SEND_TIMEOUT.as_secs()).into()))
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
