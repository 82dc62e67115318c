//! Checks the history of a cluster: was every scheduled time decided once, and was every firing delivered?
//!
//! The input is public: the output of `campanile verify`, the ledger of every node, and the calls that the receiver
//! recorded. The checker uses no counters, status or metrics of a node. It does not know which faults were injected,
//! because the guarantees hold under all of them.
//!
//! Each `check_` function checks one property. `campanile verify` decides which times are scheduled; it has its own
//! tests with injected violations.

#[cfg(test)]
mod detects_violations;
mod verify_agrees;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::Value;

use crate::ledger_reader::{Ledger, LedgerEvent, Position, Row};
use crate::receiver::Call;
use crate::verify_command::VerifyOutput;

/// The history of a cluster. The calls are collected before the ledgers are read, so every call must have its lease in
/// the ledgers.
#[derive(Debug, Clone)]
pub struct History {
    /// The ledger of each node, by node number.
    pub ledgers: Vec<(usize, Ledger)>,
    /// Every node has the rows up to here; later rows are not checked.
    pub position: Position,
    /// The output of `campanile verify` for each node's ledger and for an export.
    pub verify_outputs: Vec<VerifyOutput>,
    /// The calls that the receiver recorded.
    pub calls: Vec<Call>,
    /// Every scheduled time up to here must be decided, and its firing must meet the expectation.
    pub until: Timestamp,
    /// What must happen to every firing.
    pub expectation: Expectation,
}

/// What must happen to every firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expectation {
    /// The receiver accepts it in the end.
    Delivered,
    /// It ends. The receiver may reject it permanently; every firing that succeeded was delivered.
    Settled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ViolationKind {
    /// A scheduled time was not decided.
    Missing,
    /// A time was decided, or a firing ended, more than once.
    Doubled,
    /// A time fired or was skipped that is not in the schedule.
    Phantom,
    /// A firing, lease or call happened before its scheduled time.
    Early,
    /// A call arrived, or an attempt ended, without a committed lease.
    NotStarted,
    /// A fencing token did not increase, or a time, epoch or position decreased.
    OutOfOrder,
    /// A receiver that compares tokens accepted an older one.
    Stale,
    /// An at-most-once firing was delivered twice.
    Resent,
    /// A retry arrived before the end of `Retry-After`.
    RetriedEarly,
    /// A call arrived at a URL that no definition of the schedule contains.
    WrongTarget,
    /// A firing did not end.
    Unsettled,
    /// No receiver accepted a firing.
    Undelivered,
    /// Two nodes have different rows, or `verify` reports different results for one ledger.
    Different,
    /// The hash chain of a ledger is broken, or a row could not be checked.
    Broken,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub fault: ViolationKind,
    /// A description with names and times.
    pub detail: String,
}

#[derive(Debug, Clone)]
pub struct CheckResult {
    pub violations: Vec<Violation>,
    /// How much was checked.
    pub counts: Counts,
    /// The output of `campanile verify`, one line for each ledger.
    pub verify_outputs: Vec<String>,
}

/// How much was checked. Tests assert it, because a history without firings has no violations either.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Ledgers compared.
    pub ledgers: usize,
    /// Rows of each.
    pub rows: usize,
    /// Leaders that were elected.
    pub leader_epochs: usize,
    /// Schedules that were defined.
    pub schedules: usize,
    /// Times that fired.
    pub fired: usize,
    /// Times that were skipped with a reason.
    pub skipped: u64,
    /// Attempts that got a lease.
    pub attempts: usize,
    /// Calls that arrived.
    pub calls: usize,
    /// Calls after the first one of their firing. "At least once" allows them.
    pub repeated: usize,
    /// Calls that a receiver rejected because of an older fencing token.
    pub refused: usize,
    /// Attempts whose lease expired without a report.
    pub leases_ended: usize,
    /// Firings that ended with an unknown outcome.
    pub unknown: usize,
}

