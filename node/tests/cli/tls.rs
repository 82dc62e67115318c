//! Tests `campanile cert`, `campanile init` and encrypted connections, with the real process and its clock.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use campanile_testkit::tls::SelfSigned;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection};
use serde_json::Value;
use tempfile::TempDir;

use crate::serve_support::campanile;

#[derive(Debug)]
struct CommandOutput {
    code: Option<i32>,
    out: String,
    err: String,
}

/// Runs `campanile` in a directory.
fn run(dir: &Path, args: &[&str]) -> CommandOutput {
    let output = campanile().args(args).current_dir(dir).output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    CommandOutput { code: output.status.code(), out, err }
}

/// Runs a command that must succeed.
fn output(dir: &Path, args: &[&str]) -> String {
    let ran = run(dir, args);
    assert_eq!(ran.code, Some(0), "{args:?}: {}", ran.err);
    ran.out
}

/// Reads the CA in a directory.
fn roots(dir: &Path) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.pem")).unwrap()).unwrap();
    Arc::new(roots)
}

// The certificates that `campanile cert` makes.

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
    fs::metadata(file).unwrap().permissions().mode() & 0o777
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
    let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap();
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
    let both = [&old, &new].map(|ca| fs::read_to_string(ca.join("ca.pem")).unwrap()).concat();
    fs::write(new.join("ca.pem"), both).unwrap();
    output(dir.path(), &["cert", "node", "node1", "--dir", "new"]);
    // The first certificate in the file is that of the old CA.
    assert!(!is_valid_server(&new, "node1.pem", "node1"));

    fs::copy(old.join("ca-key.pem"), new.join("ca-key.pem")).unwrap();
    output(dir.path(), &["cert", "node", "node1", "--dir", "new", "--force"]);
    assert!(is_valid_server(&new, "node1.pem", "node1"));
    fs::copy(new.join("node1-key.pem"), new.join("ca-key.pem")).unwrap();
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

// The files that `campanile init` writes.

const NODES: [&str; 3] = ["n1.example", "n2.example", "n3.example"];

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap()
}

/// Writes a cluster of three nodes. Each `install_dir` is the directory of the first node, where its files are.
fn create(dir: &Path) -> String {
    let install_dir = dir.join("prod").join(NODES[0]).display().to_string();
    let args = ["init", "--dir", "prod", "--cluster", "prod", "--install-dir", &install_dir];
    output(dir, &[args.as_slice(), &NODES].concat())
}

#[test]
fn nodes_can_have_other_ports() {
    let dir = tempfile::tempdir().unwrap();
    output(dir.path(), &["init", "n1:8700", "n1:8710", "[::1]:8720"]);
    let config = read(&dir.path().join("n1_8710/campanile.toml"));
    for line in ["0.0.0.0:8710", "https://n1:8710", "0.0.0.0:8711", r#"["n1:8701", "n1:8711", "[::1]:8721"]"#]
    {
        assert!(config.contains(line), "{line} is not in {config}");
    }
    assert!(
        read(&dir.path().join("client.env")).contains("https://n1:8700,https://n1:8710,https://[::1]:8720")
    );
    assert_eq!(run(dir.path(), &["init", "--dir", "other", "n1:8700", "n1:8701"]).code, Some(2));
}

#[test]
fn each_node_gets_all_its_files_and_a_valid_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let steps = create(dir.path());
    let cluster = dir.path().join("prod");
    let names = |dir: &Path| -> BTreeSet<String> {
        let entries = fs::read_dir(dir).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    };
    let shared = ["admin.token", "ca-key.pem", "ca.pem", "client.env", "secrets.key"];
    assert_eq!(
        names(&cluster),
        shared.iter().chain(&NODES).map(|name| (*name).to_owned()).collect::<BTreeSet<_>>()
    );
    for node in NODES {
        let files = ["admin.token", "ca.pem", "campanile.toml", "node-key.pem", "node.pem", "secrets.key"];
        assert_eq!(
            names(&cluster.join(node)),
            files.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>()
        );
        for file in ["admin.token", "ca.pem", "secrets.key"] {
            assert_eq!(read(&cluster.join(node).join(file)), read(&cluster.join(file)));
        }
        for file in ["admin.token", "node-key.pem", "secrets.key"] {
            let mode = fs::metadata(cluster.join(node).join(file)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{file}");
        }
        assert!(steps.contains(node), "{steps}");
    }
    let checked = run(&cluster.join(NODES[0]), &["config", "check", "campanile.toml"]);
    assert_eq!((checked.code, checked.err.as_str()), (Some(0), ""));
    assert!(checked.out.contains("https://n1.example:7700"), "{}", checked.out);
    let environment = read(&cluster.join("client.env"));
    assert!(
        environment.starts_with("CAMPANILE_ENDPOINT=https://n1.example:7700,https://n2"),
        "{environment}"
    );
}

#[test]
fn a_node_is_added_with_the_ca_and_the_secrets_of_the_others() {
    let dir = tempfile::tempdir().unwrap();
    create(dir.path());
    let cluster = dir.path().join("prod");
    for node in ["n4.example", "n5.example"] {
        let ran = run(dir.path(), &["init", "--add", node, "--dir", "prod"]);
        assert_eq!(ran.code, Some(0), "{}", ran.err);
        assert!(ran.err.contains("initial settings") && ran.err.contains("second cluster"), "{}", ran.err);
    }
    let added = cluster.join("n5.example");
    assert_eq!(read(&added.join("secrets.key")), read(&cluster.join("secrets.key")));
    let configuration = read(&added.join("campanile.toml"));
    for node in NODES.iter().chain(&["n4.example", "n5.example"]) {
        assert!(configuration.contains(&format!("\"{node}:7701\"")), "{configuration}");
    }
    assert!(configuration.contains("name = \"prod\""), "{configuration}");
    assert!(read(&cluster.join("client.env")).contains("https://n3.example:7700,https://n4.example:7700"));
    let again = run(dir.path(), &["init", "--add", "n5.example", "--dir", "prod"]);
    assert_eq!(again.code, Some(4), "{}", again.err);
}

#[test]
fn a_second_cluster_does_not_replace_the_first() {
    let dir = tempfile::tempdir().unwrap();
    create(dir.path());
    let ran = run(dir.path(), &["init", "other", "--dir", "prod"]);
    assert_eq!(ran.code, Some(4));
    assert!(ran.err.contains("--add"), "{}", ran.err);
    assert!(!dir.path().join("prod/other").exists());
}

#[test]
fn an_even_number_of_nodes_causes_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let even = run(dir.path(), &["init", "a", "b", "--dir", "even"]);
    assert_eq!(even.code, Some(0));
    assert!(even.err.contains("odd number"), "{}", even.err);
    let single = run(dir.path(), &["init", "127.0.0.1", "--dir", "single"]);
    assert!(single.code == Some(0) && !single.err.contains("odd number"), "{}", single.err);
    let configuration = read(&dir.path().join("single/127.0.0.1/campanile.toml"));
    assert!(configuration.contains("listen = \"127.0.0.1:7700\""), "{configuration}");
}

