//! The handshake between two nodes, on each new connection before any request. It finds out whether both belong to the
//! same cluster. Without TLS, each side also proves that it knows the cluster secret.
//!
//! ```text
//!   client                                                                       server
//!     -> greeting    wire version u8
//!     <- challenge   wire version u8, nonce 32
//!     -> claim       nonce 32, SHA-256 of the cluster name, SHA-256 of the dialed address, host of the client 256,
//!                    proof 32
//!     <- status      code u8, proof 32
//! ```
//! The client speaks first, so that the server recognizes TLS by the first byte.
//!
//! A proof is an HMAC-SHA256 with the secret as its key. It covers a label for its direction and all bytes
//! before it. Both nonces are fresh, so a recorded proof is wrong in any other handshake.
//!
//! The client sends its proof first. So an attacker who connects gets no proof that it could use to guess the
//! secret. A server accepts only its own addresses. So an attacker who takes over the address of a stopped
//! node cannot forward the handshake to another node.
//!
//! With TLS, the certificates prove the identity, and the secret is empty. The server then checks that the certificate
//! of the client is valid for its host.
//!
//! Limits of the protection without TLS: an attacker on the path between two nodes can read and change requests, and
//! can take over a connection after its handshake. It can also guess the secret offline, so the secret must be random.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::auth::WIRE_VERSION;
use super::certificate::host_of;
use crate::runtime;
use crate::tls::PeerTls;

/// The maximum duration of a handshake on the server. The TLS handshake has the same limit.
pub(super) const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum duration of a handshake on the client. A starting node waits 1 s for a response from each
/// peer. The limit is shorter, so that the node can log the reason of a failure.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);

/// The first byte of a client that uses TLS: a handshake record.
pub(super) const TLS_RECORD: u8 = 0x16;
/// Instead of the wire version in a challenge: the server accepts only TLS.
const TLS_REQUIRED: u8 = 0;

/// The host of the client in a claim, with zeros after it.
const HOST: Range<usize> = 96..352;
/// The length of a proof, which is at the end of its message.
const PROOF: usize = 32;
/// The labels of the two directions. Because of them, a proof is invalid if it is sent back to its sender.
const CLIENT: &[u8] = b"campanile client";
const SERVER: &[u8] = b"campanile server";

/// The status codes. `WRONG_SECRET` has no proof, because the client does not know the secret.
const WRONG_SECRET: u8 = 0;
const ACCEPTED: u8 = 1;
const OTHER_CLUSTER: u8 = 2;
const OTHER_ADDRESS: u8 = 3;
const OTHER_CERTIFICATE: u8 = 4;

type Challenge = [u8; 33];
type Claim = [u8; 384];
type Status = [u8; 33];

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
    #[error("no handshake in time: the node hangs, or this is not the address of a peer port")]
    Timeout,
    #[error("the connection ended during the handshake: {0}")]
    Broken(#[from] io::Error),
}

/// The secret that all nodes of a cluster share. `Debug` does not show it.
#[derive(Clone)]
pub struct ClusterSecret(Box<[u8]>);

impl ClusterSecret {
    /// Returns the secret in a text, without surrounding white space.
    pub fn new(text: &str) -> Self {
        Self(text.trim().as_bytes().into())
    }
}

impl std::fmt::Debug for ClusterSecret {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("ClusterSecret(…)")
    }
}

/// Authenticates this node to the server at `address`, and checks the server.
pub async fn connect<S>(mut stream: S, own: &Credentials, address: &str) -> Result<S, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let handshake = async {
        let (mut challenge, mut nonce, mut status) = ([0; _], [0; _], [0; _]);
        send(&mut stream, &[WIRE_VERSION]).await?;
        stream.read_exact(&mut challenge).await?;
        match challenge[0] {
            WIRE_VERSION => {}
            TLS_REQUIRED => return Err(HandshakeError::ClientWithoutTls),
            _ => return Err(HandshakeError::Version),
        }
        runtime::fill(&mut nonce);
        let claim = own.claim(&challenge, nonce, address);
        send(&mut stream, &claim).await?;
        stream.read_exact(&mut status).await?;
        own.check_status(&challenge, &claim, &status)
    };
    timeout(CONNECT_TIMEOUT, handshake).await.unwrap_or(Err(HandshakeError::Timeout))?;
    Ok(stream)
}

