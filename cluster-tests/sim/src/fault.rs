//! The kinds of faults that a run can inject.

use std::fmt;
use std::str::FromStr;

/// A fault with a start and an end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Start, in milliseconds since the start of the run.
    pub at: u64,
    /// Duration in milliseconds. A killed process is started again after it.
    pub lasts: u64,
    pub kind: FaultKind,
    /// The target. `Leader` is resolved when the fault starts.
    pub target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The current leader. If there is none, the fault is skipped.
    Leader,
    /// The node with this number.
    Node(usize),
}

macro_rules! kinds {
    ($($(#[doc = $doc:literal])+ $kind:ident $name:literal,)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultKind { $($(#[doc = $doc])+ $kind,)+ }

        impl FaultKind {
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            /// Returns the name, as in tables and in `FAULTS=`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)+ }
            }

            /// Parses a comma-separated list of names. Fails with the first unknown name.
            pub fn named(list: &str) -> Result<Vec<Self>, String> {
                let named = |name: &str| Self::from_name(name).ok_or_else(|| name.to_owned());
                list.split(',').map(str::trim).map(named).collect()
            }

            /// Returns the kind with this name.
            fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|kind| kind.name() == name)
            }
        }
    };
}

kinds! {
    /// A process is killed and started again.
    Kill "kill",
    /// A node loses power; unsynced data may be lost.
    PowerCut "power cut",
    /// All processes are killed at once.
    KillAll "kill all nodes",
    /// All nodes lose power at once.
    PowerCutAll "power cut of all nodes",
    /// A node is replaced by one with an empty disk.
    Replace "replace with empty disk",
    /// A follower starts from a copy of its disk that is some seconds old.
    OldCopy "old copy of a disk",
    /// A founder runs with its disk from an earlier cluster with the same name and addresses, then with its own again.
    ForeignDisk "disk of another cluster",
    /// A process is stopped for longer than any leadership lease.
    Pause "pause past lease",
    /// A node can neither send nor receive.
    Isolate "isolate node",
    /// A node cannot send.
    OutboundPartition "outbound partition",
    /// A node cannot receive.
    InboundPartition "inbound partition",
    /// One link fails in both directions.
    Link "link partition",
    /// One link fails in one direction.
    LinkOneWay "one-way link partition",
    /// A node is disconnected and reconnected many times.
    Flapping "flapping isolation",
    /// The nodes are split into two groups that cannot communicate.
    Split "network partition",
    /// Two groups can communicate only through one node.
    Bridge "bridge partition",
    /// Each node can receive only from its neighbor.
    Ring "ring partition",
    /// Packets are lost on all links.
    Lossy "packet loss",
    /// Packets are duplicated and reordered on all links.
    Duplication "packet duplication and reordering",
    /// All links are slow.
    SlowNetwork "slow network",
    /// All links have a round trip of 200 ms.
    LongDelays "long delays",
    /// A clock is set ahead, within the allowed limit or beyond it.
    ClockAhead "clock ahead",
    /// A clock is set back.
    ClockBack "clock back",
    /// A clock runs too fast or too slow.
    ClockDrift "clock drift",
    /// A clock is a year ahead for some seconds.
    ClockLeap "clock a year ahead",
    /// Most clocks are a year ahead for some seconds.
    ClockLeapMost "most clocks a year ahead",
    /// All clocks are a year ahead for some seconds.
    ClockLeapAll "all clocks a year ahead",
    /// Each sync of a disk takes 20 to 250 ms.
    DiskSlow "slow disk",
    /// Each sync takes the same 0.5 to 8 seconds, or 25, on all nodes or on all but one.
    DisksSlow "slow disks",
    /// A disk hangs for 4 seconds, again and again.
    DiskStalls "stalling disk",
    /// No disk operation ends.
    DiskHang "hanging disk",
    /// Writes to the log fail because the disk is full.
    DiskFull "full disk",
    /// Clients open more connections than a node allows, and send nothing.
    SilentConnections "silent connections",
    /// The leadership is transferred.
    Transfer "leader transfer",
    /// A node creates a snapshot.
    Snapshot "snapshot",
    /// A node is shut down and started again.
    Restart "graceful restart",
    /// A node joins the cluster.
    Join "add node",
    /// A node is removed from the cluster.
    Leave "remove node",
    /// The leader is killed during a membership change.
    KillDuringMembershipChange "kill leader during membership change",
    /// A node runs an earlier release and is upgraded later. It lacks a time zone and the newer format versions.
    OlderVersion "older version",
}

impl FaultKind {
    /// Returns how often this kind is drawn, relative to the others.
    pub(super) const fn weight(self) -> u64 {
        match self {
            Self::Kill | Self::Transfer | Self::Pause => 8,
            Self::PowerCut | Self::Isolate => 6,
            Self::KillAll | Self::PowerCutAll | Self::Replace | Self::OldCopy | Self::ForeignDisk => 2,
            Self::Join | Self::Leave | Self::KillDuringMembershipChange | Self::OlderVersion => 2,
            Self::DisksSlow | Self::DiskStalls => 2,
            _ => 4,
        }
    }

    /// Returns the maximum duration in milliseconds.
    pub(super) const fn longest(self) -> u64 {
        match self {
            Self::Kill | Self::PowerCut | Self::KillAll | Self::PowerCutAll | Self::Restart => 6_000,
            Self::Replace => 3_000,
            Self::Transfer | Self::Snapshot | Self::Join | Self::Leave => 100,
            Self::DiskHang | Self::DisksSlow | Self::DiskStalls => 45_000,
            Self::ForeignDisk | Self::LongDelays => 20_000,
            Self::ClockAhead | Self::ClockBack | Self::ClockDrift => 30_000,
            Self::ClockLeap | Self::ClockLeapMost | Self::ClockLeapAll => 30_000,
            _ => 12_000,
        }
    }
}

/// Formats a line of a schedule: start in seconds, kind, target, duration in seconds.
impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, lasts, kind, target } = self;
        let target = match target {
            Target::Leader => "leader".to_owned(),
            Target::Node(number) => number.to_string(),
        };
        write!(out, "{:.3}, {}, {target}, {:.3}", *at as f64 / 1e3, kind.name(), *lasts as f64 / 1e3)
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a fault: write \"12.5, kill, leader, 0.2\"");
        let fields: Vec<&str> = text.split(',').map(str::trim).collect();
        let [at, kind, target, lasts] = fields[..] else { return Err(wrong()) };
        let millis = |text: &str| {
            let seconds = text.parse::<f64>().ok().filter(|seconds| (0.0..1e9).contains(seconds));
            seconds.map(|seconds| (seconds * 1e3).round() as u64).ok_or_else(wrong)
        };
        let target = match target {
            "leader" => Target::Leader,
            number => Target::Node(number.parse().map_err(|_| wrong())?),
        };
        let kind = FaultKind::from_name(kind).ok_or_else(wrong)?;
        Ok(Self { at: millis(at)?, lasts: millis(lasts)?, kind, target })
    }
}
