//! Describes what is wrong with the cluster itself, with the values and the remedy. The conditions are measured
//! elsewhere.
//!
//! The status shows both problems and warnings. The leader also sends alerts when the list of problems changes.

use campanile_api::cluster::{ClusterProblem, Node};
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::capacity::SharedFill;
use campanile_raft::consistency::ConsistencyReport;

use super::{ClusterSurvey, summary};
use crate::cluster::handle::ClusterStatus;
use crate::disk::guard::DiskGuard;
use crate::fitness::{Cause, Fitness};

/// The fill of a shared table that causes a warning, in percent.
const NEARLY_FULL: usize = 90;
const DAY: Span = Span::from_secs(24 * 60 * 60);

/// Returns the problems of all nodes, the most severe first.
pub(super) fn cluster_problems(
    survey: &ClusterSurvey,
    machine: &Machine,
    fitness: &Fitness,
    now: Timestamp,
) -> Vec<ClusterProblem> {
    let ClusterSurvey { status: ClusterStatus { nodes, .. }, leadership, reports, .. } = survey;
    let stop = (!summary::is_committing(nodes, leadership)).then(|| {
        // Put the consequence first, because the subject of an alert shows only a few words.
        let (_, up, consequence) = summary::assess(nodes, leadership);
        ClusterProblem::of_cluster(ClusterProblem::JOBS_STOPPED, format!("{consequence} ({up})"))
    });
    let held = machine.held_gap_at(now).map(|_| {
        let summary = "no jobs start, because the cluster is held after a restore".into();
        ClusterProblem::of_cluster(ClusterProblem::RESTORE_HELD, summary)
            .with_detail("see `campanile cluster release`")
    });
    let secrets = secrets_without_key(fitness);
    let seen = nodes.iter().filter_map(lost).chain(nodes.iter().filter_map(unfit));
    let stated = reports.values().flat_map(|report| report.problems.iter().cloned());
    // Both sides report a mismatch, and it is one problem.
    let (mismatches, stated): (Vec<_>, Vec<_>) =
        stated.partition(|it| it.kind == ClusterProblem::LEDGER_MISMATCH);
    // So are late jobs, which every node can see. The leader knows most about the cause.
    let (late, stated): (Vec<_>, Vec<_>) =
        stated.into_iter().partition(|it| it.kind == ClusterProblem::JOBS_LATE);
    let mut of_leader =
        reports.values().filter(|report| report.lead.is_some()).flat_map(|report| &report.problems);
    let late = of_leader.find(|it| it.kind == ClusterProblem::JOBS_LATE).or(late.first()).cloned();
    stop.into_iter()
        .chain(mismatches.into_iter().take(1))
        .chain(held)
        .chain(seen)
        .chain(secrets)
        .chain(late)
        .chain(stated)
        .collect()
}

/// Returns the problems that this node tells the others about.
pub(super) fn local_problems(
    status: &ClusterStatus,
    disk: &DiskGuard,
    now: Timestamp,
) -> Vec<ClusterProblem> {
    let id = status.node.0;
    let low = disk.own_free().zip(disk.limit()).filter(|(free, limit)| free < limit).map(|(free, limit)| {
        let (free, limit) = (free >> 20, limit >> 20);
        let summary = format!("the disk of node {id} has {free} MiB left, and needs {limit} MiB");
        ClusterProblem::of_node("disk_low", id, summary).with_detail("free some space")
    });
    let backup = unsound_snapshot(status);
    let mismatch = ledger_mismatches(status.node, &status.consistency).next();
    mismatch.into_iter().chain(low).chain(backup).chain(certificates(status, now)).collect()
}

/// Describes each ledger that contradicts that of the node `own`.
pub(in crate::service) fn ledger_mismatches(
    own: NodeId,
    report: &ConsistencyReport,
) -> impl Iterator<Item = ClusterProblem> {
    report.ledger_mismatches.iter().map(move |(other, mismatch)| {
        let remedy = match mismatch.is_own_confirmed {
            true => format!("a quorum confirms node {own}, so node {other} stops, and is rebuilt at its next start"),
            false => "either can be the wrong one until a third node decides, so keep all nodes running and delete no \
                      data; see /docs/reference/recovery.html#the-ledgers-of-two-nodes-differ on any node".into(),
        };
        let summary = format!("the ledgers of nodes {own} and {other} differ at log entry {}", mismatch.index);
        ClusterProblem::of_cluster(ClusterProblem::LEDGER_MISMATCH, summary).with_detail(&remedy)
    })
}