/// Checks the client of a new connection, and authenticates this node to it. `check_host` checks that the certificate
/// of the client is valid for its host. The client learns the reason of a rejection only if it knows the secret.
pub async fn accept<S>(
    mut stream: S,
    own: &Credentials,
    check_host: impl Fn(&str) -> Result<(), String>,
) -> Result<S, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let handshake = async {
        let (mut greeting, mut challenge, mut claim) = ([0], [0; _], [0; _]);
        stream.read_exact(&mut greeting).await?;
        runtime::fill(&mut challenge);
        challenge[0] = WIRE_VERSION;
        send(&mut stream, &challenge).await?;
        match greeting[0] {
            WIRE_VERSION => {}
            TLS_RECORD => {
                // Reads the rest, because closing a socket with unread bytes can discard the challenge.
                drop(stream.read(&mut [0; 1_024]).await);
                return Err(HandshakeError::ServerWithoutTls);
            }
            _ => return Err(HandshakeError::Version),
        }
        stream.read_exact(&mut claim).await?;
        let (status, checked) = own.check_claim(&challenge, &claim, check_host);
        send(&mut stream, &status).await?;
        checked
    };
    timeout(ACCEPT_TIMEOUT, handshake).await.unwrap_or(Err(HandshakeError::Timeout))?;
    Ok(stream)
}

/// Rejects a client that has sent a greeting without TLS. Returns the reason.
pub(super) async fn reject_plain<S>(mut stream: S) -> HandshakeError
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let rejection = async {
        stream.read_exact(&mut [0]).await?;
        send(&mut stream, &[TLS_REQUIRED; size_of::<Challenge>()]).await
    };
    rejection.await.map_or_else(HandshakeError::Broken, |()| HandshakeError::ClientWithoutTls)
}

/// Sends bytes at once. Without `flush`, TLS may keep them.
async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Returns the addresses by which the peers know this node.
pub type Addresses = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// The data that a node proves to its peers and checks in their handshakes.
#[derive(Clone)]
pub struct Credentials {
    key: Hmac<Sha256>,
    cluster: [u8; 32],
    addresses: Addresses,
    tls: Option<PeerTls>,
    /// The host of this node, for which its certificate is valid. Empty without TLS.
    host: String,
}

impl Credentials {
    /// Returns the credentials of a client. A cluster without a secret uses an empty one.
    pub fn new(cluster: &str, secret: Option<&ClusterSecret>) -> Self {
        Self {
            key: key(secret.map_or(&[][..], |secret| &secret.0)),
            cluster: Sha256::digest(cluster).into(),
            addresses: Arc::new(Vec::new),
            tls: None,
            host: String::new(),
        }
    }

    /// Uses TLS as the node at `peer_address`. The secret is then only for peers without TLS.
    #[must_use]
    pub fn with_tls(self, tls: PeerTls, peer_address: &str) -> Self {
        Self { tls: Some(tls), host: host_of(peer_address).to_owned(), ..self }
    }

    /// Adds the addresses by which clients dial this server.
    #[must_use]
    pub fn known_at(self, addresses: Addresses) -> Self {
        Self { addresses, ..self }
    }

    pub(super) const fn tls(&self) -> Option<&PeerTls> {
        self.tls.as_ref()
    }

    /// Returns the credentials for a connection with TLS.
    pub(super) fn without_secret(&self) -> Self {
        Self { key: key(&[]), ..self.clone() }
    }

    /// Returns a number that increases with each new certificate of this node.
    pub(super) fn generation(&self) -> u64 {
        self.tls.as_ref().map_or(0, |tls| tls.certificates.generation())
    }

    /// Waits until this node has a newer certificate than that of `generation`.
    pub(super) async fn renewed_since(self, generation: u64) {
        match &self.tls {
            Some(tls) => tls.certificates.renewed_since(generation).await,
            None => std::future::pending().await,
        }
    }

