//! Applies the log: every replica applies the same commands in the same order.
//!
//! ```text
//!   entry -> Command (decoded once) -> Machine::apply -> rows -> ledger      then, for the whole batch:
//!         \-> the leader's ledger digest: compared      \-> reply            publish the machine, then send the replies
//! ```
//! The only side effect is the ledger. Nothing here syncs a file, and no other node is asked while all digests agree: a
//! full queue here delays heartbeats. The node stops if it cannot apply an entry (unknown schema, broken invariant,
//! failed write), or if its ledger differs from that of the others. Otherwise the replicas would diverge.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, Operation};
use campanile_core::model::event::{Event, EventRow, LedgerDigest};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_storage::codec::CodecError;
use campanile_storage::ledger::Ledger;
use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, Raft};
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::fatal::Fatal;
use crate::ledger_check::LedgerChecker;
use crate::local::Local;
use crate::runtime::run_blocking_if;
use crate::snapshot::{self, ReceivedSnapshot, SnapshotBuilder, SnapshotData, SnapshotHeader, SnapshotStore};
use crate::snapshot_trigger::SnapshotTrigger;
use crate::state_hash::StateHasher;
use crate::steps::{Stage, StepTimes};
use crate::types::{
    ApplyResult, Entry, LogId, Membership, Payload, Proposal, RaftSnapshotMeta, StoredMembership, TypeConfig,
};
use crate::versioned;
use crate::view::AppliedState;

/// openraft with this state machine.
pub type Node = Raft<TypeConfig, StateMachine>;

/// The state machine that openraft drives.
pub struct StateMachine {
    machine: Machine,
    last: Option<LogId>,
    membership: StoredMembership,
    ledger: Ledger,
    snapshots: SnapshotStore,
    ledger_checker: LedgerChecker,
    view: Arc<AppliedState>,
    trigger: Arc<SnapshotTrigger>,
    fatal: Fatal,
    local: Local,
    steps: StepTimes,
    hasher: Option<Arc<StateHasher>>,
    /// The newest format version that this node reads.
    max_format: FormatVersion,
    /// Dropped last, so that a shutdown can wait until the disk is released.
    open: TaskTrackerToken,
}

/// An entry with more rows than this takes milliseconds to write.
const MANY_ROWS: usize = 1_000;

/// The results of a batch until they are published.
struct Batch {
    rows: Vec<(u64, Vec<Vec<u8>>)>,
    replies: Vec<(ApplyResponder<TypeConfig>, ApplyResult)>,
}

