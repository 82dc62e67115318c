//! The failover matrix: one node fails while all kinds of jobs run, and the jobs report when they start.

use std::net::ToSocketAddrs;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use campanile_cluster_tests::receiver::now;
use campanile_testkit::seed::{Seed, env_number};

use crate::jobs::{GAUGE, Jobs, KINDS};
use crate::lab::Lab;
use crate::network::OWN;
use crate::proxy::Route;
use crate::ticker::Ticker;
use crate::workers::{EXCLUSIVE, Workers, create_commands};

/// Seconds for which the fault lasts, and for which the jobs are measured after it.
const DOWN: i64 = 8;
const AFTER: i64 = 4;

#[derive(Clone, Copy)]
pub(crate) enum Fault {
    Kill,
    Suspend,
    /// All packets of the node are dropped.
    BlackHole,
    /// Only those to and from its peers are dropped.
    Partition,
}

#[derive(Clone, Copy)]
pub(crate) enum Victim {
    /// The leader, while the clients use a follower.
    Leader,
    /// The follower that the clients use.
    Own,
    /// The leader, which the clients use.
    Both,
}

pub(crate) async fn measure(fault: Fault, victim: Victim, route: Route) -> String {
    let (mut lab, folder) = (Lab::idle().await, tempfile::tempdir().unwrap());
    let (node, leader) = match victim {
        Victim::Leader => (2, 2),
        Victim::Own => (1, 2),
        Victim::Both => (1, 1),
    };
    let (_proxy, endpoints) = route.open(&lab.cluster, folder.path());
    let mut jobs = Jobs::start(&lab, &endpoints, folder.path()).await;
    let auto = &EXCLUSIVE[..2];
    create_commands(&lab, folder.path(), auto).await;
    let workers =
        Workers::start(&lab, "only", || Command::new("sh"), (&endpoints, folder.path()), auto).await;
    lab.cluster.make_leader(leader).await;
    // These runs are young when the node fails, so they have the shortest leases.
    tokio::join!(workers.hold(auto), jobs.observe_until(&lab, now().as_millis() + 1_200));
    let held_from = now().as_millis();
    // The fault comes just before the runs of a second are due, or while they are being leased.
    let first = now().as_millis() / 1_000 + 3;
    let offset =
        Seed::from_environment().rng(&format!("{} {node} {leader}", fault as u8)).below(30) as i64 - 10;
    jobs.observe_until(&lab, first * 1_000 + offset).await;
    match fault {
        Fault::Kill => lab.cluster.kill(node),
        Fault::Suspend => lab.cluster.pause(node),
        Fault::BlackHole => lab.network.cut(&[node], &[1, 2, 3, OWN]),
        Fault::Partition => lab.network.cut(&[node], &[1, 2, 3]),
    }
    // It ends at such a moment too, when abandoned requests of the node could take a lease.
    jobs.observe_until(&lab, (first + DOWN) * 1_000 + offset).await;
    for kind in KINDS {
        assert!(!jobs.delays(kind, first + 1).is_empty(), "{kind} has not resumed\n{}", jobs.logs());
    }
    match fault {
        Fault::Kill => lab.cluster.spawn(node),
        Fault::Suspend => lab.cluster.resume(node),
        Fault::BlackHole | Fault::Partition => lab.network.heal(),
    }
    let latest = latest_starts(&lab, &mut jobs, first - 1..first + DOWN + AFTER).await;
    for job in auto {
        let mut records = workers.records(job);
        let is_running = records.last().is_some_and(|last| now().as_millis() - last.at < 2_000);
        records.retain(|record| record.at > held_from);
        records.dedup_by_key(|record| record.attempt);
        assert!(is_running && records.len() == 1, "{job} was stopped: {records:?}\n{}", workers.logs());
    }
    latest
}

