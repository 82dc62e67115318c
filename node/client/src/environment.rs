//! Creates a client from the environment variables of the command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use super::{Client, ClientTls, Endpoint, Error, Options, Token};

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7700";
const TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Creates a client with a time limit of 30 s, without connecting.
    ///
    /// `CAMPANILE_ENDPOINT` has the nodes, with commas between them. The default is `http://127.0.0.1:7700`.
    /// `CAMPANILE_TOKEN_FILE`, `CAMPANILE_CA_FILE`, `CAMPANILE_CERT_FILE` and `CAMPANILE_KEY_FILE` are optional.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if an address or a file cannot be used.
    pub fn from_env() -> Result<Self, Error> {
        Self::new(options(|name| std::env::var_os(name))?)
    }
}

fn options(variable: impl Fn(&str) -> Option<OsString>) -> Result<Options, Error> {
    let value = |name| variable(name).filter(|value| !value.is_empty());
    let file = |name| value(name).map(PathBuf::from);
    let endpoints = value("CAMPANILE_ENDPOINT").unwrap_or_else(|| DEFAULT_ENDPOINT.into());
    Ok(Options {
        endpoints: endpoints.to_string_lossy().split(',').map(Endpoint::parse).collect::<Result<_, _>>()?,
        token: file("CAMPANILE_TOKEN_FILE").map(|path| Token::from_file(&path)).transpose()?,
        timeout: TIMEOUT,
        tls: ClientTls {
            ca_file: file("CAMPANILE_CA_FILE"),
            cert_file: file("CAMPANILE_CERT_FILE"),
            key_file: file("CAMPANILE_KEY_FILE"),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_split_and_empty_variables_are_ignored() {
        let read = options(|name| Some(if name == "CAMPANILE_ENDPOINT" { "a:1, b:2" } else { "" }.into()));
        let Options { endpoints, token, tls, .. } = read.expect("valid options");
        assert_eq!(
            endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>(),
            ["http://a:1", "http://b:2"]
        );
        assert!(token.is_none() && !tls.is_set());
    }
}
