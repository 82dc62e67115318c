//! The async runtime: tokio, but deterministic in simulations.
//!
//! ```text
//!                    tasks               random numbers    blocking calls    woken watchers
//!   real node        tokio               per thread        on a thread       in FIFO order
//!   simulated node   tokio, and a list   from a seed       inline            in FIFO order
//! ```
//! The same code runs in both. In a simulation, each task belongs to the [`SimProcess`] that spawned it. Code
//! in this crate must take tasks, random numbers, blocking calls and watched values from this module. Then a
//! simulation is reproducible from its seed, and a simulated process can be killed at once (`docs/development/decisions.md`).
//!
//! Time comes from tokio in both. A simulation pauses it, and [`Pace`] can slow it for openraft.

mod essential;
mod pace;
mod process;
mod random;
pub mod watch;

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

pub(crate) use essential::{CurrentNode, enter_node, in_node};
pub use essential::{essential, guarded, panic_text};
pub use pace::{Pace, PacedInstant};
pub use process::SimProcess;
pub use random::{Random, fill};

/// A yield that returns faster than this found no other task to run.
const IDLE_YIELD: Duration = Duration::from_micros(20);
/// The time after which [`yield_while_busy`] starts no further yield.
const MAX_YIELD: Duration = Duration::from_millis(3);

/// The runtime type for openraft.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

/// Starts a task. It belongs to the process and the node of its caller.
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let future = essential::inherit(future);
    match SimProcess::current() {
        None => tokio::spawn(future),
        Some(process) => process.spawn(future),
    }
}

/// Like [`spawn`], and tracked by `tasks`.
pub fn spawn_on<F>(tasks: &TaskTracker, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn(tasks.track_future(future))
}

/// Like [`spawn`], in a set that can be awaited or dropped as a whole.
pub fn spawn_into<F>(tasks: &mut JoinSet<F::Output>, future: F)
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let future = essential::inherit(future);
    match SimProcess::current() {
        None => drop(tasks.spawn(future)),
        Some(process) => process.keep(tasks.spawn(process.within(future))),
    }
}

/// Runs blocking work on a separate thread. In a simulated process it runs on the current thread, because
/// threads are not deterministic.
pub fn blocking<F, T>(work: F) -> Blocking<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    match SimProcess::current() {
        None => Blocking::Thread(tokio::task::spawn_blocking(work)),
        Some(_) => Blocking::Done(Some(work())),
    }
}

/// Returns the size of a channel that [`blocking`] work writes to. Equals `size`, except in a simulated process: there
/// the work ends before the reader runs, so it must never wait for capacity.
pub fn blocking_channel_size(size: usize) -> usize {
    SimProcess::current().map_or(size, |_| tokio::sync::Semaphore::MAX_PERMITS)
}

/// Runs `work` on this thread. If it takes `long`, the other tasks of the thread continue on another one, so that
/// heartbeats are not delayed. A single-threaded runtime only runs it.
pub fn run_blocking_if<T>(long: bool, work: impl FnOnce() -> T) -> T {
    if long && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Lets other tasks run until none is ready, or until 3 ms have passed. A task that writes batches calls this, because
/// tokio would run it right after the first item arrives. On an idle node, it returns within microseconds.
pub async fn yield_while_busy() {
    let started = Instant::now();
    loop {
        let before = Instant::now();
        tokio::task::yield_now().await;
        let now = Instant::now();
        if now - before < IDLE_YIELD || now - started >= MAX_YIELD {
            return;
        }
    }
}

/// A future for the result of blocking work.
#[derive(Debug)]
pub enum Blocking<T> {
    /// The work runs on a thread.
    Thread(JoinHandle<T>),
    /// The work is done. `None` after the result was taken.
    Done(Option<T>),
}

impl<T> Unpin for Blocking<T> {}

impl<T> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Thread(handle) => Pin::new(handle).poll(cx),
            Self::Done(result) => result.take().map_or(Poll::Pending, |result| Poll::Ready(Ok(result))),
        }
    }
}

/// Returns the polling interval for conditions without a notification, such as a changed clock, a hanging
/// disk or a lost peer. Equals `wait`, except in simulations, which may poll less often. Schedules and
/// applied entries do not depend on polling.
pub fn poll_interval(wait: Duration) -> Duration {
    SimProcess::current().map_or(wait, |process| wait * process.poll_slowdown())
}

fn stretched(duration: Duration) -> Duration {
    essential::with_pace(|pace| pace.stretch(duration)).unwrap_or(duration)
}

fn real(deadline: PacedInstant) -> Instant {
    essential::with_pace(|pace| pace.real(deadline)).unwrap_or(deadline.real)
}

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = PacedInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = Random;
    type Mpsc = TokioMpsc;
    type Watch = watch::FifoWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // openraft does not notice panics of its tasks. Consensus would then stop working, in part or
        // completely.
        spawn(guarded("consensus", future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(stretched(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        tokio::time::sleep_until(real(deadline))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout(stretched(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout_at(real(deadline), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Random::current()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let done = blocking(work);
        async move { done.await.map_err(io::Error::other) }
    }
}

#[cfg(test)]
mod tests {
    use openraft::testing::runtime::Suite;

    use super::*;

    #[test]
    fn the_runtime_passes_the_test_suite_of_openraft() {
        Suite::<Runtime>::test_all();
    }
}
