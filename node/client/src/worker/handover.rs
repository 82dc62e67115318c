//! The settings of a client, for another process of the same worker. They contain the token and the key.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::tls::Pems;
use crate::{Client, ClientTls, Endpoint, Error, Options, Token};

/// What another process needs to create the same client. It has no `Debug`, because of the token.
#[derive(Serialize, Deserialize)]
pub struct ClientSettings {
    endpoints: Vec<String>,
    token: Option<(String, Option<OsString>)>,
    timeout: Duration,
    /// The files with the CA, the certificate and the key.
    tls: [Option<OsString>; 3],
    /// Their content. The files can be gone by now, or be pipes.
    pems: Pems,
}

impl ClientSettings {
    /// Returns the current settings of a client.
    #[must_use]
    pub fn of(client: &Client) -> Self {
        let Options { endpoints, token, timeout, tls } = &client.options;
        Self {
            endpoints: endpoints.iter().map(Endpoint::to_string).collect(),
            token: token.as_ref().map(|token| (token.expose(), token.file().map(OsString::from))),
            timeout: *timeout,
            tls: [&tls.ca_file, &tls.cert_file, &tls.key_file].map(|file| file.clone().map(OsString::from)),
            pems: Pems::clone(&client.pems),
        }
    }

    /// Returns false if the client has got another token since these settings were taken from it.
    #[must_use]
    pub fn is_current(&self, client: &Client) -> bool {
        let current = client.options.token.as_ref().map(Token::expose);
        self.token.as_ref().map(|(text, _)| text) == current.as_ref()
    }

    /// Creates the client.
    ///
    /// # Errors
    /// See [`Client::new`].
    pub fn connect(self) -> Result<Client, Error> {
        let endpoints = self.endpoints.iter().map(|text| Endpoint::parse(text)).collect::<Result<_, _>>()?;
        let token = match self.token {
            Some((text, file)) => Some(Token::new(&text)?.with_file(file.map(PathBuf::from))),
            None => None,
        };
        let [ca_file, cert_file, key_file] = self.tls.map(|file| file.map(PathBuf::from));
        let tls = ClientTls { ca_file, cert_file, key_file };
        Client::with_pems(Options { endpoints, token, timeout: self.timeout, tls }, self.pems)
    }
}
