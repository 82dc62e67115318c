//! Batches lease commands (begin, take, extend, settle) and changes of timers, and submits them to the leader.
//!
//! ```text
//!   attempts of this node ─┐                             ┌─ leader: propose one entry ──────────┐
//!   workers over HTTP ─────┼─> PendingCommand ─> Batch ──┤                                      ├─> a reply for each
//!   frames of other nodes ─┘                             └─ else: send one frame to the leader ─┘
//! ```
//! A batch is retried until the deadline of each command, unless it was certainly committed. That is safe, because the
//! commands are idempotent: `apply` accepts one report per attempt, stores the reply to a take or a change of timers,
//! applies a repeated extension once, and recognizes an attempt that has already begun.
//!
//! A node that loses the leadership does not pass on what it has accepted as the leader. If it was paused, the sender
//! has long since repeated the command elsewhere, and may have told its client that it was refused. Nor does a leader
//! retry such a command after an unknown outcome: the sender does, and so knows that there was an earlier try.

mod submitter;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::command::{
    BeginAttempts, ChangeTimers, ExtendLease, LeaseFromQueue, LeaseOps, SettleAttempt, TimerChange,
};
use campanile_core::model::attempt::Lease;
use campanile_core::model::reply::{
    LeaseError, LeaseExtension, LeaseOpsResult, LeasedFiring, Rejection, SettleResult, TimersChanged,
};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::MAX_LEASES_PER_ENTRY;
use campanile_raft::runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::clock::Now;
use crate::cluster::handle::{ClusterHandle, NotCommitted};
use crate::cluster::peer::FrameType;

/// Maximum number of waiting commands. Further callers wait until there is space.
const MAX_WAITING_COMMANDS: usize = 4_096;

/// How long a caller waits for the reply after its deadline. The submitter usually reports a more exact error, unless
/// it is busy with other batches.
const REPLY_GRACE: Duration = Duration::from_millis(250);
/// Maximum size of a batch in bytes. A log entry may have 100 KiB, and a single report up to 32 KiB.
const MAX_BATCH_BYTES: usize = 64 * 1024;
/// Estimated size of one command without its texts, in bytes.
const COMMAND_BYTES: usize = 96;

/// Submits lease commands. Clones share one submitter, which ends when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct LeaseCommands {
    commands: mpsc::Sender<PendingCommand>,
}

/// Commands that wait to be submitted, and the channel for their reply.
#[derive(Debug)]
struct PendingCommand {
    work: LeaseOps,
    deadline: Instant,
    route: Route,
    reply: oneshot::Sender<Result<LeaseOpsResult, NotCommitted>>,
}

/// Which node may propose a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    /// Whichever node leads.
    AnyLeader,
    /// Only this node. The command fails if it does not lead, or if the outcome of a try is unknown.
    ThisNode,
}

impl LeaseCommands {
    /// Starts the submitter in the current async runtime.
    pub fn start(cluster: Arc<dyn ClusterHandle>, clock: Now) -> Self {
        let (commands, incoming) = mpsc::channel(MAX_WAITING_COMMANDS);
        runtime::spawn(runtime::guarded(
            "the lease command submitter",
            submitter::run(cluster, clock, incoming),
        ));
        Self { commands }
    }

    /// Submits commands that fit into one log entry, and returns the result of each.
    ///
    /// Returns [`NotCommitted::Unknown`] if `deadline` has passed and the commands may have been committed. After any
    /// other error, they were not.
    pub async fn submit(&self, work: LeaseOps, deadline: Instant) -> Result<LeaseOpsResult, NotCommitted> {
        self.submit_via(Route::AnyLeader, work, deadline).await
    }

    async fn submit_via(
        &self,
        route: Route,
        work: LeaseOps,
        deadline: Instant,
    ) -> Result<LeaseOpsResult, NotCommitted> {
        let (reply, received) = oneshot::channel();
        let stopped = || NotCommitted::Stopped("this node is stopping".into());
        let send = self.commands.send(PendingCommand { work, deadline, route, reply });
        match tokio::time::timeout_at(deadline, send).await {
            Err(_) => return Err(NotCommitted::Busy),
            Ok(sent) => sent.map_err(|_| stopped())?,
        }
        match tokio::time::timeout_at(deadline + REPLY_GRACE, received).await {
            Ok(received) => received.unwrap_or_else(|_| Err(stopped())),
            Err(_) => Err(NotCommitted::Unknown("the command still waits to be sent to the leader".into())),
        }
    }

