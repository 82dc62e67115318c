//! The environment of a transcript: a machine, a wall clock that the script sets, and the planner of a leader.

mod alerts;
mod attempt_input;
pub mod audit;
mod drain;
pub mod health;
mod incidents;
mod last_success;
mod latest;
mod notices;
mod orders;
mod past_times;
mod placement;
mod queue_limits;
mod queues;
mod recovery;
mod restore;
mod retries;
mod rules;
pub mod script;
mod sessions;
mod shares;
mod show;
mod tasks;
mod teams;
mod timers;
mod tokens;
pub mod verbs;

use std::collections::BTreeMap;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, LeaderEpoch, Operation};
use campanile_core::machine::recreate::{Recreated, recreate};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::plan::Prepared;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::format::NeedsUpgrade;
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};
use campanile_core::state::capacity::Capacities;
use campanile_core::verify::{RowPosition, Scope, Verifier};
use campanile_storage::Kind;

/// A leader and the epoch in which it proposes.
#[derive(Clone, Copy)]
pub struct Leader {
    pub node: NodeId,
    pub epoch: Epoch,
}

/// The machine, and everything around it that a script can change.
pub struct Runner {
    pub machine: Machine,
    pub planner: Planner,
    pub clock: Timestamp,
    pub leader: Leader,
    /// Proposals that are not yet in the log, by the name that the script gave them.
    pub held: BTreeMap<String, (Command, Prepared)>,
    /// The firing history from the rows so far.
    pub past: past_times::Ledger,
    /// The ledger.
    pub rows: Vec<(RowPosition, EventRow)>,
    /// Checks each log entry.
    pub audit: audit::Audit,
    /// The last backup.
    backup: Option<restore::Backup>,
    /// Whether the rows and replies are formatted. Without them, a script runs twice as fast.
    pub has_output: bool,
    /// Why the planner rejected the last request.
    refusal: Option<String>,
    options: PlannerOptions,
    term: u64,
}

impl Default for Runner {
    fn default() -> Self {
        Self {
            machine: Machine::at_version(FormatVersion::NEWEST),
            planner: Planner::new(PlannerOptions::default()),
            clock: Timestamp::EPOCH,
            leader: Leader { node: NodeId(0), epoch: Epoch(0) },
            held: BTreeMap::new(),
            past: past_times::Ledger::default(),
            rows: Vec::new(),
            audit: audit::Audit::default(),
            backup: None,
            has_output: true,
            refusal: None,
            options: PlannerOptions::default(),
            term: 0,
        }
    }
}

impl Runner {
    /// Runs one line, and checks the snapshot after it. Returns the output.
    pub fn run(&mut self, line: &str) -> Vec<String> {
        let output = self.execute(line);
        self.check_snapshot();
        output
    }

    /// Runs one line: a verb, words and `key=value` pairs. Returns its output.
    pub fn execute(&mut self, line: &str) -> Vec<String> {
        let words = Words::parse(line);
        match words.verb() {
            "clock" => {
                self.clock = instant(words.word(1));
                vec![]
            }
            // Only as the first line. Without it, a script has the newest format version.
            "start-at-version" => {
                self.machine = Machine::at_version(FormatVersion(words.word(1).parse().expect("a version")));
                vec![]
            }
            // `tables 2 [replies=10]`, before the first command: the sizes of all tables.
            "tables" => {
                let all = Capacities::all(words.word(1).parse().expect("a size"));
                let replies = words.number("replies").map_or(all.replies, |most| most as usize);
                self.machine = self.machine.clone().with_capacities(Capacities {
                    replies,
                    short_replies: replies,
                    ..all
                });
                vec![]
            }
            "drain" => drain::drain(self),
            "work-until" => drain::work_until(self, instant(words.word(1))),
            "leader" => self.become_leader(&words),
            "restart" => self.restart(),
            "recreate" => self.recreate(&words),
            "back-up" => restore::back_up(self),
            "restore" => restore::restore(self, &words),
            "gap" => restore::gap(self),
            "repair" => past_times::repair(self, &words),
            "hold" => self.hold(&words),
            "apply" => self.apply_held(&words),
            "work" => show::work(&self.machine, self.now()),
            "show" => show::schedule(&self.machine, &words.name(1)),
            "live" => show::live(&self.machine),
            "next-due" => show::next_due(&self.machine),
            "queue" => queues::queue(&self.machine, self.now(), &words),
            "signing" => queues::signing(&self.machine, self.now(), &words),
            "removed-secrets" => queues::removed_secrets(&self.machine),
            "tokens" => tokens::all(&self.machine, self.now()),
            "timers" => timers::all(&self.machine, &words),
            "session" => sessions::list(&self.machine, &words),
            "dead_letters" => queues::letters(&self.machine),
            "chains" => queues::chains(&self.machine),
            "health" => health::all(self),
            "incidents" => incidents::all(&self.machine),
            "notices" => notices::all(&self.machine),
            "periods" => teams::periods(&self.machine, &words),
            "cause" => queues::cause(self, &words),
            "count-backfill" => past_times::count_backfill(self, &words),
            "count-mark" => past_times::count_mark(self, &words),
            "steps" => past_times::steps(self),
            "forget" => past_times::forget(self, &words),
            "backfills" => past_times::backfills(self, &words),
            "next" => self.upcoming(&words),
            "settings" => self.change_settings(&words),
            _ => match verbs::plan(self, &words) {
                Some(body) => {
                    let command = self.command(body);
                    self.commit(&command)
                }
                None => vec![self.refusal_text()],
            },
        }
    }

