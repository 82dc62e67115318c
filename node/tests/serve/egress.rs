//! Tests a real node with a token and a cluster secret: which addresses it does not call, and that receivers get
//! neither secret. Every address is on loopback, so a broken policy cannot reach another machine.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Output;

use campanile_testkit::ports::free_port;
use campanile_testkit::process::Process;
use tempfile::TempDir;

use crate::serve_support::campanile;

const TOKEN: &str = "token-of-an-administrator";
const SECRET: &str = "secret-between-the-nodes";

/// A node that runs until it is dropped.
struct Node {
    _process: Option<Process>,
    dir: TempDir,
    api: u16,
    peer: u16,
}

impl Node {
    fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let (api, peer) = (free_port(), free_port());
        let config = configuration(dir.path(), api, peer);
        let mut serve = campanile();
        serve.args(["serve", "--log", "error", "--config"]).arg(config);
        let mut process = Process::silent(&mut serve);
        let mut node = Self { _process: None, dir, api, peer };
        process.run_until("the node is ready", || node.run(&["health"]).status.success());
        node._process = Some(process);
        node
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let mut command = campanile();
        command.args(arguments).args(["--endpoint", &format!("http://127.0.0.1:{}", self.api)]);
        command.arg("--token-file").arg(self.dir.path().join("token")).output().unwrap()
    }

    fn create(&self, name: &str, url: &str) -> Result<(), String> {
        let created = self.run(&["schedule", "create", name, "--every", "1h", "--url", url]);
        if created.status.success() {
            return Ok(());
        }
        Err(String::from_utf8(created.stderr).unwrap())
    }
}

fn configuration(dir: &Path, api: u16, peer: u16) -> PathBuf {
    let file = |name: &str| dir.join(name).display().to_string();
    fs::write(file("token"), TOKEN).unwrap();
    fs::write(file("secret"), SECRET).unwrap();
    let text = format!(
        "data_dir = {:?}\n[api]\nlisten = \"127.0.0.1:{api}\"\ntoken_file = {:?}\n\
         [peer]\nlisten = \"127.0.0.1:{peer}\"\nsecret_file = {:?}\n[egress]\nallow = [\"127.0.0.1\"]\n",
        file("data"),
        file("token"),
        file("secret"),
    );
    let path = dir.join("node.toml");
    fs::write(&path, text).unwrap();
    path
}

/// Accepts one request, responds, and returns the request.
fn receive(listener: &TcpListener) -> String {
    let (mut connection, _) = listener.accept().unwrap();
    let (mut request, mut buffer) = (Vec::new(), [0; 4_096]);
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        let read = connection.read(&mut buffer).unwrap();
        assert!(read > 0, "the request broke off");
        request.extend_from_slice(&buffer[..read]);
    }
    connection.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
    String::from_utf8(request).unwrap()
}

#[test]
fn b161_webhooks_get_no_credentials_and_private_addresses_are_not_called() {
    let node = Node::start();
    for (url, why) in [
        (format!("http://127.0.0.2:{}/", free_port()), "127.0.0.2 is a loopback address"),
        (format!("http://127.0.0.1:{}/v1/whoami", node.api), "is a port of this cluster and is never called"),
        (format!("http://127.0.0.1:{}/", node.peer), "is a port of this cluster and is never called"),
        (format!("http://localhost:{}/", node.peer), "is a port of this cluster and is never called"),
    ] {
        let refused = node.create("refused", &url).unwrap_err();
        assert!(refused.contains(why), "{url}: {refused}");
    }

    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://127.0.0.1:{}/hook", receiver.local_addr().unwrap().port());
    assert_eq!(node.create("called", &url), Ok(()));
    let triggered = node.run(&["schedule", "trigger", "called"]);
    assert!(triggered.status.success(), "{triggered:?}");
    let request = receive(&receiver);
    assert!(
        request.starts_with("POST /hook HTTP/1.1\r\n") && request.contains("\r\nidempotency-key: frg_"),
        "{request}"
    );
    let lower = request.to_ascii_lowercase();
    for hidden in [TOKEN, SECRET, "\r\nauthorization:", "\r\ncookie:"] {
        assert!(!lower.contains(hidden), "{hidden:?} in {request}");
    }
}
