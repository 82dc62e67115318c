//! Why two nodes do not connect. Each text names the setting to change.

use std::io;

/// The reason why a handshake failed. Each message applies to both sides, and names the setting to change.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// One side has no secret, or they differ.
    #[error("the cluster secrets differ: peer.secret_file must hold the same text on all nodes")]
    Secret,
    #[error("the cluster names differ: cluster.name must be the same on all nodes")]
    Cluster,
    /// The client dialed an address that is not one of the server's.
    #[error(
        "another node answers at the dialed address: cluster.peers must hold the peer.advertise of each node, in the same words"
    )]
    Address,
    /// The server uses another wire version, or is not a Campanile node.
    #[error(
        "no node of this version answers: install the same version on all nodes, and check that this is the address of a peer port"
    )]
    Version,
    /// The client does not use TLS, and the server requires it.
    #[error(
        "one node connects without TLS, and the other requires it: configure [tls] on all nodes; tls.allow_plain = true accepts both during the change"
    )]
    ClientWithoutTls,
    /// The client uses TLS, and the server does not have it.
    #[error(
        "one node connects with TLS, and the other does not have it: configure [tls] on all nodes; tls.allow_plain = true accepts both during the change"
    )]
    ServerWithoutTls,
    /// A certificate is missing or is not valid for its node. The text has the reason.
    #[error("{0}")]
    Certificate(String),
    #[error("no handshake in time: check that this is the address of a peer port")]
    Timeout,
    #[error("the connection ended during the handshake: {0}")]
    Broken(#[from] io::Error),
}
