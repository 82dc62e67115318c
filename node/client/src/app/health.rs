//! The state of an application in this process.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::worker::Contact;

/// What an application does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum State {
    /// It has not reached the cluster yet, or has not stored its schedules.
    #[default]
    Starting,
    /// It runs firings.
    Ready,
    /// Its last request has failed. It retries.
    Unreachable,
    /// It takes no firings, and waits for the running ones.
    Stopping,
    /// It has ended.
    Stopped,
}

impl State {
    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Unreachable => "unreachable",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
        }
    }
}

/// The health of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// What it does.
    pub state: State,
    /// True in the state [`State::Ready`].
    pub ok: bool,
    /// The number of functions that run.
    pub running: usize,
    /// The last error of a request, also if later ones have succeeded. Errors of functions do not count.
    pub last_error: Option<String>,
}

/// The shared state from which [`Health`] is computed.
#[derive(Debug, Default)]
pub(super) struct Status {
    /// Never `Unreachable`, which follows from `contact`.
    state: Mutex<State>,
    running: AtomicUsize,
    pub(super) contact: Contact,
}

/// Calls a function when it is dropped.
struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl Status {
    pub(super) fn health(&self) -> Health {
        let state = match *self.state.lock() {
            State::Ready if !self.contact.is_up() => State::Unreachable,
            state => state,
        };
        let (running, last_error) = (self.running.load(Ordering::Relaxed), self.contact.last_error());
        Health { state, ok: state == State::Ready, running, last_error }
    }

    /// Sets the state `Starting`, and `Stopped` when the result is dropped.
    pub(super) fn start(&self) -> impl Sized {
        *self.state.lock() = State::Starting;
        OnDrop(|| *self.state.lock() = State::Stopped)
    }

    pub(super) fn set(&self, state: State) {
        *self.state.lock() = state;
    }

    /// Counts a running function until the result is dropped.
    pub(super) fn count_job(&self) -> impl Sized {
        self.running.fetch_add(1, Ordering::Relaxed);
        OnDrop(|| _ = self.running.fetch_sub(1, Ordering::Relaxed))
    }
}
