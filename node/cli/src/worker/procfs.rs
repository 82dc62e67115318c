//! Reads the processes of this machine from `/proc`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::Stat;
use rustix::process::{Pid, Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};

/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Identifies a process until the machine is restarted. A process id alone is used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProcessId {
    pub(super) pid: i32,
    /// When it started. On Linux, in ticks since the start of the machine.
    pub(super) started: u64,
}

/// The state of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) id: ProcessId,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
    /// True for a zombie: all its threads have ended, but its parent has not reaped it.
    pub(super) has_ended: bool,
    /// Its own CPU time.
    pub(super) cpu: Duration,
    /// The CPU time of its children that have ended.
    pub(super) children_cpu: Duration,
}

impl Process {
    pub(super) fn read(pid: i32) -> Option<Self> {
        let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
        Some(Self {
            id: ProcessId { pid, started: stat.starttime },
            parent: stat.ppid,
            group: stat.pgrp,
            session: stat.session,
            has_ended: matches!(stat.state, 'Z' | 'X') && stat.num_threads <= 1,
            cpu: TICK * u32::try_from(stat.utime + stat.stime).unwrap_or(u32::MAX),
            children_cpu: TICK * u32::try_from(stat.cutime + stat.cstime).unwrap_or(u32::MAX),
        })
    }

    /// Sends a signal. Ignores errors, because the process may have ended.
    pub(super) fn signal(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.id.pid) {
            let _ = kill_process(pid, signal);
        }
    }

    /// Returns the bytes of its resident memory, including what it shares with others.
    pub(super) fn resident(&self) -> u64 {
        self.bytes("status", "VmRSS:").unwrap_or(0)
    }

    /// Returns the bytes of its resident memory, with its part of what it shares. This is slow for large processes.
    pub(super) fn proportional(&self) -> u64 {
        self.bytes("smaps_rollup", "Pss:").unwrap_or_else(|| self.resident())
    }

    fn bytes(&self, file: &str, name: &str) -> Option<u64> {
        let text = fs::read(format!("/proc/{}/{file}", self.id.pid)).ok()?;
        Some(field(&String::from_utf8_lossy(&text), name)? * 1024)
    }
}

/// Returns the number after `name` in a text with one name and number in each line.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    let value = |line: &str| {
        let mut words = line.split_whitespace();
        words.next().filter(|word| *word == name).and(words.next())?.parse().ok()
    };
    text.lines().find_map(value)
}

/// Returns false if `/proc` is missing, or has the process ids of another namespace.
pub(super) fn is_usable() -> bool {
    fs::read_link("/proc/self").is_ok_and(|own| own == Path::new(&getpid().as_raw_pid().to_string()))
}

pub(super) fn all() -> Vec<Process> {
    let Some(entries) = is_usable().then(|| fs::read_dir("/proc").ok()).flatten() else { return Vec::new() };
    entries.filter_map(|entry| Process::read(entry.ok()?.file_name().to_str()?.parse().ok()?)).collect()
}

/// Returns the processes for which `is_root` is true, and all their descendants.
pub(super) fn trees(all: &[Process], is_root: impl Fn(&Process) -> bool) -> Vec<Process> {
    let mut found: BTreeSet<i32> = all.iter().filter(|one| is_root(one)).map(|one| one.id.pid).collect();
    let mut known = 0;
    while known < found.len() {
        known = found.len();
        for one in all {
            if found.contains(&one.parent) {
                found.insert(one.id.pid);
            }
        }
    }
    all.iter().filter(|one| found.contains(&one.id.pid)).copied().collect()
}
