//! Runs the real binary as a node, with real ports and disks. The process ends with its test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use campanile_core::primitives::format::FormatVersion;
use campanile_testkit::process::{Process, clean_command};
use campanile_testkit::tls::TestCa;
use serde_json::Value;

/// Returns the binary, without the developer's environment variables.
pub(crate) fn binary() -> Command {
    clean_command(env!("CARGO_BIN_EXE_campanile"))
}

/// Like [`binary`], without input and with pipes for the output.
pub(crate) fn campanile() -> Command {
    let mut command = binary();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Writes the configuration of a node.
pub(crate) fn config(dir: &Path, data: &Path, api: u16, peer: u16) -> PathBuf {
    let path = dir.join("node.toml");
    let text = format!(
        "data_dir = {data:?}\n[api]\nlisten = \"127.0.0.1:{api}\"\n[peer]\nlisten = \"127.0.0.1:{peer}\"\n",
    );
    fs::write(&path, text).unwrap();
    path
}

/// Writes the configuration of a node with TLS that also accepts connections without it. `ca.pem` has the CA certificate.
pub(crate) fn tls_config(dir: &Path, data: &Path, api: u16, peer: u16) -> PathBuf {
    TestCa::new("test CA").write_files(dir);
    let path = config(dir, data, api, peer);
    let text = fs::read_to_string(&path).unwrap();
    let file = |name: &str| dir.join(name);
    let (cert, key, ca) = (file("node.pem"), file("node-key.pem"), file("ca.pem"));
    let tls =
        format!("[tls]\ncert_file = {cert:?}\nkey_file = {key:?}\nca_file = {ca:?}\nallow_plain = true\n");
    fs::write(&path, text + &tls).unwrap();
    path
}

pub(crate) fn serve(config: &Path) -> Command {
    let mut command = campanile();
    command.args(["serve", "--log", "warn", "--config"]).arg(config);
    command
}

/// A node that runs until it is dropped.
pub(crate) struct Running(pub(crate) Process);

impl Running {
    pub(crate) fn start(config: &Path, api: u16) -> Self {
        Self::spawn(serve(config), api)
    }

    /// Starts a node with this command line.
    pub(crate) fn spawn(mut command: Command, api: u16) -> Self {
        let mut node = Process::silent(&mut command);
        node.run_until("the node is ready", || is_ready(api) && has_newest_format(api));
        Self(node)
    }
}

fn is_ready(api: u16) -> bool {
    let health = campanile()
        .args(["health", "--endpoint", &format!("http://127.0.0.1:{api}"), "--timeout", "2s"])
        .output()
        .unwrap();
    health.status.success()
}

/// A new cluster can be ready while it still has the oldest format version, and rejects newer features until then.
fn has_newest_format(api: u16) -> bool {
    let cluster: Value = serde_json::from_str(&get(api, "/v1/cluster")).unwrap();
    cluster["format_version"] == FormatVersion::NEWEST.0
}

/// Returns the body of a response to a GET request.
pub(crate) fn get(api: u16, path: &str) -> String {
    send(api, "GET", path, "")
}

/// Sends a request with a JSON body, and returns the body of the response.
pub(crate) fn send(api: u16, method: &str, path: &str, body: &str) -> String {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", api)).unwrap();
    let headers = "host: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n";
    let length = body.len();
    write!(stream, "{method} {path} HTTP/1.0\r\n{headers}content-length: {length}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}
