//! One node of the demo. It is a process of its own, so that `kill -9` works as in production.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use campanile_server::egress::EgressRules;

/// The files in the directory of the demo that all nodes share. The token can be missing.
pub(super) const PEER_SECRET: &str = "peer.secret";
pub(super) const KEY: &str = "secrets.key";
pub(super) const TOKEN: &str = "admin.token";

/// A node, running or not.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) number: usize,
    pub(super) api: String,
    config: PathBuf,
    log: PathBuf,
    process: Option<Child>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Ports {
    pub(super) api: u16,
    pub(super) peer: u16,
}

impl Node {
    /// Writes the configuration of a node, without starting it.
    pub(super) fn prepare(dir: &Path, number: usize, all: &[Ports]) -> io::Result<Self> {
        let ports = all[number - 1];
        let node = Self {
            number,
            api: format!("http://127.0.0.1:{}", ports.api),
            config: dir.join(format!("node-{number}.toml")),
            log: dir.join(format!("node-{number}.log")),
            process: None,
        };
        let peers: Vec<String> = all.iter().map(|ports| format!("\"127.0.0.1:{}\"", ports.peer)).collect();
        // The receiver is on this machine, and the jobs of a user's crontab may call private addresses.
        let allow: Vec<String> =
            EgressRules::allow_private().allow.iter().map(|entry| format!("\"{entry}\"")).collect();
        let path = |name: &str| format!("{:?}", dir.join(name).display().to_string());
        let token = dir.join(TOKEN).exists().then(|| format!("token_file = {}\n", path(TOKEN)));
        let sections = [
            format!("data_dir = {}\n", path(&format!("node-{number}"))),
            format!("[api]\nlisten = \"127.0.0.1:{}\"\n{}", ports.api, token.unwrap_or_default()),
            format!("[peer]\nlisten = \"127.0.0.1:{}\"\nsecret_file = {}\n", ports.peer, path(PEER_SECRET)),
            format!("[cluster]\nname = \"demo\"\npeers = [{}]\n", peers.join(", ")),
            format!("[secrets]\nkey_file = {}\n", path(KEY)),
            format!("[egress]\nallow = [{}]\n", allow.join(", ")),
        ];
        fs::write(&node.config, sections.join("\n"))?;
        Ok(node)
    }

    /// Starts the process, or restarts it with the same data.
    pub(super) fn start(&mut self) -> io::Result<()> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        self.process = Some(own_program(log)?.arg("serve").arg("--config").arg(&self.config).spawn()?);
        Ok(())
    }

    /// Returns the process id while the node runs.
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Returns the process id and the exit status if the process has ended since the last call.
    pub(super) fn ended(&mut self) -> Option<(u32, ExitStatus)> {
        let process = self.process.as_mut()?;
        let status = process.try_wait().ok().flatten()?;
        let pid = process.id();
        self.process = None;
        Some((pid, status))
    }

    /// Kills the process with SIGKILL.
    pub(super) fn kill(&mut self) -> io::Result<()> {
        self.process.as_mut().map_or(Ok(()), Child::kill)
    }

    /// Returns the last 5 lines of the node's log.
    pub(super) fn log_tail(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(5)..].join("\n")
    }
}

impl Drop for Node {
    /// Ends the process, however the demo ends.
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            // An error means that the process has already ended.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Returns a command that runs this program and writes to `log`.
pub(super) fn own_program(log: File) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    // Variables of the user's environment may configure another node.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CAMPANILE_"))
    {
        command.env_remove(name);
    }
    // In its own process group, the process does not receive Ctrl-C. The demo stops it.
    command.process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Ok(command)
}
