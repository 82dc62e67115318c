//! Runs the blocking work of many requests on a few threads, round robin between the teams.
//!
//! A thread continues with the next request instead of going to sleep. Under load, this saves most of the thread
//! switches, which would cost more than the work of a typical request.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_api::problem::{Code, Problem};
use campanile_raft::runtime;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::team;

type Work = Box<dyn FnOnce() + Send>;
/// Orders the queue: the round, in which each team has at most one item, then a sequence number.
type QueueKey = (u64, u64);

/// A queue of blocking work, and the threads that process it.
pub(super) struct BlockingQueue {
    /// Maximum number of threads at once.
    threads: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The work that has not started. Its caller waits for it: see [`Waiting`].
    waiting: BTreeMap<QueueKey, Work>,
    /// The round of the work that has started last.
    round: u64,
    /// The round of the newest work of each team, since nothing was waiting.
    last_rounds: BTreeMap<Arc<str>, u64>,
    /// The last sequence number that was assigned.
    next: u64,
    running: usize,
}

/// Removes a caller's work from the queue when dropped, unless the work has started.
struct Waiting<'a> {
    queue: &'a BlockingQueue,
    key: QueueKey,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        // Dropped after the lock is released, because it can own a large request.
        let _work = self.queue.lock().waiting.remove(&self.key);
    }
}

impl BlockingQueue {
    pub(super) fn new(threads: usize) -> Arc<Self> {
        Arc::new(Self { threads, state: Mutex::default() })
    }

    /// Runs the work of a request. Fails with `internal` if it panics.
    pub(super) async fn try_run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let result = self.run(work).await;
        result.unwrap_or_else(|| Err(Problem::new(Code::Internal, "internal error: the request panicked")))
    }

    /// Runs `work` and returns its result. Returns `None` if it panics.
    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        // The caller may be dropped while its work runs.
        let _waiting = self.add(Box::new(move || drop(sender.send(work()))));
        // First lets the other ready tasks add their work, so that one thread can process all of it.
        tokio::task::yield_now().await;
        self.start_thread_if_needed();
        result.await.ok()
    }

    fn add(&self, work: Work) -> Waiting<'_> {
        let mut state = self.lock();
        let State { waiting, round, last_rounds, next, .. } = &mut *state;
        if waiting.is_empty() {
            last_rounds.clear();
        }
        let own = last_rounds.entry(team::current()).or_default();
        (*own, *next) = ((*own + 1).max(*round), *next + 1);
        waiting.insert((*own, *next), work);
        Waiting { queue: self, key: (*own, *next) }
    }

    fn start_thread_if_needed(self: &Arc<Self>) {
        let mut state = self.lock();
        if !state.waiting.is_empty() && state.running < self.threads {
            state.running += 1;
            // In a simulation, the work runs at once on this thread, and takes the lock.
            drop(state);
            let queue = Arc::clone(self);
            drop(runtime::blocking(move || queue.process()));
        }
    }

    /// Runs waiting work until there is none.
    fn process(&self) {
        while let Some(work) = self.next() {
            // The hook has reported the panic, and the caller sees that its sender is gone.
            let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        }
    }

    /// Returns the next work. If there is none, this thread no longer counts.
    fn next(&self) -> Option<Work> {
        let mut state = self.lock();
        let next = state.waiting.pop_first();
        state.running -= usize::from(next.is_none());
        let ((round, _), work) = next?;
        state.round = round;
        Some(work)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn runs_all_work_on_a_limited_number_of_threads() {
        let queue = BlockingQueue::new(2);
        let (running, peak) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let calls = (0..100).map(|number| {
            let (running, peak) = (Arc::clone(&running), Arc::clone(&peak));
            queue.run(move || {
                peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                std::thread::yield_now();
                running.fetch_sub(1, Ordering::SeqCst);
                number
            })
        });
        let results = futures_util::future::join_all(calls).await;
        assert_eq!(results, (0..100).map(Some).collect::<Vec<_>>());
        assert!(peak.load(Ordering::SeqCst) <= 2);
        // The last thread ends shortly after the last result.
        while queue.lock().running > 0 {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_team_does_not_wait_for_the_backlog_of_another() {
        let (queue, done) = (BlockingQueue::new(1), Arc::new(Mutex::new(String::new())));
        let call = |name: &'static str| {
            let done = Arc::clone(&done);
            team::tests::as_team(name, queue.run(move || done.lock().push_str(name)))
        };
        // Each call adds its work when it is first polled, and starts the thread only after that.
        futures_util::future::join_all(["b", "b", "b", "b", "a", "a"].map(call)).await;
        assert_eq!(*done.lock(), "bababb");
    }

    #[tokio::test]
    async fn a_panic_ends_only_its_own_work() {
        let queue = BlockingQueue::new(1);
        assert_eq!(queue.run(|| panic!("the panic of this test")).await, None::<()>);
        assert_eq!(queue.run(|| 1).await, Some(1));
    }

    #[tokio::test]
    async fn work_that_has_not_started_is_dropped_with_its_caller() {
        let queue = BlockingQueue::new(1);
        let (release, blocked) = mpsc::sync_channel::<()>(1);
        let first = tokio::spawn({
            let queue = Arc::clone(&queue);
            async move { queue.run(move || blocked.recv().is_ok()).await }
        });
        while queue.lock().running == 0 {
            tokio::task::yield_now().await;
        }
        let body = Arc::new(());
        let held = Arc::clone(&body);
        let mut second = Box::pin(queue.run(move || drop(held)));
        assert!(futures_util::poll!(&mut second).is_pending());
        assert_eq!(Arc::strong_count(&body), 2);
        drop(second);
        assert_eq!(Arc::strong_count(&body), 1, "before the thread is free");
        release.send(()).expect("the first call waits for this");
        assert_eq!(first.await.expect("no panic"), Some(true));
        assert_eq!(queue.run(|| 1).await, Some(1));
    }
}