/// Warns if the state of another node differs from that of this one. Names the smaller side first.
fn state_mismatch(status: &ClusterStatus) -> Option<String> {
    let states = &status.consistency.states;
    let index = states.values().filter(|state| !state.is_equal).map(|state| state.index).min()?;
    let mut sides = [Vec::new(), vec![format!("node {}", status.node)]];
    for (node, state) in states.iter().filter(|(_, state)| state.index >= index) {
        sides[usize::from(state.is_equal)].push(format!("node {node}"));
    }
    sides.sort_by_key(Vec::len);
    let [fewer, more] = sides.map(|nodes| nodes.join(" and "));
    Some(format!(
        "the state of {fewer} differs from that of {more} at log entry {index}: \
         see /docs/reference/recovery.html#the-states-of-two-nodes-differ on any node"
    ))
}

fn lost(node: &Node) -> Option<ClusterProblem> {
    let why = node.problem.as_ref().map_or("it does not respond", |problem| &problem.detail);
    let summary = format!("node {} ({}) is not up", node.id, node.peer_address);
    (!node.is_up())
        .then(|| ClusterProblem::of_node(ClusterProblem::NODE_LOST, node.id, summary).with_detail(why))
}

fn unfit(node: &Node) -> Option<ClusterProblem> {
    let why = &node.unfit.as_ref().filter(|_| node.is_up())?.detail;
    Some(
        ClusterProblem::of_node("node_unfit", node.id, format!("node {} is not ready", node.id))
            .with_detail(why),
    )
}

/// Returns the warnings from the view of this node, apart from those about fitness and certificates. `now` is its
/// clock.
pub(super) fn status_warnings(status: &ClusterStatus, now: Timestamp) -> Vec<String> {
    let mut warnings = different_clocks(status);
    warnings.extend(status.address_change.clone());
    warnings.extend(status.nodes.iter().filter_map(wrong_data));
    warnings.extend(unsound_snapshot(status).map(|problem| problem.detail));
    warnings.extend(state_mismatch(status));
    warnings.extend(too_far(status));
    warnings.extend(mixed_tz(status));
    warnings.extend(old_tz(status, now));
    warnings
}

/// Warns about shared tables in which a namespace is close to its quota.
pub(super) fn full_tables(fills: Vec<SharedFill>) -> impl Iterator<Item = String> {
    fills.into_iter().filter(|fill| fill.percent >= NEARLY_FULL).filter_map(|fill| {
        let ((holder, held), table, len) = (fill.largest?, fill.table.replace('_', " "), fill.len);
        let holder =
            if holder.is_empty() { "no namespace".into() } else { format!("the namespace {holder}") };
        let remedy = match fill.table {
            "dead_letters" => "run them again or discard them, or the oldest are dropped",
            "notices" => "check its silences and recipients, or its further messages are late",
            "permanent_workers" => "forget some, or the absence of further ones is not noticed",
            // Nobody can remove their entries, so every cluster fills them in time.
            "applications" | "lost" | "unreported" => return None,
            _ => "remove some, or new ones are refused",
        };
        Some(format!(
            "the table of {table} is {} % full, and {held} of its {len} entries belong to {holder}: {remedy}",
            fill.percent
        ))
    })
}

pub(in crate::service) fn secrets_without_key(fitness: &Fitness) -> Option<ClusterProblem> {
    let count = Some(fitness.secrets_without_key()).filter(|count| *count > 0)?;
    let summary = format!("no running node has the key of {count} secrets, so their jobs fail");
    let remedy = "add it to secrets.key_file on all nodes and restart them, or set these secrets again";
    Some(ClusterProblem::of_cluster("secrets_key", summary).with_detail(remedy))
}

fn unsound_snapshot(status: &ClusterStatus) -> Option<ClusterProblem> {
    let (node, why) = (status.node.0, status.unsound_snapshot.as_ref()?);
    let summary = format!("a new snapshot of node {node} could not be loaded ({why})");
    let remedy = "jobs run, but the log grows and backups fail; report this bug";
    Some(ClusterProblem::of_node("backup", node, summary).with_detail(remedy))
}