/// Checks a history. Panics if there is no ledger, or no output of `verify`.
pub fn check_history(history: &History) -> CheckResult {
    let (_, first) = history.ledgers.first().expect("a history has at least one ledger");
    let rows = first.up_to(history.position);
    let mut violations = Vec::new();
    verify_agrees::check(rows, &history.verify_outputs, &mut violations);
    check_never_early(&history.calls, &mut violations);
    check_begin_before_send(rows, &history.calls, &mut violations);
    check_tokens_increase(rows, &mut violations);
    check_stale_token_rejected(&history.calls, &mut violations);
    check_at_most_once(rows, &history.calls, &mut violations);
    check_retry_after(rows, &history.calls, &mut violations);
    check_urls(rows, &history.calls, &mut violations);
    check_expectation(history, rows, &mut violations);
    check_ledgers_match(&history.ledgers, history.position, &mut violations);
    let (ledgers, schedules) = (history.ledgers.len(), schedule_names(rows).len());
    let counts = Counts { ledgers, schedules, ..count(rows, &history.calls) };
    CheckResult {
        violations,
        counts,
        verify_outputs: history.verify_outputs.iter().map(verify_agrees::line).collect(),
    }
}

/// Returns whether a firing does not meet the expectation yet, by the first ledger and the recorded calls.
pub fn has_unfinished_firings(history: &History) -> bool {
    let mut violations = Vec::new();
    let rows = history.ledgers.first().map_or(&[][..], |(_, first)| first.up_to(history.position));
    check_expectation(history, rows, &mut violations);
    !violations.is_empty()
}

fn check_expectation(history: &History, rows: &[Row], violations: &mut Vec<Violation>) {
    if history.expectation == Expectation::Settled {
        check_every_firing_ends(rows, history.until, violations);
    }
    check_eventually_delivered(rows, &history.calls, (history.until, history.expectation), violations);
}

fn count(rows: &[Row], calls: &[Call]) -> Counts {
    let mut counts = Counts { rows: rows.len(), calls: calls.len(), ..Counts::default() };
    for row in rows {
        match &row.event {
            LedgerEvent::LeaderEpoch { .. } => counts.leader_epochs += 1,
            LedgerEvent::Fired { .. } => counts.fired += 1,
            LedgerEvent::Skipped { count, .. } => counts.skipped += count,
            LedgerEvent::AttemptStarted { .. } => counts.attempts += 1,
            LedgerEvent::AttemptEnded { outcome, state, .. } => {
                counts.leases_ended += usize::from(outcome == "lease_ended");
                counts.unknown += usize::from(state.as_deref() == Some("unknown"));
            }
            _ => {}
        }
    }
    let firings: BTreeSet<&str> = calls.iter().map(|call| call.firing.as_str()).collect();
    counts.repeated = calls.len() - firings.len();
    counts.refused = count_refused(calls);
    counts
}

impl CheckResult {
    /// Returns whether there is a violation of this kind.
    pub fn has(&self, fault: ViolationKind) -> bool {
        self.violations.iter().any(|finding| finding.fault == fault)
    }

    /// Asserts that there is no violation.
    #[track_caller]
    pub fn assert_clean(&self) {
        assert!(self.violations.is_empty(), "{self}");
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}: {}", self.fault, self.detail)
    }
}

impl fmt::Display for CheckResult {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 20;
        let Counts { ledgers, rows, leader_epochs, schedules, fired, skipped, attempts, calls, .. } =
            self.counts;
        let Counts { repeated, refused, leases_ended, unknown, .. } = self.counts;
        writeln!(
            out,
            "{ledgers} ledgers of {rows} rows, {leader_epochs} leader epochs, {schedules} schedules"
        )?;
        writeln!(
            out,
            "{fired} fired, {skipped} skipped, {attempts} attempts, {calls} calls ({repeated} repeated, {refused} refused by their token)"
        )?;
        writeln!(out, "{leases_ended} leases ended by themselves, {unknown} firings ended as unknown")?;
        self.verify_outputs.iter().try_for_each(|line| writeln!(out, "{line}"))?;
        writeln!(out, "{} finding(s)", self.violations.len())?;
        self.violations.iter().take(SHOWN).try_for_each(|finding| writeln!(out, "  {finding}"))
    }
}

