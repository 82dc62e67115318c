//! The failover matrix of bad disks: the nodes keep responding, but some of them write slowly.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::slow_disk;
use campanile_cluster_tests::wait::wait_for;
use reqwest::Method;

use crate::failover::latest_starts;
use crate::jobs::{GAUGE, Jobs, KINDS};
use crate::lab::{Lab, WITHIN};
use crate::network::OWN_IP;
use crate::proxy::Route;
use crate::ticker::Ticker;
use crate::workers::{EXCLUSIVE, Workers, create_commands};

/// With one bad disk, jobs must be on time again after this many seconds.
const RECOVERY: i64 = 15;
/// The slowest sync, in seconds, with which the manual promises that jobs run.
const SLOWEST_SYNC: i64 = 5;
/// How long a stalling disk is frozen, and how long it then works, in milliseconds.
const STALL: (i64, i64) = (4_000, 100);

#[derive(Clone, Copy)]
pub(crate) enum Fault {
    /// Each sync takes this many seconds.
    Slow(i64),
    /// All writes wait, again and again.
    Stalls,
}

/// The clients use node 1.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victims {
    /// The leader, which the clients use.
    Leader,
    /// The follower that the clients use.
    Own,
    Followers,
    All,
}

pub(crate) async fn measure(fault: Fault, victims: Victims) -> String {
    let (mut lab, folder) = (Lab::prepare(3).await, tempfile::tempdir().unwrap());
    let (leader, nodes): (_, &[usize]) = match victims {
        Victims::Leader => (1, &[1]),
        Victims::Own => (2, &[1]),
        Victims::Followers => (2, &[1, 3]),
        Victims::All => (2, &[1, 2, 3]),
    };
    let disks = Disks::start(&mut lab, nodes, folder.path()).await;
    let alerts = Receiver::start_at(OWN_IP).await;
    assert_eq!(lab.run_on(1, &["notify", "put", "--webhook", &alerts.url("/")]).code, Some(0));
    let (_, endpoints) = Route::Direct.open(&lab.cluster, folder.path());
    let mut jobs = Jobs::start(&lab, &endpoints, folder.path()).await;
    let auto = &EXCLUSIVE[..2];
    create_commands(&lab, folder.path(), auto).await;
    let workers =
        Workers::start(&lab, "only", || Command::new("sh"), (&endpoints, folder.path()), auto).await;
    lab.cluster.make_leader(leader).await;
    lab.begin().await;

    let is_supported = !matches!(fault, Fault::Slow(seconds) if seconds > SLOWEST_SYNC);
    let first = now().as_millis() / 1_000 + 2;
    // Each job must start in the last `window` seconds. One that must not overlap needs four commits for a run.
    let window = match fault {
        _ if nodes.len() == 1 => 20,
        Fault::Slow(seconds) => (12 * seconds).min(90),
        Fault::Stalls => 30,
    };
    let end = first + window + if nodes.len() == 1 { RECOVERY } else { window };
    jobs.observe_until(&lab, first * 1_000).await;
    disks.impair(fault, &lab, &mut jobs, end * 1_000).await;
    let status = lab.run_on(if victims == Victims::Leader { 2 } else { leader }, &["status"]);
    let (text, code) = (status.stdout.split_whitespace().collect::<Vec<_>>().join(" "), status.code);
    let since = (end - window) * 1_000;
    let mut stopped: Vec<&str> =
        KINDS.into_iter().filter(|kind| !jobs.has_started_since(kind, since)).collect();
    stopped.extend(auto.iter().filter(|job| workers.records(job).iter().all(|record| record.at < since)));
    let has_paged = alerts.count() > 0;
    for node in (1..=3).filter(|_| victims == Victims::All) {
        for probe in ["/livez", "/readyz?for=clients"] {
            let response = lab.cluster.api(node).request(Method::GET, probe).send().await.unwrap();
            assert_eq!(response.status(), 200, "{probe} of node {node}: {:?}", response.text().await);
        }
        assert!(
            !lab.cluster.output(node).contains("keeps stalling"),
            "node {node} has sent its clients away"
        );
    }
    disks.heal();

    assert!(code != Some(0) || stopped.is_empty() && nodes.len() == 1, "{text}");
    assert!(
        stopped.is_empty() || !is_supported && has_paged,
        "{stopped:?} have stopped: {text}\n{}{}",
        jobs.logs() + &workers.logs(),
        lab.run_on(leader, &["firing", "ls", "python-auto/exclusive"]).stdout
    );
    let mut measured = format!("status={} paged={has_paged} stopped={stopped:?}", code.unwrap());
    if nodes.len() > 1 {
        assert!(text.contains("a write to the disk takes"), "{text}");
        assert_eq!(lab.new_terms().await, 0, "the leadership has moved, although no quorum is faster");
    }
    // After longer delays, the catch-up policies of the jobs decide what runs.
    if is_supported {
        // A lease whose response came too late is retried when it has expired.
        let has_gaps = |jobs: &Jobs| (first..end).any(|second| jobs.delays(GAUGE, second).is_empty());
        while has_gaps(&jobs) && now().as_millis() < (end + 120) * 1_000 {
            jobs.observe_until(&lab, now().as_millis() + 1_000).await;
        }
        measured += &format!(" {}", latest_starts(&lab, &mut jobs, first..end).await);
    }
    if nodes.len() == 1 {
        let delays =
            (first + RECOVERY..end).flat_map(|second| KINDS.map(|kind| jobs.delays(kind, second)[0]));
        let recovered = delays.fold(0.0, f64::max);
        assert!(recovered <= 1.0, "jobs stay {recovered} s late: {measured}");
        measured += &format!(" recovered={recovered:.1}");
    }
    lab.verify().await;
    measured
}

