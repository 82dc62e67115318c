//! A follower catches up over a slow link, and receives only what it lacks.

use std::future::ready;
use std::sync::Arc;

use campanile_core::machine::command::{AdmitNode, Operation};
use campanile_raft::transport::Purpose;
use campanile_raft::transport::network::{Body, Network, Request, RequestFailed, Response, full_body};
use campanile_raft::{Consensus, Options, TransferProgress};
use campanile_storage::ledger::Head;
use futures_util::future::{BoxFuture, join_all};

use super::short_logs;
use crate::cluster::proxy::Proxy;
use crate::cluster::{Cluster, Disk, network, poll, request, short_lease, tick, within};

/// Half a megabit per second, in bytes.
const SLOW: u32 = 65_000;
/// The size of the rows that fill the ledger.
const ROW: u64 = 50_000;

/// Three nodes. One follower is behind a proxy that a test can throttle.
struct Setup {
    cluster: Cluster,
    follower: usize,
    proxies: Vec<Proxy>,
}

impl Setup {
    async fn new(tune: fn(&mut Options)) -> Self {
        let mut cluster = Cluster::new(3, Disk::Memory).await;
        cluster.tune = tune;
        let proxies = cluster.record_traffic().await;
        cluster.start_all().await;
        let follower = (cluster.leader().await.0 + 1) % 3;
        Self { cluster, follower, proxies }
    }

    fn link(&self) -> &Proxy {
        &self.proxies[self.follower]
    }

    async fn leader(&self) -> &Consensus {
        &self.cluster.nodes[&self.cluster.leader().await.0]
    }

    /// Adds at least this many bytes to the ledger.
    async fn write_rows(&self, bytes: u64) {
        let wanted = self.leader().await.ledger().head().bytes + bytes;
        while self.leader().await.ledger().head().bytes < wanted {
            let admit = AdmitNode {
                peer_address: "x".repeat(ROW as usize).into(),
                api_address: "".into(),
                request: request(),
            };
            let (_, proposer) = self.cluster.leader().await;
            // After a change of the leader, the loop repeats it.
            let _ =
                within(proposer.propose(self.cluster.now(), |_, _| Some(Operation::AdmitNode(admit)))).await;
        }
    }

    /// Proposes entries without rows, all at once.
    async fn write_entries(&self, count: usize) {
        let (_, proposer) = self.cluster.leader().await;
        within(join_all((0..count).map(|_| proposer.propose(self.cluster.now(), tick)))).await;
    }

    /// Stops the follower after it has applied everything.
    async fn stop_follower(&mut self) {
        self.cluster.agreed(self.cluster.ticks(1).await).await;
        self.cluster.stop(self.follower).await;
    }

    /// Writes until every running node has purged the entries so far, so that the follower needs a snapshot.
    async fn purge(&self, batch: usize) {
        let last = Some(self.leader().await.applied());
        let nodes = || self.cluster.nodes.iter().filter(|(node, _)| **node != self.follower);
        while nodes().any(|(_, node)| node.status().log.purged <= last) {
            self.write_entries(batch).await;
        }
    }

    async fn start_follower(&mut self, bytes_per_second: u32) {
        self.link().clear();
        self.link().throttle(bytes_per_second);
        self.cluster.start(self.follower).await;
    }

    async fn progress(&self) -> Option<TransferProgress> {
        self.leader().await.status().members.iter().find_map(|member| member.snapshot_transfer)
    }

