//! Tests the verdicts, and what follows from them, for whole clusters.

#![allow(clippy::unwrap_used)]

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::AwaitedSnapshot;
use serde_json::json;

use super::*;
use crate::clock::skew::{ClockSkew, ClockSkewPolicy};

const DAY: i64 = 86_400;
const POLICY: ClockSkewPolicy =
    ClockSkewPolicy { max_ahead: Span::from_secs(1), max_jump: Span::from_secs(7 * DAY as u64) };
const LOG_TIME: Timestamp = Timestamp::from_millis(1_800_000_000_000);

fn healthy_facts() -> Facts {
    let (now, log_time) = (LOG_TIME, LOG_TIME);
    Facts {
        is_caught_up: true,
        format: FormatVersion::PREVIOUS,
        lag: 0,
        snapshot: None,
        is_disk_degraded: false,
        now,
        skew: ClockSkew::default(),
        log_time,
    }
}

/// Returns the view of each running node. Each word is a voter, and each letter one of its keys. `-` has no key, `!` is
/// lost, and `?` was not heard yet. Each letter of `stored` is a secret with this key.
fn views(nodes: &str, stored: &str, facts: impl Fn(usize) -> Facts) -> Vec<Fitness> {
    let node = |(id, word): (u64, &str)| {
        let secret_keys = word.chars().filter(char::is_ascii_alphabetic).map(String::from).collect();
        let (verdict, statement) = match word {
            "!" => (Verdict::Lost, None),
            "?" => (Verdict::Unknown, None),
            _ => (Verdict::Fit, Some(Arc::new(Statement { secret_keys, ..Statement::default() }))),
        };
        NodeFitness { id: NodeId(id), is_voter: true, verdict, statement }
    };
    let mut nodes: Vec<NodeFitness> = (1..).zip(nodes.split(' ')).map(node).collect();
    let stored_keys: BTreeMap<_, _> =
        stored.chars().map(|key| (key.into(), stored.matches(key).count())).collect();
    let view = |nodes: &[NodeFitness], index: usize| {
        let mut others = nodes.to_vec();
        Fitness { own: others.remove(index), others, stored_keys: stored_keys.clone() }
    };
    let running: Vec<usize> = (0..nodes.len()).filter(|index| nodes[*index].statement.is_some()).collect();
    for index in &running {
        nodes[*index].verdict = view(&nodes, *index).evaluate(&nodes[*index], &facts(*index), POLICY);
    }
    running.into_iter().map(|index| view(&nodes, index)).collect()
}

/// Returns a letter for each running node: it is fit (`f`), unfit but works (`w`), or leaves its work to others (`u`).
fn letters(views: &[Fitness]) -> String {
    let letter = |view: &Fitness| match (view.own.unfit(), view.takes_attempts()) {
        (None, true) => 'f',
        (Some(_), true) => 'w',
        (_, false) => 'u',
    };
    views.iter().map(letter).collect()
}

/// Returns the views of voters whose clocks are ahead of the log's time by these seconds. `None` is down.
fn with_clocks(clocks: &[Option<i64>]) -> Vec<Fitness> {
    let nodes: Vec<&str> = clocks.iter().map(|clock| clock.map_or("!", |_| "-")).collect();
    views(&nodes.join(" "), "", |index| {
        let own = clocks[index].unwrap() * 1_000;
        let others = clocks.iter().enumerate().filter(|(other, _)| *other != index);
        let skew = POLICY.compare(others.map(|(_, clock)| clock.map(|seconds| seconds * 1_000 - own)));
        Facts { now: Timestamp::from_millis(LOG_TIME.as_millis() + own), skew, ..healthy_facts() }
    })
}

