//! Tests how a node responds while it starts, and a complete node with TLS. Uses the real binary.

use std::fs;
use std::net::TcpStream;

use campanile_testkit::ports::free_port;
use campanile_testkit::process::Process;
use campanile_testkit::tls::TestCa;
use serde_json::Value;
use tempfile::TempDir;

use crate::serve_support::{Running, config, get, serve, tls_config};

#[test]
fn a_node_that_waits_for_other_founders_answers_health_checks_and_stops_on_request() {
    let dir = TempDir::new().unwrap();
    let (api, peer) = (free_port(), free_port());
    let path = config(dir.path(), &dir.path().join("data"), api, peer);
    let peers = format!("[cluster]\npeers = [\"127.0.0.1:{peer}\", \"127.0.0.2:1\", \"127.0.0.3:1\"]\n");
    fs::write(&path, fs::read_to_string(&path).unwrap() + &peers).unwrap();
    let mut node = Process::silent(&mut serve(&path));
    node.run_until("the node listens", || TcpStream::connect(("127.0.0.1", api)).is_ok());
    assert_eq!(get(api, "/livez"), "ok\n");
    for path in ["/readyz", "/v1/schedules"] {
        let problem: Value = serde_json::from_str(&get(api, path)).unwrap();
        assert_eq!((&problem["status"], &problem["code"]), (&503.into(), &"not_ready".into()), "{problem}");
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains("(127.0.0.2:1, 127.0.0.3:1)"), "{detail}");
    }
    node.terminate();
    assert_eq!(node.child.wait().unwrap().code(), Some(0));
}

#[tokio::test]
async fn a_node_with_tls_reports_its_state_and_when_its_certificate_expires() {
    let dir = TempDir::new().unwrap();
    let (api, peer) = (free_port(), free_port());
    let path = tls_config(dir.path(), &dir.path().join("data"), api, peer);
    let ca = TestCa::new("other");
    let _node = Running::start(&path, api);
    let url = format!("https://127.0.0.1:{api}/v1/cluster");
    ca.client().build().unwrap().get(&url).send().await.unwrap_err();
    let trusted = reqwest::Certificate::from_pem(&fs::read(dir.path().join("ca.pem")).unwrap()).unwrap();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([trusted]).build().unwrap();
    let cluster: Value = client.get(&url).send().await.unwrap().json().await.unwrap();
    assert_eq!(cluster["tolerates_failures"], 0, "{cluster}");
    assert!(cluster["summary"].as_str().unwrap().starts_with("1 of 1 node is up: "), "{cluster}");
    let node = &cluster["nodes"][0];
    assert_eq!(node["api_address"], format!("https://127.0.0.1:{api}"), "{cluster}");
    assert!(node["certificate_expires_at"].is_string(), "{cluster}");
    assert!(node["free_disk_bytes"].is_u64(), "{cluster}");
}
