//! Tests a node as an operator runs it: its configuration, its start, and the real binary.

mod application;
mod backup;
mod config_files;
mod config_security;
mod config_sign_in;
mod disk_guard;
mod egress;
mod exit_codes;
mod monitoring_files;
mod notify;
mod prerelease;
mod secrets;
mod start;
mod tls;
mod user_files;

use std::path::Path;

use campanile_server::config::{ConfigErrors, LoadedConfig, ServeArgs, load_from};

/// Writes a configuration file with `data_dir` and this text into `dir`, and loads it.
fn load_config(dir: &Path, text: &str) -> Result<LoadedConfig, Vec<String>> {
    let file = dir.join("node.toml");
    std::fs::write(&file, format!("data_dir = \"d\"\n{text}")).unwrap();
    load_from(Vec::new(), &ServeArgs { config: Some(file), ..ServeArgs::default() })
        .map_err(|ConfigErrors(errors)| errors)
}
