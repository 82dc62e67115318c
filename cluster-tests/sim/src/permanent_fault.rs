//! A fault that remains when all others have ended: a dead node or a broken link. A quorum remains, so the cluster must
//! keep working.

use std::fmt;
use std::str::FromStr;

use campanile_core::primitives::id::NodeId;
use campanile_testkit::seed::Rng;

use super::fault::{Fault, FaultKind, Target};
use super::nemesis::Nemesis;
use super::node::SimNode;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PermanentFault {
    /// This node is dead.
    Dead(usize),
    /// No packet gets from the first node to the second.
    OneWay(usize, usize),
    /// No packet gets from one of these nodes to the other.
    Link(usize, usize),
}

impl PermanentFault {
    /// How its line in a fault schedule begins.
    pub const BEGINS: &'static str = "for good,";

    /// Draws the permanent fault of a run. Two of five runs have one, if its kind is enabled.
    pub fn drawn(rng: &mut Rng, founders: usize, kinds: &[FaultKind]) -> Option<Self> {
        let founders = founders as u64;
        let from = rng.below(founders);
        let to = ((from + 1 + rng.below(founders - 1)) % founders) as usize;
        let from = from as usize;
        let drawn = match rng.below(10) {
            0..2 => (Self::Dead(from), FaultKind::Kill),
            2 => (Self::OneWay(from, to), FaultKind::LinkOneWay),
            3 => (Self::Link(from, to), FaultKind::Link),
            _ => return None,
        };
        kinds.contains(&drawn.1).then_some(drawn.0)
    }

    /// Returns it as a fault that begins at this moment, and never ends.
    pub(super) const fn as_fault(self, at: u64) -> Fault {
        let (kind, node) = match self {
            Self::Dead(node) => (FaultKind::Kill, node),
            Self::OneWay(node, _) => (FaultKind::LinkOneWay, node),
            Self::Link(node, _) => (FaultKind::Link, node),
        };
        Fault { at, lasts: u64::MAX - at, kind, target: Target::Node(node) }
    }

    /// Returns its name in tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dead(_) => "permanent node failure",
            Self::OneWay(..) => "permanent one-way link failure",
            Self::Link(..) => "permanent link failure",
        }
    }

    /// Injects the fault, unless the current members would lose their quorum. Returns whether it was injected.
    pub fn inject(self, nemesis: &Nemesis) -> bool {
        if !self.leaves_quorum(nemesis) {
            return false;
        }
        nemesis.trace.note("for good", &[], || format!("{self:?}"));
        nemesis.trace.reach(self.name());
        let cut = super::network::LinkConditions { cut: true, ..super::network::LinkConditions::default() };
        let address = |number: usize| nemesis.sim_nodes[number].address();
        match self {
            Self::Dead(number) => nemesis.sim_nodes[number].give_up(),
            Self::OneWay(from, to) => nemesis.net.set(address(from), address(to), cut),
            Self::Link(from, to) => {
                nemesis.net.set(address(from), address(to), cut);
                nemesis.net.set(address(to), address(from), cut);
            }
        }
        true
    }

    /// Returns whether a majority of voters works without this node, or without one end of the link.
    fn leaves_quorum(self, nemesis: &Nemesis) -> bool {
        let Some(leader) = nemesis.leader().and_then(|leader| leader.running()) else { return false };
        let members = leader.consensus.status().members;
        let voters: Vec<NodeId> =
            members.iter().filter(|member| member.voter).map(|member| member.node).collect();
        let (Self::Dead(lost) | Self::OneWay(lost, _) | Self::Link(lost, _)) = self;
        let serves = |sim_node: &&SimNode| {
            let running = sim_node.running().filter(|_| !sim_node.is_frozen() && sim_node.number() != lost);
            running.is_some_and(|running| voters.contains(&running.consensus.node()))
        };
        2 * nemesis.sim_nodes.iter().filter(serves).count() > voters.len()
    }
}

/// Formats a line of a fault schedule: the name and the nodes.
impl fmt::Display for PermanentFault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", Self::BEGINS, self.name())?;
        match self {
            Self::Dead(number) => write!(out, ", {number}"),
            Self::OneWay(from, to) | Self::Link(from, to) => write!(out, ", {from}, {to}"),
        }
    }
}

impl FromStr for PermanentFault {
    type Err = String;

    /// Parses the text after [`PermanentFault::BEGINS`].
    fn from_str(text: &str) -> Result<Self, String> {
        let (name, numbers) = text.trim().split_once(',').unwrap_or((text, ""));
        let numbers: Vec<usize> =
            numbers.split(',').filter_map(|number| number.trim().parse().ok()).collect();
        let known = match numbers[..] {
            [number] => vec![Self::Dead(number)],
            [from, to] => vec![Self::OneWay(from, to), Self::Link(from, to)],
            _ => Vec::new(),
        };
        let named = known.into_iter().find(|permanent| permanent.name() == name);
        named.ok_or_else(|| {
            format!("{text:?} breaks nothing: write \"{} {}\"", Self::BEGINS, "link cut for good, 0, 1")
        })
    }
}
