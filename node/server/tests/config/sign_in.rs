//! Tests the configuration of the client that signs users in.

use std::fs;

use campanile_server::config::LoadedConfig;
use tempfile::TempDir;

use super::load_config;

const TOKEN: &str = "[api]\ntoken_file = \"DIR/secret\"\n";
const ISSUER: &str = "[oidc]\nissuer = \"https://login.example.com\"\nroles = [{claim = \"g\", value = \"v\", scopes = [\"read\"]}]\n";
const SECRET: &str = "text-of-the-client-secret";

fn load(text: &str) -> Result<LoadedConfig, Vec<String>> {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("secret"), SECRET).unwrap();
    load_config(dir.path(), &text.replace("DIR", &dir.path().display().to_string()))
}

#[test]
fn a_client_needs_no_audience_and_its_secret_is_never_printed() {
    let text = format!("{TOKEN}{ISSUER}client_id = \"c\"\nclient_secret_file = \"DIR/secret\"");
    let config = load(&text).unwrap().config;
    assert_eq!(config.oidc.client_secret.as_ref().unwrap().expose(), SECRET);
    assert!(!format!("{config:?}{}", config.to_toml()).contains(SECRET));
}

#[test]
fn a_device_client_has_its_own_secret_and_only_scopes_that_are_set_are_fixed() {
    let client = format!("{TOKEN}{ISSUER}client_id = \"c\"\n");
    let text = format!("{client}device_client_id = \"d\"\ndevice_client_secret_file = \"DIR/secret\"");
    let config = load(&text).unwrap().config;
    assert_eq!(config.oidc.device_client_secret.as_ref().unwrap().expose(), SECRET);
    assert!(!format!("{config:?}{}", config.to_toml()).contains(SECRET));
    // The node drops default scopes that the issuer does not list. Configured ones are fixed: it always asks for them.
    assert!(config.oidc.client_secret.is_none() && !config.oidc.has_fixed_scopes);
    assert!(load(&format!("{client}scopes = [\"openid\"]")).unwrap().config.oidc.has_fixed_scopes);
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
        (format!("{ISSUER}audience = \"a\"\ndevice_client_id = \"d\""), "set oidc.client_id too"),
        (format!("{client}device_client_secret_file = \"DIR/secret\""), "set oidc.device_client_id too"),
        (format!("{client}browser_params = [\"prompt\"]"), "write each item like \"prompt=consent\""),
        (format!("{client}browser_params = [\"prompt = consent\"]"), "write each item like"),
        (format!("{client}device_params = [\"scope=groups\"]"), "has scope, which the node sets itself"),
    ] {
        let errors = load(&text).unwrap_err();
        assert!(errors.len() == 1 && errors[0].contains(expected), "{text}\n{errors:#?}");
    }
}
