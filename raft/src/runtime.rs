//! The async runtime: tokio, but deterministic in simulations.
//!
//! ```text
//!                    tasks               random numbers    blocking calls    woken watchers
//!   real node        tokio               per thread        on a thread       in FIFO order
//!   simulated node   tokio, and a list   from a seed       inline            in FIFO order
//! ```
//! The same code runs in both. In a simulation, each task belongs to the [`SimProcess`] that spawned it. Code in this
//! crate must take tasks, random numbers, blocking calls and watched values from this module. Then a simulation is
//! reproducible from its seed, and a simulated process can be killed at once (`docs/development/decisions.md`).
//!
//! Time comes from tokio in both. A simulation pauses it, and [`Pace`] can slow it for openraft.

mod pace;
mod process;
pub mod watch;

use std::any::Any;
use std::convert::Infallible;
use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use rand::rngs::ThreadRng;
use rand::{Rng, TryRng};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::pace::{Pace, PacedInstant};
pub use self::process::SimProcess;
use crate::fatal::Fatal;

/// A yield that returns faster than this found no other task to run.
const IDLE_YIELD: Duration = Duration::from_micros(20);
/// The time after which [`yield_while_busy`] starts no further yield.
const MAX_YIELD: Duration = Duration::from_millis(3);

/// Starts a task. It belongs to the process and the node of its caller.
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn_boxed(inherit(future).boxed())
}

/// tokio compiles its task code several times for each type of future. With a box, it does so only for each type of
/// result.
fn spawn_boxed<T: Send + 'static>(future: BoxFuture<'static, T>) -> JoinHandle<T> {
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
    let future = inherit(future).boxed();
    match SimProcess::current() {
        None => drop(tasks.spawn(future)),
        Some(process) => process.keep(tasks.spawn(process.within(future).boxed())),
    }
}

/// Runs blocking work on a separate thread. In a simulated process it runs on the current thread, because
/// threads are not deterministic.
pub fn blocking<F, T>(work: F) -> Blocking<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    // Boxed for the same reason as in `spawn_boxed`.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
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

/// Runs `work` on this thread. The other tasks of the thread continue on another one, so that heartbeats are not delayed.
/// A single-threaded runtime only runs it.
pub fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Like [`run_blocking`], for work that is usually too short to be worth a change of threads.
pub fn run_blocking_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long { run_blocking(work) } else { work() }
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

tokio::task_local! {
    static NODE: Arc<CurrentNode>;
}

/// What the tasks of a node share. It is a task-local value that [`spawn`] passes on, because openraft starts tasks by
/// itself.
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
fn with_pace<T>(read: impl FnOnce(&Pace) -> T) -> Option<T> {
    NODE.try_with(|node| read(&node.pace)).ok()
}

/// Makes a future part of the current task's node, if there is one.
fn inherit<F: Future>(future: F) -> impl Future<Output = F::Output> {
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
///
/// Without this, the node would still respond, but a part of it would no longer work. Its supervisor restarts it, and
/// the log contains the reason. A task for a single request or delivery is not essential, because its caller notices
/// the failure and retries.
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

/// Random numbers: from the thread's generator, or from the simulated process of the current task.
#[derive(Debug)]
pub enum Random {
    /// Seeded by the operating system.
    Thread(ThreadRng),
    /// Seeded by a simulation.
    Process(SimProcess),
}

impl Random {
    pub fn current() -> Self {
        SimProcess::current().map_or_else(|| Self::Thread(rand::rng()), Self::Process)
    }
}

/// Fills `bytes` with random bytes. Suitable for keys, except in a simulation.
pub fn fill(bytes: &mut [u8]) {
    Random::current().fill_bytes(bytes);
}

impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(match self {
            Self::Thread(random) => random.next_u32(),
            Self::Process(process) => process.with_random(|random| random.next_u32()),
        })
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(match self {
            Self::Thread(random) => random.next_u64(),
            Self::Process(process) => process.with_random(|random| random.next_u64()),
        })
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        match self {
            Self::Thread(random) => random.fill_bytes(bytes),
            Self::Process(process) => process.with_random(|random| random.fill_bytes(bytes)),
        }
        Ok(())
    }
}

fn stretched(duration: Duration) -> Duration {
    with_pace(|pace| pace.stretch(duration)).unwrap_or(duration)
}

fn wake_time(deadline: PacedInstant) -> Instant {
    with_pace(|pace| pace.wake_time(deadline)).unwrap_or(deadline.real)
}

/// The runtime type for openraft.
#[derive(Debug)]
pub struct Runtime(tokio::runtime::Runtime);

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
        tokio::time::sleep(with_pace(|pace| pace.stretch_for_distance(duration)).unwrap_or(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        tokio::time::sleep_until(wake_time(deadline))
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
        tokio::time::timeout_at(wake_time(deadline), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Random::current()
    }

    /// Only the test suite of openraft creates a runtime. With a real clock, a stall of 20 ms would fail it.
    fn new(_threads: usize) -> Self {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        #[cfg(test)]
        builder.start_paused(true);
        Self(builder.enable_all().build().expect("the system has the resources for a runtime"))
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
    use std::future::ready;

    use openraft::testing::runtime::Suite;

    use super::*;

    #[test]
    fn the_runtime_passes_the_test_suite_of_openraft() {
        Suite::<Runtime>::test_all();
    }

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
