//! The configuration file of a node, as `campanile init` writes it.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use toml::{Table, Value};

/// The port of the API.
const API_PORT: u16 = 7700;
/// The port for the other nodes.
const PEER_PORT: u16 = 7701;
/// Name of the file.
pub(super) const FILE: &str = "campanile.toml";

/// Settings that are the same on all nodes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClusterSettings {
    /// Name of the cluster.
    pub(super) name: String,
    /// `host:port` of each node.
    pub(super) peers: Vec<String>,
    /// Directory with the files on the machine of a node.
    pub(super) install_dir: String,
    /// Data directory on the machine of a node.
    pub(super) data_dir: String,
}

impl ClusterSettings {
    /// Reads the settings of an existing cluster from the configurations in the subdirectories of `dir`. Uses the one
    /// with the most nodes, which is the newest.
    pub(super) fn read(dir: &Path) -> Option<Self> {
        let files = fs::read_dir(dir).ok()?.filter_map(|entry| Some(entry.ok()?.path().join(FILE)));
        let tables =
            files.filter_map(|file| campanile_api::text_file::read(&file).ok()?.parse::<Table>().ok());
        tables.filter_map(|table| Self::from_table(&table)).max_by_key(|found| found.peers.len())
    }

    fn from_table(table: &Table) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let cluster = table.get("cluster")?;
        let ca_file = text(table.get("tls")?.get("ca_file")?)?;
        Some(Self {
            name: text(cluster.get("name")?)?,
            peers: cluster.get("peers")?.as_array()?.iter().filter_map(text).collect(),
            install_dir: Path::new(&ca_file).parent()?.display().to_string(),
            data_dir: text(table.get("data_dir")?)?,
        })
    }

    /// Returns the configuration file of the node at `host`.
    pub(super) fn to_toml(&self, host: &str) -> String {
        let Self { name, peers, install_dir, data_dir } = self;
        let installed = |name: &str| quoted(&format!("{install_dir}/{name}"));
        let peers: Vec<String> = peers.iter().map(|peer| quoted(peer)).collect();
        format!(
            "# A node of a Campanile cluster. `campanile config check FILE` prints all settings with their defaults.\n\
             \n\
             # Data directory.\n\
             data_dir = {data_dir}\n\
             \n\
             [api]\n\
             # Address for users and workers, and the URL under which they reach it.\n\
             listen = {api_listen}\n\
             advertise = {api_url}\n\
             # File with the admin token. It is the same on all nodes.\n\
             token_file = {token}\n\
             \n\
             [peer]\n\
             # Address for the other nodes, and how they reach it.\n\
             listen = {peer_listen}\n\
             advertise = {peer}\n\
             \n\
             [cluster]\n\
             # Name of the cluster. It cannot change.\n\
             name = {name}\n\
             # All nodes, including this one.\n\
             peers = [{peers}]\n\
             \n\
             [tls]\n\
             # Certificate of this node, and its key. They are read again when the files change.\n\
             cert_file = {cert}\n\
             key_file = {key}\n\
             # CA certificates. Another node needs a certificate from one of them.\n\
             ca_file = {ca}\n\
             \n\
             [secrets]\n\
             # Key that encrypts the secrets of the cluster on disk. It is the same on all nodes.\n\
             key_file = {secrets}\n",
            data_dir = quoted(data_dir),
            api_listen = quoted(&format!("{}:{API_PORT}", listen_host(host))),
            api_url = quoted(&api_url(host)),
            token = installed("admin.token"),
            peer_listen = quoted(&format!("{}:{PEER_PORT}", listen_host(host))),
            peer = quoted(&peer_address(host)),
            name = quoted(name),
            peers = peers.join(", "),
            cert = installed("node.pem"),
            key = installed("node-key.pem"),
            ca = installed("ca.pem"),
            secrets = installed("secrets.key"),
        )
    }
}

/// Returns the URL under which clients reach a node.
pub(super) fn api_url(host: &str) -> String {
    format!("https://{}:{API_PORT}", in_address(host))
}

/// Returns the address under which the other nodes reach a node.
pub(super) fn peer_address(host: &str) -> String {
    format!("{}:{PEER_PORT}", in_address(host))
}

/// Returns a host as a part of an address: IPv6 needs brackets.
fn in_address(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Returns the host to listen on. A node on loopback must not be reachable from other machines.
fn listen_host(host: &str) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => in_address(host),
        Ok(IpAddr::V6(_)) => "[::]".to_owned(),
        _ if host == "localhost" => "127.0.0.1".to_owned(),
        _ => "0.0.0.0".to_owned(),
    }
}

/// Returns a text as a string of TOML.
fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
