//! Prepares the demo: a directory, free ports, three nodes, and the schedules of a crontab.

use std::fs;
use std::fs::DirBuilder;
use std::io;
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::occurrences::{NoCalendars, Occurrences, ParseCache};
use campanile_core::recurrence::spec::Window;

use super::node_process::{KEY, PEER_SECRET, TOKEN};
use super::node_process::{Node, Ports};
use campanile_api::parse_definition;
use campanile_api::payload::JsonBody;
use campanile_api::time::DurationText;
use campanile_cli::importers::{CommandTarget, Import, crontab};
use campanile_client::draft::NewSchedule;
use campanile_server::config::{create_key, create_token};
use campanile_server::local_user;

/// The sample crontab, used if none is given.
const SAMPLE: &[u8] = include_bytes!("crontab");
/// Timeout of one attempt. It is short, so that the user sees the retry after a node was killed.
pub(super) const ATTEMPT_LIMIT: Span = Span::from_secs(2);
const NODES: usize = 3;

/// The data directory. Removed at the end, unless `keep` is set.
#[derive(Debug)]
pub(super) struct Dir {
    pub(super) path: PathBuf,
    /// The admin token, if the system does not tell the nodes who connects.
    pub(super) token: Option<String>,
    keep: bool,
}

impl Dir {
    pub(super) fn make(keep: bool) -> Result<Self> {
        let path = std::env::temp_dir().join(format!("campanile-demo-{}", std::process::id()));
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.with_context(|| format!("cannot create the directory {}", path.display()))?;
        let mut dir = Self { path, token: None, keep };
        dir.write_secrets().context("cannot write the secrets of the nodes")?;
        Ok(dir)
    }

    fn write_secrets(&mut self) -> io::Result<()> {
        // While a node is down, another user could listen on its port, and would be sent the log.
        create_token(&self.path.join(PEER_SECRET))?;
        create_key(&self.path.join(KEY))?;
        if !local_user::can_identify() {
            create_token(&self.path.join(TOKEN))?;
            self.token = Some(fs::read_to_string(self.path.join(TOKEN))?.trim().to_owned());
        }
        Ok(())
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        if !self.keep {
            // If this fails, the system cleans up its directory for temporary files.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Returns the configured nodes, without starting them.
pub(super) fn nodes(dir: &Path, first_port: Option<u16>) -> Result<Vec<Node>> {
    let mut ports = match first_port {
        Some(first) => numbered_ports(first)?,
        None => free_ports()?,
    };
    // The first nodes of a cluster get their ids in the order of their peer addresses as text. Sorted ports make node 1
    // have id 1.
    ports.sort_by_key(|ports| ports.peer.to_string());
    let node =
        |number| Node::prepare(dir, number, &ports).context("cannot write the configuration of a node");
    (1..=NODES).map(node).collect()
}

fn numbered_ports(first: u16) -> Result<Vec<Ports>> {
    let Some(last) = first.checked_add(2 * NODES as u16 - 1) else {
        bail!("--port {first} is too high: {} ports are needed", 2 * NODES)
    };
    for port in first..=last {
        TcpListener::bind(("127.0.0.1", port))
            .with_context(|| format!("port {port} is in use: choose another --port"))?;
    }
    Ok((0..NODES as u16).map(|n| Ports { api: first + 2 * n, peer: first + 2 * n + 1 }).collect())
}

/// Returns free ports. All listeners stay open until the end, so that no port is returned twice.
fn free_ports() -> Result<Vec<Ports>> {
    let held: Vec<TcpListener> = (0..2 * NODES)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()
        .context("no free port")?;
    let ports: Vec<u16> =
        held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect::<Result<_>>()?;
    Ok(ports.chunks(2).map(|pair| Ports { api: pair[0], peer: pair[1] }).collect())
}

/// Imports the schedules of a crontab, with the receiver as their target.
pub(super) fn import(file: Option<&Path>, url: &str, now: Timestamp) -> Result<Import> {
    let text = match file {
        Some(path) => fs::read(path).with_context(|| format!("cannot read {}", path.display()))?,
        None => SAMPLE.to_vec(),
    };
    let options = crontab::CrontabOptions {
        namespace: "demo".into(),
        target: CommandTarget::Webhook(url.into()),
        time_zone: Some("UTC".into()),
        machine_zone: None,
        system: false,
        user: None,
        labels: [("from".to_owned(), "crontab".to_owned())].into(),
        now,
    };
    let mut import = crontab::read(&text, &options);
    if import.schedules.is_empty() {
        bail!("the crontab contains no job that can be imported");
    }
    for webhook in
        import.schedules.iter_mut().filter_map(|found| found.draft.definition.target.webhook.as_mut())
    {
        webhook.timeout = Some(DurationText(ATTEMPT_LIMIT));
    }
    Ok(import)
}

/// Returns the scheduled times of a schedule, for the scoreboard.
pub(super) fn series(schedule: &NewSchedule) -> Result<Occurrences> {
    let name = &schedule.name;
    let definition = match parse_definition::read(&JsonBody::from_value(schedule.to_json()), name) {
        Ok(definition) => definition,
        Err(problem) => bail!("{name}: {}", problem.detail),
    };
    match Occurrences::from_specs(
        &definition.specs,
        &[],
        Window::default(),
        &NoCalendars,
        &mut ParseCache::default(),
    ) {
        Ok(series) => Ok(series),
        Err(bad) => bail!("{name}: {}", bad.error.detail),
    }
}