impl StateMachine {
    /// Continues from the machine of the snapshot with this `header`. `open` lives as long as the state machine and any
    /// snapshot that is being made of it.
    #[expect(
        clippy::too_many_arguments,
        reason = "each belongs to another module, and a struct of them would be built only once"
    )]
    pub fn new(
        machine: Machine,
        header: SnapshotHeader,
        ledger: Ledger,
        snapshots: SnapshotStore,
        ledger_checker: LedgerChecker,
        view: Arc<AppliedState>,
        trigger: Arc<SnapshotTrigger>,
        fatal: Fatal,
        open: TaskTrackerToken,
    ) -> Self {
        let SnapshotHeader { last, membership, .. } = header;
        let mut state_machine = Self {
            machine,
            last,
            membership,
            ledger,
            snapshots,
            ledger_checker,
            view,
            trigger,
            fatal,
            local: Local::default(),
            steps: StepTimes::default(),
            hasher: None,
            max_format: FormatVersion::NEWEST,
            open,
        };
        state_machine.retain();
        state_machine
    }

    /// Sets the clock and the id of the node, for the mutants of the simulation.
    pub(crate) fn with_local(self, local: Local) -> Self {
        Self { local, ..self }
    }

    /// Records in `steps` when entries are applied.
    pub(crate) fn with_steps(self, steps: StepTimes) -> Self {
        Self { steps, ..self }
    }

    /// Lets `hasher` see the state after each command.
    pub(crate) fn with_hasher(self, hasher: Arc<StateHasher>) -> Self {
        Self { hasher: Some(hasher), ..self }
    }

    /// Rejects everything of a newer format version than this.
    #[must_use]
    pub fn with_max_format(self, max_format: FormatVersion) -> Self {
        Self { max_format, ..self }
    }

    fn header(&self) -> SnapshotHeader {
        SnapshotHeader { last: self.last, membership: self.membership.clone(), ledger: self.ledger.head() }
    }

    async fn apply_all<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Batch { rows: Vec::new(), replies: Vec::new() };
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            self.check_follows(&entry)?;
            let command = command_of(&entry, self.machine.format_level(), self.max_format)?;
            if let Some(end) = command.as_ref().and_then(stated_by) {
                self.write(&mut batch)?;
                self.compare(end).await?;
            }
            // A set of 10,000 schedules takes about 200 ms.
            let is_long = matches!(&command, Some(Command { body: Operation::ApplyStaged(_), .. }));
            let (result, rows) = run_blocking_if(is_long, || self.apply_one(&entry, command.as_ref()))?;
            if !rows.is_empty() {
                batch.rows.push((entry.log_id.index, rows));
            }
            batch.replies.extend(responder.map(|responder| (responder, result)));
        }
        let is_long = batch.rows.iter().any(|(_, rows)| rows.len() > MANY_ROWS);
        run_blocking_if(is_long, || self.finish(batch))
    }

    /// Fails unless this is the next entry. The machine itself accepts a gap, because a restore makes one on purpose. That
    /// gap is inside the first snapshot of the new cluster, and never in its log.
    fn check_follows(&self, entry: &Entry) -> Result<(), io::Error> {
        let expected = self.last.map_or(0, |last| last.index + 1);
        if entry.log_id.index != expected {
            return Err(io::Error::other(format!("got entry {} instead of {expected}", entry.log_id.index)));
        }
        Ok(())
    }

    /// Appends the rows so far to the ledger.
    fn write(&mut self, batch: &mut Batch) -> Result<(), io::Error> {
        let rows = std::mem::take(&mut batch.rows);
        let rows = rows.iter().map(|(index, rows)| (*index, rows.as_slice()));
        self.ledger.append_entries(rows).map_err(io::Error::other).map(|_| ())
    }

    /// Compares the ledger with that of the leader. This runs before the entry is applied, because a node that differs
    /// must not apply it.
    async fn compare(&self, stated: LedgerDigest) -> Result<(), io::Error> {
        let head = self.ledger.head();
        if crate::ledger_check::digest_of(head) == Some(stated) {
            return Ok(());
        }
        let (agreed, members) = (self.machine.keeping().last_digest, self.membership.membership());
        self.ledger_checker.compare(stated, agreed, members).await.map_err(io::Error::other)
    }

    /// Writes the rows, then publishes the machine, then sends the replies. So a caller with a reply also sees its
    /// effects.
    fn finish(&mut self, mut batch: Batch) -> Result<(), io::Error> {
        self.write(&mut batch)?;
        self.retain();
        self.view.publish(self.machine.clone());
        batch.replies.into_iter().for_each(|(responder, result)| responder.send(result));
        self.steps.reach(Stage::Applied, self.machine.applied().0);
        Ok(())
    }

    /// Hides the rows that retention has dropped, on every node at the same entry. Keeps the files that a restart
    /// needs: those after the newest snapshot on disk.
    fn retain(&mut self) {
        let floor = self.machine.keeping().first_index.0;
        if floor > 0 {
            self.ledger.hide_prefix(floor);
            self.ledger.drop_prefix(floor.min(self.snapshots.newest_index()));
        }
    }

    fn apply_one(
        &mut self,
        entry: &Entry,
        command: Option<&Command>,
    ) -> Result<(ApplyResult, Vec<Vec<u8>>), io::Error> {
        // The entry that raises the format version is itself written at the old version.
        let (index, level) = (LogIndex(entry.log_id.index), self.machine.format_level());
        let (result, rows) = match (&entry.payload, command) {
            (Payload::Membership(membership), _) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                (ApplyResult::Nothing, self.members(index, membership))
            }
            (Payload::Normal(proposal), Some(command)) => self.decide(index, proposal, command)?,
            (Payload::Normal(_) | Payload::Blank, _) => {
                self.skip_entry(index);
                (ApplyResult::Nothing, Vec::new())
            }
        };
        self.last = Some(entry.log_id);
        let rows = rows
            .iter()
            .map(|row| versioned::encode_row(level, row))
            .collect::<Result<_, CodecError>>()
            .map_err(io::Error::other)?;
        Ok((result, rows))
    }

    fn decide(
        &mut self,
        index: LogIndex,
        proposal: &Proposal,
        command: &Command,
    ) -> Result<(ApplyResult, Vec<EventRow>), io::Error> {
        self.trigger.count(proposal.bytes().len());
        let before = self.machine.clock();
        let (local, machine) = (&self.local, &mut self.machine);
        // A panic here means that an invariant of the machine is broken. openraft would lose its worker and never
        // report it.
        let (reply, rows) = catch_unwind(AssertUnwindSafe(|| local.apply(machine, index, command)))
            .map_err(|_| io::Error::other(format!("an invariant of the machine broke at entry {index}")))?;
        if let Some(hasher) = &self.hasher {
            hasher.observe(before, &self.machine);
        }
        Ok((ApplyResult::Reply(reply), rows))
    }

    /// Returns the row for a membership change. The machine does not know its replicas, so the row is made here, only
    /// from the entry and the log's time.
    fn members(&mut self, index: LogIndex, membership: &Membership) -> Vec<EventRow> {
        if !self.skip_entry(index) {
            return Vec::new();
        }
        let voters = membership.voter_ids().map(NodeId).collect();
        let learners = membership.non_write_voter_ids().map(NodeId).collect();
        vec![EventRow { at: self.machine.clock(), event: Event::MembersChanged { voters, learners } }]
    }

    /// Advances the machine past an entry without a command. openraft's very first entry, the first membership, has the
    /// index 0, which means "before everything" to the machine. Returns false for that entry.
    fn skip_entry(&mut self, index: LogIndex) -> bool {
        self.trigger.count(0);
        let is_later = index > LogIndex(0);
        if is_later {
            self.machine.pass(index);
        }
        is_later
    }

    async fn install(&mut self, meta: &RaftSnapshotMeta, data: SnapshotData) -> Result<(), io::Error> {
        let snapshots = self.snapshots.clone();
        let saved = TypeConfig::spawn_blocking(move || {
            let ReceivedSnapshot { header, machine, file, staged, install_lock, .. } =
                data.into_incoming(&snapshots)?;
            snapshots.persist(&header, file).map_err(io::Error::other)?;
            Ok::<_, io::Error>((header, machine, staged, install_lock))
        });
        let (header, machine, staged, install_lock) = saved.await??;
        versioned::check_readable_by(self.max_format, machine.format_level()).map_err(io::Error::other)?;
        assert_eq!(header.meta(), *meta, "the snapshot is not the one that was announced");
        self.ledger.adopt(staged).map_err(io::Error::other)?;
        // The staged files are in place, so the next snapshot may arrive.
        drop(install_lock);
        self.machine = machine.with_capacities(*self.machine.capacities());
        self.last = header.last;
        self.membership = header.membership;
        self.retain();
        self.trigger.restart();
        self.view.publish(self.machine.clone());
        Ok(())
    }
}