    /// Returns the time for a new proposal: the proposer's clock, or the log time if that is later.
    pub fn now(&self) -> Timestamp {
        self.clock.max(self.machine.clock())
    }

    pub fn command(&self, body: Operation) -> Command {
        Command { at: self.now(), epoch: self.leader.epoch, body }
    }

    /// Appends a command to the log and applies it.
    pub fn commit(&mut self, command: &Command) -> Vec<String> {
        if let Err(NeedsUpgrade { needed, .. }) =
            audit::encode(self.machine.format_level(), Kind::Command, command)
        {
            return vec![format!("refused: needs format version {needed}")];
        }
        let (before, index) = (self.machine.clone(), LogIndex(self.machine.applied().0 + 1));
        let (reply, rows) = self.machine.apply(index, command);
        self.audit.check(&audit::Entry {
            before: &before,
            command,
            reply: &reply,
            rows: &rows,
            after: &self.machine,
        });
        self.past.read(&rows);
        let runs_with_ordinal = rows.iter().zip(0..).map(|(row, n)| (RowPosition { index, n }, row.clone()));
        self.rows.extend(runs_with_ordinal);
        if !self.has_output {
            return vec![];
        }
        let mut output: Vec<String> = rows.iter().map(|row| show::event(index, row)).collect();
        output.push(format!("{index} -> {}", show::reply(&reply)));
        output
    }

    /// `leader [node=1] [since=12:00:00]`: makes a node the leader. `since` is when it last had contact with a leader.
    fn become_leader(&mut self, words: &Words) -> Vec<String> {
        let node = words.number("node").unwrap_or(1);
        self.term += 1;
        let command = self.command(Operation::LeaderEpoch(LeaderEpoch {
            node: NodeId(node),
            incarnation: 1,
            term: Term(self.term),
            ledger: None,
            leaderless_since: words.value("since").map(instant),
        }));
        let output = self.commit(&command);
        self.leader = Leader { node: NodeId(node), epoch: Epoch(self.machine.applied().0) };
        self.planner = Planner::new(self.options);
        output
    }

    /// `settings grace=2h max-catch-up=3`: changes the settings of the cluster.
    fn change_settings(&mut self, words: &Words) -> Vec<String> {
        if let Some(grace) = words.value("grace") {
            self.options.failover_grace = grace.parse().expect("a span");
        }
        if let Some(most) = words.number("max-catch-up") {
            self.options.max_catch_up = most as usize;
        }
        if let Some(most) = words.number("instants-per-tick") {
            self.options.instants_per_tick = most as usize;
        }
        self.planner = Planner::new(self.options);
        vec![]
    }

    /// `next NAME [count=3] [after=…]`: lists the next scheduled times, as a preview shows them.
    fn upcoming(&mut self, words: &Words) -> Vec<String> {
        let schedule = self.machine.named(&words.name(1)).expect("a schedule of that name").clone();
        let series = self.planner.series(&self.machine, &schedule.definition).expect("a valid spec");
        let after = words.value("after").map_or(self.now(), instant);
        let found = std::iter::successors(series.next(after), |last| series.next(last.at));
        let count = words.number("count").unwrap_or(3) as usize;
        found.take(count).map(|o| format!("{} {}", shown(o.at), o.note.as_str())).collect()
    }

    /// Drops the machine and restores it from its snapshot.
    fn restart(&mut self) -> Vec<String> {
        self.machine = audit::reload(&self.machine);
        self.planner = Planner::new(self.options);
        vec![format!("restarted at {}", self.machine.applied())]
    }

    /// `recreate [record [hold]]`: starts a new cluster with the schedule definitions of this one. With `record`, it begins as a
    /// restored node does.
    fn recreate(&mut self, words: &Words) -> Vec<String> {
        self.verify();
        let recreated =
            recreate(&self.machine, self.machine.applied(), self.clock, self.machine.format_level());
        self.backup = None;
        self.audit.recreated(&self.machine, &recreated);
        let Recreated { machine, rows, from, refused } = recreated;
        let runs_with_ordinal = rows.into_iter().flat_map(|(index, rows)| {
            (0..).zip(rows).map(move |(n, row)| (RowPosition { index, n }, row)).collect::<Vec<_>>()
        });
        (self.machine, self.rows, self.past) =
            (machine, runs_with_ordinal.collect(), past_times::Ledger::default());
        let events = self.rows.iter().map(|(position, row)| show::event(position.index, row));
        let mut output: Vec<_> =
            events.chain(refused.iter().map(|(name, why)| format!("{name}: {why:?}"))).collect();
        if words.flag("record") {
            self.clock = self.clock.max(from.next_millis());
            output.extend(restore::record(self, from, words));
        }
        output
    }

