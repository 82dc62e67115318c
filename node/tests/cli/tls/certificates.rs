//! Tests the certificates that `campanile cert` makes.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::Value;

use super::{output, roots, run};

/// Returns true if a client that trusts `ca.pem` accepts a certificate for a host.
fn is_valid_server(dir: &Path, file: &str, host: &str) -> bool {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots(dir), Arc::new(default_provider()))
        .build()
        .unwrap();
    let certificate = CertificateDer::from_pem_file(dir.join(file)).unwrap();
    let host = ServerName::try_from(host.to_owned()).unwrap();
    verifier.verify_server_cert(&certificate, &[], &host, &[], UnixTime::now()).is_ok()
}

/// Returns true if a server that trusts `ca.pem` accepts a certificate of a client.
fn is_valid_client(dir: &Path, file: &str) -> bool {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(dir), Arc::new(default_provider()))
        .build()
        .unwrap();
    let certificate = CertificateDer::from_pem_file(dir.join(file)).unwrap();
    verifier.verify_client_cert(&certificate, &[], UnixTime::now()).is_ok()
}

fn mode(file: &Path) -> u32 {
    std::fs::metadata(file).unwrap().permissions().mode() & 0o777
}

#[test]
fn a_certificate_is_valid_for_the_names_of_its_node_and_for_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    output(dir, &["cert", "init"]);
    let created = output(dir, &["cert", "node", "node1.example", "10.0.0.1", "fd00::1"]);
    assert!(created.contains("node1.example, 10.0.0.1, fd00::1, localhost, 127.0.0.1, ::1"), "{created}");
    for host in ["node1.example", "10.0.0.1", "fd00::1", "localhost", "127.0.0.1", "::1"] {
        assert!(is_valid_server(dir, "node1.example.pem", host), "{host}");
    }
    assert!(!is_valid_server(dir, "node1.example.pem", "node2.example"));
    assert!(is_valid_client(dir, "node1.example.pem"), "nodes connect to each other");

    output(dir, &["cert", "node", "node2.example", "--no-localhost", "--name", "second"]);
    assert!(is_valid_server(dir, "second.pem", "node2.example"));
    assert!(!is_valid_server(dir, "second.pem", "localhost"));

    output(dir, &["cert", "client", "ci"]);
    assert!(is_valid_client(dir, "ci.pem") && !is_valid_server(dir, "ci.pem", "ci"));
    for (file, expected) in
        [("ca.pem", 0o644), ("ca-key.pem", 0o600), ("ci.pem", 0o644), ("ci-key.pem", 0o600)]
    {
        assert_eq!(mode(&dir.join(file)), expected, "{file}");
    }
}

#[test]
fn an_existing_file_is_replaced_only_with_force() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    output(dir, &["cert", "init"]);
    output(dir, &["cert", "node", "node1"]);
    let read = |file: &str| std::fs::read_to_string(dir.join(file)).unwrap();
    let before = ["ca.pem", "ca-key.pem", "node1.pem", "node1-key.pem"].map(read);
    for args in [["cert", "init"].as_slice(), &["cert", "node", "node1"]] {
        let ran = run(dir, args);
        assert_eq!(ran.code, Some(4), "{}", ran.err);
        assert!(ran.err.contains("--force"), "{}", ran.err);
    }
    assert_eq!(["ca.pem", "ca-key.pem", "node1.pem", "node1-key.pem"].map(read), before);
    output(dir, &["cert", "node", "node1", "--force"]);
    assert!(read("node1.pem") != before[2] && is_valid_server(dir, "node1.pem", "node1"));
}

#[test]
fn during_the_change_to_a_new_ca_the_one_of_the_key_signs() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("old"), dir.path().join("new"));
    output(dir.path(), &["cert", "init", "--dir", "old"]);
    output(dir.path(), &["cert", "init", "--dir", "new"]);
    let both = [&old, &new].map(|ca| std::fs::read_to_string(ca.join("ca.pem")).unwrap()).concat();
    std::fs::write(new.join("ca.pem"), both).unwrap();
    output(dir.path(), &["cert", "node", "node1", "--dir", "new"]);
    // The first certificate in the file is that of the old CA.
    assert!(!is_valid_server(&new, "node1.pem", "node1"));

    std::fs::copy(old.join("ca-key.pem"), new.join("ca-key.pem")).unwrap();
    output(dir.path(), &["cert", "node", "node1", "--dir", "new", "--force"]);
    assert!(is_valid_server(&new, "node1.pem", "node1"));
    std::fs::copy(new.join("node1-key.pem"), new.join("ca-key.pem")).unwrap();
    let ran = run(dir.path(), &["cert", "node", "node2", "--dir", "new"]);
    assert_eq!(ran.code, Some(1));
    assert!(ran.err.contains("does not belong"), "{}", ran.err);
}

#[test]
fn show_lists_names_and_expiry() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    output(dir, &["cert", "init", "--name", "Test CA"]);
    output(dir, &["cert", "node", "node1", "10.0.0.1", "--no-localhost", "--days", "30"]);
    let shown: Value =
        serde_json::from_str(&output(dir, &["cert", "show", "node1.pem", "-o", "jsonl"])).unwrap();
    assert_eq!(shown["names"], serde_json::json!(["node1", "10.0.0.1"]));
    assert_eq!(shown["issuer"], "CN=Test CA");
    assert_eq!(shown["is_ca"], false);
    assert_eq!(shown["days_left"], 29, "the command took a part of the last day");
    let table = output(dir, &["cert", "show", "ca.pem"]);
    assert!(table.contains("CN=Test CA") && table.contains("3649"), "{table}");
    let ran = run(dir, &["cert", "show", "ca-key.pem"]);
    assert_eq!(ran.code, Some(1), "{}", ran.out);
}

#[test]
fn invalid_names_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for host in ["", "http://node1", "node1:7700", "a..b", "a b"] {
        let ran = run(dir.path(), &["cert", "node", host]);
        assert_eq!(ran.code, Some(2), "{host:?}");
        assert!(ran.err.contains("use a host name"), "{host:?}: {}", ran.err);
    }
    let ran = run(dir.path(), &["cert", "node", "node1"]);
    assert_eq!(ran.code, Some(2));
    assert!(ran.err.contains("campanile cert init"), "{}", ran.err);
}