#[test]
fn a_renewal_replaces_the_certificate_that_the_node_reads() {
    let dir = tempfile::tempdir().unwrap();
    create(dir.path());
    let (cluster, node) = (dir.path().join("prod"), NODES[0]);
    let before = read(&cluster.join(node).join("node.pem"));
    output(&cluster, &["cert", "node", node, "--force"]);
    assert_ne!(read(&cluster.join(node).join("node.pem")), before);
    assert!(!cluster.join(format!("{node}.pem")).exists());
    assert_eq!(run(&cluster.join(node), &["config", "check", "campanile.toml"]).code, Some(0));
}

// How the command line connects to a server with TLS.

const RESPONSE: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 91\r\n\
                        connection: close\r\n\r\n\
                        {\"items\":[{\"host\":\"jobs.example\",\"in_flight\":0,\"waiting\":0,\"state\":\"closed\",\"failures\":0}]}";

/// Creates a CA, and the certificates of a node and of a client.
fn certificates() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    output(dir.path(), &["cert", "init"]);
    output(dir.path(), &["cert", "node", "node"]);
    output(dir.path(), &["cert", "client", "ci"]);
    dir
}

/// Starts a server that answers each connection once. Returns its URL. It ends with the process.
fn serve(dir: &Path, requires_certificate: bool) -> String {
    let provider = Arc::new(default_provider());
    let builder = ServerConfig::builder_with_provider(provider.clone());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let builder = if requires_certificate {
        let verifier = WebPkiClientVerifier::builder_with_provider(roots(dir), provider).build().unwrap();
        builder.with_client_cert_verifier(verifier)
    } else {
        builder.with_no_client_auth()
    };
    let chain = vec![CertificateDer::from_pem_file(dir.join("node.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(dir.join("node-key.pem")).unwrap();
    let config = Arc::new(builder.with_single_cert(chain, key).unwrap());

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            answer(stream.unwrap(), config.clone());
        }
    });
    url
}

fn answer(mut stream: TcpStream, config: Arc<ServerConfig>) {
    let mut connection = ServerConnection::new(config).unwrap();
    let mut tls = rustls::Stream::new(&mut connection, &mut stream);
    let mut request = [0; 4096];
    if tls.read(&mut request).is_ok() {
        let _ = tls.write_all(RESPONSE.as_bytes());
    }
    // If the client has closed the connection, it has read everything.
    let _ = io::copy(&mut stream, &mut io::sink());
}