    /// Plans now, and keeps the proposal for a later `apply`.
    fn hold(&mut self, words: &Words) -> Vec<String> {
        let rest = Words(words.0[2..].to_vec());
        match verbs::plan(self, &rest) {
            Some(body) => {
                let prepared = self.planner.prepare(&self.machine, self.now(), body.clone());
                self.held.insert(words.word(1).to_owned(), (self.command(body), prepared));
                vec![]
            }
            None => vec![self.refusal_text()],
        }
    }

    /// `apply NAME [restamped]`: commits a held proposal with the time of its plan, or with the present time.
    fn apply_held(&mut self, words: &Words) -> Vec<String> {
        let (command, prepared) = self.held.get(words.word(1)).expect("a held proposal").clone();
        if !words.flag("restamped") {
            return self.commit(&command);
        }
        match prepared.at(self.now(), &self.machine) {
            Some(body) => self.commit(&Command { at: self.now(), body, ..command }),
            None => vec!["(must be planned again)".into()],
        }
    }

    /// Returns why there is nothing to propose.
    fn refusal_text(&mut self) -> String {
        self.refusal.take().unwrap_or_else(|| "(nothing to propose)".into())
    }

    /// Asserts that the verifier finds no violation in the ledger so far. The grace period is unlimited, because a script
    /// need not tick: a scheduled time that is not decided yet is not a violation.
    pub fn verify(&self) {
        let grace_period = Span::from_secs(1_000_000_000);
        let mut verifier =
            Verifier::new(Scope { grace_period, capacities: *self.machine.capacities(), ..Scope::default() });
        // A script starts in a version without a row that says so.
        let first_change = self.rows.iter().find_map(|(_, row)| match row.event {
            Event::FormatVersionSet { from, .. } => Some(from),
            _ => None,
        });
        verifier.begins_in(first_change.unwrap_or(self.machine.format_level()));
        self.rows.iter().for_each(|(position, row)| verifier.push(*position, row));
        let offenders = verifier.finish().violations;
        assert!(offenders.is_empty(), "the verifier found violations: {offenders:#?}");
    }

    /// Asserts that a machine that is loaded from its encoded snapshot is equal.
    pub fn check_snapshot(&self) {
        assert!(audit::reload(&self.machine) == self.machine, "a machine restored from its snapshot differs");
    }
}

/// The words of one line.
pub struct Words(Vec<String>);

impl Words {
    fn parse(line: &str) -> Self {
        let mut words = vec![String::new()];
        let mut quoted = false;
        for letter in line.chars() {
            match letter {
                '"' => quoted = !quoted,
                ' ' if !quoted => words.push(String::new()),
                _ => words.last_mut().unwrap().push(letter),
            }
        }
        words.retain(|word| !word.is_empty());
        Self(words)
    }

    pub fn verb(&self) -> &str {
        &self.0[0]
    }

    pub fn word(&self, index: usize) -> &str {
        self.0.get(index).unwrap_or_else(|| panic!("word {index} of {:?} is missing", self.0))
    }

    pub fn has(&self, index: usize) -> bool {
        self.0.len() > index
    }

    pub fn name(&self, index: usize) -> campanile_core::model::definition::ScheduleName {
        campanile_core::model::definition::ScheduleName::parse(self.word(index)).unwrap()
    }

    pub fn value(&self, key: &str) -> Option<&str> {
        self.0.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
    }

    pub fn flag(&self, flag: &str) -> bool {
        self.0.iter().any(|word| word == flag)
    }

    pub fn number(&self, key: &str) -> Option<u64> {
        self.value(key).map(|text| text.parse().unwrap_or_else(|_| panic!("{key}={text} is not a number")))
    }
}

/// Parses `12:00:05` or `12:00:05.250` (on the first day of 2026), or an RFC 3339 timestamp.
pub fn instant(text: &str) -> Timestamp {
    let whole = if text.contains('T') { text.to_owned() } else { format!("2026-01-01T{text}Z") };
    parse_timestamp(&whole).unwrap_or_else(|| panic!("{text} is not a timestamp"))
}

/// Formats a time in the short form.
pub fn shown(at: Timestamp) -> String {
    if at == Timestamp::NEVER {
        return "never".into();
    }
    let text = timestamp_text(at);
    text.strip_prefix("2026-01-01T")
        .and_then(|rest| rest.strip_suffix('Z'))
        .map_or(text.clone(), ToOwned::to_owned)
}
