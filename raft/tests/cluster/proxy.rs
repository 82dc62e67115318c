//! A proxy that forwards connections to a node, and records the traffic in both directions.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The bytes that went one way through a proxy.
pub type Record = Arc<Mutex<Vec<u8>>>;

/// A running proxy. It has the host of its node.
pub struct Proxy {
    pub address: String,
    pub connections: Arc<AtomicUsize>,
    pub from_clients: Record,
    pub from_server: Record,
    link: Arc<Link>,
    _task: JoinSet<()>,
}

/// What all connections of a proxy share.
#[derive(Default)]
struct Link {
    is_cut: AtomicBool,
    /// 0 if there is no limit.
    bytes_per_second: AtomicU32,
    /// Held while a chunk is on the wire.
    wire: tokio::sync::Mutex<()>,
}

impl Proxy {
    /// Starts a proxy that delays each chunk.
    pub async fn to(server: &str, delay: Duration) -> Self {
        let (host, _) = server.rsplit_once(':').unwrap();
        let listener = TcpListener::bind((host, 0)).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (from_clients, from_server) = (Record::default(), Record::default());
        let connections = Arc::new(AtomicUsize::new(0));
        let link = Arc::<Link>::default();
        let (count, shared) = (Arc::clone(&connections), Arc::clone(&link));
        let (server, records) = (server.to_owned(), (Arc::clone(&from_clients), Arc::clone(&from_server)));
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut halves = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::Relaxed);
                // The node may be stopped. The client then loses its connection.
                let Ok(server) = TcpStream::connect(&server).await else { continue };
                let (from_client, to_client) = client.into_split();
                let (from_server, to_server) = server.into_split();
                for (from, to, record) in
                    [(from_client, to_server, &records.0), (from_server, to_client, &records.1)]
                {
                    halves.spawn(forward(from, to, delay, Arc::clone(record), Arc::clone(&shared)));
                }
            }
        });
        Self { address, connections, from_clients, from_server, link, _task: task }
    }

    /// Drops all further traffic without closing the connections, like a network partition.
    pub fn cut(&self) {
        self.link.is_cut.store(true, Ordering::Relaxed);
    }

    /// Limits the bandwidth of all connections together. 0 removes the limit.
    pub fn throttle(&self, bytes_per_second: u32) {
        self.link.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Returns how many bytes went to the node.
    pub fn received(&self) -> u64 {
        self.from_clients.lock().unwrap().len() as u64
    }

    /// Returns true if the recorded traffic contains `text`.
    pub fn has_recorded(&self, text: &str) -> bool {
        let has = |record: &Record| {
            record.lock().unwrap().windows(text.len()).any(|window| window == text.as_bytes())
        };
        has(&self.from_clients) || has(&self.from_server)
    }

    /// Deletes the recorded traffic.
    pub fn clear(&self) {
        self.from_clients.lock().unwrap().clear();
        self.from_server.lock().unwrap().clear();
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
    record: Record,
    link: Arc<Link>,
) {
    let mut chunk = vec![0; 64 << 10];
    loop {
        let rate = link.bytes_per_second.load(Ordering::Relaxed);
        // Small chunks, so that the connections take turns as with packets.
        let most = if rate == 0 { chunk.len() } else { 2 << 10 };
        let Ok(length @ 1..) = from.read(&mut chunk[..most]).await else { return };
        record.lock().unwrap().extend(&chunk[..length]);
        tokio::time::sleep(delay).await;
        if let Some(took) = Duration::from_secs(length as u64).checked_div(rate) {
            let _wire = link.wire.lock().await;
            tokio::time::sleep(took).await;
        }
        if !link.is_cut.load(Ordering::Relaxed) && to.write_all(&chunk[..length]).await.is_err() {
            return;
        }
    }
}
