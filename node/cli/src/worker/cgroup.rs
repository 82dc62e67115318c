//! The cgroup (version 2) of one command, directly below that of the worker.
//!
//! The worker enables no controller. That would forbid processes in its own cgroup, and a service manager could then
//! not start the next worker beside the running commands.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Access, access, getxattr};
use rustix::process::geteuid;

use super::procfs::field;

/// Where systems mount the hierarchy: alone, or beside those of version 1.
const MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
/// Prefix of the name of each cgroup.
const PREFIX: &str = "campanile-";
/// The file with the processes. Writing a process id moves the process there; 0 is the writer.
const PROCESSES: &str = "cgroup.procs";

#[derive(Debug)]
pub(super) struct Cgroup(pub(super) PathBuf);

/// Returns the cgroup of this process, if no service manager forbids it to create others there. Removes the empty ones
/// that earlier supervisors have left.
pub(super) fn delegated() -> Option<PathBuf> {
    let text = fs::read_to_string("/proc/self/cgroup").ok()?;
    let name =
        text.lines().find_map(|line| line.strip_prefix("0::/")).filter(|name| !name.starts_with(".."))?;
    let mount = MOUNTS.iter().map(Path::new).find(|mount| mount.join("cgroup.controllers").exists())?;
    let own = mount.join(name);
    let is_delegated = match name {
        // The top of a container, or that of a machine without a service manager that offers the memory controller.
        "" => own.join("cgroup.type").exists() || read(&own, "cgroup.subtree_control").contains("memory"),
        _ if geteuid().is_root() => {
            ["user.delegate", "trusted.delegate"].iter().any(|mark| has_mark(&own, mark))
        }
        _ => fs::metadata(&own).is_ok_and(|folder| folder.uid() == geteuid().as_raw()),
    };
    if !is_delegated || access(own.join(PROCESSES), Access::WRITE_OK).is_err() {
        return None;
    }
    let children = fs::read_dir(&own).ok()?.flatten();
    for child in children.filter(|child| child.file_name().to_string_lossy().starts_with(PREFIX)) {
        // This fails for a cgroup with processes.
        let _ = fs::remove_dir(child.path());
    }
    Some(own)
}

/// Returns the path of the cgroup of the supervisor `id`.
pub(super) fn path(parent: &Path, id: &str) -> PathBuf {
    parent.join(format!("{PREFIX}{id}"))
}

impl Cgroup {
    /// Creates the cgroup and moves this process into it, so that its next child starts there.
    pub(super) fn enter(path: PathBuf) -> io::Result<Self> {
        fs::create_dir(&path)?;
        let cgroup = Self(path);
        fs::write(cgroup.0.join(PROCESSES), "0").inspect_err(|_| cgroup.remove())?;
        Ok(cgroup)
    }

    /// Moves a process back to the cgroup of the worker.
    pub(super) fn release(&self, pid: i32) -> io::Result<()> {
        fs::write(self.0.with_file_name(PROCESSES), pid.to_string())
    }

    /// Returns the ids of its processes.
    pub(super) fn members(&self) -> Vec<i32> {
        read(&self.0, PROCESSES).lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Sends SIGKILL to all its processes, also to those of other users. Kernels before 5.14 cannot.
    pub(super) fn kill(&self) {
        let _ = fs::write(self.0.join("cgroup.kill"), "1");
    }

    /// Lets the kernel limit the memory. Returns false if the cgroup has no controller for it.
    pub(super) fn limit_memory(&self, bytes: u64) -> bool {
        fs::write(self.0.join("memory.max"), bytes.to_string()).is_ok()
    }

    /// Returns true if the kernel has killed a process for that limit.
    pub(super) fn ran_out_of_memory(&self) -> bool {
        let events = read(&self.0, "memory.events");
        ["oom", "oom_kill"].iter().all(|name| field(&events, name).is_some_and(|count| count > 0))
    }

    /// Returns the CPU time of all processes that were in it.
    pub(super) fn cpu_time(&self) -> Option<Duration> {
        field(&read(&self.0, "cpu.stat"), "usage_usec").map(Duration::from_micros)
    }

    /// Removes the cgroup. Processes that are still in it continue in that of the worker.
    pub(super) fn remove(&self) {
        for pid in self.members() {
            let _ = self.release(pid);
        }
        let _ = fs::remove_dir(&self.0);
    }
}

fn read(cgroup: &Path, file: &str) -> String {
    fs::read_to_string(cgroup.join(file)).unwrap_or_default()
}

/// Returns true if systemd has marked a cgroup with this attribute.
fn has_mark(cgroup: &Path, name: &str) -> bool {
    let mut value = [0_u8; 1];
    getxattr(cgroup, name, &mut value[..]).is_ok() && value == *b"1"
}
