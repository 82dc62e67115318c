//! Raft consensus for Campanile: replicates commands and applies them to the state machine of `campanile-core`.
//!
//! ```text
//!   node         Proposer::propose ─> openraft ─> log (storage) ──┐        peers ══ transport ══ openraft
//!   node  <── AppliedState ── StateMachine: Command ─> core's Machine ─> rows ─> ledger (storage)
//! ```
//! Only this crate uses openraft, and openraft types are never written to disk or sent to peers. The crate does not
//! depend on schedules. It reads the wall clock only through a function of the node. It never repeats a request that
//! may have taken effect.
//!
//! The node needs only [`Options`], [`Consensus`] and [`Proposer`]. Start there.

mod catch_up;
mod compaction;
pub mod consensus;
pub mod consistency;
pub mod encoding;
pub mod fatal;
pub mod identity;
pub mod leader_contact;
pub mod leadership;
pub mod ledger_check;
mod limits;
mod local;
pub mod log;
pub mod peer_service;
pub mod progress;
pub mod proposer;
pub mod quarantine;
pub mod restore;
pub mod runtime;
pub mod settings;
pub mod snapshot;
pub mod snapshot_trigger;
pub mod startup;
pub mod state_hash;
pub mod state_machine;
mod steps;
pub mod stores;
pub mod timestamp_limit;
pub mod tls;
pub mod transport;
pub mod types;
pub mod versioned;
pub mod view;
pub mod watchdog;
mod write_timer;

pub use catch_up::AwaitedSnapshot;
pub use consensus::status::{ClusterStatus, LogStatus, Member};
pub use consensus::{Consensus, ForwardError, MembershipError, ReadError, SnapshotUnavailable};
pub use limits::Limits;
pub use peer_service::ForwardHandler;
pub use progress::Progress;
pub use proposer::{COMMAND_LIMIT, PendingProposal, ProposeError, Proposer};
pub use settings::{LogOpener, LogStarter, Options, WaitListener, WatchdogLimits};
pub use snapshot::{CopyError, LocalSnapshot};
pub use startup::{REMOVED, StartError};
pub use steps::Step;
pub use timestamp_limit::TimestampLimit;
pub use transport::handshake::ClusterSecret;
pub use transport::peer_info::{Absence, PeerClock, TransferProgress, WallClock};
pub use types::Peer;
