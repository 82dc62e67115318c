//! What the attempts of a firing receive: the trace of the request that caused it, and the last checkpoint.

use std::collections::BTreeMap;

use campanile_core::machine::command::{ExtendLease, Operation};
use campanile_core::model::event::Event;
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::reply::Reply;
use campanile_core::model::trace::TraceContext;
use campanile_core::primitives::id::{AttemptNumber, LogIndex, ScheduleUid};

use super::Words;
use super::audit::Entry;

/// `trace=N`.
pub fn trace(words: &Words) -> Option<TraceContext> {
    let parse =
        |id: u64| TraceContext::parse(&format!("00-{id:032x}-{id:016x}-0{}", id % 2)).expect("a context");
    words.number("trace").map(parse)
}

/// What users and workers were told is stored.
#[derive(Default, Clone)]
pub struct AttemptInput {
    timers: BTreeMap<(ScheduleUid, Box<str>), Option<TraceContext>>,
    staged: BTreeMap<(LogIndex, Box<str>), Option<TraceContext>>,
    traces: BTreeMap<FiringId, Option<TraceContext>>,
    checkpoints: BTreeMap<FiringId, Box<str>>,
    /// The attempt that has numbered a checkpoint last, with all its numbers.
    sequences: BTreeMap<FiringId, (AttemptNumber, Vec<u32>)>,
}

impl AttemptInput {
    pub fn check(&mut self, entry: &Entry<'_>) {
        self.note_traces(entry);
        if let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(result)) =
            (&entry.command.body, entry.reply)
        {
            for (heartbeat, _) in
                batch.extends.iter().zip(&result.extended).filter(|(_, result)| result.is_ok())
            {
                // After a restore, a worker can report on a firing that this cluster has not created yet.
                let is_live = entry.before.firing(heartbeat.firing).is_some();
                let saved =
                    heartbeat.checkpoint.0.clone().filter(|_| is_live && self.note_sequence(heartbeat));
                self.checkpoints.extend(saved.map(|text| (heartbeat.firing, text)));
            }
        }
        for firing in entry.after.live_firings() {
            let checkpoint = self.checkpoints.get(&firing.id);
            assert_eq!(firing.checkpoint.0.as_ref(), checkpoint, "an attempt would get another checkpoint");
            if let Some(trace) = self.traces.get(&firing.id) {
                assert_eq!(firing.trace.0.as_deref(), trace.as_ref(), "an attempt would get another trace");
            }
        }
    }

    /// Returns false if the heartbeat is a repetition, or was overtaken by a later one of its attempt.
    fn note_sequence(&mut self, heartbeat: &ExtendLease) -> bool {
        let number = heartbeat.sequence.0;
        if number == 0 {
            return true;
        }
        let (attempt, seen) = self.sequences.entry(heartbeat.firing).or_default();
        if *attempt != heartbeat.attempt {
            *attempt = heartbeat.attempt;
            seen.clear();
        }
        let is_newest = seen.iter().all(|earlier| *earlier < number);
        seen.push(number);
        is_newest
    }

    fn note_traces(&mut self, entry: &Entry<'_>) {
        if let (Operation::StageSchedules(stage), Reply::Staged(set)) = (&entry.command.body, entry.reply) {
            let sets = stage.part.timers.0.iter().filter_map(|it| Some((it.key.clone(), it.set.as_ref()?)));
            self.staged.extend(sets.map(|(key, timer)| ((*set, key), timer.trace.0)));
        }
        for row in entry.rows {
            match &row.event {
                Event::TimersChanged { uid, set, .. } => {
                    for (key, _) in set {
                        match self.traces_of_key(entry, key)[..] {
                            [only] => self.timers.insert((*uid, key.clone()), only),
                            _ => self.timers.remove(&(*uid, key.clone())),
                        };
                    }
                }
                Event::Fired { firing, kind, timer, .. } => {
                    let trace = match (kind, &entry.command.body, &timer.0) {
                        (FiringKind::Timer(_), _, Some(key)) => {
                            self.timers.get(&(firing.uid, key.clone())).copied()
                        }
                        (FiringKind::Manual, Operation::Trigger(request), _) => Some(request.trace.0),
                        (
                            FiringKind::Manual | FiringKind::Rerun | FiringKind::Restart(_),
                            Operation::Rerun(request),
                            _,
                        ) => Some(request.trace.0),
                        _ => Some(None),
                    };
                    self.traces.extend(trace.map(|trace| (*firing, trace)));
                }
                _ => {}
            }
        }
    }

    /// Returns the trace of each request in an entry that sets a timer with this key.
    fn traces_of_key(&self, entry: &Entry<'_>, key: &str) -> Vec<Option<TraceContext>> {
        let Operation::LeaseOps(batch) = &entry.command.body else { return Vec::new() };
        let requests = || batch.timers.0.iter();
        let staged = requests().filter_map(|it| self.staged.get(&(it.staged?, key.into())).copied());
        let changes = requests().flat_map(|it| it.changes.iter()).filter(|it| *it.key == *key);
        staged.chain(changes.filter_map(|it| Some(it.set.as_ref()?.trace.0))).collect()
    }
}