    /// Reports the result of an attempt.
    pub async fn settle(
        &self,
        item: SettleAttempt,
        deadline: Instant,
    ) -> Result<Result<SettleResult, LeaseError>, NotCommitted> {
        let result = self.submit(LeaseOps { settles: vec![item], ..LeaseOps::default() }, deadline).await?;
        single(result.settled)
    }

    /// Extends a lease.
    pub async fn extend(
        &self,
        item: ExtendLease,
        deadline: Instant,
    ) -> Result<Result<LeaseExtension, LeaseError>, NotCommitted> {
        let result = self.submit(LeaseOps { extends: vec![item], ..LeaseOps::default() }, deadline).await?;
        single(result.extended)
    }

    /// Leases firings of a queue for a worker.
    pub async fn take(
        &self,
        take: LeaseFromQueue,
        deadline: Instant,
    ) -> Result<Result<Vec<LeasedFiring>, Rejection>, NotCommitted> {
        let result = self.submit(LeaseOps { takes: vec![take], ..LeaseOps::default() }, deadline).await?;
        single(result.taken)
    }

    /// Sets and cancels timers, as the leader. The request for that has been forwarded to it, like any other write.
    pub async fn change_timers(
        &self,
        change: ChangeTimers,
        deadline: Instant,
    ) -> Result<Result<TimersChanged, Rejection>, NotCommitted> {
        let work = LeaseOps { timers: Since(vec![change]), ..LeaseOps::default() };
        single(self.submit_via(Route::ThisNode, work, deadline).await?.timers.0)
    }

    /// Begins attempts of this node.
    pub async fn begin(
        &self,
        begin: BeginAttempts,
        deadline: Instant,
    ) -> Result<Vec<Result<Lease, LeaseError>>, NotCommitted> {
        let result = self.submit(LeaseOps { begins: vec![begin], ..LeaseOps::default() }, deadline).await?;
        single(result.started)
    }
}

/// Handles a frame with lease commands from another node. Returns `None` for frames with forwarded API requests.
pub async fn handle_frame(
    lease_commands: &LeaseCommands,
    cluster: &dyn ClusterHandle,
    frame: &Bytes,
) -> Option<Bytes> {
    if FrameType::from_frame(frame) != Some(FrameType::Lease) {
        return None;
    }
    Some(submitter::handle_request(lease_commands, cluster, frame).await)
}

/// Returns the single result of a single command.
fn single<T>(replies: Vec<T>) -> Result<T, NotCommitted> {
    replies.into_iter().next().ok_or_else(|| NotCommitted::Unknown("the reply is empty".into()))
}

/// Commands that are combined into one log entry. The batch also splits the reply between them.
#[derive(Debug)]
struct Batch {
    commands: Vec<PendingCommand>,
    bytes: usize,
    leases: usize,
}

impl Batch {
    /// Creates a batch with one command of any size. The caller ensures that it fits a log entry.
    fn new(command: PendingCommand) -> Self {
        let (bytes, leases) = (estimated_bytes(&command.work), lease_count(&command.work));
        Self { commands: vec![command], bytes, leases }
    }

    /// Adds a command.
    ///
    /// Returns the command if the log entry would get too large.
    fn add(&mut self, command: PendingCommand) -> Result<(), Box<PendingCommand>> {
        let (bytes, leases) =
            (self.bytes + estimated_bytes(&command.work), self.leases + lease_count(&command.work));
        if bytes > MAX_BATCH_BYTES || leases > MAX_LEASES_PER_ENTRY {
            return Err(Box::new(command));
        }
        (self.bytes, self.leases) = (bytes, leases);
        self.commands.push(command);
        Ok(())
    }

    /// Returns all commands as one operation.
    fn work(&self) -> LeaseOps {
        let mut all = LeaseOps::default();
        for LeaseOps { settles, extends, takes, begins, timers } in
            self.commands.iter().map(|command| &command.work)
        {
            all.settles.extend_from_slice(settles);
            all.extends.extend_from_slice(extends);
            all.takes.extend_from_slice(takes);
            all.begins.extend_from_slice(begins);
            all.timers.0.extend_from_slice(&timers.0);
        }
        all
    }

    /// Returns the latest deadline of the commands.
    fn deadline(&self) -> Option<Instant> {
        self.commands.iter().map(|command| command.deadline).max()
    }

