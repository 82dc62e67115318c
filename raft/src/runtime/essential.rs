//! Stops the node when an essential task panics or ends early.
//!
//! Without this, the node would still respond, but a part of it would no longer work. Its supervisor restarts
//! it, and the log contains the reason.
//!
//! The node of a task is a task-local value that [`super::spawn`] passes on, because openraft starts tasks by
//! itself. A task for a single request or delivery is not essential: its caller notices the failure and
//! retries.

use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::Either;
use tokio_util::sync::CancellationToken;

use super::Pace;
use crate::fatal::Fatal;

tokio::task_local! {
    static NODE: Arc<CurrentNode>;
}

/// What the tasks of a node share.
#[derive(Debug)]
pub(crate) struct CurrentNode {
    pub(crate) fatal: Fatal,
    pub(crate) pace: Pace,
}

/// Runs a future, and every task that it starts, as part of a node.
pub(crate) fn in_node<F: Future>(node: CurrentNode, future: F) -> impl Future<Output = F::Output> {
    NODE.scope(Arc::new(node), future)
}

/// Runs a function, and every task that it starts, as part of a node.
pub(crate) fn enter_node<T>(node: CurrentNode, run: impl FnOnce() -> T) -> T {
    NODE.sync_scope(Arc::new(node), run)
}

/// Reads the pace of the current task's node. Returns `None` outside of a node.
pub(super) fn with_pace<T>(read: impl FnOnce(&Pace) -> T) -> Option<T> {
    NODE.try_with(|node| read(&node.pace)).ok()
}

/// Makes a future part of the current task's node, if there is one.
pub(super) fn inherit<F: Future>(future: F) -> impl Future<Output = F::Output> {
    match NODE.try_with(Clone::clone) {
        Ok(node) => Either::Left(NODE.scope(node, future)),
        Err(_) => Either::Right(future),
    }
}

/// Stops the node if `task` panics. The task may end at any time.
pub fn guarded<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    AssertUnwindSafe(task).catch_unwind().map(move |ended| {
        ended.unwrap_or_else(|panic| {
            stop_node(|| format!("{name} panicked: {}", panic_text(&*panic)));
            resume_unwind(panic)
        })
    })
}

/// Stops the node if `task` panics, or ends before `stop` is cancelled.
pub fn essential<F: Future>(
    name: &'static str,
    stop: &CancellationToken,
    task: F,
) -> impl Future<Output = F::Output> + use<F> {
    let stop = stop.clone();
    guarded(name, task).inspect(move |_| {
        if !stop.is_cancelled() {
            stop_node(|| format!("{name} has ended"));
        }
    })
}

pub fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no message".into())
}

/// Stops the current node. Does nothing outside of a node, for example in a unit test.
fn stop_node(reason: impl FnOnce() -> String) {
    let _ = NODE.try_with(|node| node.fatal.stop(reason()));
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::time::Duration;

    use super::super::spawn;
    use super::*;

    /// Starts a task that starts `task`, and returns the reason why the node stops.
    async fn reason<F>(task: impl FnOnce(CancellationToken) -> F + Send + 'static) -> Option<String>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = Fatal::default();
        let stop = CancellationToken::new();
        let pace = Pace::new(Duration::from_secs(6), false);
        let outer = in_node(CurrentNode { fatal: node.clone(), pace }, async move {
            spawn(async move { spawn(task(stop)).await }).await
        });
        // The caller of `spawn` also gets the panic as a join error.
        let _ = outer.await;
        node.reason()
    }

    #[tokio::test]
    async fn a_panic_or_an_early_end_stops_the_node_that_started_the_task() {
        let panics = || async { panic!("out of {}", "order") };
        assert_eq!(
            reason(move |_| guarded("the ticker", panics())).await.as_deref(),
            Some("the ticker panicked: out of order")
        );
        assert_eq!(reason(|_| guarded("the ticker", ready(()))).await, None);
        let ends = |stop| async move { essential("the accept loop", &stop, ready(())).await };
        assert_eq!(reason(ends).await.as_deref(), Some("the accept loop has ended"));
        let stopped = |stop: CancellationToken| async move {
            stop.cancel();
            essential("the accept loop", &stop, ready(())).await;
        };
        assert_eq!(reason(stopped).await, None);
    }

    #[tokio::test]
    async fn a_panic_outside_of_a_node_only_fails_its_task() {
        let task = spawn(guarded("a part of a test", async {
            panic!("alone");
        }));
        assert!(task.await.is_err_and(|error| error.is_panic()));
    }
}
