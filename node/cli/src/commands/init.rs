//! `campanile init`: writes all files of a new cluster with TLS, one directory for each node.
//!
//! ```text
//! DIR/ca.pem, admin.token, client.env    for users: what the command line needs
//! DIR/ca-key.pem, secrets.key            to add nodes later
//! DIR/HOST/…                             everything that belongs to /etc/campanile on that machine
//! ```

mod alerts;

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use campanile_api::text_file;
use clap::Args;
use toml::{Table, Value};

use super::cert::{self, CA_DAYS, DAYS, Usage, Validity, create_ca, read_authority, with_localhost};
use super::cluster_files::{NewFiles, Readers};
use crate::input::args;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;

/// The variable in `client.env` with the URLs of the nodes.
const ENDPOINT: &str = "CAMPANILE_ENDPOINT=";

const API_PORT: u16 = 7700;
const CONFIG_FILE: &str = "campanile.toml";

/// Arguments of `campanile init`.
#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// Host names or IP addresses at which other nodes and users reach the nodes. With HOST:PORT, the API has that port
    /// instead of 7700, and the other nodes connect to the next one
    #[arg(value_name = "HOST", value_parser = Host::parse, required_unless_present = "add")]
    hosts: Vec<Host>,
    /// Generate the files of one more node in an existing --dir, to grow the cluster or to replace a node
    #[arg(long, value_name = "HOST", value_parser = Host::parse)]
    #[arg(conflicts_with_all = ["hosts", "cluster", "install_dir", "data_dir"])]
    add: Option<Host>,
    /// Directory to write the files to
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Name of the cluster, which cannot be changed later
    #[arg(long, value_name = "NAME", default_value = "campanile", value_parser = cluster_name)]
    cluster: String,
    /// Directory in which the files will be installed on each node
    #[arg(long, value_name = "DIR", default_value = "/etc/campanile")]
    install_dir: PathBuf,
    /// Data directory on each node
    #[arg(long, value_name = "DIR", default_value = "/var/lib/campanile/data")]
    data_dir: PathBuf,
    #[command(flatten)]
    alerts: alerts::AlertArgs,
}

pub(super) fn run(args: &InitArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    match &args.add {
        Some(host) => add(host, &args.dir, io),
        None => create(args, io),
    }
}

fn create(args: &InitArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let InitArgs { hosts, dir, .. } = args;
    let ports = hosts.iter().flat_map(|host| [host.address(host.api_port), host.peer_address()]);
    if ports.collect::<BTreeSet<_>>().len() < 2 * hosts.len() {
        let hint =
            "list each node once; nodes with one address need two ports each, as in HOST:7700 HOST:7710";
        return Err(CliError::usage("a host is listed twice", hint));
    }
    if dir.join("ca-key.pem").exists() {
        // Lets scripts repeat the command.
        if hosts.iter().all(|host| dir.join(host.folder()).join(CONFIG_FILE).exists()) {
            io.message(&format!(
                "{} already has the files of these nodes; nothing was changed",
                dir.display()
            ));
            return Ok(());
        }
        let detail = format!("{} contains the files of a cluster", dir.display());
        let hint = "use another --dir, or add a node with --add HOST".to_owned();
        return Err(CliError::Input { exit: ExitStatus::Conflict, detail, hint });
    }
    let settings = ClusterSettings {
        name: args.cluster.clone(),
        peers: hosts.iter().map(Host::peer_address).collect(),
        install_dir: args.install_dir.display().to_string(),
        data_dir: args.data_dir.display().to_string(),
        alerts: args.alerts.settings(&args.install_dir),
    };
    let credentials = args.alerts.read_files()?;
    let ca_name = format!("Campanile CA of {}", settings.name);
    let validity = Validity { now: io.now, days: CA_DAYS };
    let ca = create_ca(&ca_name, validity).map_err(|error| cert::failed(&error))?;

    let files = NewFiles::create(dir.clone(), false)?;
    files.write_pair("ca", &ca)?;
    for name in ["admin.token", "secrets.key"] {
        files.write(name, &random_text()?, Readers::Owner)?;
    }
    for (name, text) in credentials {
        files.write(name, &text, Readers::Owner)?;
    }
    files.write("client.env", &client_environment(dir, hosts)?, Readers::Everyone)?;
    for host in hosts {
        write_node(dir, host, &settings, io)?;
    }
    if hosts.iter().map(|host| &host.name).collect::<BTreeSet<_>>().len() < hosts.len() {
        io.warn(
            "nodes that share a machine fail together, and each needs its own data_dir and campanile.toml",
        );
    }
    if hosts.len().is_multiple_of(2) {
        let count = hosts.len();
        io.warn(&format!("{count} nodes survive no more failures than {} do; use an odd number", count - 1));
    }
    print_next_steps(dir, hosts, &settings, io)
}