/// Warns of clocks that differ from this one, although no majority shows which of the two is wrong.
fn different_clocks(status: &ClusterStatus) -> Vec<String> {
    let is_wrong = |node: &Node| node.unfit.as_ref().is_some_and(|unfit| unfit.kind == Cause::Clock.as_str());
    if status.nodes.iter().any(|node| node.id == status.node.0 && is_wrong(node)) {
        return Vec::new();
    }
    let others = status.nodes.iter().filter(|node| !is_wrong(node));
    others.filter_map(|node| clock_offset_warning(node, status.max_clock_ahead)).collect()
}

fn clock_offset_warning(node: &Node, max: Span) -> Option<String> {
    let offset = node.clock_offset_ms.filter(|offset| millis(*offset) > max)?;
    let side = if offset > 0 { "ahead of" } else { "behind" };
    let (id, offset) = (node.id, millis(offset));
    Some(format!("the clock of node {id} is {offset} {side} the clock of this node; check NTP on both"))
}

fn wrong_data(node: &Node) -> Option<String> {
    let problem = node.problem.as_ref().filter(|_| node.lacks_its_data())?;
    let remedy = match node.is("foreign") {
        true => {
            "check its address; then start the node that has the wrong data directory with its own, or an empty one"
        }
        false => "it joins under a new id while a majority of the others runs",
    };
    Some(format!("node {} ({}) does not count: {}; {remedy}", node.id, node.peer_address, problem.detail))
}

/// Warns if the farthest node is too far for the timeouts.
fn too_far(status: &ClusterStatus) -> Option<String> {
    let (round_trip, node) =
        status.nodes.iter().filter_map(|node| Some((node.round_trip_ms?, node.id))).max()?;
    (u128::from(round_trip) > status.max_round_trip?.as_millis()).then(|| {
        format!(
            "the round trip to node {node} is {round_trip} ms, so the leader may change often: remove the timeouts from \
             [raft], which then follow up to 400 ms, or set raft.election_max to at least \"{}\"",
            Span::from_millis(4 * round_trip)
        )
    })
}

fn mixed_tz(status: &ClusterStatus) -> Option<String> {
    let versions = status.tz_versions();
    (versions.len() > 1).then(|| {
        let each = status.nodes.iter().filter_map(|node| Some(format!("node {}: {}", node.id, node.tzdb_version.as_ref()?)));
        let each: Vec<String> = each.collect();
        format!(
            "the nodes have different tz data ({}): scheduled times may change when another node leads; install the same \
             release on all nodes, and the same data in tzdata_dir",
            each.join(", ")
        )
    })
}

/// Warns if even the newest tz data is from before last year. There is a new version every few months.
fn old_tz(status: &ClusterStatus, now: Timestamp) -> Option<String> {
    let newest = status.tz_versions().into_iter().max()?;
    let year = |text: &str| text.get(..4)?.parse::<u32>().ok();
    (year(&newest)? + 1 < year(&Rfc3339(now).to_string())?).then(|| {
        format!("the tz data is of version {newest}, so local times can be wrong; upgrade the nodes, or set tzdata_dir")
    })
}

/// Warns about the certificates of this node whose renewal is overdue.
fn certificates(status: &ClusterStatus, now: Timestamp) -> Vec<ClusterProblem> {
    let expiry = |at: Option<Timestamp>, renew_by: Option<Timestamp>| {
        let at = at.filter(|_| renew_by.is_some_and(|by| by <= now))?;
        let days = at.since(now).as_millis() / DAY.as_millis();
        let date = Rfc3339(at).to_string().chars().take("2027-01-04".len()).collect::<String>();
        Some(match days {
            _ if at <= now => format!("expired on {date}"),
            0 => "expires within a day".to_owned(),
            1 => format!("expires in 1 day ({date})"),
            _ => format!("expires in {days} days ({date})"),
        })
    };
    let (id, node) = (status.node.0, status.nodes.iter().find(|node| node.id == status.node.0));
    let own = node.and_then(|node| node.certificate_expires_at).map(|at| at.0);
    let peer = expiry(own, status.renew_certificate_by).map(|when| {
        if status.expires_with_ca {
            return ClusterProblem::of_node("certificate", id, format!("the CA of the certificate of node {id} {when}"))
                .with_detail("make a new CA with `campanile cert init`, add it to tls.ca_file on all nodes and clients, and then renew the certificates");
        }
        let host = node.and_then(|node| node.peer_address.rsplit_once(':')).map_or("HOST", |(host, _)| host);
        let remedy = format!("make a new one with `campanile cert node {host} --force`, and copy it to the node; no restart is needed");
        ClusterProblem::of_node("certificate", id, format!("the certificate of node {id} {when}")).with_detail(&remedy)
    });
    // The API often has the same certificate as the peer port.
    let api = status.api_certificate_expires_at.filter(|at| own != Some(*at));
    let api = expiry(api, status.renew_api_certificate_by).map(|when| {
        ClusterProblem::of_node(
            "api_certificate",
            id,
            format!("the certificate of the API of node {id} {when}"),
        )
        .with_detail("replace its files; no restart is needed")
    });
    peer.into_iter().chain(api).collect()
}