#[test]
fn a_node_is_unfit_until_it_votes_and_has_the_data() {
    let refused = Some(AwaitedSnapshot::Refused("no space".into()));
    for (is_voter, facts, cause, text) in [
        (false, healthy_facts(), Cause::Learner, "does not vote yet"),
        (
            true,
            Facts { is_caught_up: false, lag: 3, ..healthy_facts() },
            Cause::Behind,
            "waits for 3 entries",
        ),
        (true, Facts { is_disk_degraded: true, ..healthy_facts() }, Cause::Disk, "its disk keeps stalling"),
        (true, Facts { lag: 10_001, ..healthy_facts() }, Cause::Behind, "has not caught up"),
        (
            false,
            Facts { snapshot: refused, ..healthy_facts() },
            Cause::Learner,
            "refused its last snapshot: no space",
        ),
        (
            true,
            Facts { is_caught_up: false, log_time: Timestamp::EPOCH, ..healthy_facts() },
            Cause::Behind,
            "caught up",
        ),
    ] {
        let mut view =
            Fitness { own: NodeFitness { is_voter, ..NodeFitness::default() }, ..Fitness::default() };
        view.own.verdict = view.evaluate(&view.own, &facts, POLICY);
        let unfit = view.unfit_for_clients().unwrap();
        assert!(unfit.cause == cause && unfit.detail.contains(text), "{unfit:?}");
        assert_eq!(view.takes_attempts(), cause == Cause::Disk, "while no other node is fitter");
    }
    assert_eq!(letters(&views("-", "", |_| Facts { lag: 10_000, ..healthy_facts() })), "f");
}

#[test]
fn a_clock_is_wrong_if_it_differs_from_a_majority_or_from_the_log() {
    let (up, down) = (Some, None);
    for (clocks, expected, why) in [
        (&[up(0), up(1), up(-1)][..], "fff", "within the limit"),
        (&[up(600), up(0), up(0)], "uff", "ahead"),
        (&[up(-600), up(0), up(0)], "uff", "behind"),
        (&[up(0), up(DAY), up(DAY)], "uff", "the time of the majority applies"),
        (&[up(0), up(8 * DAY), up(8 * DAY)], "fuu", "unless the log does not accept it"),
        (&[up(0), up(60), up(120)], "ufu", "all differ"),
        (&[up(600), up(0), down], "ff", "two disagree, and nothing shows who is right"),
        (&[up(-600), up(0), down], "uf", "two disagree, and the log shows it"),
        (&[up(600), up(0)], "uf", "of two voters, the later one cannot decide"),
        (&[up(-600), up(-600), up(-600)], "www", "the log is in the future"),
        (&[up(0), up(-600), up(-600)], "uww", "the clock that brought it there is still wrong"),
        (&[up(8 * DAY), up(8 * DAY), up(8 * DAY)], "www", "the cluster was off for long"),
        (&[up(DAY)], "f", "a single node"),
        (&[up(-600)], "w", "a single node that was set back"),
    ] {
        let views = with_clocks(clocks);
        assert_eq!(letters(&views), expected, "{why}");
        assert!(views.iter().all(|view| view.unfit_for_clients().is_none()), "{why}");
    }
}

#[test]
fn a_node_needs_the_keys_that_the_cluster_uses() {
    for (nodes, stored, expected, why) in [
        ("- - -", "", "fff", "no keys"),
        ("a a z", "aa", "ffu", "another key"),
        ("a a -", "a", "ffu", "no key"),
        ("a a z", "", "ffu", "before the first secret, the key of the majority counts"),
        ("a z z", "a", "fuu", "afterwards, that of the secrets"),
        ("a z !", "a", "fu", "one node is down"),
        ("a z !", "", "ff", "two disagree, and nothing shows who is right"),
        ("a a z", "aaz", "wwu", "each lacks a key: those work that can read most"),
        ("z z z", "aa", "fff", "a restore without the key"),
        ("z z y", "aa", "ffu", "the same, and one node has a third key"),
        ("z", "aa", "f", "a single node without the key"),
        ("z ? ?", "aa", "u", "it has started, and the others may have the key"),
        ("a - -", "", "fff", "the first node has got a key"),
    ] {
        let views = views(nodes, stored, |_| healthy_facts());
        assert_eq!(letters(&views), expected, "{why}");
        assert!(
            views.iter().all(|view| view.unfit_for_clients().is_none() == view.takes_attempts()),
            "{why}"
        );
    }
    assert_eq!(views("z z z", "aaz", |_| healthy_facts())[0].secrets_without_key(), 2);
    assert_eq!(views("z z a", "aaz", |_| healthy_facts())[0].secrets_without_key(), 0);
}

#[test]
fn all_nodes_stay_fit_and_can_store_secrets_while_a_key_is_replaced() {
    for (before, after, stored) in
        [("a", "ab", "aa"), ("ab", "ba", "aa"), ("ab", "ba", "ab"), ("ba", "b", "bb")]
    {
        for restarted in 0..=3 {
            let nodes: Vec<&str> = (0..3).map(|node| if node < restarted { after } else { before }).collect();
            for stored in [stored, ""] {
                let views = views(&nodes.join(" "), stored, |_| healthy_facts());
                assert_eq!(letters(&views), "fff", "{nodes:?} with {stored:?}");
                assert!(
                    views.iter().all(|view| view.refuses_to_encrypt(Some(&view.own.keys()[0])).is_none())
                );
            }
        }
    }
}