/// Returns the command of an entry, in a log that allows the format version `allowed`. Rejects a command that this
/// version cannot follow before it is decoded, and one that raises the format version above `max_format`.
fn command_of(
    entry: &Entry,
    allowed: FormatVersion,
    max_format: FormatVersion,
) -> Result<Option<Command>, io::Error> {
    let Payload::Normal(proposal) = &entry.payload else { return Ok(None) };
    let level = proposal.format_version().map_err(io::Error::other)?;
    versioned::check_allowed(level, allowed).map_err(io::Error::other)?;
    let command = proposal.command().map_err(io::Error::other)?;
    if let Operation::SetFormatVersion(next) = command.body {
        versioned::check_readable_by(max_format, next).map_err(io::Error::other)?;
    }
    Ok(Some(command))
}

/// Returns the digest of the leader's ledger, if the command has one.
fn stated_by(command: &Command) -> Option<LedgerDigest> {
    match &command.body {
        Operation::LeaderEpoch(epoch) => epoch.ledger,
        Operation::CompareLedger(end) => Some(*end),
        _ => None,
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let applied = self.apply_all(entries).await;
        applied.inspect_err(|error| self.fatal.stop(format!("cannot apply the log: {error}")))
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.trigger.restart();
        SnapshotBuilder::new(self.machine.clone(), self.header(), self.snapshots.clone(), self.open.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &RaftSnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let installed = self.install(meta, data).await;
        installed.inspect_err(|error| self.fatal.stop(format!("cannot install a snapshot: {error}")))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotData>>, io::Error> {
        Ok(snapshot::current(&self.snapshots))
    }
}
