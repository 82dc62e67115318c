//! Tests the configuration of the client that signs users in.

#![allow(clippy::unwrap_used)]

use std::fs;

use campanile_server::config::{ConfigErrors, LoadedConfig, ServeArgs, load_from};
use tempfile::TempDir;

const TOKEN: &str = "[api]\ntoken_file = \"DIR/secret\"\n";
const ISSUER: &str = "[oidc]\nissuer = \"https://login.example.com\"\nroles = [{claim = \"g\", value = \"v\", scopes = [\"read\"]}]\n";
const SECRET: &str = "text-of-the-client-secret";

fn load(text: &str) -> Result<LoadedConfig, ConfigErrors> {
    let dir = TempDir::new().unwrap();
    let (path, text) = (dir.path().join("node.toml"), text.replace("DIR", &dir.path().display().to_string()));
    fs::write(dir.path().join("secret"), SECRET).unwrap();
    fs::write(&path, format!("data_dir = \"d\"\n{text}")).unwrap();
    load_from(Vec::new(), &ServeArgs { config: Some(path), ..ServeArgs::default() })
}

#[test]
fn a_client_needs_no_audience_and_its_secret_is_never_printed() {
    let text = format!("{TOKEN}{ISSUER}client_id = \"c\"\nclient_secret_file = \"DIR/secret\"");
    let config = load(&text).unwrap().config;
    assert_eq!(config.oidc.client_secret.as_ref().unwrap().expose(), SECRET);
    assert!(!format!("{config:?}{}", config.to_toml()).contains(SECRET));
}

#[test]
fn each_invalid_client_has_one_error_with_a_solution() {
    let client = format!("{TOKEN}{ISSUER}client_id = \"c\"\n");
    for (text, expected) in [
        (format!("{TOKEN}[oidc]\nclient_id = \"c\""), "oidc.issuer is missing"),
        (format!("{ISSUER}client_id = \"c\""), "oidc.client_id needs the admin token"),
        (format!("{ISSUER}audience = \"a\"\nclient_secret_file = \"DIR/secret\""), "has no effect alone"),
        (format!("{client}scopes = [\"email\"]"), "oidc.scopes lacks \"openid\""),
        (format!("{client}scopes = [\"openid email\"]"), "write one word in each item"),
        (format!("{client}client_secret_file = \"DIR/missing\""), "missing cannot be read"),
    ] {
        let ConfigErrors(errors) = load(&text).unwrap_err();
        assert!(errors.len() == 1 && errors[0].contains(expected), "{text}\n{errors:#?}");
    }
}
