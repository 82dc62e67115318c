//! Tests how a node reads its configuration.

mod files;
mod notify;
mod security;
mod sign_in;

use std::path::Path;

use campanile_server::config::{ConfigErrors, LoadedConfig, ServeArgs, load_from};

/// Writes a configuration file with `data_dir` and this text into `dir`, and loads it.
fn load_config(dir: &Path, text: &str) -> Result<LoadedConfig, Vec<String>> {
    let file = dir.join("node.toml");
    std::fs::write(&file, format!("data_dir = \"d\"\n{text}")).unwrap();
    load_from(Vec::new(), &ServeArgs { config: Some(file), ..ServeArgs::default() })
        .map_err(|ConfigErrors(errors)| errors)
}
