//! Enforces `max_memory` and `max_cpu_time` for all processes of a command together.

use std::time::Duration;

use campanile_api::command::Command;
use campanile_api::size::ByteSize;
use campanile_core::primitives::time::Span;
use rustix::process::getpid;
use tokio::time::{Instant, sleep};

use super::cgroup::Cgroup;
use super::procfs::{self, Process};

/// Minimum and maximum time between two samples.
const INTERVAL: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));
/// The pause after a sample is this many times as long as the sample took, within [`INTERVAL`].
const PAUSE_FACTOR: u32 = 50;

/// A limit that a command has exceeded.
#[derive(Debug, Clone, Copy)]
pub(super) enum Limit {
    Memory(ByteSize),
    CpuTime(Span),
}

impl Limit {
    /// Returns the error of the attempt.
    pub(super) fn describe(self) -> String {
        match self {
            Self::Memory(size) => format!("stopped for using more than {size} of memory, its max_memory"),
            Self::CpuTime(time) => format!("stopped after {time} of processor time, its max_cpu_time"),
        }
    }
}

#[derive(Debug)]
pub(super) struct Limits<'a> {
    memory: Option<ByteSize>,
    cpu_time: Option<Span>,
    cgroup: Option<&'a Cgroup>,
    /// True if the kernel enforces the limit of the memory.
    has_controller: bool,
    /// The CPU time that the cgroup had before the command.
    cpu_before: Duration,
}

impl<'a> Limits<'a> {
    /// Starts to count. The supervisor must have left the cgroup.
    pub(super) fn new(command: Option<&Command>, cgroup: Option<&'a Cgroup>, cpu_before: Duration) -> Self {
        let memory = command.and_then(|command| command.max_memory);
        let cpu_time = command.and_then(|command| command.max_cpu_time).map(|time| time.0);
        let has_controller = memory.zip(cgroup).is_some_and(|(size, cgroup)| cgroup.limit_memory(size.0));
        Self { memory, cpu_time, cgroup, has_controller, cpu_before }
    }

    /// Waits until the command has exceeded a limit.
    pub(super) async fn exceeded(&self) -> Limit {
        let mut pause = INTERVAL.0;
        while self.memory.is_some() || self.cpu_time.is_some() {
            sleep(pause).await;
            let started = Instant::now();
            if let Some(limit) = self.hit_in_kernel().or_else(|| self.sample()) {
                return limit;
            }
            pause = (started.elapsed() * PAUSE_FACTOR).clamp(INTERVAL.0, INTERVAL.1);
        }
        std::future::pending().await
    }

    /// Returns the limit for which the kernel has killed a process.
    pub(super) fn hit_in_kernel(&self) -> Option<Limit> {
        let is_hit = self.has_controller && self.cgroup.is_some_and(Cgroup::ran_out_of_memory);
        self.memory.filter(|_| is_hit).map(Limit::Memory)
    }

    /// Counts the cgroup and the descendants. A descendant can leave the cgroup: `su` moves it to that of a new session.
    fn sample(&self) -> Option<Limit> {
        let own = getpid().as_raw_pid();
        // Read this first: a process that ends meanwhile must not count twice.
        let ended = Process::read(own).map_or(Duration::ZERO, |own| own.children_cpu);
        let members = self.cgroup.map(Cgroup::members).unwrap_or_default();
        let is_member = |one: &Process| members.contains(&one.id.pid);
        let all = procfs::trees(&procfs::all(), |one| one.parent == own || is_member(one));
        let kernel_sees_all = self.has_controller && all.iter().all(is_member);
        let is_above =
            |size: &ByteSize, bytes: fn(&Process) -> u64| all.iter().map(bytes).sum::<u64>() > size.0;
        let memory = self.memory.filter(|size| {
            !kernel_sees_all && is_above(size, Process::resident) && is_above(size, Process::proportional)
        });
        // Only the cgroup has the time of processes that no parent has waited for.
        let in_cgroup =
            self.cgroup.and_then(Cgroup::cpu_time).unwrap_or_default().saturating_sub(self.cpu_before);
        let used = in_cgroup.max(ended + all.iter().map(|one| one.cpu + one.children_cpu).sum::<Duration>());
        memory
            .map(Limit::Memory)
            .or(self.cpu_time.filter(|time| used > Duration::from(*time)).map(Limit::CpuTime))
    }
}
