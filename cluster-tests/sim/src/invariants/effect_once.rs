//! A request that was accepted has its effect once, with or without an idempotency key of its client. A request that
//! was refused has none, and no request has two, however often nodes repeat it.
//!
//! The check compares calls and ledger rows by the mark of a request, a text that no other request has: the payload of
//! a trigger, the key of a timer, or the output of a ping. So it does not depend on the keys, except that a request may
//! act again if a full table has dropped its key (see [`super::dropped_keys`]).

use std::collections::BTreeMap;

use campanile_core::machine::command::{Operation, RequestMeta};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringKind;

use super::dropped_keys::DroppedKeys;
use super::{Findings, Invariant, expects_ping, is_for_further_worker};
use crate::history::{Call, CallResult, CommittedEntry, FinalState};
use crate::workload::names::MARK;

/// The first effect of each mark.
#[derive(Debug, Default)]
pub(super) struct EffectOnce {
    effects: BTreeMap<String, Effect>,
    dropped: DroppedKeys,
}

#[derive(Debug)]
struct Effect {
    index: u64,
    key: Option<Box<str>>,
}

impl Invariant for EffectOnce {
    fn name(&self) -> &'static str {
        "an accepted request has its effect once"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        self.dropped.observe(step);
        for mark in step.rows.iter().flat_map(|row| marks_in(step, &row.event)) {
            let Some(first) = self.effects.get(mark) else {
                let key = request_of(step, mark).and_then(|request| Some(request.key.as_ref()?.text.clone()));
                self.effects.insert(mark.to_owned(), Effect { index: step.index, key });
                continue;
            };
            if !first.key.as_ref().is_some_and(|key| self.dropped.may_have_dropped(key)) {
                found.add(self.name(), || {
                    let Effect { index, key } = first;
                    format!(
                        "the request {mark} with the key {key:?} acted in entry {index} and again in {}",
                        step.index
                    )
                });
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut by_mark: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
        for call in &end.history.calls {
            mark_of(call).into_iter().for_each(|mark| by_mark.entry(mark).or_default().push(call));
        }
        for (mark, calls) in by_mark {
            let results = || calls.iter().map(|call| call.ended.as_ref().map(|(_, result)| result));
            // A pause or a freeze ignores a ping.
            let is_ping = calls[0].body.as_ref().is_some_and(serde_json::Value::is_string);
            let violation = match self.effects.get(mark) {
                None if !is_ping && results().any(|result| matches!(result, Some(CallResult::Ok(..)))) => {
                    "was accepted, and has no effect".to_owned()
                }
                Some(Effect { index, .. })
                    if results().all(|result| matches!(result, Some(CallResult::Fail(..)))) =>
                {
                    format!("was refused, and acted in entry {index}")
                }
                _ => continue,
            };
            found.add(self.name(), || format!("the request {mark} {violation}: {calls:?}"));
        }
    }
}

/// Returns the marks whose effect this event is.
fn marks_in<'a>(step: &CommittedEntry<'a>, event: &'a Event) -> Vec<&'a str> {
    let mut texts: Vec<&str> = match event {
        // Format version 4 does not record the payload. A re-run repeats that of its trigger.
        Event::Fired { firing, kind: FiringKind::Manual, payload, .. }
            if !is_for_further_worker(step, *firing) =>
        {
            let payload = payload.0.as_deref().or_else(|| step.after.firing(*firing)?.payload.as_deref());
            payload.map(|json| json.trim_matches('"')).into_iter().collect()
        }
        Event::TimersChanged { set, .. } => set.iter().map(|(key, _)| &**key).collect(),
        Event::AttemptEnded { firing, report: Some(report), .. } if expects_ping(step, *firing) => {
            vec![report.output.trim()]
        }
        _ => Vec::new(),
    };
    texts.retain(|text| text.starts_with(MARK));
    texts
}

/// Returns the request of an entry that has this mark.
fn request_of<'a>(step: &CommittedEntry<'a>, mark: &str) -> Option<&'a RequestMeta> {
    let Operation::LeaseOps(work) = &step.command.body else { return step.command.body.request() };
    let timers = work.timers.0.iter().find(|timers| timers.changes.iter().any(|change| *change.key == *mark));
    timers.map(|timers| &timers.request)
}

fn mark_of(call: &Call) -> Option<&str> {
    let body = call.body.as_ref()?;
    let text = body.as_str().or(body["payload"].as_str()).or(call.path.rsplit('/').next());
    text.filter(|text| text.starts_with(MARK))
}