    /// Returns the client's response to a challenge.
    fn claim(&self, challenge: &Challenge, nonce: [u8; 32], address: &str) -> Claim {
        let mut claim = [0; _];
        claim[..32].copy_from_slice(&nonce);
        claim[32..64].copy_from_slice(&self.cluster);
        claim[64..96].copy_from_slice(&Sha256::digest(address));
        // Names of hosts have at most 253 bytes. The rest of a longer one would be in no certificate.
        claim[HOST].iter_mut().zip(self.host.bytes()).for_each(|(to, byte)| *to = byte);
        self.sign(CLIENT, challenge, &mut claim);
        claim
    }

    /// Checks a claim. Returns the status to send, and whether the client may send requests.
    fn check_claim(
        &self,
        challenge: &Challenge,
        claim: &Claim,
        check_host: impl Fn(&str) -> Result<(), String>,
    ) -> (Status, Result<(), HandshakeError>) {
        let mut status = [WRONG_SECRET; _];
        if !self.is_signed(CLIENT, challenge, claim) {
            return (status, Err(HandshakeError::Secret));
        }
        let is_known = |address: &String| claim[64..96] == *Sha256::digest(address);
        let host = str::from_utf8(&claim[HOST]).unwrap_or_default().trim_end_matches('\0');
        let (code, checked) = if claim[32..64] != self.cluster {
            (OTHER_CLUSTER, Err(HandshakeError::Cluster))
        } else if !(self.addresses)().iter().any(is_known) {
            (OTHER_ADDRESS, Err(HandshakeError::Address))
        } else if let Err(reason) = check_host(host) {
            (OTHER_CERTIFICATE, Err(HandshakeError::Certificate(reason)))
        } else {
            (ACCEPTED, Ok(()))
        };
        status[0] = code;
        self.sign(SERVER, &[&challenge[..], claim].concat(), &mut status);
        (status, checked)
    }

    /// Checks the status that a server has sent for a claim.
    fn check_status(
        &self,
        challenge: &Challenge,
        claim: &Claim,
        status: &Status,
    ) -> Result<(), HandshakeError> {
        let is_signed = self.is_signed(SERVER, &[&challenge[..], claim].concat(), status);
        match status[0] {
            ACCEPTED if is_signed => Ok(()),
            OTHER_CLUSTER if is_signed => Err(HandshakeError::Cluster),
            OTHER_ADDRESS if is_signed => Err(HandshakeError::Address),
            OTHER_CERTIFICATE if is_signed => Err(HandshakeError::Certificate(format!(
                "the peer rejects the certificate of this node, because it is not for {}: write a host of the certificate into peer.advertise, or replace tls.cert_file",
                self.host
            ))),
            _ => Err(HandshakeError::Secret),
        }
    }

    /// Writes the proof of a message to its end.
    fn sign(&self, label: &[u8], before: &[u8], message: &mut [u8]) {
        let (content, proof) = message.split_at_mut(message.len() - PROOF);
        proof.copy_from_slice(&self.mac(label, before, content).finalize().into_bytes());
    }

    /// Returns true if a message ends with the right proof. Runs in constant time.
    fn is_signed(&self, label: &[u8], before: &[u8], message: &[u8]) -> bool {
        let (content, proof) = message.split_at(message.len() - PROOF);
        self.mac(label, before, content).verify_slice(proof).is_ok()
    }

    fn mac(&self, label: &[u8], before: &[u8], content: &[u8]) -> Hmac<Sha256> {
        self.key.clone().chain_update(label).chain_update(before).chain_update(content)
    }
}

