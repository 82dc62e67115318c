//! The ways from the clients to the nodes. The proxies run with the settings of the manual, without TLS.

use std::path::Path;
use std::process::Command;

use campanile_cluster_tests::cluster::Cluster;
use campanile_cluster_tests::process::Process;

const MANUAL: &str = include_str!("../../docs/operations/failover.md");
/// Any port is free in a new namespace.
const ADDRESS: &str = "127.0.0.1:7700";
const NGINX_HEAD: &str = "daemon off; master_process off; user root root; pid nginx.pid; events {} http { access_log off; \
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;";

#[derive(Clone, Copy)]
pub(crate) enum Route {
    Direct,
    HaProxy,
    Nginx,
}

impl Route {
    /// Starts the proxy, if there is one. Returns it with the endpoints for clients.
    pub(crate) fn open(self, cluster: &Cluster, folder: &Path) -> (Option<Process>, String) {
        let start = |program: &str, flags: &[&str], settings: &str| {
            std::fs::write(folder.join("proxy.conf"), settings).unwrap();
            let mut command = Command::new(program);
            command.args(flags).arg("proxy.conf").current_dir(folder);
            Some(Process::start(command, &folder.join("proxy.log")).unwrap())
        };
        match self {
            Self::Direct => (None, [1, 2, 3].map(|node| cluster.url(node)).join(",")),
            Self::HaProxy => {
                let settings = settings("haproxy", cluster).replace("bind :7700", &format!("bind {ADDRESS}"));
                (start("haproxy", &["-f"], &settings), format!("http://{ADDRESS}"))
            }
            Self::Nginx => {
                let settings =
                    settings("nginx", cluster).replace("listen 443", &format!("listen {ADDRESS};"));
                let proxy =
                    start("nginx", &["-p", ".", "-e", "stderr", "-c"], &format!("{NGINX_HEAD}{settings}}}"));
                (proxy, [1, 2, 3].map(|node| format!("http://{ADDRESS}/campanile{node}")).join(","))
            }
        }
    }
}

/// Returns the code block of the manual in this language, for the addresses of a cluster.
fn settings(language: &str, cluster: &Cluster) -> String {
    let block = MANUAL.split("```").find_map(|block| block.strip_prefix(language)).unwrap();
    let lines: Vec<&str> = block
        .split('\n')
        .map(|line| line.split(" ssl").next().unwrap())
        .filter(|line| !line.contains("proxy_ssl_"))
        .collect();
    cluster.node_numbers().fold(lines.join("\n").replace("https:", "http:"), |text, node| {
        text.replace(&format!("node{node}.example:7700"), cluster.url(node).trim_start_matches("http://"))
    })
}