/// Freezes the disk of the leader, which the worker uses too.
pub(crate) async fn freeze_leader() -> String {
    let (mut lab, folder) = (Lab::prepare(3).await, tempfile::tempdir().unwrap());
    let disks = Disks::start(&mut lab, &[1], folder.path()).await;
    let (_, endpoints) = Route::Direct.open(&lab.cluster, folder.path());
    let ticker = Ticker::start(&lab, &endpoints, folder.path()).await;
    lab.cluster.make_leader(1).await;
    let former = lab.cluster.id_of(1).await;

    let frozen_at = Ticker::just_before_a_run().await;
    fs::write(&disks.freeze, "").unwrap();
    let has_successor = async || {
        let status = lab.cluster.api(2).get("/v1/cluster?consistency=stale").await.ok()?.body;
        status["leader"].as_u64().is_some_and(|leader| leader != former).then(now)
    };
    let handover = wait_for("another leader", WITHIN, has_successor).await.since(frozen_at).as_millis();
    let delay = ticker.longest_delay(frozen_at).await;
    disks.heal();
    assert!(handover <= 2_000, "the leader has handed over after {handover} ms");
    format!("handover={:.1} command={delay:.1}", handover as f64 / 1e3)
}

/// The files that control the bad disks.
struct Disks {
    slow: PathBuf,
    freeze: PathBuf,
}

impl Disks {
    /// Starts all nodes. These are the ones whose disks can fail.
    async fn start(lab: &mut Lab, nodes: &[usize], folder: &Path) -> Self {
        let (library, slow, freeze) = (slow_disk::build(folder), folder.join("slow"), folder.join("freeze"));
        let variables = [("LD_PRELOAD", &*library), ("SLOW", &slow), ("FREEZE", &freeze)];
        for node in 1..=3 {
            lab.cluster.spawn_with(node, if nodes.contains(&node) { &variables } else { &[] });
        }
        lab.cluster.wait_ready().await;
        Self { slow, freeze }
    }

    /// Begins the fault, and observes the jobs until a time in milliseconds.
    async fn impair(&self, fault: Fault, lab: &Lab, jobs: &mut Jobs, end: i64) {
        if let Fault::Slow(seconds) = fault {
            fs::write(&self.slow, (seconds * 1_000).to_string()).unwrap();
            return jobs.observe_until(lab, end).await;
        }
        while now().as_millis() < end {
            fs::write(&self.freeze, "").unwrap();
            jobs.observe_until(lab, now().as_millis() + STALL.0).await;
            self.heal();
            jobs.observe_until(lab, now().as_millis() + STALL.1).await;
        }
    }

    fn heal(&self) {
        // Only one of them exists.
        let _ = [&self.slow, &self.freeze].map(fs::remove_file);
    }
}
