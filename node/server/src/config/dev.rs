//! Protects a test node that other machines can reach, such as one in a container.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use campanile_api::ledger::hex;
use campanile_raft::runtime;

use super::Config;
use super::source::Settings;

/// The file with the generated token, in the data directory.
const TOKEN_FILE: &str = "admin.token";

/// Gives the node a token, unless it listens on loopback or has one. The token lasts as long as the data.
pub(super) fn protect(config: &mut Config, settings: &mut Settings) {
    if config.api.listen.is_loopback() || config.api.token_file.is_some() {
        return;
    }
    let file = config.data_dir.join(TOKEN_FILE);
    if let Err(error) = fs::create_dir_all(&config.data_dir).and_then(|()| create_token(&file)) {
        let why = format!("cannot keep {} ({error}); make it writable for this user", file.display());
        return settings.error("data_dir", &why);
    }
    let has_tls = config.api_certificate().is_some();
    // `insecure` would also open the peer port.
    config.insecure |= !has_tls && config.peer.listen.is_none();
    let api = &mut config.api;
    (api.token_file, api.has_generated_token) = (Some(file), true);
    if api.advertise.is_empty() && api.listen.is_wildcard() {
        api.advertise =
            format!("{}://localhost:{}", if has_tls { "https" } else { "http" }, api.listen.port());
    }
}

fn create_token(file: &Path) -> io::Result<()> {
    if fs::metadata(file).is_ok_and(|file| file.len() > 0) {
        return Ok(());
    }
    let mut random = [0; 24];
    runtime::fill(&mut random);
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(file)?;
    file.write_all(format!("{}\n", hex(&random)).as_bytes())
}
