//! One worker is cut off from a healthy cluster for longer than a lease.

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::site::{Rule, Site};

#[tokio::test(flavor = "multi_thread")]
async fn each_rule_holds_while_another_worker_can_take_over() {
    let site = Site::start(1).await;
    let proxy = Proxy::start(&site.cluster.url(1)).await;
    let _cut_off = site.worker_at(&proxy.url, "a", &[]);
    let once = site.run("once", Rule::AtMostOnce).await;
    let once_ends = site.run("once-ends", Rule::AtMostOnce).await;
    let overlapping = site.run("allow", Rule::Overlapping).await;
    let exclusive = site.run("skip", Rule::Exclusive).await;
    proxy.set(Link::Stalling);
    let _other = site.worker("b", &[]);

    exclusive.noted("start 2").await;
    assert_eq!(exclusive.journal(), ["start 1", "term 1", "start 2"]);
    overlapping.noted("start 2").await;
    assert_eq!(overlapping.journal(), ["start 1", "beside 2", "start 2"]);
    for job in [&once, &once_ends] {
        assert_eq!(site.attempts(job, "unknown").await, ["a lease_ended"]);
    }
    once_ends.release();
    once_ends.noted("end 1").await;

    proxy.set(Link::Up);
    overlapping.noted("term 1").await;
    for job in [&overlapping, &exclusive] {
        job.release();
        assert_eq!(site.attempts(job, "succeeded").await, ["a lease_ended", "b succeeded"]);
    }
    site.assert_ran_once(&once_ends, "a").await;
    site.assert_ran_once(&once, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_worker_reports_before_it_takes_the_next_attempts() {
    let site = Site::start(1).await;
    let proxy = Proxy::start(&site.cluster.url(1)).await;
    let _cut_off = site.worker_at(&proxy.url, "a", &[]);
    let continuing = site.run("allow", Rule::Overlapping).await;
    let ending =
        [site.run("allow-ends", Rule::Overlapping).await, site.run("skip-ends", Rule::Exclusive).await];
    let exclusive = site.run("skip", Rule::Exclusive).await;
    proxy.set(Link::Dropping);
    ending.iter().for_each(|job| job.release());
    for job in ending.iter().chain([&continuing, &exclusive]) {
        site.firing(&job.firing, "the end of its lease", |firing| firing["state"] != "running").await;
    }

    proxy.set(Link::Up);
    exclusive.noted("start 2").await;
    assert_eq!(exclusive.journal(), ["start 1", "term 1", "start 2"]);
    for job in ending.iter().chain([&continuing]) {
        site.assert_ran_once(job, "a").await;
    }
}

/// The state of the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    Up,
    /// Closes all connections.
    Dropping,
    /// Passes no bytes, and loses the connections when the link is up again.
    Stalling,
}

/// A TCP proxy on loopback that can cut a worker off from a node.
///
/// It ends with the runtime.
struct Proxy {
    url: String,
    link: watch::Sender<Link>,
}

impl Proxy {
    async fn start(node_url: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (node, (link, state)) =
            (node_url.trim_start_matches("http://").to_owned(), watch::channel(Link::Up));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(pass(client, node.clone(), state.clone()));
            }
        });
        Self { url, link }
    }

    fn set(&self, link: Link) {
        self.link.send_replace(link);
    }
}

async fn pass(mut client: TcpStream, node: String, mut state: watch::Receiver<Link>) {
    let Ok(mut node) = TcpStream::connect(node).await else { return };
    tokio::select! {
        biased;
        _ = state.wait_for(|link| *link != Link::Up) => {}
        _ = copy_bidirectional(&mut client, &mut node) => return,
    }
    let _ = state.wait_for(|link| *link != Link::Stalling).await;
}
