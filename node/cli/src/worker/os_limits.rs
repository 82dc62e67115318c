//! Copes with the limits that the operating system sets on the processes, threads and open files of a worker.

use std::io;
use std::thread;

use rustix::io::Errno;
use tokio::sync::oneshot;

/// Describes why a process or a thread cannot be started. The system's own text for a limit does not name the limit.
pub(super) fn explain(error: &io::Error) -> String {
    let limit = match Errno::from_io_error(error) {
        Some(Errno::AGAIN) => "processes (`ulimit -u`, or `TasksMax` in systemd)",
        Some(Errno::MFILE) => "open files (`ulimit -n`, or `LimitNOFILE` in systemd)",
        _ => return error.to_string(),
    };
    format!("{error}; raise the worker's limit on {limit}, or lower --concurrency")
}

/// Runs blocking work in a new thread. At the limit on processes, tokio's `spawn_blocking` panics if its pool is empty,
/// as that of a supervisor usually is.
pub(super) async fn in_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    thread::Builder::new()
        .spawn(move || drop(sender.send(work())))
        .map_err(|error| io::Error::other(explain(&error)))?;
    result.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_of_a_limit_names_a_remedy() {
        assert!(explain(&Errno::AGAIN.into()).contains("limit on processes (`ulimit -u`"));
        assert!(explain(&Errno::MFILE.into()).contains("limit on open files (`ulimit -n`"));
        let missing = io::Error::from(Errno::NOENT);
        assert_eq!(explain(&missing), missing.to_string());
    }
}
