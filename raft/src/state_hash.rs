//! Hashes the state at log entries that every replica chooses alike, so that [`crate::consistency`] can compare it.
//!
//! ```text
//!   apply: a new leader, or a new period of the log's time -> keep a shallow copy
//!   in the background:                                        hash the copy -> keep the last few hashes for the peers
//! ```
//! The choice needs no command of its own, so it works at every format version.

use std::collections::VecDeque;
use std::io::{BufWriter, Write};

use campanile_core::machine::Machine;
use campanile_core::machine::snapshot::MachineSnapshot;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::CodecError;
use crc32c::Crc32cWriter;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{runtime, snapshot, versioned};

/// The number of hashes that are kept for peers that lag behind.
const KEPT: usize = 8;
/// The period grows with a larger state than this, so that the share of CPU time does not.
const BYTES_PER_PERIOD: u64 = 64 << 20;

/// The hash of the state after one log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHash {
    pub index: u64,
    pub hash: u32,
}

impl StateHash {
    /// Hashes everything that a snapshot stores. Blocking. Nodes of different releases compare the result, so it must
    /// never change for a released format version.
    ///
    /// CRC-32C is enough to find a bug, and is many times faster than a cryptographic hash.
    pub fn compute(machine: &Machine) -> Result<Self, CodecError> {
        let mut state = MachineSnapshot::from_machine(machine);
        let mut timers = 0;
        state.drain_timers(&mut |bytes| timers = crc32c::crc32c_append(timers, bytes));
        let mut out = BufWriter::new(Crc32cWriter::new_with_seed(std::io::sink(), timers));
        versioned::write_snapshot(&mut out, machine.format_level(), &state)?;
        out.flush().expect("a sink accepts everything");
        Ok(Self { index: machine.applied().0, hash: out.get_ref().crc32c() })
    }
}

/// The recent hashes of this node.
#[derive(Debug)]
pub(crate) struct StateHasher {
    period: Span,
    hashes: Mutex<HashQueue>,
}

#[derive(Debug, Default)]
struct HashQueue {
    /// The state to hash next. A later one replaces it, so a node that replays its log hashes only the last.
    pending: Option<Machine>,
    /// The newest first.
    recent: VecDeque<StateHash>,
}

impl StateHasher {
    pub(crate) fn new(period: Span) -> Self {
        Self { period, hashes: Mutex::default() }
    }

    /// Keeps the state if it is one to hash. Called after each entry; `before` is the log's time before it.
    pub(crate) fn observe(&self, before: Timestamp, machine: &Machine) {
        // A power of two, so that replicas whose sizes differ still have some entries in common.
        let factor = snapshot::estimated_bytes(machine).div_ceil(BYTES_PER_PERIOD).next_power_of_two();
        let period_of = |at: Timestamp| at.as_millis().unsigned_abs() / (self.period.as_millis() * factor);
        let has_new_leader = machine.epoch().0 == machine.applied().0;
        if has_new_leader || period_of(before) != period_of(machine.clock()) {
            self.hashes.lock().pending = Some(machine.clone());
        }
    }

    /// Hashes the state that was kept last, if there is one, on a blocking thread.
    pub(crate) async fn hash_pending(&self) {
        let Some(machine) = self.hashes.lock().pending.take() else { return };
        // A state that cannot be encoded has no hash. Its next snapshot reports that.
        if let Ok(Ok(hash)) = runtime::blocking(move || StateHash::compute(&machine)).await {
            let recent = &mut self.hashes.lock().recent;
            recent.push_front(hash);
            recent.truncate(KEPT);
        }
    }

    /// Returns the last few hashes, the newest first.
    pub(crate) fn recent(&self) -> Vec<StateHash> {
        self.hashes.lock().recent.iter().copied().collect()
    }
}