/// No call arrives before its scheduled time, by the receiver's clock.
fn check_never_early(calls: &[Call], violations: &mut Vec<Violation>) {
    for call in calls {
        if let Some(scheduled_at) = call.scheduled_at
            && call.received_at < scheduled_at
        {
            let (at, scheduled_at) = (timestamp_text(call.received_at), timestamp_text(scheduled_at));
            let detail =
                format!("{} was received at {at}, before its scheduled time {scheduled_at}", call.firing);
            violations.push(Violation { fault: ViolationKind::Early, detail });
        }
    }
}

/// Every call has a committed lease for its firing and attempt, with the same fencing token, from before the call.
fn check_begin_before_send(rows: &[Row], calls: &[Call], violations: &mut Vec<Violation>) {
    let mut leases: BTreeMap<(&str, u32), (u64, Timestamp)> = BTreeMap::new();
    for row in rows {
        if let LedgerEvent::AttemptStarted { firing, attempt, fencing_token } = &row.event {
            leases.insert((&firing.firing, *attempt), (*fencing_token, row.at));
        }
    }
    for call in calls {
        if let Some(why) = lease_violation(call, leases.get(&(call.firing.as_str(), call.attempt)).copied()) {
            let Call { schedule, firing, attempt, fencing_token, received_at, .. } = call;
            let at = timestamp_text(*received_at);
            let what =
                format!("{schedule}: {firing}, attempt {attempt}, token {fencing_token}, received at {at}");
            violations.push(Violation { fault: ViolationKind::NotStarted, detail: format!("{what}: {why}") });
        }
    }
}

/// The receiver and the nodes use the same clock, so the comparison needs no tolerance.
fn lease_violation(call: &Call, lease: Option<(u64, Timestamp)>) -> Option<String> {
    match lease {
        None => Some("nothing was begun".into()),
        Some((token, _)) if token != call.fencing_token => Some(format!("was begun with token {token}")),
        Some((_, at)) if at > call.received_at => Some(format!("was begun later, at {}", timestamp_text(at))),
        Some(_) => None,
    }
}

/// Returns the name of every schedule that was defined, by its uid.
fn schedule_names(rows: &[Row]) -> BTreeMap<&str, &str> {
    rows.iter().filter_map(|row| defined_name(&row.event)).collect()
}

fn defined_name(event: &LedgerEvent) -> Option<(&str, &str)> {
    match event {
        LedgerEvent::Defined { uid, schedule, .. } => Some((uid, schedule)),
        _ => None,
    }
}

/// The fencing tokens of a schedule name only increase, whichever node leads.
fn check_tokens_increase(rows: &[Row], violations: &mut Vec<Violation>) {
    let names = schedule_names(rows);
    let mut highest: BTreeMap<&str, u64> = BTreeMap::new();
    for row in rows {
        let LedgerEvent::AttemptStarted { firing, attempt, fencing_token } = &row.event else { continue };
        let name = names.get(&*firing.uid).copied().unwrap_or(&firing.uid);
        let before = highest.insert(name, *fencing_token).unwrap_or_default();
        if *fencing_token <= before {
            let detail =
                format!("{name}: attempt {attempt} of {} got {fencing_token} after {before}", firing.firing);
            violations.push(Violation { fault: ViolationKind::OutOfOrder, detail });
        }
    }
}

/// A receiver that compares fencing tokens accepts no token that is older than an accepted one of the same schedule.
fn check_stale_token_rejected(calls: &[Call], violations: &mut Vec<Violation>) {
    let mut greatest: BTreeMap<&str, u64> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.is_fenced && call.is_delivered()) {
        let Call { schedule, firing, attempt, fencing_token, .. } = call;
        let before = greatest.insert(schedule, *fencing_token).unwrap_or_default();
        if *fencing_token <= before {
            let detail = format!(
                "{schedule}: {fencing_token} of {firing}, attempt {attempt}, was accepted after {before}"
            );
            violations.push(Violation { fault: ViolationKind::Stale, detail });
        }
    }
}