#[test]
fn a_leader_encrypts_only_with_a_key_that_is_in_use_or_that_a_majority_has() {
    for (nodes, stored, refusal) in [
        ("z a a", "a", Some("the leader is not ready")),
        ("- a a", "", Some("the leader is not ready")),
        ("ba a a", "a", Some("not known on nodes 2, 3")),
        ("a - -", "", Some("not known on nodes 2, 3")),
        ("a z !", "", Some("not known on nodes 2, 3")),
        ("a z", "", Some("not known on node 2")),
        ("a z !", "a", None),
        ("a a !", "", None),
        ("a a z", "", None),
        ("z z z", "a", None),
        ("z", "a", None),
        ("- - -", "a", None),
    ] {
        let leader = &views(nodes, stored, |_| healthy_facts())[0];
        let found = leader.refuses_to_encrypt(leader.own.keys().first().map(String::as_str));
        assert_eq!(found.is_some(), refusal.is_some(), "{nodes} with {stored:?}: {found:?}");
        assert!(found.unwrap_or_default().contains(refusal.unwrap_or_default()), "{nodes}");
    }
}

#[test]
fn whatever_the_keys_and_clocks_some_node_works_and_keeps_the_leadership() {
    let triples = |values: usize| {
        (0..values.pow(3)).map(move |n| [n % values, n / values % values, n / values / values])
    };
    let (keys, clocks) = (["-", "a", "z", "az"], [-600, 0, 600, 8 * DAY]);
    let by_keys = ["", "a", "aaz", "y"].into_iter().flat_map(|stored| {
        triples(4).map(move |chosen| views(&chosen.map(|n| keys[n]).join(" "), stored, |_| healthy_facts()))
    });
    for views in by_keys.chain(triples(4).map(|chosen| with_clocks(&chosen.map(|n| Some(clocks[n]))))) {
        assert!(views.iter().any(Fitness::takes_attempts), "{views:?}");
        for view in &views {
            let best = view.fitter_voters().min_by_key(|node| view.order_of_succession(node.id));
            assert_eq!(best.is_none(), view.takes_attempts(), "{view:?}");
            let successor = best.map(|node| &views[node.id.0 as usize - 1]);
            assert!(successor.is_none_or(|next| next.fitter_voters().next().is_none()), "{view:?}");
        }
    }
}

#[test]
fn every_node_names_the_same_differences() {
    // Each word is the mail server and the port of a node. `-` has a release that knows neither.
    let differences = |nodes: &str| {
        let node = |(id, word): (u64, &str)| {
            let values = word
                .split_once(':')
                .map(|(host, port)| [("smtp.host", json!(host)), ("smtp.port", json!(port))]);
            let settings = SharedSettings::new(values.into_iter().flatten());
            let statement = Some(Arc::new(Statement { settings, ..Statement::default() }));
            NodeFitness { id: NodeId(id), statement, ..NodeFitness::default() }
        };
        let nodes: Vec<NodeFitness> = (1..).zip(nodes.split(' ')).map(node).collect();
        let mut seen = (0..nodes.len()).map(|index| {
            let mut others = nodes.clone();
            Fitness { own: others.remove(index), others, ..Fitness::default() }.differences()
        });
        let first = seen.next().unwrap();
        assert!(seen.all(|other| other == first));
        let texts = first.iter().map(|it| format!("{}: {}", node_names(&it.nodes), it.settings.join(" ")));
        texts.collect::<Vec<_>>().join("; ")
    };
    assert_eq!(differences("a:1 a:1 a:1"), "");
    assert_eq!(differences("a:1 - a:1"), "");
    assert_eq!(differences("a:1 b:2 a:1"), "node 2: smtp.host smtp.port");
    assert_eq!(differences("b:1 a:1 a:2"), "node 1: smtp.host; node 3: smtp.port");
    assert_eq!(differences("a:1 - b:1"), "nodes 1, 3: smtp.host");
    let keys = views("a ab a", "", |_| healthy_facts())[0].differences();
    assert_eq!(keys, [Difference { nodes: vec![NodeId(2)], settings: vec!["secrets.key_file".into()] }]);
}
