//! A port that must not receive connections, and a scripted DNS.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use campanile_server::egress::DnsLookup;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::dispatch::test_cluster::in_time;

/// Listens on a port of a loopback address. Records the source port of each connection, and closes it.
pub(super) struct Trap {
    host: &'static str,
    pub(super) port: u16,
    connections: watch::Sender<Vec<u16>>,
}

impl Trap {
    pub(super) async fn at(host: &'static str) -> Self {
        let listener = TcpListener::bind((host, 0)).await.unwrap();
        let (port, connections) = (listener.local_addr().unwrap().port(), watch::Sender::new(Vec::new()));
        let recorded = connections.clone();
        tokio::spawn(async move {
            while let Ok((_, from)) = listener.accept().await {
                recorded.send_modify(|all| all.push(from.port()));
            }
        });
        Self { host, port, connections }
    }

    /// Returns the number of connections. Connections are accepted in order, so the one that this opens is the last.
    pub(super) async fn connections(&self) -> usize {
        let own = tokio::net::TcpStream::connect((self.host, self.port)).await.unwrap();
        let own = own.local_addr().unwrap().port();
        let mut connections = self.connections.subscribe();
        in_time(connections.wait_for(|all| all.contains(&own))).await.unwrap().len() - 1
    }
}

/// Creates a DNS that knows only the names in the table. Each list of addresses is returned once, the last one
/// repeatedly.
pub(super) fn names(table: &[(&str, &[&[&str]])]) -> DnsLookup {
    let lookups = |all: &&[&[&str]]| -> Vec<Vec<IpAddr>> {
        all.iter().map(|lookup| lookup.iter().map(|ip| ip.parse().unwrap()).collect()).collect()
    };
    let table: BTreeMap<String, Vec<Vec<IpAddr>>> =
        table.iter().map(|(name, all)| ((*name).to_owned(), lookups(all))).collect();
    let table = Mutex::new(table);
    Arc::new(move |host| {
        let mut table = table.lock().unwrap();
        let lookups = table.get_mut(host.trim_end_matches('.'));
        let found = lookups.map(|all| if all.len() > 1 { all.remove(0) } else { all[0].clone() });
        Box::pin(async move { found.ok_or_else(|| io::Error::other("no such name")) })
    })
}
