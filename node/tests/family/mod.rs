//! Finds the processes that a test has started. Supervisors outlive their worker, so they are recognized by a variable
//! in their environment and not by their parent.

use std::path::Path;
use std::process::Command;

/// The variable with the directory of the default spool. Each worker of a test has its own.
pub(crate) const STATE: &str = "STATE_DIRECTORY";

/// Returns the ids of the processes with this `state`.
pub(crate) fn members(state: &Path) -> Vec<String> {
    let mark = format!("{STATE}={}", state.display());
    let has_mark = |pid: &String| {
        let all = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        all.split(|byte| *byte == 0).any(|one| one == mark.as_bytes())
    };
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.parse::<u32>().is_ok()).filter(has_mark).collect()
}

/// Kills the processes with this `state`.
pub(crate) fn kill(state: &Path) {
    // Stop them first, so that none can react to the end of another.
    for name in ["STOP", "KILL", "KILL"] {
        let _ = Command::new("kill").args(["-s", name]).args(members(state)).output();
    }
}
