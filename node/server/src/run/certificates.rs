//! The certificates of a node: one for the other nodes, and one for the API. They can be in the same files.

use std::sync::Arc;

use campanile_raft::tls::{CertificateStore, PeerTls};

use super::error::ServeError;
use crate::config::Config;
use crate::http::ApiTls;

/// The certificates of a node: one for its peers, and one for the API. They can be in the same files. Without TLS there
/// are none.
pub(super) struct Certificates {
    pub(super) peer: Option<PeerTls>,
    pub(super) api: Option<Arc<CertificateStore>>,
}

impl Certificates {
    /// Reads the certificates.
    ///
    /// The error is one line with the file and what to do.
    pub(super) fn load(config: &Config) -> Result<Self, ServeError> {
        let load =
            |files: Option<_>| files.map(CertificateStore::load).transpose().map_err(ServeError::Usage);
        let allow_plain = config.tls.allow_plain;
        let peer = load(config.peer_certificate())?;
        let peer = peer.map(|certificates| PeerTls { certificates, allow_plain });
        Ok(Self { peer, api: load(config.api_certificate())? })
    }

    /// Returns the TLS settings of the API.
    pub(super) fn api_tls(&self, config: &Config) -> Result<Option<ApiTls>, ServeError> {
        let tls = self.api.clone().map(|certificates| ApiTls::new(certificates, config.tls.allow_plain));
        tls.transpose().map_err(ServeError::Usage)
    }
}
