//! Signals between the worker and the tasks that follow its commands during shutdown.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Shared shutdown state of the worker and all its commands.
#[derive(Debug, Clone, Default)]
pub(super) struct ShutdownSignals {
    /// Ends the requests for leases.
    pub(super) stop: CancellationToken,
    /// Leaves the commands to their supervisors.
    pub(super) detach: CancellationToken,
    /// Stops the commands.
    pub(super) orders: StopOrders,
    /// Has a task for each supervisor that has reported, and still stores or prints output.
    pub(super) finishing: TaskTracker,
    /// Has a token for each running command.
    pub(super) running: TaskTracker,
    interrupted: Arc<AtomicBool>,
    first_spawn_error: Arc<OnceLock<String>>,
}

/// The orders to stop commands, in the worker and in a supervisor.
#[derive(Debug, Clone, Default)]
pub(super) struct StopOrders {
    /// SIGTERM, then SIGKILL after the grace period.
    pub(super) terminate: CancellationToken,
    /// SIGKILL.
    pub(super) kill: CancellationToken,
}

impl StopOrders {
    /// Waits until the worker wants its commands to stop.
    pub(super) async fn requested(&self) {
        tokio::select! {
            () = self.terminate.cancelled() => {}
            () = self.kill.cancelled() => {}
        }
    }
}

impl ShutdownSignals {
    /// Waits until no command is running.
    pub(super) async fn commands_ended(&self) {
        self.running.close();
        self.running.wait().await;
    }

    /// Records how a command has ended. If the one command of the worker cannot be started, stops the worker: more
    /// firings would only lose their attempts.
    pub(super) fn record_ending(&self, is_interrupted: bool, spawn_error: Option<String>) {
        self.interrupted.fetch_or(is_interrupted, Ordering::Relaxed);
        if let Some(why) = spawn_error {
            let _ = self.first_spawn_error.set(why);
            self.stop.cancel();
        }
    }

    /// Returns true if a command was stopped before its end.
    pub(super) fn has_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    /// Returns why the command cannot be started.
    pub(super) fn spawn_error(&self) -> Option<String> {
        self.first_spawn_error.get().cloned()
    }
}