    /// Removes commands whose deadline has passed, and sends them `error`. Also removes those whose leases nobody would
    /// receive. Returns `false` if none is left.
    fn expire(&mut self, now: Instant, error: &NotCommitted) -> bool {
        self.fail(error, |command| {
            command.deadline <= now || (!command.work.takes.is_empty() && command.reply.is_closed())
        })
    }

    /// Removes the commands that only this node may propose. `error` is that of the earlier tries. Returns `false` if
    /// no command is left.
    fn fail_forwarded(&mut self, error: &NotCommitted) -> bool {
        let not_leader = NotCommitted::NotSent("this node does not lead".into());
        let error = if matches!(error, NotCommitted::Unknown(_)) { error } else { &not_leader };
        self.fail(error, |command| command.route == Route::ThisNode)
    }

    fn fail(&mut self, error: &NotCommitted, is_selected: impl Fn(&PendingCommand) -> bool) -> bool {
        for command in self.commands.extract_if(.., |command| is_selected(command)) {
            // An error means that the caller no longer waits.
            let _ = command.reply.send(Err(error.clone()));
        }
        !self.commands.is_empty()
    }

    /// Sends each command its part of the reply.
    fn send_replies(self, result: LeaseOpsResult) {
        let LeaseOpsResult { settled, extended, taken, started: begun, timers } = result;
        let mut timers = timers.0.into_iter();
        let (mut settled, mut extended) = (settled.into_iter(), extended.into_iter());
        let (mut taken, mut begun) = (taken.into_iter(), begun.into_iter());
        for PendingCommand { work, reply, .. } in self.commands {
            let result = LeaseOpsResult {
                settled: settled.by_ref().take(work.settles.len()).collect(),
                extended: extended.by_ref().take(work.extends.len()).collect(),
                taken: taken.by_ref().take(work.takes.len()).collect(),
                started: begun.by_ref().take(work.begins.len()).collect(),
                timers: Since(timers.by_ref().take(work.timers.0.len()).collect()),
            };
            let _ = reply.send(Ok(result));
        }
    }
}

/// Splits the reports and the request of a worker into commands that each fit into a log entry.
pub(crate) fn split_reports(reports: Vec<SettleAttempt>, take: Option<LeaseFromQueue>) -> Vec<LeaseOps> {
    let mut last = LeaseOps { takes: take.into_iter().collect(), ..LeaseOps::default() };
    let (mut commands, mut bytes) = (Vec::new(), estimated_bytes(&last));
    for report in reports {
        bytes += report_bytes(&report);
        if bytes > MAX_BATCH_BYTES && !last.is_empty() {
            commands.push(std::mem::take(&mut last));
            bytes = report_bytes(&report);
        }
        last.settles.push(report);
    }
    commands.extend(Some(last).filter(|last| !last.is_empty()));
    commands
}

fn report_bytes(item: &SettleAttempt) -> usize {
    COMMAND_BYTES + item.report.output.len() + item.report.error.len()
}

fn estimated_bytes(work: &LeaseOps) -> usize {
    let timers = |change: &ChangeTimers| {
        let key = change.request.key.as_ref().map_or(0, |key| key.text.len());
        let changes = change.changes.iter().map(TimerChange::encoded_size).sum::<usize>();
        2 * COMMAND_BYTES + change.name.as_str().len() + change.request.by.len() + key + changes
    };
    let extend = |item: &ExtendLease| COMMAND_BYTES + item.checkpoint.0.as_ref().map_or(0, |text| text.len());
    let begin = |begin: &BeginAttempts| COMMAND_BYTES + begin.items.len() * 48;
    let take = |take: &LeaseFromQueue| {
        let labels = take.labels.iter().map(|(key, value)| key.len() + value.len() + 4);
        let handlers = take.handlers.0.iter().map(|name| name.len() + 8);
        let lists = labels.chain(handlers).sum::<usize>() + 32 * take.exempt.0.len();
        2 * COMMAND_BYTES + take.queue.len() + take.worker.len() + lists
    };
    work.settles.iter().map(report_bytes).sum::<usize>()
        + work.timers.0.iter().map(timers).sum::<usize>()
        + work.extends.iter().map(extend).sum::<usize>()
        + work.takes.iter().map(take).sum::<usize>()
        + work.begins.iter().map(begin).sum::<usize>()
}