/// Returns the number of calls that the receiver rejected with status 412, because their fencing token was not greater
/// than all earlier ones of the schedule.
fn count_refused(calls: &[Call]) -> usize {
    calls.iter().filter(|call| call.is_fenced && call.answered == Some(412)).count()
}

/// At-most-once firings reach their receiver at most once, whatever nodes are killed.
fn check_at_most_once(rows: &[Row], calls: &[Call], violations: &mut Vec<Violation>) {
    let promised: BTreeSet<&str> = rows.iter().filter_map(|row| at_most_once_schedule(&row.event)).collect();
    let mut seen: BTreeMap<&str, usize> = BTreeMap::new();
    for call in calls.iter().filter(|call| promised.contains(&*call.schedule)) {
        let count = seen.entry(&call.firing).or_default();
        *count += 1;
        if *count == 2 {
            let Call { schedule, firing, attempt, .. } = call;
            let detail = format!("{schedule}: {firing} came again, as attempt {attempt}");
            violations.push(Violation { fault: ViolationKind::Resent, detail });
        }
    }
}

/// Returns the schedule if this row defines it with at-most-once delivery.
fn at_most_once_schedule(event: &LedgerEvent) -> Option<&str> {
    match event {
        LedgerEvent::Defined { schedule, definition, .. } if definition["delivery"] == "at_most_once" => {
            Some(schedule)
        }
        _ => None,
    }
}

/// No retry arrives before the end of `Retry-After`, even if another node sends it. A response that came after the
/// timeout of its attempt does not count, because the node has not read it. Neither does one that was lost with its node.
fn check_retry_after(rows: &[Row], calls: &[Call], violations: &mut Vec<Violation>) {
    let unanswered: BTreeSet<(&str, u32)> =
        rows.iter().filter_map(|row| attempt_without_response(&row.event)).collect();
    let mut not_before: BTreeMap<&str, (u32, Timestamp)> = BTreeMap::new();
    for call in calls {
        let Call { firing, attempt, received_at, .. } = call;
        // The attempt that got the `Retry-After` does not have to wait itself.
        if let Some((earlier, until)) = not_before.get(&**firing)
            && attempt > earlier
            && received_at < until
        {
            let (at, until) = (timestamp_text(*received_at), timestamp_text(*until));
            let detail =
                format!("attempt {attempt} of {firing} came at {at}, and was asked not before {until}");
            violations.push(Violation { fault: ViolationKind::RetriedEarly, detail });
        }
        if let Some(wait) = call.asked_to_wait
            && !unanswered.contains(&(firing.as_str(), *attempt))
        {
            not_before.insert(firing, (*attempt, *received_at + wait));
        }
    }
}

fn attempt_without_response(event: &LedgerEvent) -> Option<(&str, u32)> {
    match event {
        LedgerEvent::AttemptEnded { firing, attempt, outcome, .. }
            if ["timed_out", "broken"].contains(&&**outcome) =>
        {
            Some((firing.firing.as_str(), *attempt))
        }
        _ => None,
    }
}

/// Every call arrives at a URL that a definition of its schedule contains. Nodes never follow redirects.
fn check_urls(rows: &[Row], calls: &[Call], violations: &mut Vec<Violation>) {
    let mut paths: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for row in rows {
        if let LedgerEvent::Defined { schedule, definition, .. } = &row.event {
            collect_paths(definition, paths.entry(schedule).or_default());
        }
    }
    for call in calls {
        // A schedule without a URL has a queue as its target. Its workers may call anything.
        if let Some(paths) = paths.get(&*call.schedule)
            && !paths.is_empty()
            && !paths.contains(&*call.path)
        {
            let Call { schedule, firing, attempt, path, .. } = call;
            let detail = format!("{schedule}: attempt {attempt} of {firing} went to {path}");
            violations.push(Violation { fault: ViolationKind::WrongTarget, detail });
        }
    }
}