#[test]
fn a_server_needs_a_certificate_of_a_trusted_ca() {
    let dir = certificates();
    let url = serve(dir.path(), false);
    let hosts = ["cluster", "hosts", "-o", "name", "--endpoint", &url];
    let untrusted = run(dir.path(), &hosts);
    assert_eq!(untrusted.code, Some(6));
    assert!(untrusted.err.contains("--ca-file"), "{}", untrusted.err);
    let trusted = run(dir.path(), &[hosts.as_slice(), &["--ca-file", "ca.pem"]].concat());
    assert_eq!((trusted.code, trusted.out.as_str()), (Some(0), "jobs.example\n"), "{}", trusted.err);
}

#[test]
fn a_self_signed_certificate_of_a_node_can_be_the_ca_file() {
    let (dir, own) = (tempfile::tempdir().unwrap(), SelfSigned::new(&["127.0.0.1"], 2000..3000));
    fs::write(dir.path().join("node.pem"), own.pem()).unwrap();
    fs::write(dir.path().join("node-key.pem"), own.key_pem()).unwrap();
    let url = serve(dir.path(), false);
    let untrusted = run(dir.path(), &["cluster", "hosts", "--endpoint", &url]);
    assert!(untrusted.err.contains("--ca-file"), "{}", untrusted.err);
    output(dir.path(), &["cluster", "hosts", "-o", "name", "--endpoint", &url, "--ca-file", "node.pem"]);
}

#[test]
fn a_client_identifies_itself_with_its_certificate() {
    let dir = certificates();
    let url = serve(dir.path(), true);
    let hosts = ["cluster", "hosts", "-o", "name", "--ca-file", "ca.pem", "--endpoint", &url];
    let unknown = run(dir.path(), &hosts);
    assert_eq!(unknown.code, Some(6));
    assert!(unknown.err.contains("--cert-file"), "{}", unknown.err);
    let own = ["--cert-file", "ci.pem", "--key-file", "ci-key.pem"];
    let known = run(dir.path(), &[hosts.as_slice(), &own].concat());
    assert_eq!((known.code, known.out.as_str()), (Some(0), "jobs.example\n"), "{}", known.err);
}

#[test]
fn an_unusable_certificate_file_is_named() {
    let dir = certificates();
    for (args, expected) in [
        (["--ca-file", "none.pem"].as_slice(), "none.pem cannot be read"),
        (&["--ca-file", "ca-key.pem"], "ca-key.pem contains no certificate"),
        (&["--cert-file", "ci.pem"], "--key-file"),
        (&["--cert-file", "ci.pem", "--key-file", "ca-key.pem"], "ca-key.pem is not the key of ci.pem"),
    ] {
        let ran = run(dir.path(), &[["cluster", "hosts"].as_slice(), args].concat());
        assert_eq!(ran.code, Some(2), "{args:?}: {}", ran.err);
        assert!(ran.err.contains(expected), "{args:?}: {}", ran.err);
    }
}

#[test]
fn https_at_a_port_without_tls_is_named_as_the_reason() {
    for response in ["HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n", ""] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let _ = stream.read(&mut [0; 4096]);
                let _ = stream.write_all(response.as_bytes());
            }
        });
        let dir = tempfile::tempdir().unwrap();
        let ran = run(dir.path(), &["cluster", "hosts", "--endpoint", &url]);
        assert_eq!(ran.code, Some(6), "{}", ran.err);
        assert!(ran.err.contains("write http://"), "{}", ran.err);
    }
}

#[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

#[test]
fn init_writes_the_mail_server_and_the_first_channel_also_for_a_later_node() {
    let dir = TempDir::new().unwrap();
    let dir = dir.path();
    fs::write(dir.join("password"), "hunter2\n").unwrap();
    fs::write(dir.join("chat"), "https://ntfy.sh/jobs-of-the-shop\n").unwrap();
    let installed = dir.join("b");
    let flags = "--email ops@example.com --slack-url-file chat --smtp-host mail.example.com \
                 --smtp-from jobs@example.com --smtp-user jobs --smtp-password-file password";
    let init = ["init", "a", "--install-dir", installed.to_str().unwrap(), "--data-dir", "data"];
    output(dir, &init.into_iter().chain(flags.split_whitespace()).collect::<Vec<_>>());
    output(dir, &["init", "--add", "b"]);

    let settings = output(dir, &["config", "check", "b/campanile.toml"]);
    assert!(["mail.example.com", "ops@example.com"].iter().all(|it| settings.contains(it)), "{settings}");
    assert!(!["hunter2", "jobs-of-the-shop"].iter().any(|it| settings.contains(it)), "{settings}");
    assert_eq!(fs::metadata(installed.join("smtp-password")).unwrap().permissions().mode() & 0o077, 0);
    assert_eq!(run(dir, &["init", "c", "--dir", "other", "--email", "ops@example.com"]).code, Some(2));
}
