//! Finds nodes that cannot be reached, for error messages and the cluster status.
//!
//! A follower only gets messages from its leader, so it must probe the other nodes. Any reaction on the peer address
//! counts; a stopped or disconnected process shows none.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use campanile_api::cluster::Node;

/// Maximum time for a probe: 100 times the duration on a healthy network.
const WITHIN: Duration = Duration::from_millis(500);

/// Returns true if a process responds at a peer address. May hang: the caller sets a timeout.
pub type PeerProbe = Arc<dyn Fn(String) -> BoxFuture<'static, bool> + Send + Sync>;

/// Creates a probe that opens a TCP connection.
#[must_use]
pub fn tcp_probe() -> PeerProbe {
    Arc::new(|address| async move { responds(&address).await.is_ok() }.boxed())
}

/// Returns the other nodes that do not respond within 500 ms.
pub(crate) async fn unreachable_nodes<'a>(nodes: &'a [Node], own: u64, probe: &PeerProbe) -> Vec<&'a Node> {
    let check = |node| async move { (node, is_reachable(node, probe).await) };
    let results = join_all(nodes.iter().filter(|node| node.id != own).map(check)).await;
    results.into_iter().filter(|(_, responds)| !responds).map(|(node, _)| node).collect()
}

async fn is_reachable(node: &Node, probe: &PeerProbe) -> bool {
    tokio::time::timeout(WITHIN, probe(node.peer_address.clone())).await.unwrap_or(false)
}

async fn responds(address: &str) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    // The client ends the connection before the handshake, and a running node then closes it too. The connection alone
    // proves nothing: the system accepts it even if the process hangs.
    stream.shutdown().await?;
    stream.read(&mut [0; 1]).await.map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::net::TcpListener;

    use super::*;

    fn node(id: u64, peer_address: String) -> Node {
        Node { id, peer_address, role: "follower".into(), ..Node::default() }
    }

    #[tokio::test]
    async fn a_node_that_closes_the_connection_is_reachable_and_a_silent_one_is_not() {
        let (closing, silent) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
        );
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let refusing = not_listening.local_addr().unwrap().to_string();
        let nodes = [
            node(1, closing.local_addr().unwrap().to_string()),
            node(2, silent.local_addr().unwrap().to_string()),
            node(3, refusing.clone()),
            node(4, refusing),
        ];
        let probe = tcp_probe();
        let accept = async { drop(closing.accept().await.unwrap()) };
        let (missing, ()) = tokio::join!(unreachable_nodes(&nodes, 4, &probe), accept);
        assert_eq!(missing.iter().map(|node| node.id).collect::<Vec<_>>(), [2, 3]);
    }
}