/// Suspends the follower that a worker uses, which knows only one name with the address of each node.
pub(crate) async fn one_name() -> String {
    let (mut lab, folder) = (Lab::idle().await, tempfile::tempdir().unwrap());
    let hosts = folder.path().join("hosts");
    let lines = lab.network.hosts.iter().map(|host| format!("{} campanile.test\n", host.ip));
    std::fs::write(&hosts, lines.collect::<String>()).unwrap();
    // Only this scenario sees the file, because it has its own mounts.
    assert!(Command::new("mount").arg("--bind").arg(&hosts).arg("/etc/hosts").status().unwrap().success());
    let endpoint = lab.cluster.url(1).replace(&lab.network.hosts[0].ip.to_string(), "campanile.test");
    let ticker = Ticker::start(&lab, &endpoint, folder.path()).await;
    // The system sorts the addresses of a name.
    let first = endpoint.trim_start_matches("http://").to_socket_addrs().unwrap().next().unwrap().ip();
    let own = 1 + lab.network.hosts.iter().position(|host| host.ip == first).unwrap();
    lab.cluster.make_leader(own % 3 + 1).await;

    let suspended_at = Ticker::just_before_a_run().await;
    lab.cluster.pause(own);
    let delay = ticker.longest_delay(suspended_at).await;
    lab.cluster.resume(own);
    assert!(delay <= 2.5, "a command has started {delay} s late");
    format!("command={delay:.1}")
}

/// What makes a cluster slow as a whole.
#[derive(Clone, Copy)]
pub(crate) enum Strain {
    /// The clients are 200 ms from every node, and so are the nodes from each other.
    Distance,
    /// Two threads compete for the processor.
    BusyLoops,
}

/// No node is better than another, so there must be no election, and no client may leave the first node. `MINUTES` sets the
/// duration.
pub(crate) async fn stay(strain: Strain) -> String {
    let (mut lab, folder) = (Lab::idle().await, tempfile::tempdir().unwrap());
    let (_, endpoints) = Route::Direct.open(&lab.cluster, folder.path());
    let mut jobs = Jobs::start(&lab, &endpoints, folder.path()).await;
    lab.begin().await;
    match strain {
        Strain::Distance => {
            lab.network.delay([100; 3]);
            lab.network.rules().client_delay = Duration::from_millis(100);
        }
        // They end with this process.
        Strain::BusyLoops => (0..2).for_each(|_| {
            drop(std::thread::spawn(|| {
                loop {
                    std::hint::spin_loop()
                }
            }))
        }),
    }
    let first = now().as_millis() / 1_000;
    let latest = latest_starts(&lab, &mut jobs, first..first + 60 * env_number("MINUTES", 1) as i64).await;
    assert_eq!(lab.new_terms().await, 0, "elections");
    lab.assert_only_node_1_has_clients().await;
    latest
}

/// Asserts that each run of these seconds starts once, and returns the longest delay of each kind.
pub(crate) async fn latest_starts(lab: &Lab, jobs: &mut Jobs, seconds: Range<i64>) -> String {
    jobs.observe_until(lab, (seconds.end + 3) * 1_000).await;
    assert!(jobs.are_running(), "a program has ended\n{}", jobs.logs());
    let latest = KINDS.map(|kind| {
        let runs: Vec<Vec<f64>> = seconds.clone().map(|second| jobs.delays(kind, second)).collect();
        // A webhook that was in flight is retried.
        let max = if kind == "webhook" { 2 } else { 1 };
        // While each commit takes seconds, a job that does not overlap cannot keep up, and its runs are merged.
        let is_backlogged = seconds.clone().flat_map(|second| jobs.delays(GAUGE, second)).any(|it| it >= 8.0);
        let min = usize::from(kind == GAUGE || !is_backlogged);
        assert!(
            runs.iter().all(|starts| (min..=max).contains(&starts.len())),
            "{kind}: {runs:?}\n{}",
            jobs.logs()
        );
        format!("{kind}={:.1}", runs.iter().filter_map(|starts| starts.first().copied()).fold(0.0, f64::max))
    });
    latest.join(" ")
}
