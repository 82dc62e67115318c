//! Clients without a token open as many connections to every node as they can and send no request. The cluster keeps
//! working.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_testkit::seed::Seed;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The usual limit in a shell or a container.
const OPEN_FILES: u32 = 1_024;
/// More connections than a node can have open.
const CONNECTIONS: usize = 1_100;
/// Each write is synced to the log, for which the node opens a file.
const WRITES: usize = 50;
const WITHIN: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn nodes_keep_working_while_silent_clients_use_all_connections() {
    // This process has the other ends of all connections.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let seed = Seed::from_environment();
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options { open_files: Some(OPEN_FILES), ..Options::new(seed) }).await;
    let ticking = schedule_fixtures::cron("ticking/a", "* * * * * *", &receiver.url("/"));
    ticking.create(&cluster.api(1)).await.unwrap();

    let started = Instant::now();
    let nodes: Vec<SocketAddr> =
        cluster.node_numbers().map(|node| cluster.url(node)["http://".len()..].parse().unwrap()).collect();
    let silent = tokio::task::spawn_blocking(move || connect(&nodes)).await.unwrap();
    assert!(silent.len() > 3 * OPEN_FILES as usize, "only {} connections were opened", silent.len());
    let before = receiver.count();
    for n in 0..WRITES {
        let api = cluster.api(1 + n % 3);
        schedule_fixtures::cron(&format!("written/w{n}"), "0 4 1 1 *", &receiver.url("/"))
            .create(&api)
            .await
            .unwrap();
    }
    wait_for("calls", WITHIN, async || (receiver.count() > before + 1).then_some(())).await;
    eprintln!("{} silent connections, {WRITES} writes in {:?}", silent.len(), started.elapsed());
    assert_eq!(cluster.running(), [1, 2, 3]);
    cluster.wait_ready().await;
}

/// Connects to each node and sends half a request on every other connection. The node may close them at any time.
fn connect(nodes: &[SocketAddr]) -> Vec<TcpStream> {
    let mut silent = Vec::new();
    for n in 0..CONNECTIONS {
        for node in nodes {
            let Ok(mut connection) = TcpStream::connect_timeout(node, WITHIN) else { continue };
            if n % 2 == 0 {
                let _ = connection.write_all(b"GET / HTTP/1.1\r\nHo");
            }
            silent.push(connection);
        }
    }
    silent
}