fn millis(offset: i64) -> Span {
    Span::from_millis(offset.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use campanile_api::cluster::UnfitNode;
    use campanile_core::primitives::id::LogIndex;

    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_000_000);

    fn status(nodes: &[(i64, &str)]) -> ClusterStatus {
        let node = |(id, (offset, tz)): (u64, &(i64, &str))| Node {
            id,
            role: "follower".into(),
            clock_offset_ms: Some(*offset),
            tzdb_version: Some((*tz).to_owned()),
            ..Node::default()
        };
        ClusterStatus {
            name: "test".into(),
            node: NodeId(1),
            leader: None,
            term: 1,
            last_log: LogIndex(1),
            nodes: (1..).zip(nodes).map(node).collect(),
            max_clock_ahead: Span::from_secs(1),
            ..ClusterStatus::default()
        }
    }

    fn starts(status: &ClusterStatus) -> Vec<String> {
        status_warnings(status, NOW).into_iter().map(|text| text.chars().take(52).collect()).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_warnings() {
        assert_eq!(starts(&status(&[(0, "2026a"), (-1_000, "2026a"), (1_000, "2026a")])), [""; 0]);
    }

    #[test]
    fn a_table_that_is_nearly_full_names_its_largest_holder() {
        let fill = |percent| SharedFill {
            table: "calendars",
            len: 950,
            largest: Some(("shop".into(), 850)),
            percent,
            dropped: 0,
        };
        assert_eq!(
            full_tables(vec![fill(89), fill(90)]).collect::<Vec<_>>(),
            [
                "the table of calendars is 90 % full, and 850 of its 950 entries belong to the namespace shop: remove some, or \
              new ones are refused"
            ]
        );
    }

    #[test]
    fn certificates_whose_renewal_is_overdue_cause_warnings() {
        let in_days = |days: i64| Timestamp::from_millis(NOW.as_millis() + days * 86_400_000 + 5_000);
        let details = |status: &ClusterStatus| -> Vec<String> {
            certificates(status, NOW).into_iter().map(|problem| problem.detail).collect()
        };
        let mut status = status(&[(0, "2026a")]);
        (status.nodes[0].peer_address, status.renew_certificate_by) =
            ("node1.example:7701".into(), Some(NOW));
        for (days, when) in [
            (12, "expires in 12 days (1970-01-13)"),
            (1, "expires in 1 day (1970-01-02)"),
            (-3, "expired on 1969-12-29"),
        ] {
            status.nodes[0].certificate_expires_at = Some(Rfc3339(in_days(days)));
            let remedy = "make a new one with `campanile cert node node1.example --force`, and copy it to the node; no \
                          restart is needed";
            assert_eq!(details(&status), [format!("the certificate of node 1 {when}: {remedy}")]);
        }
        (status.nodes[0].certificate_expires_at, status.renew_certificate_by) =
            (Some(Rfc3339(in_days(12))), Some(in_days(1)));
        (status.api_certificate_expires_at, status.renew_api_certificate_by) = (Some(in_days(0)), Some(NOW));
        assert_eq!(
            details(&status),
            [
                "the certificate of the API of node 1 expires within a day: replace its files; no restart is needed"
            ]
        );
    }

    /// Nodes with different time-zone data cannot disagree, because only the leader uses its data. So that is
    /// only a warning.
    #[test]
    fn each_warning_is_one_sentence() {
        let mut mixed = status(&[(0, "2026a"), (86_400_000, "2025b"), (-1_001, "2026a")]);
        assert_eq!(
            starts(&mixed),
            [
                "the clock of node 2 is 1d ahead of the clock of this",
                "the clock of node 3 is 1s1ms behind the clock of thi",
                "the nodes have different tz data (node 1: 2026a, nod",
            ]
        );
        for (wrong, left) in [(1, 2), (0, 1)] {
            mixed.nodes[wrong].unfit = Some(UnfitNode::new("clock", ""));
            assert_eq!(starts(&mixed).len(), left, "a clock that is known to be wrong has its own warning");
        }
    }
}