/// Collects the paths of all URLs in a definition: the target and the follow-up jobs.
fn collect_paths<'a>(json: &'a Value, paths: &mut BTreeSet<&'a str>) {
    match json {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value.as_str().filter(|_| name == "url") {
                    Some(url) => drop(paths.insert(path_of(url))),
                    None => collect_paths(value, paths),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect_paths(item, paths)),
        _ => {}
    }
}

fn path_of(url: &str) -> &str {
    let behind = url.split_once("://").map_or(url, |(_, behind)| behind);
    let path = behind.find('/').map_or("/", |slash| &behind[slash..]);
    path.split(['?', '#']).next().unwrap_or(path)
}

/// Returns the final state of each firing that has ended.
fn final_states(rows: &[Row]) -> BTreeMap<&str, &str> {
    rows.iter().filter_map(|row| final_state(&row.event)).collect()
}

fn final_state(event: &LedgerEvent) -> Option<(&str, &str)> {
    match event {
        LedgerEvent::AttemptEnded { firing, state: Some(state), .. } => Some((&firing.firing, state)),
        LedgerEvent::Cancelled { firing } => Some((&firing.firing, "cancelled")),
        _ => None,
    }
}

/// Every firing ends, and the ledger has its final state.
fn check_every_firing_ends(rows: &[Row], until: Timestamp, violations: &mut Vec<Violation>) {
    let ended: BTreeSet<&str> = final_states(rows).into_keys().collect();
    for row in rows {
        if let LedgerEvent::Fired { firing, .. } = &row.event
            && firing.scheduled_at <= until
            && !ended.contains(firing.firing.as_str())
        {
            let (id, scheduled_at) = (&firing.firing, timestamp_text(firing.scheduled_at));
            let detail = format!("{id} of {scheduled_at} fired and never ended");
            violations.push(Violation { fault: ViolationKind::Unsettled, detail });
        }
    }
}

/// Every firing reaches its receiver: at least one call was answered with 2xx. If receivers may reject a firing
/// permanently, this applies only to firings that succeeded.
fn check_eventually_delivered(
    rows: &[Row],
    calls: &[Call],
    (until, expectation): (Timestamp, Expectation),
    violations: &mut Vec<Violation>,
) {
    let delivered: BTreeSet<&str> =
        calls.iter().filter(|call| call.is_delivered()).map(|call| call.firing.as_str()).collect();
    let ends = final_states(rows);
    let must_arrive = |firing: &str| match expectation {
        Expectation::Delivered => true,
        Expectation::Settled => ends.get(firing) == Some(&"succeeded"),
    };
    for row in rows {
        if let LedgerEvent::Fired { firing, .. } = &row.event
            && firing.scheduled_at <= until
            && !delivered.contains(firing.firing.as_str())
            && must_arrive(&firing.firing)
        {
            let detail = format!(
                "{} of {} fired and no receiver took it",
                firing.firing,
                timestamp_text(firing.scheduled_at)
            );
            violations.push(Violation { fault: ViolationKind::Undelivered, detail });
        }
    }
}

/// All nodes have the same rows at the same positions, with the same running hash.
fn check_ledgers_match(ledgers: &[(usize, Ledger)], position: Position, violations: &mut Vec<Violation>) {
    let Some(((first, of_first), others)) = ledgers.split_first() else { return };
    for (node, ledger) in others {
        if let Some(difference) = difference(of_first.up_to(position), ledger.up_to(position)) {
            let detail = format!("nodes {first} and {node}: {difference}");
            violations.push(Violation { fault: ViolationKind::Different, detail });
        }
    }
}

fn difference(one: &[Row], other: &[Row]) -> Option<String> {
    if let Some((left, right)) = one.iter().zip(other).find(|(left, right)| left.json != right.json) {
        return Some(format!("{} and {}", left.json, right.json));
    }
    (one.len() != other.len()).then(|| format!("{} rows and {}", one.len(), other.len()))
}
