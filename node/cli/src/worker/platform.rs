//! What a worker does differently on Linux and on macOS. The worker for macOS is meant for development.
//!
//! | | Linux | elsewhere |
//! |---|---|---|
//! | list of processes | `/proc` | `ps` |
//! | processes of a command | all its descendants | its session, and the descendants that still have their parent |
//! | start of a supervisor | forked by the fork server | executes the binary |
//! | after its file was replaced | starts supervisors from the old program | from the new one |
//! | `user`, limits, `systemd` | yes | refused |

use campanile_api::command::Command;

#[cfg_attr(all(target_os = "linux", not(feature = "portable")), path = "platform/linux.rs")]
#[cfg_attr(not(all(target_os = "linux", not(feature = "portable"))), path = "platform/portable.rs")]
mod system;

pub(super) use system::*;

/// Returns why this worker cannot run a command, if one of its fields needs Linux.
pub(super) fn refusal(command: &Command) -> Option<String> {
    let fields = [
        ("user", command.user.is_some()),
        ("max_memory", command.max_memory.is_some()),
        ("max_cpu_time", command.max_cpu_time.is_some()),
        ("systemd", command.systemd),
    ];
    let (field, _) = fields.into_iter().find(|(_, is_set)| *is_set && !IS_LINUX)?;
    Some(format!(
        "`{field}` needs a worker on Linux: remove it from the command, or use the queue of such a worker"
    ))
}
