//! A simulated process. It owns tasks and a seeded random number generator, and can be killed or frozen.
//!
//! Real nodes do not use it. On each thread, the current process is the one whose task is being polled or
//! dropped.

use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::task::{AbortHandle, JoinHandle};

use super::panic_text;

thread_local! {
    static CURRENT: RefCell<Option<SimProcess>> = const { RefCell::new(None) };
}

/// A simulated process. Clones share the same process.
#[derive(Clone)]
pub struct SimProcess(Arc<Mutex<Inner>>);

struct Inner {
    random: StdRng,
    tasks: Vec<AbortHandle>,
    /// The number of tasks at which finished ones are removed from the list.
    prune_at: usize,
    dead: bool,
    /// The tasks to wake after a freeze. `None` while the process runs.
    frozen: Option<Vec<Waker>>,
    panic: Option<String>,
    /// The factor for polling intervals.
    poll_slowdown: u32,
}

impl std::fmt::Debug for SimProcess {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("SimProcess").field("tasks", &self.0.lock().tasks.len()).finish_non_exhaustive()
    }
}

impl SimProcess {
    /// Returns a process whose random numbers come from `seed`.
    pub fn seeded(seed: u64) -> Self {
        let random = StdRng::seed_from_u64(seed);
        let inner = Inner {
            random,
            tasks: Vec::new(),
            prune_at: 64,
            dead: false,
            frozen: None,
            panic: None,
            poll_slowdown: 1,
        };
        Self(Arc::new(Mutex::new(inner)))
    }

    /// Multiplies polling intervals by `times` (see [`super::poll_interval`]). For simulations of months,
    /// which would otherwise spend most of their time polling.
    #[must_use]
    pub fn with_poll_slowdown(self, times: u32) -> Self {
        self.0.lock().poll_slowdown = times;
        self
    }

    pub(super) fn poll_slowdown(&self) -> u32 {
        self.0.lock().poll_slowdown
    }

    /// Returns the process whose task is polled on this thread.
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns true if the current task belongs to a simulated process.
    pub fn is_simulated() -> bool {
        CURRENT.with_borrow(Option::is_some)
    }

    /// Starts a task of this process.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let task = tokio::spawn(self.within(future).boxed());
        self.keep(task.abort_handle());
        task
    }

    /// Wraps a future, so that it is polled and dropped as part of this process.
    pub fn within<F: Future>(&self, future: F) -> SimTask<F> {
        SimTask { process: self.clone(), future: Some(Box::pin(future)) }
    }

    /// Runs a function as part of this process.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let _here = self.enter();
        work()
    }

    /// Aborts every task of this process. Tasks that are spawned later are aborted as well.
    pub fn kill(&self) {
        let mut inner = self.0.lock();
        inner.dead = true;
        let tasks = std::mem::take(&mut inner.tasks);
        drop(inner);
        tasks.iter().for_each(AbortHandle::abort);
    }

    /// Stops polling all tasks, like a stopped process or a suspended machine. Time continues.
    pub fn freeze(&self) {
        self.0.lock().frozen.get_or_insert_default();
    }

    /// Resumes after `freeze`.
    pub fn thaw(&self) {
        let waiting = self.0.lock().frozen.take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    /// Returns true if the process is frozen. `waker` is then woken when it resumes.
    fn is_frozen(&self, waker: &Waker) -> bool {
        let mut inner = self.0.lock();
        inner.frozen.as_mut().is_some_and(|waiting| {
            waiting.push(waker.clone());
            true
        })
    }

    /// Returns the message of the first panic of a task, if any. A panic is always a bug.
    pub fn panicked(&self) -> Option<String> {
        self.0.lock().panic.clone()
    }

    pub(super) fn keep(&self, task: AbortHandle) {
        let mut inner = self.0.lock();
        if inner.dead {
            return task.abort();
        }
        if inner.tasks.len() >= inner.prune_at {
            inner.tasks.retain(|task| !task.is_finished());
            inner.prune_at = 64.max(2 * inner.tasks.len());
        }
        inner.tasks.push(task);
    }

    pub(super) fn with_random<T>(&self, take: impl FnOnce(&mut StdRng) -> T) -> T {
        take(&mut self.0.lock().random)
    }

    fn note_panic(&self, why: &(dyn std::any::Any + Send)) {
        self.0.lock().panic.get_or_insert_with(|| panic_text(why));
    }

    fn enter(&self) -> CurrentGuard {
        CurrentGuard(CURRENT.replace(Some(self.clone())))
    }
}

/// Makes a process current. Restores the previous one when dropped.
struct CurrentGuard(Option<SimProcess>);

impl Drop for CurrentGuard {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// A future that runs as part of a process.
pub struct SimTask<F> {
    process: SimProcess,
    /// `None` only while it is dropped.
    future: Option<Pin<Box<F>>>,
}

impl<F> std::fmt::Debug for SimTask<F> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("SimTask").finish_non_exhaustive()
    }
}

impl<F: Future> Future for SimTask<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        let Some(future) = this.future.as_mut() else { return Poll::Pending };
        if this.process.is_frozen(cx.waker()) {
            return Poll::Pending;
        }
        let _here = this.process.enter();
        match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))) {
            Ok(polled) => polled,
            Err(why) => {
                this.process.note_panic(&*why);
                resume_unwind(why)
            }
        }
    }
}

impl<F> Drop for SimTask<F> {
    fn drop(&mut self) {
        let _here = self.process.enter();
        self.future = None;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::super::{fill, poll_interval, spawn};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn killing_a_process_ends_all_tasks_that_it_spawned() {
        let (process, ticks) = (SimProcess::seeded(1), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&ticks);
        process.spawn(async move {
            spawn(async move {
                loop {
                    counted.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
        });
        tokio::time::sleep(Duration::from_millis(4_500)).await;
        process.kill();
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(ticks.load(Ordering::Relaxed), 5);
        assert!(process.spawn(async {}).await.is_err(), "a dead process runs nothing");
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_process_continues_after_thawing_and_its_clock_has_advanced() {
        let (process, began) = (SimProcess::seeded(1), tokio::time::Instant::now());
        let task = process.spawn(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            began.elapsed()
        });
        tokio::time::sleep(Duration::from_millis(500)).await;
        process.freeze();
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert!(!task.is_finished());
        process.thaw();
        assert!(task.await.is_ok_and(|took| took >= Duration::from_millis(9_500)));
    }

    #[tokio::test]
    async fn equal_seeds_give_equal_random_bytes_and_different_seeds_do_not() {
        let bytes = |seed| {
            SimProcess::seeded(seed).run(|| {
                let mut bytes = [0; 16];
                fill(&mut bytes);
                bytes
            })
        };
        assert_eq!(bytes(7), bytes(7));
        assert_ne!(bytes(7), bytes(8));
    }

    #[test]
    fn a_slowdown_lengthens_only_the_poll_interval_of_its_own_process() {
        let interval = || poll_interval(Duration::from_millis(250));
        assert_eq!(interval(), Duration::from_millis(250));
        assert_eq!(SimProcess::seeded(1).run(interval), Duration::from_millis(250));
        assert_eq!(SimProcess::seeded(1).with_poll_slowdown(40).run(interval), Duration::from_secs(10));
    }

    #[tokio::test]
    async fn the_message_of_a_panicked_task_is_kept() {
        let process = SimProcess::seeded(1);
        assert!(process.spawn(async { panic!("a defect") }).await.is_err());
        assert_eq!(process.panicked().as_deref(), Some("a defect"));
    }
}
