//! Tests the configuration of TLS, tokens, encrypted secrets and OpenID Connect: each error, and the warnings.

use std::fs;

use campanile_server::config::{LoadedConfig, ServeArgs, load_from};
use campanile_testkit::tls::TestCa;
use tempfile::TempDir;

use super::load_config;

const TLS: &str =
    "[tls]\ncert_file = \"DIR/node.pem\"\nkey_file = \"DIR/node-key.pem\"\nca_file = \"DIR/ca.pem\"\n";
const OPEN_API: &str = "[api]\nlisten = \"10.0.0.1:7700\"\n";
const OPEN_PEER: &str = "[peer]\nlisten = \"10.0.0.1:7701\"\n";

/// Loads a file, in which `DIR` is a directory with certificates and secrets.
fn load(dir: &TempDir, text: &str) -> Result<LoadedConfig, Vec<String>> {
    load_config(dir.path(), &text.replace("DIR", &dir.path().display().to_string()))
}

fn directory() -> TempDir {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("test CA");
    ca.write_files(dir.path());
    let file = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
    file("other-key.pem", &ca.issue().1);
    file("token", "0123456789abcdef");
    file(
        "keys",
        "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n\nHx4dHBsaGRgXFhUUExIREA8ODQwLCgkIBwYFBAMCAQA=\n",
    );
    file("short", "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\nAAECAwQFBgcICQoLDA0ODw==\n");
    dir
}

#[test]
fn each_invalid_combination_has_one_error_with_a_solution() {
    let dir = directory();
    let oidc = "[oidc]\nissuer = \"https://login.example.com\"\naudience = \"campanile\"\n";
    for (text, expected) in [
        ("[tls]\ncert_file = \"DIR/node.pem\"", "tls.cert_file needs a key; set tls.key_file too"),
        ("[api]\nkey_file = \"DIR/node-key.pem\"", "api.key_file needs a certificate; set api.cert_file too"),
        (
            "[tls]\ncert_file = \"DIR/node.pem\"\nkey_file = \"DIR/node-key.pem\"",
            "tls.cert_file needs the CA certificates that the other nodes are checked with; set tls.ca_file",
        ),
        ("[tls]\nca_file = \"DIR/ca.pem\"", "tls.ca_file has no effect alone"),
        ("[tls]\nallow_plain = \"yes\"", "tls.allow_plain must be true or false"),
        ("[api]\nclient_ca_file = \"DIR/ca.pem\"", "api.client_ca_file needs TLS"),
        (&TLS.replace("node-key", "other-key"), "tls.cert_file cannot be used: the key in "),
        (&TLS.replace("node.pem", "none.pem"), "tls.cert_file cannot be used: cannot read "),
        (
            &format!("[api]\nadvertise = \"http://node1:7700\"\n{TLS}"),
            "api.advertise http://node1:7700 does not work, because the API uses TLS; write https://",
        ),
        (
            &format!("{OPEN_API}token_file = \"DIR/token\""),
            "api.listen 10.0.0.1:7700 would receive tokens unencrypted; set cert_file, key_file and ca_file in [tls], or \
             write insecure = true above the first section",
        ),
        (
            &format!("{OPEN_API}{TLS}"),
            "api.listen 10.0.0.1:7700 would be open to everyone; set api.token_file",
        ),
        (
            &format!("{OPEN_PEER}secret_file = \"DIR/token\""),
            "peer.listen 10.0.0.1:7701 would receive all data unencrypted; set cert_file",
        ),
        (
            &format!("{OPEN_PEER}{TLS}allow_plain = true"),
            "tls.allow_plain would accept every machine without a certificate as a node; set peer.secret_file",
        ),
        ("[secrets]\nkey_file = \"DIR/short\"", "secrets.key_file DIR/short has no key in line 2; make one"),
        ("[oidc]\naudience = \"campanile\"", "oidc.issuer is missing"),
        (oidc, "oidc.roles is missing"),
        (
            "[oidc]\nissuer = \"http://login.example.com\"\naudience = \"a\"\nroles = [{claim = \"g\", value = \"v\", scopes = [\"read\"]}]",
            "oidc.issuer \"http://login.example.com\" is not the URL of an issuer",
        ),
        (
            &format!("{oidc}roles = [{{claim = \"g\", value = \"ops\", scopes = [\"root\"]}}]"),
            "oidc.roles for g \"ops\": \"root\" is not a scope; use read,",
        ),
        (
            &format!("{oidc}roles = [{{claim = \"g\", value = \"ops\", scope = [\"read\"]}}]"),
            "oidc.roles unknown field `scope`",
        ),
        (
            &format!(
                "{oidc}roles = [{{claim = \"g\", value = \"w\", scopes = [\"worker\"], namespaces = [\"shop\"]}}]"
            ),
            "oidc.roles for g \"w\": worker cannot be combined with namespaces",
        ),
    ] {
        let errors = load(&dir, text).map(drop).unwrap_err();
        let expected = expected.replace("DIR", &dir.path().display().to_string());
        assert_eq!(errors.len(), 1, "{text}\n{errors:#?}");
        assert!(errors[0].contains(&expected), "{text}\nexpected: {expected}\nfound: {errors:#?}");
    }
}

#[test]
fn a_node_with_tls_needs_no_cluster_secret_and_has_an_https_address() {
    let dir = directory();
    let text =
        format!("{OPEN_API}token_file = \"DIR/token\"\n{OPEN_PEER}{TLS}[secrets]\nkey_file = \"DIR/keys\"");
    let LoadedConfig { config, warnings } = load(&dir, &text).unwrap();
    assert_eq!(config.api.advertise, "https://10.0.0.1:7700");
    assert_eq!(config.secrets.keys.len(), 2);
    assert!(warnings.iter().all(|warning| warning.contains("can be read by every user")), "{warnings:#?}");
    let shown = config.to_toml();
    assert!(!shown.contains("AAECAwQF"), "{shown}");
    let again = load(&dir, shown.strip_prefix("data_dir = \"d\"\n").unwrap()).unwrap();
    assert_eq!(again.config.to_toml(), shown);
}

#[test]
fn connections_without_encryption_cause_warnings() {
    let dir = directory();
    let text = format!("insecure = true\n{TLS}allow_plain = true");
    let warnings = load(&dir, &text).unwrap().warnings;
    for start in ["insecure is set: ", "tls.allow_plain is set: "] {
        assert!(warnings.iter().any(|warning| warning.starts_with(start)), "{warnings:#?}");
    }
    let text = format!(
        "insecure = true\n{OPEN_API}token_file = \"DIR/token\"\n{OPEN_PEER}secret_file = \"DIR/token\""
    );
    load(&dir, &text).unwrap();
}

#[test]
fn a_dev_node_that_cannot_store_its_token_reports_only_that() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let args = ServeArgs {
        dev: true,
        listen: Some("0.0.0.0:7700".into()),
        data_dir: Some(file.path().join("data")),
        ..ServeArgs::default()
    };
    let errors = load_from(Vec::new(), &args).map(drop).unwrap_err().0;
    assert!(errors.len() == 1 && errors[0].contains("make it writable"), "{errors:#?}");
}
