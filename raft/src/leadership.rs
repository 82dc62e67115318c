//! Starts and ends the leadership of this node.
//!
//! ```text
//!   metrics report "leader of term t" (a hint) -> read index: a quorum agrees, everything committed is applied
//!     -> commit LeaderEpoch { node, incarnation, term, ledger, leaderless_since }
//!     -> its reply is the proof -> if the log has an older format: commit SetFormatVersion(PREVIOUS) -> Some(proposer)
//!   metrics report anything else, or the disk watchdog steps down -> None at once
//! ```
//! A borrow of the metrics is never held across an await: openraft could not publish meanwhile, and would block.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, LeaderEpoch, Operation};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::Term;
use campanile_core::primitives::mutant::{self, Mutant};
use openraft::ReadPolicy;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchReceiverOf;

use crate::leader_contact::LeaderContact;
use crate::ledger_check;
use crate::proposer::{Proposer, ProposerContext};
use crate::runtime::watch;
use crate::transport::peer_info::WallClock;
use crate::types::TypeConfig;
use crate::watchdog::WatchdogState;

/// The pauses between attempts to begin an epoch. A missing quorum usually returns within an election or two.
const PAUSES: [Duration; 5] = [
    Duration::from_millis(5),
    Duration::from_millis(20),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
];

type Metrics = WatchReceiverOf<TypeConfig, openraft::metrics::RaftServerMetrics<TypeConfig>>;

/// The task that turns Raft leadership into a [`Proposer`].
pub struct LeadershipTask {
    pub context: Arc<ProposerContext>,
    /// How often this node has started.
    pub incarnation: u64,
    /// The wall clock, for the timestamp of the epoch entry.
    pub clock: WallClock,
    /// When this node last had contact with an earlier leader.
    pub leader_contact: Arc<LeaderContact>,
    /// Whether this node must not lead because of its disk.
    pub watchdogs: Arc<WatchdogState>,
}

impl LeadershipTask {
    /// Publishes a proposer whenever this node leads. Ends when openraft has stopped.
    pub async fn run(self, proposers: watch::Sender<Option<Proposer>>) {
        let mut metrics: Metrics = self.context.raft.server_metrics();
        let mut steps_down = self.watchdogs.watch();
        let node = self.context.limiter.node;
        let mut attempts = 0;
        let mut lost = None;
        loop {
            let leads = self.leads(&mut metrics);
            let held = proposers.borrow().as_ref().map(Proposer::term);
            if held.is_some() && held != leads {
                tracing::info!(%node, term = ?held, "lost leadership");
                lost = proposers.send_replace(None).filter(|_| mutant::is_on(Mutant::NoEpochCheck));
            }
            if leads.is_some() && lost.is_some() {
                proposers.send_replace(lost.take());
            }
            match leads {
                Some(term) if held != leads => match self.start_epoch(term).await {
                    Ok(proposer) => {
                        tracing::info!(%node, %term, epoch = %proposer.epoch(), "became leader");
                        attempts = 0;
                        proposers.send_replace(Some(proposer));
                    }
                    Err(why) => {
                        tracing::debug!(%node, %term, %why, "cannot become leader yet");
                        let pause = PAUSES[attempts.min(PAUSES.len() - 1)];
                        attempts += 1;
                        TypeConfig::sleep(pause).await;
                    }
                },
                _ => {
                    let has_ended = tokio::select! {
                        biased;
                        changed = metrics.changed() => changed.is_err(),
                        _ = steps_down.changed() => false,
                    };
                    if has_ended {
                        break;
                    }
                }
            }
        }
        proposers.send_replace(None);
    }

    /// Returns the term that this node leads, as reported by openraft. `None` while the disk hangs: openraft may have
    /// lost the leadership, and would report that only after the disk answers. Marks the metrics as seen, so that the
    /// next change wakes this task.
    fn leads(&self, metrics: &mut Metrics) -> Option<Term> {
        let metrics = metrics.borrow_and_update();
        let leader = metrics.vote.leader_id();
        let leads = metrics.state.is_leader()
            && metrics.vote.is_committed()
            && leader.voted_for == self.context.limiter.node.0;
        (leads && !self.watchdogs.steps_down()).then_some(Term(leader.term))
    }

    async fn start_epoch(&self, term: Term) -> Result<Proposer, String> {
        let context = &self.context;
        let barrier = context.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
        barrier.map_err(|error| error.to_string())?;
        let machine = context.view.machine();
        // A node whose clock is ahead may be elected, and its epoch entry cannot be rejected. So the timestamp of the
        // entry is limited by the clocks of the others. If this clock would still move the log's time too far, the
        // entry carries the log's time.
        let at = context.limit_timestamp((self.clock)(), machine.clock()).max(machine.clock());
        let epoch = LeaderEpoch {
            node: context.limiter.node,
            incarnation: self.incarnation,
            term,
            ledger: ledger_check::digest_of(context.ledger.head()),
            leaderless_since: self.leader_contact.leaderless_since(at, &machine),
        };
        let body = Operation::LeaderEpoch(epoch);
        let command = Command { at, epoch: machine.epoch(), body };
        let pending = context.submit(term, &command).map_err(|error| error.to_string())?;
        let proposer = match pending.reply().await.map_err(|error| error.to_string())? {
            Reply::LeaderEpoch(epoch) => Proposer::new(Arc::clone(context), epoch, term, at),
            other => return Err(format!("unexpected reply: {other:?}")),
        };
        // Nothing outside of `apply` knows the rules of older formats, so the switch comes before every other proposal.
        // It does not wait for absent members, because jobs would wait too.
        let format = FormatVersion::PREVIOUS.min(context.max_format);
        if proposer.machine().format_level() < format {
            context.stop_beside_outdated_peer().map_err(|peer| peer.to_string())?;
            let switch = |_, _: &Machine| Some(Operation::SetFormatVersion(format));
            match proposer.propose(at, switch).await.map_err(|error| error.to_string())? {
                Some(Reply::Changed(_)) => {}
                other => return Err(format!("unexpected reply: {other:?}")),
            }
        }
        Ok(proposer)
    }
}