/// Adds the files of a node, with the CA and the secrets of the others.
fn add(host: &Host, dir: &Path, io: &mut Io<'_>) -> Result<(), CliError> {
    let Some(mut settings) = ClusterSettings::read(dir) else {
        let detail = format!("{} contains no directory with a {} of a node", dir.display(), CONFIG_FILE);
        let hint = "use the --dir of `campanile init`; if it is lost, copy /etc/campanile of a node into it";
        return Err(CliError::usage(detail, hint));
    };
    let address = host.peer_address();
    let is_new = !settings.peers.contains(&address);
    if is_new {
        settings.peers.push(address.clone());
    }
    write_node(dir, host, &settings, io)?;
    add_endpoint(dir, host)?;
    print_next_steps(dir, std::slice::from_ref(host), &settings, io)?;
    io.message(&format!(
        "{} has only the initial settings: before you start the node, copy what you have changed on the others, such as \
         [smtp], [[notify]], [egress] or a new secrets.key; `campanile cluster status` reports settings that differ",
        dir.join(host.folder()).join(CONFIG_FILE).display()
    ));
    if is_new {
        io.message(&format!(
            "also add \"{address}\" to cluster.peers on the other nodes; with an outdated list, they can form a second \
             cluster if they all lose their disks"
        ));
    }
    Ok(())
}

/// Writes the directory of a node.
fn write_node(dir: &Path, host: &Host, settings: &ClusterSettings, io: &Io<'_>) -> Result<(), CliError> {
    let authority = read_authority(dir)?;
    let (names, validity) = (with_localhost(vec![host.name.clone()]), Validity { now: io.now, days: DAYS });
    let pair =
        authority.issue(&host.name, names, Usage::Node, validity).map_err(|error| cert::failed(&error))?;
    let files = NewFiles::create(dir.join(host.folder()), false)?;
    files.write_pair("node", &pair)?;
    for (name, readers) in
        [("ca.pem", Readers::Everyone), ("admin.token", Readers::Owner), ("secrets.key", Readers::Owner)]
    {
        files.write(name, &read(&dir.join(name))?, readers)?;
    }
    for name in alerts::FILES.into_iter().filter(|name| dir.join(name).exists()) {
        files.write(name, &read(&dir.join(name))?, Readers::Owner)?;
    }
    files.write(CONFIG_FILE, &settings.to_toml(host), Readers::Everyone)
}

/// Returns the environment variables with which the command line uses the cluster.
fn client_environment(dir: &Path, hosts: &[Host]) -> Result<String, CliError> {
    let dir = std::path::absolute(dir)?;
    let endpoints: Vec<String> = hosts.iter().map(Host::api_url).collect();
    Ok(format!(
        "{ENDPOINT}{}\nCAMPANILE_CA_FILE={}\nCAMPANILE_TOKEN_FILE={}\n",
        endpoints.join(","),
        dir.join("ca.pem").display(),
        dir.join("admin.token").display()
    ))
}

/// Adds the URL of a node to `client.env`, unless the file does not exist or already has it.
fn add_endpoint(dir: &Path, host: &Host) -> Result<(), CliError> {
    let (url, Ok(text)) = (host.api_url(), text_file::read_lossy(&dir.join("client.env"))) else {
        return Ok(());
    };
    let lines = text.lines().map(|line| match line.strip_prefix(ENDPOINT) {
        Some(urls) if !urls.split(',').any(|known| known == url) => format!("{line},{url}\n"),
        _ => format!("{line}\n"),
    });
    NewFiles::create(dir.to_owned(), true)?.write("client.env", &lines.collect::<String>(), Readers::Everyone)
}

/// Prints commands that can be copied: they install the files, and start the nodes.
fn print_next_steps(
    dir: &Path,
    hosts: &[Host],
    settings: &ClusterSettings,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    // The name of a folder can have a port, which ssh must not get.
    let machine = if hosts.iter().all(|host| host.api_port == API_PORT) { "$node" } else { "${node%_*}" };
    let hosts = hosts.iter().map(Host::folder).collect::<Vec<_>>().join(" ");
    let (dir, install_dir) = (dir.display(), &settings.install_dir);
    writeln!(
        io.out,
        "created the files of {hosts} in {dir}\n\n\
         Install the package on each machine. Then copy the files and start the nodes:\n\n  \
         cd {dir}\n  \
         for node in {hosts}; do\n    \
         scp -r $node {machine}:campanile-files\n    \
         ssh -t {machine} 'sudo install -g campanile -m 0640 campanile-files/* {install_dir}/ &&\n      \
         rm -r campanile-files && sudo systemctl enable --now campanile'\n  \
         done\n  \
         set -a; . ./client.env; set +a\n  \
         campanile cluster status\n"
    )?;
    io.message(
        "keep ca-key.pem, secrets.key and admin.token secret: with them, anyone can control the cluster",
    );
    Ok(())
}

