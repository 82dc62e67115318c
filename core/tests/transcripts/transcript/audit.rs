//! Checks every log entry of a script against rules that hold for all commands, and notes which cases have occurred.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::machine::command::{CancelFiring, Command, Operation, RequestMeta};
use campanile_core::machine::invariant;
use campanile_core::machine::recreate::Recreated;
use campanile_core::machine::snapshot::{MachineSnapshot, SkimmedSnapshot};
use campanile_core::model::event::{AfterAttempt, DISMISS_FAILURE, DropReason, Event, SkipReason};
use campanile_core::model::firing::{FiringId, FiringResult};
use campanile_core::model::follow_up::FollowUpAction;
use campanile_core::model::reply::{LeaseError, Rejection, Reply};
use campanile_core::primitives::format::{FormatVersion, NeedsUpgrade};
use campanile_core::primitives::id::{LogIndex, RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::{self, GRACE_PERIOD, HealthContext, LONG_GRACE_PERIOD, Reason};
use campanile_storage::{Kind, codec};
use campanile_testkit::exclusion::Exclusion;
use campanile_testkit::late_start::LateStart;
pub use campanile_testkit::step::Step as Entry;
use campanile_testkit::step::missed_run;
use serde::Serialize;
use strum::VariantNames;

use super::alerts::Alerts;
use super::attempt_input::AttemptInput;
use super::latest::Latest;
use super::placement::Placements;
use super::queue_limits::QueueLimits;
use super::recovery::Recovery;
use super::rules::Rules;
use super::sessions::Sessions;
use super::tasks::FollowUpTargets;
use super::{incidents, shares};

/// The name of a list, and of one of its cases.
pub type Case = (&'static str, &'static str);

/// What the entries so far have shown.
#[derive(Default, Clone)]
pub struct Audit {
    rules: Rules,
    alerts: Alerts,
    pub recovery: Recovery,
    follow_up_targets: FollowUpTargets,
    attempt_input: AttemptInput,
    pub latest: Latest,
    pub exclusion: Exclusion,
    late_start: LateStart,
    placements: Placements,
    sessions: Sessions,
    queue_limits: QueueLimits,
    pub cases: BTreeSet<Case>,
    /// The ids of the sets that were staged.
    pub staged: Vec<LogIndex>,
    /// Every firing of the ledger, and whether it has ended.
    fired: BTreeMap<FiringId, bool>,
    unfinished: usize,
    /// The schedules that have lost a time, a firing or a follow-up since their last success.
    have_lost_work: BTreeSet<ScheduleUid>,
    /// By user and key.
    accepted: BTreeMap<(Box<str>, Box<str>), Accepted>,
}

/// A request that must not act again.
#[derive(Clone)]
struct Accepted {
    reply: Reply,
    until: Timestamp,
    /// Nodes and workers retry by themselves, and keep their keys for seconds. Clients keep theirs for much longer, in a
    /// separate pool of the table `replies`.
    is_of_client: bool,
    /// Whether a full table may have dropped its key.
    may_be_dropped: bool,
}

/// Returns all cases that a log can have. The lists come from the types, so a new variant is demanded at once.
pub fn all_cases() -> BTreeSet<Case> {
    let tables: Vec<&str> = Machine::default().fills().iter().map(|fill| fill.table).collect();
    let reasons: Vec<&str> = Reason::ALL.iter().map(|reason| reason.as_str()).collect();
    let lists = [
        ("operation", Operation::NAMES),
        ("event", Event::VARIANTS),
        ("reply", Reply::VARIANTS),
        ("rejection", Rejection::VARIANTS),
        ("lease error", LeaseError::VARIANTS),
        ("skip reason", SkipReason::VARIANTS),
        ("drop reason", DropReason::VARIANTS),
        ("full table", &tables),
        ("health", &reasons),
    ];
    let all = lists.into_iter().flat_map(|(list, names)| names.iter().map(move |name| (list, *name)));
    // Consensus writes this row, not the state machine.
    all.filter(|case| *case != ("event", "MembersChanged")).collect()
}

/// Encodes a value as a node does.
pub fn encode(
    version: FormatVersion,
    kind: impl codec::Codec,
    value: &impl Serialize,
) -> Result<Vec<u8>, NeedsUpgrade> {
    version.scope(|| codec::encode(kind, version.0, value)).map(|bytes| bytes.expect("it can be encoded"))
}

/// Returns the machine that a restart loads.
pub fn reload(machine: &Machine) -> Machine {
    let version = machine.format_level();
    let bytes = encode(version, Kind::Snapshot, &MachineSnapshot::from_machine(machine))
        .expect("the snapshot fits its version");
    // Skimming decodes a snapshot without keeping its items. It is a second decoder, and must accept the same bytes.
    version
        .scope(|| codec::read_snapshot::<SkimmedSnapshot>(&mut &bytes[..], version.0))
        .unwrap()
        .expect("it can be skimmed");
    let decoded =
        version.scope(|| codec::decode::<MachineSnapshot>(Kind::Snapshot, version.0, &bytes)).unwrap();
    let loaded = decoded.expect("the snapshot can be decoded").into_machine().expect("the snapshot opens");
    loaded.with_capacities(*machine.capacities())
}

impl Audit {
    pub fn check(&mut self, entry: &Entry<'_>) {
        invariant::check(entry.after).expect("the invariants hold");
        results_fit_the_version(entry);
        a_rejection_changes_nothing(entry);
        self.firings_follow_the_ledger(entry);
        self.a_repeated_request_acts_once(entry);
        self.health_follows_the_results(entry);
        self.tables_have_their_sizes(entry);
        self.exclusion.check(*entry).unwrap();
        self.rules.check(entry, &self.exclusion);
        self.late_start.check(*entry).unwrap();
        self.alerts.check(entry);
        self.recovery.check(entry);
        self.follow_up_targets.check(entry);
        self.attempt_input.check(entry);
        self.latest.check(entry);
        self.placements.check(entry);
        self.sessions.check(entry);
        self.queue_limits.check(entry);
        shares::check(entry);
        incidents::check(entry);
        self.note_cases(entry);
    }

    /// Checks that a restore of the definitions has lost nothing, and continues with the new cluster.
    pub fn recreated(&mut self, old: &Machine, Recreated { machine: new, rows, refused, .. }: &Recreated) {
        invariant::check(new).expect("the invariants hold");
        assert!(refused.is_empty(), "a restore has refused {refused:?}");
        // A timer that has fired and not ended becomes pending again, or a dead letter.
        let open = |state: &Machine| {
            let fired = state
                .live_firings()
                .filter(|it| it.timer.0.is_some() && it.definition.target.ping().is_none());
            let fired = fired.filter(|it| state.schedule(it.id.uid).is_some()).count();
            let failed = state.dead_letters().iter().filter(|it| it.timer.0.is_some()).count();
            state.timer_usage().count + (fired + failed) as u64
        };
        let is_full = new.dead_letters().iter().count() >= new.capacities().dead_letters;
        let kept = if is_full { old.timer_usage().count } else { open(old) };
        assert!(
            (kept..=open(old)).contains(&open(new)) && new.timer_usage().count >= old.timer_usage().count,
            "a restore has lost timers: {} of {} are left",
            open(new),
            open(old)
        );
        let rules = Rules::after_recreate(rows, new);
        *self = Self { cases: std::mem::take(&mut self.cases), rules, ..Self::default() };
    }

    fn firings_follow_the_ledger(&mut self, entry: &Entry<'_>) {
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, .. } => {
                    assert!(
                        self.fired.insert(*firing, false).is_none(),
                        "a firing was created twice: {firing:?}"
                    );
                    self.unfinished += 1;
                }
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { .. }, .. } => {
                    assert!(
                        self.fired.insert(*firing, true) == Some(false),
                        "a firing ended twice: {firing:?}"
                    );
                    self.unfinished -= 1;
                }
                _ => {}
            }
        }
        let is_unfinished = |id| self.fired.get(&id) == Some(&false);
        assert!(
            entry.after.live_count() == self.unfinished
                && entry.after.live_firings().all(|it| is_unfinished(it.id)),
            "the ledger and the state have different unfinished firings"
        );
    }

    fn a_repeated_request_acts_once(&mut self, entry: &Entry<'_>) {
        let now = entry.command.at;
        for (request, reply) in requests(entry) {
            let Some(key) = request.key.as_ref().filter(|_| !matches!(reply, Reply::Rejected(_))) else {
                continue;
            };
            let name = (request.by.clone(), key.text.clone());
            // The rows of a batch can come from its other requests.
            let is_batch = entry.command.body.request().is_none();
            match self.accepted.get_mut(&name).filter(|first| now < first.until) {
                // Nothing shows whether it has acted again, so its key has the old lifetime or a new one.
                Some(first) if first.may_be_dropped => first.until = first.until.max(now + key.keep),
                Some(first) => assert!(
                    first.reply == reply && (is_batch || entry.rows.is_empty()),
                    "a repeated request has acted again: {name:?}"
                ),
                // A worker that got nothing can ask again with the same key.
                None if reply == Reply::Leased(Vec::new()) && is_batch => {}
                None => {
                    // Scripts keep a key for 30 seconds, like a node, or for a day, like a client.
                    let is_of_client = key.keep > Span::from_secs(60);
                    self.accepted.insert(
                        name,
                        Accepted { reply, until: now + key.keep, is_of_client, may_be_dropped: false },
                    );
                }
            }
        }
        self.note_what_may_be_dropped(entry);
    }

    /// Marks the keys for which a repeated request is allowed to act again.
    ///
    /// Since version 6, a full table evicts from the user who has the most keys. Scripts have two users, so a client
    /// with less than half of the capacity is safe. Before that, it evicts any key, those of nodes and workers first.
    /// Afterwards nothing shows that one of these was evicted, so they are never counted on.
    fn note_what_may_be_dropped(&mut self, entry: &Entry<'_>) {
        let machine = entry.after;
        let capacity = machine.capacities().replies;
        // The keys of a client are those without a short lifetime.
        let count = |machine: &Machine, user: &str| {
            machine
                .requests()
                .iter()
                .filter(|(key, cached)| key.starts_with(&format!("{user}\n")) && !cached.is_short.0)
                .count()
        };
        // In a batch, a later request can drop the key of an earlier one.
        let batch = requests(entry);
        let added = |user: &str| {
            batch[..batch.len().saturating_sub(1)]
                .iter()
                .filter(|(it, _)| it.key.is_some() && *it.by == *user)
                .count()
        };
        let has_half = |user: &str| {
            count(machine, user) >= capacity / 2
                || added(user) > 0 && count(entry.before, user) + added(user) >= capacity / 2
        };
        for ((user, _), first) in &mut self.accepted {
            first.may_be_dropped |= first.is_of_client && has_half(user);
        }
    }

    /// Health is right where the ledger leaves no doubt, and no reported problem ends without a notice.
    ///
    /// The state records skipped and cancelled work for health since version 6, and dropped follow-ups since version 7.
    fn health_follows_the_results(&mut self, entry: &Entry<'_>) {
        let (machine, now) = (entry.after, entry.after.clock());
        for row in entry.rows {
            match &row.event {
                // A skip is lost work unless a user has asked for it, or newer times run in its place.
                Event::Skipped {
                    uid,
                    reason: SkipReason::Overlap | SkipReason::NoWorker | SkipReason::Backlog,
                    ..
                }
                | Event::Skipped {
                    uid, reason: SkipReason::NamespaceLimit(_) | SkipReason::TooLate, ..
                } => {
                    self.have_lost_work.insert(*uid);
                }
                // "campanile" cancels a firing that a newer one replaces (`overlap: replace`). No user has asked for that.
                Event::Cancelled { firing, by } if &**by == "campanile" => _ = self.have_lost_work.insert(firing.uid),
                event if missed_run(event).is_some() => self.have_lost_work.extend(missed_run(event).map(|id| id.uid)),
                // A user who deletes a schedule with `after` gives up its periods, also those of an earlier revision.
                Event::FollowUpDropped { cause, to: Some(to), .. }
                    if entry.before.named(to).is_some_and(|it| {
                        let mut pending = entry.before.follow_ups().filter(|pending| pending.cause.firing == *cause);
let is_period = pending.any(|pending| matches!(pending.next, FollowUpAction::Join { uid, .. } if uid == it.uid));
(is_period || !it.definition.upstream().is_empty()) && machine.schedule(it.uid).is_none()
                    }) => {}
                // A dropped follow-up is lost work, unless a user has paused its schedule or deleted the upstream one.
                Event::FollowUpDropped { cause, to: Some(to), reason }
                    if *reason != DropReason::Paused
                        && machine.schedule(cause.uid).is_some() =>
                {
                    let downstream = entry.before.named(to).filter(|_| *reason != DropReason::NoSchedule);
                    self.have_lost_work.insert(downstream.map_or(cause.uid, |it| it.uid));
                }
                Event::AttemptEnded {
                    firing,
                    outcome: AfterAttempt::End { state: FiringResult::Succeeded, .. },
                    ..
                }
                | Event::ReportedLate { firing, .. } => _ = self.have_lost_work.remove(&firing.uid),
                Event::ActionRecorded { action, target, .. } if &**action == DISMISS_FAILURE => {
                    let is_named =
                        |uid| entry.before.schedule(uid).is_some_and(|it| it.name.as_str() == &**target);
                    self.have_lost_work.retain(|uid| !is_named(*uid));
                }
                _ => {}
            }
        }
        let context = |now| HealthContext { state: machine, now, grace_period: GRACE_PERIOD };
        for schedule in machine.schedules_after(None) {
            let condition = health::evaluate(context(now), schedule);
            self.cases.extend(condition.as_ref().map(|condition| ("health", condition.reason.as_str())));
            assert!(
                schedule.consecutive_failures == 0 || condition.is_some(),
                "a failing schedule is healthy"
            );
            // If nothing else happens, lost work is noticed at the latest after the long grace period.
            let is_noticed = || {
                health::evaluate(context(now + LONG_GRACE_PERIOD + Span::from_secs(1)), schedule).is_some()
            };
            assert!(
                !self.have_lost_work.contains(&schedule.uid) || is_noticed(),
                "lost work stays unnoticed"
            );
        }
        for uid in entry.before.problems().schedules().filter(|uid| machine.problems().of(*uid).is_none()) {
            let has_notice =
                machine.notices().iter().any(|notice| notice.uid == uid && !notice.about.0.ended.is_empty());
            let is_dropped = machine.notices().dropped() > entry.before.notices().dropped();
            assert!(has_notice || is_dropped, "a problem has ended without a notice");
        }
    }

    fn tables_have_their_sizes(&mut self, entry: &Entry<'_>) {
        // A table can exceed its `capacity` by the reserved shares of namespaces, but never its hard limit `most`.
        for fill in entry.after.fills() {
            assert!(fill.len <= fill.most, "a table is too large: {fill:?}");
            if fill.len >= fill.capacity {
                self.cases.insert(("full table", fill.table));
            }
        }
    }

    fn note_cases(&mut self, entry: &Entry<'_>) {
        if let Reply::Staged(set) = entry.reply {
            self.staged.push(*set);
        }
        // An operation counts only if it was accepted.
        if !matches!(entry.reply, Reply::Rejected(_)) {
            self.cases.insert(("operation", entry.command.body.name()));
        }
        for reply in requests(entry).iter().map(|(_, reply)| reply).chain([entry.reply]) {
            self.cases.insert(("reply", reply.into()));
            if let Reply::Rejected(rejection) = reply {
                self.cases.insert(("rejection", rejection.into()));
            }
        }
        if let Reply::LeaseOpsResult(result) = entry.reply {
            let started = result.started.iter().flatten().filter_map(|result| result.as_ref().err());
            let errors = started.chain(result.settled.iter().filter_map(|result| result.as_ref().err()));
            self.cases.extend(errors.map(|error| ("lease error", error.into())));
        }
        for row in entry.rows {
            self.cases.insert(("event", (&row.event).into()));
            match &row.event {
                Event::Skipped { reason, .. } => _ = self.cases.insert(("skip reason", reason.into())),
                Event::FollowUpDropped { reason, .. } => {
                    _ = self.cases.insert(("drop reason", reason.into()))
                }
                _ => {}
            }
        }
    }
}

