//! Polls every node to find the leader.

use std::time::Duration;

use tokio::sync::watch;

use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, Token};

/// Time between two requests to a node. A failover takes some hundred milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeaderInfo {
    /// Its node id in the cluster.
    pub(super) node: u64,
    /// Its index in the list of endpoints.
    pub(super) index: usize,
    /// Grows when a new leader has committed its first entry. Before that, it cannot start runs.
    pub(super) epoch: u64,
}

/// Creates a client for the given nodes.
pub(super) fn client(apis: &[String], token: Option<&str>, timeout: Duration) -> Result<Client, Error> {
    let endpoints = apis.iter().map(|api| Endpoint::parse(api)).collect::<Result<_, _>>()?;
    Client::new(Options {
        endpoints,
        token: token.map(Token::new).transpose()?,
        timeout,
        tls: ClientTls::default(),
    })
}

/// Polls the nodes until the runtime ends. Reports the node with the highest term that considers itself the leader. The
/// value stays until another node becomes leader.
pub(super) fn start(
    apis: &[String],
    token: Option<&str>,
) -> Result<watch::Receiver<Option<LeaderInfo>>, Error> {
    let (sender, receiver) = watch::channel(None);
    for (index, api) in apis.iter().enumerate() {
        tokio::spawn(poll(client(std::slice::from_ref(api), token, REQUEST_TIMEOUT)?, index, sender.clone()));
    }
    Ok(receiver)
}

async fn poll(client: Client, index: usize, sender: watch::Sender<Option<LeaderInfo>>) {
    let call = ApiRequest::get("/v1/cluster").query("consistency", "stale");
    while !sender.is_closed() {
        if let Some(leader) =
            client.send(&call).await.ok().and_then(|response| leader_info(&response.body, index))
        {
            sender.send_if_modified(|current: &mut Option<LeaderInfo>| {
                let newer = current.is_none_or(|current| current.epoch < leader.epoch);
                newer.then(|| *current = Some(leader)).is_some()
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the leader if the node that responded leads. Other nodes may still report a leader that is dead.
fn leader_info(cluster: &serde_json::Value, index: usize) -> Option<LeaderInfo> {
    let number = |name: &str| cluster.get(name)?.as_u64();
    let (node, leader, epoch) = (number("node")?, number("leader")?, number("epoch")?);
    (node == leader && epoch > 0).then_some(LeaderInfo { node, index, epoch })
}
