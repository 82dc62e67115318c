//! The ledger stream during leader failures: readers of each node receive the same rows in the same order, once each,
//! and these are the rows of the ledger.
//!
//! Readers reconnect to the same node, which may lag behind their position after a restart. One reader is slow. A
//! reader of the command line uses any node. Set `SEED` and `KILLS` for another run.

use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::{Ledger, Position, Row};
use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::stream_readers::{ReadSpeed, Reader};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_testkit::seed::{Rng, Seed, env_number};
use serde_json::Value;

/// Each fires every second, spread over it, with three rows for each firing.
const SCHEDULES: u64 = 15;
/// How long a leader runs before it is killed.
const BETWEEN: Duration = Duration::from_millis(600);
/// How long a reader may take to receive all rows of its node.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn stream_readers_see_every_row_once_through_failovers() {
    let seed = Seed::from_environment();
    let kills = env_number("KILLS", 20);
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::new(seed)).await;
    let quick: Vec<Reader> =
        cluster.node_numbers().map(|node| Reader::attach(cluster.api(node), ReadSpeed::Quick)).collect();
    let slow = Reader::attach(cluster.api(2), ReadSpeed::Slow);
    let printed = tempfile::NamedTempFile::new().unwrap();
    let tail = cluster.command(&["ledger", "tail", "--follow", "-o", "jsonl", "--after", "0"]);
    let mut tail = Process::start(tail, printed.path()).unwrap();
    let spread = |n: u64| schedule_fixtures::every_second(n * 1000 / SCHEDULES);
    let schedules: Vec<_> = (0..SCHEDULES)
        .map(|n| schedule_fixtures::schedule(&format!("told/n{n}"), &spread(n), &receiver.url("/fine")))
        .collect();
    schedule_fixtures::create_all(&cluster.api(1), &schedules).await.unwrap();

    let mut rng = seed.rng("kills");
    for _ in 0..kills {
        kill_the_leader(&mut cluster, &mut rng).await;
    }
    slow.hurry();

    let ledgers = ledgers_to_same_end(&mut cluster).await;
    let target = ledgers.iter().filter_map(Ledger::last).min().unwrap();
    let wanted: Vec<&Value> = ledgers[0].up_to(target).iter().map(|row| &row.json).collect();
    eprintln!("{} rows up to {}.{} after {kills} kills", wanted.len(), target.index, target.n);
    assert!(wanted.len() as u64 > kills * SCHEDULES, "the run has too few rows");
    for (ledger, node) in ledgers.iter().zip(1..) {
        let held: Vec<&Value> = ledger.up_to(target).iter().map(|row| &row.json).collect();
        assert_eq!(first_difference(&held, &wanted), None, "the ledger of node {node}");
    }
    let names = ["node 1", "node 2", "node 3", "node 2, slowly"];
    for (reader, name) in quick.iter().chain([&slow]).zip(names) {
        let what = format!("the reader of {name} to have {}.{}", target.index, target.n);
        wait_for(&what, CAUGHT_UP_WITHIN, async || (reached(&reader.rows()) >= Some(target)).then_some(()))
            .await;
        let rows = reader.rows();
        eprintln!("{name}: {} rows over {} connections", rows.len(), reader.connections());
        assert_eq!(reader.refusals(), Vec::<String>::new(), "{name}");
        assert_rows(&rows, &wanted, name);
    }
    let connections: usize = quick.iter().map(Reader::connections).sum();
    assert!(connections as u64 >= 3 + kills / 2, "kills end streams: {connections} were opened");

    let rows = || -> Vec<Value> {
        let text = tail.output();
        // The last line may be incomplete.
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        whole.lines().filter_map(|line| serde_json::from_str(line).ok()).filter(Value::is_object).collect()
    };
    let what = "the command line to have printed every row";
    wait_for(what, CAUGHT_UP_WITHIN, async || (reached(&rows()) >= Some(target)).then_some(())).await;
    assert_rows(&rows(), &wanted, "the command line");
    assert!(tail.is_running(), "it follows until it is stopped");
}

async fn kill_the_leader(cluster: &mut Cluster, rng: &mut Rng) {
    // Kill at a random time.
    tokio::time::sleep(rng.between(Duration::ZERO, BETWEEN)).await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.spawn(leader);
    cluster.wait_ready_of(leader).await;
}

/// Returns the ledger of each node, up to the current end of the leader's.
async fn ledgers_to_same_end(cluster: &mut Cluster) -> Vec<Ledger> {
    let leader = cluster.leader().await;
    let mut first = Ledger::default();
    first.read_on(&cluster.api(leader)).await.unwrap();
    let target = first.last();
    let mut ledgers = Vec::new();
    for node in cluster.node_numbers() {
        let (mut ledger, api) = (Ledger::default(), cluster.api(node));
        wait_for("a node to have all ledger rows", CAUGHT_UP_WITHIN, async || {
            ledger.read_on(&api).await.unwrap();
            (ledger.last() >= target).then_some(())
        })
        .await;
        ledgers.push(ledger);
    }
    ledgers
}

fn reached(rows: &[Value]) -> Option<Position> {
    rows.last().map(|row| Row::parse(row).unwrap().position)
}

/// Asserts that the received rows begin with the expected ones, in order and without duplicates.
fn assert_rows(rows: &[Value], wanted: &[&Value], name: &str) {
    let actual: Vec<&Value> = rows.iter().take(wanted.len()).collect();
    assert_eq!(
        first_difference(&actual, wanted),
        None,
        "{name}: the first different row, and the expected one"
    );
}

fn first_difference(rows: &[&Value], wanted: &[&Value]) -> Option<(Value, Value)> {
    let null = Value::Null;
    let longest = rows.len().max(wanted.len());
    let at = |rows: &[&Value], index: usize| (*rows.get(index).unwrap_or(&&null)).clone();
    (0..longest).map(|index| (at(rows, index), at(wanted, index))).find(|(row, wanted)| row != wanted)
}
