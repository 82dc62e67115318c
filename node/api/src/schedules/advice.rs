//! The command lines with the name of a worker that alerts, incidents and hints advise.
//!
//! Whoever has a worker token chooses that name, and an operator pastes the command. So it is quoted here, once. Whatever
//! shows such a command must show it unchanged, or leave it out.
//!
//! Another team can have a worker of the same name in its own queue, so advice about a job names the queue of that job.

/// Returns the command that keeps further jobs away from a worker.
#[must_use]
pub fn pause_worker(name: &str, queue: Option<&str>) -> String {
    worker_command("pause", name, queue)
}

/// Returns the command that ends the pause of a worker.
#[must_use]
pub fn resume_worker(name: &str, queue: Option<&str>) -> String {
    worker_command("resume", name, queue)
}

fn worker_command(verb: &str, name: &str, queue: Option<&str>) -> String {
    let end_of_flags = if name.starts_with('-') { "-- " } else { "" };
    // Only a zero byte cannot be quoted, and no name has one.
    let name = shlex::try_quote(name).unwrap_or_default();
    let queue = queue.map(|queue| format!("--queue={queue} ")).unwrap_or_default();
    format!("campanile worker {verb} {queue}{end_of_flags}{name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_worker_stays_one_argument() {
        assert_eq!(pause_worker("web-1/42", Some("a")), "campanile worker pause --queue=a web-1/42");
        assert_eq!(resume_worker("-a; reboot", None), "campanile worker resume -- '-a; reboot'");
    }
}
