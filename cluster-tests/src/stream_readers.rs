//! Readers of the ledger stream. Each follows one node, reconnects by itself, and records every row that it receives.
//!
//! They parse the protocol themselves and do not remove duplicates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use reqwest::{Method, Response};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::api::Api;

/// Delay before a reader connects again.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// Pause of a slow reader after each chunk.
const SLOW_READ_PAUSE: Duration = Duration::from_millis(700);
/// The client needs a timeout, but a stream has no end.
const FOR_EVER: Duration = Duration::from_secs(24 * 3600);

/// How fast a reader reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadSpeed {
    /// Without a pause.
    Quick,
    /// With a pause after each chunk, until [`Reader::hurry`].
    Slow,
}

/// A reader of one node's stream, from the oldest row on. Dropping it closes the connection.
#[derive(Debug)]
pub struct Reader {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Shared {
    rows: Mutex<Vec<Value>>,
    connections: AtomicUsize,
    refusals: Mutex<Vec<String>>,
    hurries: AtomicBool,
}

impl Reader {
    /// Connects to a node, and reconnects whenever the connection breaks.
    pub fn attach(api: Api, pace: ReadSpeed) -> Self {
        let shared = Arc::new(Shared::default());
        shared.hurries.store(pace == ReadSpeed::Quick, Ordering::SeqCst);
        Self { task: tokio::spawn(read(api, Arc::clone(&shared))), shared }
    }

    /// Removes the pauses of a slow reader.
    pub fn hurry(&self) {
        self.shared.hurries.store(true, Ordering::SeqCst);
    }

    /// Returns all received rows in the order of arrival.
    pub fn rows(&self) -> Vec<Value> {
        self.shared.rows().clone()
    }

    /// Returns the `position` of the last row.
    pub fn last(&self) -> Option<String> {
        self.shared.last()
    }

    /// Returns how often it has connected.
    pub fn connections(&self) -> usize {
        self.shared.connections.load(Ordering::SeqCst)
    }

    /// Returns responses that were neither a stream nor a temporary error.
    pub fn refusals(&self) -> Vec<String> {
        self.shared.refusals.lock().clone()
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn rows(&self) -> MutexGuard<'_, Vec<Value>> {
        self.rows.lock()
    }

    fn last(&self) -> Option<String> {
        self.rows().last().and_then(|row| row["position"].as_str()).map(str::to_owned)
    }

    fn refuse(&self, why: String) {
        self.refusals.lock().push(why);
    }
}

async fn read(api: Api, shared: Arc<Shared>) {
    loop {
        let mut request = api.request(Method::GET, "/v1/ledger/stream").timeout(FOR_EVER);
        if let Some(last) = shared.last() {
            request = request.header("Last-Event-ID", last);
        }
        match request.send().await {
            Ok(response) if response.status() == 200 => {
                shared.connections.fetch_add(1, Ordering::SeqCst);
                take_all(response, &shared).await;
            }
            Ok(response) if response.status() == 503 => {}
            Ok(response) => {
                let status = response.status();
                shared.refuse(format!("{status} {}", response.text().await.unwrap_or_default()));
            }
            Err(_) => {}
        }
        sleep(RECONNECT_DELAY).await;
    }
}

/// Reads until the connection breaks. An incomplete event at the end is dropped.
async fn take_all(mut response: Response, shared: &Shared) {
    let mut bytes = Vec::new();
    while let Ok(Some(chunk)) = response.chunk().await {
        bytes.extend_from_slice(&chunk);
        while let Some(end) = bytes.windows(2).position(|pair| pair == b"\n\n") {
            let block: Vec<u8> = bytes.drain(..end + 2).collect();
            take(&String::from_utf8_lossy(&block), shared);
        }
        if !shared.hurries.load(Ordering::SeqCst) {
            sleep(SLOW_READ_PAUSE).await;
        }
    }
}

fn take(block: &str, shared: &Shared) {
    let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name));
    match field("event: ") {
        Some("row") => {
            let row: Value =
                field("data: ").and_then(|data| serde_json::from_str(data).ok()).unwrap_or_default();
            if row["position"].as_str() != field("id: ") {
                shared.refuse(format!("an id that is not the position of its row: {block}"));
            }
            shared.rows().push(row);
        }
        Some("expired") => shared.refuse(block.to_owned()),
        // Other events: "reader is slow" and "nothing new".
        _ => {}
    }
}
