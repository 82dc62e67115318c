//! TLS of the API. The first byte of a connection shows whether the client uses TLS:
//!
//! | client | port with TLS | with TLS and `tls.allow_plain` | without TLS |
//! |---|---|---|---|
//! | TLS | served | served | closed |
//! | plain HTTP | 400: use `https://` | served | served |

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use campanile_raft::tls::CertificateStore;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::SingleCertAndKey;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::Client;
use super::write_timeout::WriteTimeoutStream;
use crate::local_user::ClientSocket;

/// The first byte of a TLS connection. No HTTP request starts with it.
const HANDSHAKE: u8 = 0x16;

/// The TLS settings of the API. Each new connection gets the current certificate of the store.
pub struct ApiTls {
    pub(super) certificates: Arc<CertificateStore>,
    allow_plain: bool,
    /// The settings of new connections, and the generation of their certificate.
    current: Mutex<(u64, Arc<ServerConfig>)>,
}

impl ApiTls {
    /// Uses the certificate of a store. If the store has CA certificates, clients must have a certificate of one of
    /// them. With `allow_plain`, clients without TLS are served too.
    ///
    /// Fails if the certificates cannot be used. The error is one line.
    pub fn new(certificates: Arc<CertificateStore>, allow_plain: bool) -> Result<Self, String> {
        let generation = certificates.generation();
        let current = Mutex::new((generation, server_config(&certificates)?));
        Ok(Self { certificates, allow_plain, current })
    }

    fn acceptor(&self) -> TlsAcceptor {
        let generation = self.certificates.generation();
        let mut current = self.current.lock();
        if current.0 != generation {
            current.0 = generation;
            match server_config(&self.certificates) {
                Ok(config) => current.1 = config,
                Err(error) => tracing::warn!(error, "the API continues to use the old certificate"),
            }
        }
        TlsAcceptor::from(Arc::clone(&current.1))
    }
}

/// Returns the settings for the current certificate. TLS sessions belong to the settings, so a client cannot resume one
/// that began with an old CA certificate.
fn server_config(certificates: &CertificateStore) -> Result<Arc<ServerConfig>, String> {
    #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let config = match certificates.roots() {
        None => config.with_no_client_auth(),
        Some(roots) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
            config.with_client_cert_verifier(verifier.map_err(|error| error.to_string())?)
        }
    };
    let mut config = config.with_cert_resolver(Arc::new(SingleCertAndKey::from(certificates.key())));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Waits for the first byte of a client, and completes its TLS handshake.
pub(super) async fn open(
    io: WriteTimeoutStream<TcpStream>,
    address: SocketAddr,
    tls: Option<&ApiTls>,
) -> io::Result<Client> {
    let mut first = [0];
    // 0 bytes: the client has closed the connection. The HTTP server handles this.
    let uses_tls = io.get_ref().peek(&mut first).await? == 1 && first[0] == HANDSHAKE;
    let socket = Some(Arc::new(ClientSocket::new(io.get_ref().local_addr()?, address)));
    match tls {
        Some(tls) if uses_tls => {
            let io = tls.acceptor().accept(io).await?;
            Ok(Client { io: Box::new(io), socket, must_use_tls: false })
        }
        None if uses_tls => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the client uses https://, but the API has no certificate: set [tls], or use http://",
        )),
        _ => {
            // A client without TLS has no certificate.
            let must_use_tls = tls.is_some_and(|tls| !tls.allow_plain || tls.certificates.roots().is_some());
            Ok(Client { io: Box::new(io), socket, must_use_tls })
        }
    }
}
