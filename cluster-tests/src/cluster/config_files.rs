//! Writes the files that a node needs before it starts: the token and the configuration.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use campanile_testkit::ports::Reserved;
use toml::{Table, Value};

use super::{Host, Options};

/// File name of the admin token.
pub(super) const TOKEN: &str = "admin.token";
const SECRET: &str = "cluster.secret";

/// Files and addresses of one node.
#[derive(Debug)]
pub(super) struct NodeLayout {
    pub(super) api: SocketAddr,
    pub(super) peer: SocketAddr,
    pub(super) configuration: PathBuf,
    pub(super) data: PathBuf,
    pub(super) log: PathBuf,
    /// The file with the clock offset, if the clock can be changed.
    pub(super) clock: PathBuf,
    pub(super) host: Option<Host>,
    _ports: Option<[Reserved; 2]>,
}

pub(super) fn write(folder: &Path, options: &Options, token: &str) -> Vec<NodeLayout> {
    put(&folder.join(TOKEN), token);
    put(&folder.join(SECRET), &format!("secret-of-the-cluster-{}", options.seed.0));
    let layouts: Vec<NodeLayout> =
        (1..=options.nodes).map(|node| layout(folder, node, options.hosts.get(node - 1).copied())).collect();
    let peers: Vec<String> = layouts.iter().map(|layout| layout.peer.to_string()).collect();
    for layout in &layouts {
        let mut table = configuration(folder, layout, &peers, options);
        merge_into(&mut table, &options.extra);
        put(&layout.configuration, &table.to_string());
    }
    layouts
}

fn layout(folder: &Path, node: usize, host: Option<Host>) -> NodeLayout {
    let (ports, [api, peer]) = match host {
        Some(host) => (None, [7700, 7701].map(|port| SocketAddr::from((host.ip, port)))),
        None => {
            let ports = [Reserved::take(), Reserved::take()];
            let addresses = [ports[0].address, ports[1].address];
            (Some(ports), addresses)
        }
    };
    NodeLayout {
        api,
        peer,
        host,
        configuration: folder.join(format!("node-{node}.toml")),
        data: folder.join(format!("node-{node}.data")),
        log: folder.join(format!("node-{node}.log")),
        clock: folder.join(format!("node-{node}.clock")),
        _ports: ports,
    }
}

fn configuration(folder: &Path, layout: &NodeLayout, peers: &[String], options: &Options) -> Table {
    let NodeLayout { api, peer, data, .. } = layout;
    let (token, secret) = (folder.join(TOKEN), folder.join(SECRET));
    let raft =
        ["heartbeat", "election_min", "election_max"].into_iter().zip(options.raft.into_iter().flatten());
    let table = serde_json::json!({
        "data_dir": data,
        "api": { "listen": api, "advertise": format!("http://{api}"), "token_file": token },
        "peer": { "listen": peer, "advertise": peer, "secret_file": secret },
        "cluster": { "name": "tested", "peers": peers },
        "raft": raft.collect::<std::collections::BTreeMap<_, _>>(),
        // The test receivers listen on loopback, which is blocked by default.
        "egress": { "allow": ["127.0.0.0/8"] },
    });
    Table::try_from(table).expect("texts, lists and tables are TOML")
}

/// Merges `over` into `table`. Values of `over` win.
pub(super) fn merge_into(table: &mut Table, over: &Table) {
    for (key, value) in over {
        match (table.get_mut(key), value) {
            (Some(Value::Table(below)), Value::Table(above)) => merge_into(below, above),
            _ => {
                table.insert(key.clone(), value.clone());
            }
        }
    }
}

fn put(file: &Path, text: &str) {
    fs::write(file, text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
}