/// Returns the requests of users and workers in an entry, each with its reply.
fn requests<'a>(entry: &Entry<'a>) -> Vec<(&'a RequestMeta, Reply)> {
    let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(result)) = (&entry.command.body, entry.reply)
    else {
        return entry
            .command
            .body
            .request()
            .map(|request| (request, entry.reply.clone()))
            .into_iter()
            .collect();
    };
    let takes = batch.takes.iter().zip(&result.taken);
    let timers = batch.timers.0.iter().zip(&result.timers.0);
    let takes = takes.map(|(take, result)| (&take.request, result.clone().map(Reply::Leased).into()));
    takes
        .chain(timers.map(|(change, result)| (&change.request, result.clone().map(Reply::Timers).into())))
        .collect()
}

/// An old format version must be able to encode the results. A node stops if it cannot store a row, and a leader cannot
/// send such a reply to a follower. Any kind of frame will do for the check of the reply.
fn results_fit_the_version(entry: &Entry<'_>) {
    let version = entry.before.format_level();
    if version < FormatVersion::NEWEST {
        encode(version, codec::EventCodec, &entry.rows).expect("the rows fit their version");
        encode(version, Kind::LeaseResponse, entry.reply).expect("the reply fits its version");
    }
}

/// Compares the result with that of a command that certainly does nothing, because time alone changes the state.
fn a_rejection_changes_nothing(entry: &Entry<'_>) {
    let Reply::Rejected(rejection) = entry.reply else { return };
    assert!(entry.rows.is_empty(), "a rejected command has written rows: {rejection:?}");
    // Two exceptions: the state notes that the log contains the text of a secret, even of a rejected one, so that the
    // log gets purged. And a staged set is used up by the attempt to apply it.
    if matches!(
        entry.command.body,
        Operation::PutSecret(_) | Operation::ReencryptSecrets(_) | Operation::ApplyStaged(_)
    ) {
        return;
    }
    let firing = FiringId { uid: ScheduleUid(0), scheduled_at: Timestamp::EPOCH, run: RerunNumber(0) };
    let request = RequestMeta { by: "".into(), origin: None, key: None };
    let nothing =
        Command { body: Operation::CancelFiring(CancelFiring { firing, request }), ..*entry.command };
    let mut expected = entry.before.clone();
    expected.apply(entry.after.applied(), &nothing);
    assert!(expected == *entry.after, "a rejected command has changed the state: {rejection:?}");
}