fn key(secret: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(secret).expect("HMAC takes keys of any length")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::io::{DuplexStream, copy_bidirectional, duplex};
    use tokio::time::Instant;

    use super::*;

    const ADDRESS: &str = "node-2:7701";

    const CLAIM: &str = "03030303030303030303030303030303030303030303030303030303030303038ed3f6ad685b959ead7022518e1af76c\
         d816f8e8ec7ccdda1ed4018e8f2223f87da786cd76d1c5ee3d1c9e7281ad7232e22b250159174e5210b0537260cfeb32\
         6e6f64652d31";
    const CLAIM_PROOF: &str = "9a133d0fe22cef4bfd3e190c6bba5f577e6d9dd4c402c118df912b6d09292f2e";
    const ACCEPTED_STATUS: &str = "01a54748a1145405aec04769e5dcd3591fe227a396bc5556ddb025661639f8658f";
    const REFUSED_STATUS: &str = "000000000000000000000000000000000000000000000000000000000000000000";

    fn node(cluster: &str, secret: &str) -> Credentials {
        let secret = Some(ClusterSecret::new(secret)).filter(|_| !secret.is_empty());
        Credentials::new(cluster, secret.as_ref()).known_at(Arc::new(|| vec![ADDRESS.into()]))
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn outcome(ended: Result<DuplexStream, HandshakeError>) -> String {
        ended.map_or_else(|error| format!("{error:?}"), |_| "Accepted".into())
    }

    /// Returns the results of a handshake for the client and the server.
    async fn shake(client: &Credentials, address: &str, server: &Credentials) -> (String, String) {
        let (near, far) = duplex(1_024);
        let (client, server) = tokio::join!(connect(near, client, address), accept(far, server, |_| Ok(())));
        (outcome(client), outcome(server))
    }

    /// Returns the result and the response of a server that receives only these bytes after the greeting.
    async fn receive(server: &Credentials, bytes: &[u8]) -> (String, Vec<u8>) {
        let (mut near, far) = duplex(1_024);
        near.write_all(&[&[WIRE_VERSION][..], bytes].concat()).await.unwrap();
        near.shutdown().await.unwrap();
        let ended = outcome(accept(far, server, |_| Ok(())).await);
        let mut response = Vec::new();
        near.read_to_end(&mut response).await.unwrap();
        (ended, response)
    }

    /// Checks the format of the messages. The expected values were computed from the description, not copied from
    /// the output.
    #[test]
    fn the_message_format_does_not_change() {
        let node = Credentials { host: "node-1".into(), ..node("alpha", "hush\n") };
        let mut challenge = [2; _];
        challenge[0] = WIRE_VERSION;
        let claim = node.claim(&challenge, [3; _], ADDRESS);
        assert_eq!(hex(&claim), format!("{CLAIM}{}{CLAIM_PROOF}", "00".repeat(250)));
        let (status, checked) = node.check_claim(&challenge, &claim, |_| Ok(()));
        assert!(checked.is_ok());
        assert_eq!(hex(&status), ACCEPTED_STATUS);
        challenge[1] = 0;
        assert_eq!(hex(&node.check_claim(&challenge, &claim, |_| Ok(())).0), REFUSED_STATUS);
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_connect_only_with_the_same_secret_cluster_and_address() {
        let server = node("alpha", "hush");
        for (client, address, expected) in [
            (node("alpha", "hush"), ADDRESS, "Accepted"),
            (node("alpha", "push"), ADDRESS, "Secret"),
            (node("alpha", ""), ADDRESS, "Secret"),
            (node("beta", "hush"), ADDRESS, "Cluster"),
            (node("beta", "push"), ADDRESS, "Secret"),
            (node("alpha", "hush"), "node-3:7701", "Address"),
        ] {
            assert_eq!(shake(&client, address, &server).await, (expected.into(), expected.into()));
        }
        let open = node("alpha", "");
        assert_eq!(shake(&open, ADDRESS, &open).await, ("Accepted".into(), "Accepted".into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_replayed_claim_is_rejected_with_the_same_status_as_a_wrong_secret() {
        let node = node("alpha", "hush");
        let (mut near, far) = duplex(1_024);
        let recorded = async {
            near.write_all(&[WIRE_VERSION; 33]).await.unwrap();
            let mut sent = [0; 385];
            near.read_exact(&mut sent).await.unwrap();
            drop(near);
            sent
        };
        let (sent, _) = tokio::join!(recorded, connect(far, &node, ADDRESS));
        let (ended, response) = receive(&node, &sent[1..]).await;
        assert_eq!(ended, "Secret");
        assert_eq!(response[0], WIRE_VERSION);
        assert_eq!(hex(&response[33..]), REFUSED_STATUS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_without_the_secret_is_rejected() {
        let node = node("alpha", "hush");
        // Tests an invented proof, and the client's own proof.
        for reflects in [false, true] {
            let (mut near, far) = duplex(1_024);
            let fake = async {
                near.write_all(&[WIRE_VERSION; 33]).await.unwrap();
                let (mut sent, mut status) = ([0; 385], [ACCEPTED; 33]);
                near.read_exact(&mut sent).await.unwrap();
                if reflects {
                    status[1..].copy_from_slice(&sent[353..]);
                }
                near.write_all(&status).await.unwrap();
            };
            let (ended, ()) = tokio::join!(connect(far, &node, ADDRESS), fake);
            assert_eq!(outcome(ended), "Secret", "reflects: {reflects}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_relayed_handshake_is_rejected() {
        let node = node("alpha", "hush");
        let ((near, mut in_between), (mut beyond, far)) = (duplex(1_024), duplex(1_024));
        let attacker = copy_bidirectional(&mut in_between, &mut beyond);
        let (client, server, _) =
            tokio::join!(connect(near, &node, "node-3:7701"), accept(far, &node, |_| Ok(())), attacker);
        assert_eq!((outcome(client), outcome(server)), ("Address".into(), "Address".into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_whose_certificate_is_not_for_its_host_is_rejected_and_both_sides_get_the_reason() {
        let server = node("alpha", "");
        let client = Credentials { host: "node-1".into(), ..node("alpha", "") };
        let ((near, far), other) = (duplex(1_024), |host: &str| Err(format!("not for {host}")));
        let (client, server) = tokio::join!(connect(near, &client, ADDRESS), accept(far, &server, other));
        assert_eq!(outcome(server), r#"Certificate("not for node-1")"#);
        assert!(client.unwrap_err().to_string().starts_with("the peer rejects the certificate of this node"));
    }

    #[tokio::test(start_paused = true)]
    async fn tls_on_one_side_only_is_reported_on_both() {
        let (mut near, far) = duplex(1_024);
        near.write_all(&[TLS_RECORD, 3, 1, 0, 250]).await.unwrap();
        assert_eq!(outcome(accept(far, &node("alpha", "hush"), |_| Ok(())).await), "ServerWithoutTls");

        let (near, far) = duplex(1_024);
        let node = node("alpha", "hush");
        let (client, server) = tokio::join!(connect(near, &node, ADDRESS), reject_plain(far));
        assert_eq!(outcome(client), "ClientWithoutTls");
        assert_eq!(format!("{server:?}"), "ClientWithoutTls");
    }

    #[tokio::test(start_paused = true)]
    async fn another_protocol_is_reported_as_a_version_error() {
        let (mut near, far) = duplex(1_024);
        near.write_all(b"SSH-2.0-OpenSSH_9.9 and so on, longer than a challenge\r\n").await.unwrap();
        assert_eq!(outcome(connect(far, &node("alpha", "hush"), ADDRESS).await), "Version");
    }

    #[tokio::test(start_paused = true)]
    async fn a_handshake_ends_when_the_other_side_disconnects_or_is_silent() {
        let node = node("alpha", "hush");
        let (ended, _) = receive(&node, &[7; 383]).await;
        assert!(ended.starts_with("Broken"), "{ended}");
        let started = Instant::now();
        let (_silent, far) = duplex(1_024);
        assert_eq!(outcome(accept(far, &node, |_| Ok(())).await), "Timeout");
        assert_eq!(started.elapsed().as_millis(), 5_000);
        let (_silent, far) = duplex(1_024);
        assert_eq!(outcome(connect(far, &node, ADDRESS).await), "Timeout");
        assert_eq!(started.elapsed().as_millis(), 5_800);
    }

    #[test]
    fn debug_output_does_not_contain_the_secret() {
        assert_eq!(format!("{:?}", ClusterSecret::new("hush")), "ClusterSecret(…)");
    }
}