/// Returns 32 random bytes in base64, as one line.
fn random_text() -> Result<String, CliError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)
        .map_err(|error| CliError::failed(format!("cannot create a secret: {error}"), ""))?;
    Ok(format!("{}\n", STANDARD.encode(bytes)))
}

fn read(path: &Path) -> Result<String, CliError> {
    text_file::read_lossy(path)
        .map(|text| text.to_string())
        .map_err(|error| CliError::usage(format!("cannot read {}: {error}", path.display()), ""))
}

fn cluster_name(text: &str) -> Result<String, String> {
    match text.len() {
        0..=44 => args::segment(text),
        _ => Err("must have at most 44 characters".to_owned()),
    }
}

/// Settings that are the same on all nodes of a cluster.
#[derive(Debug, Clone)]
struct ClusterSettings {
    /// Name of the cluster, which cannot be changed later
    name: String,
    /// `host:port` of each node.
    peers: Vec<String>,
    /// Directory with the files on the machine of a node.
    install_dir: String,
    /// Data directory on each node
    data_dir: String,
    /// The mail server and the notification channels.
    alerts: Table,
}

impl ClusterSettings {
    /// Reads the settings of an existing cluster from the configurations in the subdirectories of `dir`. Uses the one
    /// with the most nodes, which is the newest.
    fn read(dir: &Path) -> Option<Self> {
        let files = fs::read_dir(dir).ok()?.filter_map(|entry| Some(entry.ok()?.path().join(CONFIG_FILE)));
        let tables = files.filter_map(|file| text_file::read_lossy(&file).ok()?.parse::<Table>().ok());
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
            alerts: alerts::settings_in(table),
        })
    }

    /// Returns the configuration file of the node at `host`.
    fn to_toml(&self, host: &Host) -> String {
        let Self { name, peers, install_dir, data_dir, alerts } = self;
        let alerts = if alerts.is_empty() { String::new() } else { format!("\n# Alerts.\n{alerts}") };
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
             key_file = {secrets}\n{alerts}",
            data_dir = quoted(data_dir),
            api_listen = quoted(&format!("{}:{}", listen_host(&host.name), host.api_port)),
            api_url = quoted(&host.api_url()),
            token = installed("admin.token"),
            peer_listen = quoted(&format!("{}:{}", listen_host(&host.name), host.peer_port())),
            peer = quoted(&host.peer_address()),
            name = quoted(name),
            peers = peers.join(", "),
            cert = installed("node.pem"),
            key = installed("node-key.pem"),
            ca = installed("ca.pem"),
            secrets = installed("secrets.key"),
        )
    }
}

/// Where a node can be reached.
#[derive(Debug, Clone)]
struct Host {
    name: String,
    api_port: u16,
}

impl Host {
    /// Parses `HOST`, `HOST:PORT` or `[IPV6]:PORT`.
    fn parse(text: &str) -> Result<Self, String> {
        if text.starts_with('*') {
            return Err("is the name of several machines; give the name of one node".to_owned());
        }
        let Some((name, port)) = text.rsplit_once(':').filter(|_| text.parse::<IpAddr>().is_err()) else {
            return Ok(Self { name: cert::host(text)?, api_port: API_PORT });
        };
        let port = port.parse().ok().filter(|port| (1..u16::MAX).contains(port));
        let api_port =
            port.ok_or("write a host name or an IP address, or HOST:PORT with a port from 1 to 65534")?;
        Ok(Self { name: cert::host(name.trim_matches(['[', ']']))?, api_port })
    }

    const fn peer_port(&self) -> u16 {
        self.api_port + 1
    }

    fn address(&self, port: u16) -> String {
        format!("{}:{port}", in_address(&self.name))
    }

    /// Returns the URL under which clients reach it.
    fn api_url(&self) -> String {
        format!("https://{}", self.address(self.api_port))
    }

    /// Returns the address under which the other nodes reach it.
    fn peer_address(&self) -> String {
        self.address(self.peer_port())
    }

    /// Returns the name of the folder with its files.
    fn folder(&self) -> String {
        if self.api_port == API_PORT { self.name.clone() } else { format!("{}_{}", self.name, self.api_port) }
    }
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