    /// Waits until the follower votes and has the state of the others. Returns how many snapshots it has installed since its start.
    async fn caught_up(&self) -> u64 {
        let follower = &self.cluster.nodes[&self.follower];
        let votes = || matches!(&follower.status().voters[..], [voters] if voters.contains(&follower.node()));
        poll(async || votes().then_some(())).await;
        self.cluster.agreed(self.cluster.ticks(1).await).await;
        let mut rows = follower.ledger().scan();
        while rows.next_row().unwrap().is_some() {}
        assert_eq!(rows.base(), Head::default(), "it has all rows");
        follower.ledger().generation()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_wiped_node_joins_after_one_transfer_that_outlasts_three_snapshots() {
    let mut setup = Setup::new(|_| ()).await;
    setup.stop_follower().await;
    setup.cluster.wipe(setup.follower);
    // The slow link needs four minutes for these. It gets faster when the test has seen enough.
    let ledger = 16_000_000;
    setup.write_rows(ledger).await;
    setup.purge(500).await;
    setup.start_follower(SLOW).await;
    poll(async || setup.progress().await).await;

    let interval = setup.cluster.options(0).snapshot_every_entries;
    let began = setup.leader().await.applied().0;
    while setup.leader().await.status().log.snapshot.is_none_or(|index| index.0 < began + 3 * interval) {
        setup.write_entries(500).await;
    }
    let progress =
        poll(async || setup.progress().await.filter(|progress| progress.remaining().is_some())).await;
    assert!(
        progress.sent_bytes < progress.total_bytes && progress.total_bytes < ledger * 11 / 10,
        "{progress:?}"
    );
    setup.link().throttle(0);
    let follower = &setup.cluster.nodes[&setup.follower];
    within(async {
        while follower.applied().0 < began + 3 * interval {
            setup.cluster.ticks(1).await;
        }
    })
    .await;
    assert_eq!(setup.caught_up().await, 1);
    poll(async || (setup.leader().await.status().log.purged?.0 > began).then_some(())).await;
    setup.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_node_with_nine_tenths_of_the_ledger_receives_less_than_a_fifth() {
    let in_one_segment = |options: &mut Options| {
        short_logs(options);
        options.ledger.segment_bytes = 64 << 20;
    };
    for tune in [short_logs, in_one_segment] {
        let mut setup = Setup::new(tune).await;
        setup.write_rows(4_500_000).await;
        // A restart keeps the rows of the newest snapshot, and of the entries whose commit has reached the disk.
        setup.cluster.agreed(setup.cluster.ticks(1).await).await;
        setup.cluster.nodes[&setup.follower].snapshot_now().await.unwrap();
        setup.stop_follower().await;
        setup.write_rows(500_000).await;
        setup.purge(10).await;
        setup.start_follower(0).await;
        assert_eq!(setup.caught_up().await, 1);
        assert!(setup.link().received() < 1_000_000, "{} bytes", setup.link().received());
        setup.cluster.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_transfer_resumes_after_the_follower_restarts() {
    let mut setup = Setup::new(short_logs).await;
    setup.stop_follower().await;
    let ledger = 8_000_000;
    setup.write_rows(ledger).await;
    setup.purge(10).await;
    setup.start_follower(2_000_000).await;
    let received = setup.cluster.data(setup.follower).join("ledger.installing");
    let stored = || {
        let files = std::fs::read_dir(&received).ok()?.flatten();
        Some(files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>())
    };
    poll(async || stored().filter(|bytes| *bytes > ledger * 3 / 8)).await;
    setup.link().throttle(SLOW);
    setup.cluster.stop(setup.follower).await;

    setup.start_follower(0).await;
    assert_eq!(setup.caught_up().await, 1);
    // The proxy also counts what was still in its sockets.
    assert!(setup.link().received() < ledger * 7 / 8, "{} bytes", setup.link().received());
    assert!(!received.exists());
    setup.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn the_log_is_held_only_up_to_its_limit() {
    let mut setup = Setup::new(|options| {
        short_logs(options);
        options.max_held_log_bytes = 200_000;
    })
    .await;
    setup.stop_follower().await;
    setup.write_rows(8_000_000).await;
    setup.purge(10).await;
    setup.start_follower(SLOW).await;
    poll(async || setup.progress().await).await;
    setup.write_rows(400_000).await;
    within(setup.purge(10)).await;
    assert_eq!(setup.cluster.nodes[&setup.follower].ledger().generation(), 0, "the transfer still runs");
    setup.link().throttle(0);
    setup.caught_up().await;
    setup.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn entries_that_take_longer_than_a_timeout_reach_a_follower_over_a_slow_link() {
    // The timeout of an append grows with the lease.
    let mut setup = Setup::new(short_lease).await;
    setup.stop_follower().await;
    setup.write_rows(5 * ROW).await;
    setup.start_follower(SLOW).await;
    assert_eq!(setup.caught_up().await, 0);
    setup.cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn rows_are_left_out_only_if_the_receiver_has_the_same_history() {
    let mut setup = Setup::new(|_| ()).await;
    setup.write_rows(10 * ROW).await;
    let shared = setup.leader().await.ledger().head();
    setup.write_rows(ROW).await;
    let local = setup.leader().await.snapshot_now().await.unwrap();
    let rows_to_send = |heads: &[Head]| {
        let mut snapshot = local.clone().open().unwrap();
        snapshot.skip_shared_rows(heads).unwrap();
        snapshot.size() / ROW
    };
    let other = Head { hash: [7; 16], ..shared };
    assert!(rows_to_send(&[other]) >= 11);
    assert!(rows_to_send(&[other, shared]) <= 2);
    setup.cluster.stop_all().await;
}

/// Lets the requests of a node to one path fail, as if its peers did not know that path.
pub(super) fn without_path(options: &mut Options, unknown: &'static str) {
    options.network = Some(Arc::new(OlderPeers { network: network("test", "not told"), unknown }));
}

struct OlderPeers {
    network: Arc<dyn Network>,
    unknown: &'static str,
}

impl Network for OlderPeers {
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>> {
        if request.uri().path() == self.unknown {
            return Box::pin(ready(Ok(Response::builder()
                .status(404)
                .body(full_body("unknown path".into()))
                .unwrap())));
        }
        self.network.send(address, purpose, request)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real clock"]
async fn a_leader_replaces_a_damaged_snapshot_that_a_follower_needs() {
    let mut setup = Setup::new(short_logs).await;
    setup.stop_follower().await;
    setup.purge(10).await;
    let (leader, _) = setup.cluster.leader().await;
    let index = setup.leader().await.snapshot_now().await.unwrap().index().0;
    let file = setup.cluster.data(leader).join(format!("snapshots/snapshot-{index:020}.snap"));
    std::fs::write(file, "damaged").unwrap();
    setup.start_follower(0).await;
    setup.caught_up().await;
    setup.cluster.stop_all().await;
}
