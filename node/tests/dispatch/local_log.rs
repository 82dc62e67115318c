//! A log in this process that applies each proposal at once. It serves a cluster of any size ([`super::node`]), and can
//! lose replies and leaders. The leader's tasks use it like the real one.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use campanile_core::command::{Command, LeaderEpoch, Operation};
use campanile_core::event::{Event, EventRow};
use campanile_core::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_core::time::Timestamp;
use campanile_raft::runtime::watch;
use campanile_raft::{COMMAND_LIMIT, ProposeError};
use campanile_server::leader::handle::LeaderHandle;

/// The state machine after each entry, and all events.
pub(crate) struct Log {
    versions: Mutex<Vec<Arc<Machine>>>,
    rows: Mutex<Vec<EventRow>>,
    applied: watch::Sender<LogIndex>,
    /// Number of replies to lose: the command is applied, but its proposer gets no reply.
    pub(crate) lose_replies: AtomicUsize,
    /// Maximum number of parts in a tick. A larger one does not fit a log entry.
    pub(crate) largest_tick: AtomicUsize,
    /// The latest time that an entry may carry, in milliseconds. It represents the peers' clocks, for a leader that is
    /// ahead.
    pub(crate) latest: AtomicI64,
    /// The number of applied reports.
    pub(crate) settles: AtomicUsize,
}

impl Log {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            versions: Mutex::new(vec![Arc::default()]),
            rows: Mutex::default(),
            applied: watch::Sender::new(LogIndex(0)),
            lose_replies: AtomicUsize::new(0),
            largest_tick: AtomicUsize::new(usize::MAX),
            latest: AtomicI64::new(i64::MAX),
            settles: AtomicUsize::new(0),
        })
    }

    pub(crate) fn view(&self) -> Arc<Machine> {
        self.view_at(u64::MAX)
    }

    /// Returns the state machine of a node that has applied entries up to `index`.
    pub(crate) fn view_at(&self, index: u64) -> Arc<Machine> {
        let versions = self.versions.lock().unwrap();
        let last = versions.len() - 1;
        Arc::clone(&versions[usize::try_from(index).map_or(last, |index| index.min(last))])
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.rows.lock().unwrap().iter().map(|row| row.event.clone()).collect()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    /// Makes a node the leader of a new term.
    pub(crate) fn elect(self: &Arc<Self>, node: u64) -> LocalLeader {
        let term = Term(self.view().current_leader().term.0 + 1);
        let command =
            LeaderEpoch { node: NodeId(node), incarnation: 1, term, ledger: None, leaderless_since: None };
        let reply = self.apply(Timestamp::EPOCH, Epoch(0), |_, _| Some(Operation::LeaderEpoch(command)));
        let Some(Reply::LeaderEpoch(epoch)) = reply else {
            panic!("an election is never refused: {reply:?}")
        };
        LocalLeader { log: Arc::clone(self), node: NodeId(node), epoch, lost: Arc::default() }
    }

    /// Applies the planned operation like consensus: with the log's time or a later one, and the new state before the
    /// reply.
    fn apply(
        &self,
        now: Timestamp,
        epoch: Epoch,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Option<Reply> {
        let mut versions = self.versions.lock().unwrap();
        let machine = Arc::clone(&versions[versions.len() - 1]);
        let latest = Timestamp::from_millis(self.latest.load(Ordering::Relaxed));
        let at = now.min(latest).max(machine.clock());
        let body = plan(at, &machine)?;
        if let Operation::LeaseOps(work) = &body {
            self.settles.fetch_add(work.settles.len(), Ordering::Relaxed);
        }
        let index = LogIndex(machine.applied().0 + 1);
        let mut next = Machine::clone(&machine);
        let (reply, rows) = next.apply(index, &Command { at, epoch, body });
        self.rows.lock().unwrap().extend(rows);
        versions.push(Arc::new(next));
        drop(versions);
        self.applied.send_replace(index);
        Some(reply)
    }
}

/// The right of a leader to propose.
#[derive(Clone)]
pub(crate) struct LocalLeader {
    pub(crate) log: Arc<Log>,
    node: NodeId,
    epoch: Epoch,
    lost: Arc<AtomicBool>,
}

impl LocalLeader {
    /// Ends the term: all later proposals are rejected.
    pub(crate) fn lose(&self) {
        self.lost.store(true, Ordering::Relaxed);
    }

    /// Returns true if this leader is the current one.
    pub(crate) fn is_current(&self) -> bool {
        !self.lost.load(Ordering::Relaxed) && self.log.view().epoch() == self.epoch
    }
}

impl LeaderHandle for LocalLeader {
    fn node(&self) -> NodeId {
        self.node
    }

    fn state(&self) -> Arc<Machine> {
        self.log.view()
    }

    fn clock_is_trusted(&self, now: Timestamp) -> bool {
        now.as_millis() <= self.log.latest.load(Ordering::Relaxed)
    }

    async fn wait_applied(&self, index: LogIndex) {
        let _ = self.log.changes().wait_for(|applied| *applied > index).await;
    }

    async fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Result<Option<Reply>, ProposeError> {
        // Let other tasks run, as with a real log.
        tokio::task::yield_now().await;
        if !self.is_current() {
            return Err(ProposeError::NotLeader);
        }
        let mut too_large = false;
        let plan = |at: Timestamp, machine: &Machine| {
            plan(at, machine).filter(|body| {
                too_large = parts(body) > self.log.largest_tick.load(Ordering::Relaxed);
                !too_large
            })
        };
        let reply = self.log.apply(now, self.epoch, plan);
        if too_large {
            return Err(ProposeError::TooLarge { bytes: COMMAND_LIMIT + 1 });
        }
        if reply.is_some() && take_one(&self.log.lose_replies) {
            return Err(ProposeError::Unknown("the reply was lost".into()));
        }
        Ok(reply)
    }
}

/// Takes one from the counter. Returns false if it was zero.
pub(crate) fn take_one(count: &AtomicUsize) -> bool {
    count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

fn parts(body: &Operation) -> usize {
    let Operation::Tick(tick) = body else { return 0 };
    tick.on_time.len() + tick.decisions.len()
}
