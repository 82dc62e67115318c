//! Records whether the cluster responds, for the health of an application.

use tokio::sync::watch;

use crate::Error;
use crate::error::describe;

/// The results of recent requests. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contact(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    is_up: bool,
    last_error: Option<String>,
}

impl Contact {
    /// Records the result of a request: its error, or `None` for a success.
    pub(crate) fn record(&self, error: Option<&Error>) {
        self.0.send_if_modified(|state| {
            state.last_error = error.map(describe).or(state.last_error.take());
            std::mem::replace(&mut state.is_up, error.is_none()) != state.is_up
        });
    }

    /// Returns true if the last request has succeeded.
    pub(crate) fn is_up(&self) -> bool {
        self.0.borrow().is_up
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        self.0.borrow().last_error.clone()
    }

    /// Waits until the cluster is unreachable. It also counts as unreachable before the first request.
    pub(crate) async fn down(&self) {
        // This cannot fail, because `self` is a sender.
        let _ = self.0.subscribe().wait_for(|state| !state.is_up).await;
    }
}
