//! Tests the files that `campanile init` writes.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::{output, run};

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
        output(dir.path(), &["init", "--add", node, "--dir", "prod"]);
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
