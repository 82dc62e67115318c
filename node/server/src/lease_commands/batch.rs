//! Combines several commands into one log entry, and splits the reply.

use campanile_core::command::{
    BeginAttempts, ChangeTimers, ExtendLease, LeaseFromQueue, LeaseOps, SettleAttempt, TimerChange,
};
use campanile_core::format::Since;
use campanile_core::id::MAX_LEASES_PER_ENTRY;
use campanile_core::reply::LeaseOpsResult;
use tokio::time::Instant;

use super::PendingCommand;
use crate::cluster_handle::NotCommitted;

/// Maximum size of a batch in bytes. A log entry may have 100 KiB, and a single report up to 32 KiB.
const MAX_BATCH_BYTES: usize = 64 * 1024;
/// Estimated size of one command without its texts, in bytes.
const COMMAND_BYTES: usize = 96;

/// Commands that are combined into one log entry. The batch also splits the reply between them.
#[derive(Debug)]
pub(super) struct Batch {
    commands: Vec<PendingCommand>,
    bytes: usize,
    leases: usize,
}

impl Batch {
    /// Creates a batch with one command of any size. The caller ensures that it fits a log entry.
    pub(super) fn new(command: PendingCommand) -> Self {
        let (bytes, leases) = (estimated_bytes(&command.work), lease_count(&command.work));
        Self { commands: vec![command], bytes, leases }
    }

    /// Adds a command.
    ///
    /// Returns the command if the log entry would get too large.
    pub(super) fn add(&mut self, command: PendingCommand) -> Result<(), Box<PendingCommand>> {
        let (bytes, leases) = (self.bytes + estimated_bytes(&command.work), self.leases + lease_count(&command.work));
        if bytes > MAX_BATCH_BYTES || leases > MAX_LEASES_PER_ENTRY {
            return Err(Box::new(command));
        }
        (self.bytes, self.leases) = (bytes, leases);
        self.commands.push(command);
        Ok(())
    }

    /// Returns all commands as one operation.
    pub(super) fn work(&self) -> LeaseOps {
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
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.commands.iter().map(|command| command.deadline).max()
    }

    /// Removes commands whose deadline has passed, and sends them `error`. Returns `false` if none is left.
    pub(super) fn expire(&mut self, now: Instant, error: &NotCommitted) -> bool {
        let (late, left) = self.commands.drain(..).partition(|command| command.deadline <= now);
        self.commands = left;
        for command in Vec::from_iter::<Vec<PendingCommand>>(late) {
            // An error means that the caller no longer waits.
            let _ = command.reply.send(Err(error.clone()));
        }
        !self.commands.is_empty()
    }

    /// Sends each command its part of the reply.
    pub(super) fn send_replies(self, result: LeaseOpsResult) {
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
        2 * COMMAND_BYTES + take.queue.len() + take.worker.len() + labels.chain(handlers).sum::<usize>()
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
    use std::time::Duration;

    use campanile_core::definition::WorkerLabels;
    use campanile_core::firing::FiringId;
    use campanile_core::id::{AttemptNumber, RerunNumber, ScheduleUid};
    use campanile_core::reply::LeaseError;
    use campanile_core::time::{Span, Timestamp};
    use tokio::sync::oneshot;

    use super::*;

    fn command(
        work: LeaseOps,
        within: u64,
    ) -> (PendingCommand, oneshot::Receiver<Result<LeaseOpsResult, NotCommitted>>) {
        let (reply, receiver) = oneshot::channel();
        (PendingCommand { work, deadline: Instant::now() + Duration::from_secs(within), reply }, receiver)
    }

    fn extends(count: usize) -> LeaseOps {
        let firing = FiringId { uid: ScheduleUid(1), scheduled_at: Timestamp::EPOCH, run: RerunNumber(0) };
        let extend = ExtendLease {
            firing,
            attempt: AttemptNumber(1),
            ttl: Span::from_secs(1),
            checkpoint: Default::default(),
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
        let request = campanile_core::command::RequestMeta { origin: None, by: "a".into(), key: None };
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
}
