//! A TCP proxy on loopback that can cut a worker off from a node.

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The state of the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    Up,
    /// Closes all connections.
    Dropping,
    /// Passes no bytes, and loses the connections when the link is up again.
    Stalling,
}

/// The proxy. It ends with the runtime.
pub(super) struct Proxy {
    pub(super) url: String,
    link: watch::Sender<Link>,
}

impl Proxy {
    pub(super) async fn start(node_url: &str) -> Self {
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

    pub(super) fn set(&self, link: Link) {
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