fn lease_count(work: &LeaseOps) -> usize {
    work.takes.iter().map(|take| take.most as usize).sum::<usize>()
        + work.begins.iter().map(|begin| begin.items.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_core::model::definition::WorkerLabels;
    use campanile_core::model::firing::FiringId;
    use campanile_core::primitives::id::{AttemptNumber, RerunNumber, ScheduleUid};
    use campanile_core::primitives::time::{Span, Timestamp};

    use super::*;

    fn command(
        work: LeaseOps,
        within: u64,
    ) -> (PendingCommand, oneshot::Receiver<Result<LeaseOpsResult, NotCommitted>>) {
        let (reply, receiver) = oneshot::channel();
        let deadline = Instant::now() + Duration::from_secs(within);
        (PendingCommand { work, deadline, route: Route::AnyLeader, reply }, receiver)
    }

    fn extends(count: usize) -> LeaseOps {
        let firing = FiringId { uid: ScheduleUid(1), scheduled_at: Timestamp::EPOCH, run: RerunNumber(0) };
        let extend = ExtendLease {
            firing,
            attempt: AttemptNumber(1),
            ttl: Span::from_secs(1),
            checkpoint: Default::default(),
            sequence: Default::default(),
            is_starting: Default::default(),
        };
        LeaseOps { extends: vec![extend; count], ..LeaseOps::default() }
    }

    #[tokio::test]
    async fn each_command_gets_its_own_part_of_the_reply() {
        let ((one, mut first), (two, mut second)) = (command(extends(1), 9), command(extends(2), 9));
        let mut batch = Batch::new(one);
        batch.add(two).unwrap();
        assert_eq!(batch.work().extends.len(), 3);
        let refusals = [LeaseError::NotLive, LeaseError::Held, LeaseError::OtherAttempt].map(Err);
        batch.send_replies(LeaseOpsResult { extended: refusals.to_vec(), ..LeaseOpsResult::default() });
        assert_eq!(first.try_recv().unwrap().unwrap().extended, refusals[..1]);
        assert_eq!(second.try_recv().unwrap().unwrap().extended, refusals[1..]);
    }

    #[tokio::test]
    async fn a_batch_is_limited_in_bytes_and_in_leases() {
        let mut batch = Batch::new(command(extends(500), 9).0);
        assert!(batch.add(command(extends(300), 9).0).is_err(), "too many bytes");
        let request =
            campanile_core::machine::command::RequestMeta { origin: None, by: "a".into(), key: None };
        let (queue, worker, labels) = ("q".into(), "w".into(), WorkerLabels::new());
        let take = LeaseFromQueue {
            namespaces: Since::default(),
            handlers: Since::default(),
            queue,
            worker,
            labels,
            most: 4_000,
            ttl: Span::ZERO,
            request,
            owners: Since::default(),
            is_alone: Since::default(),
            exempt: Since::default(),
            session: Default::default(),
            is_final: Default::default(),
        };
        let takes = || LeaseOps { takes: vec![take.clone()], ..LeaseOps::default() };
        assert!(batch.add(command(takes(), 9).0).is_ok());
        assert!(
            batch.add(command(takes(), 9).0).is_err(),
            "too many leases for the fencing tokens of one entry"
        );
    }

    #[tokio::test]
    async fn an_expired_command_fails_and_other_commands_continue() {
        let ((late, mut first), (early, mut second)) = (command(extends(1), 0), command(extends(1), 9));
        let mut batch = Batch::new(late);
        batch.add(early).unwrap();
        assert!(batch.expire(Instant::now(), &NotCommitted::Busy));
        assert_eq!(first.try_recv().unwrap(), Err(NotCommitted::Busy));
        assert!(second.try_recv().is_err());
    }

    #[tokio::test]
    async fn a_former_leader_passes_on_only_its_own_commands() {
        let unknown = NotCommitted::Unknown("no answer in time".into());
        let not_sent = NotCommitted::NotSent("this node does not lead".into());
        for (earlier, expected) in [(unknown.clone(), unknown), (NotCommitted::Busy, not_sent)] {
            let ((remote, mut reply), (own, _)) = (command(extends(1), 9), command(extends(2), 9));
            let mut batch = Batch::new(PendingCommand { route: Route::ThisNode, ..remote });
            batch.add(own).unwrap();
            assert!(batch.fail_forwarded(&earlier));
            assert_eq!(reply.try_recv().unwrap(), Err(expected));
            assert_eq!(batch.work().extends.len(), 2);
        }
    }
}
