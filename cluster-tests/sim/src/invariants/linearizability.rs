//! Each schedule is linearizable: a read returns a revision that was current at some time during the call. So does a
//! write, whose own entry is committed during the call.
//!
//! A revision is current from when the first node has applied it until the first node has applied the next one.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::Event;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::Value;

use super::{Bounds, Findings, Invariant};
use crate::history::{Call, CallResult, CommittedEntry, FinalState, SimMillis};

/// The revisions of each schedule, by its name.
#[derive(Debug)]
pub(super) struct Linearizability {
    bounds: Bounds,
    versions: BTreeMap<ScheduleName, Vec<Version>>,
}

/// The state of a schedule from an entry on; `None` if it does not exist.
#[derive(Debug)]
struct Version {
    index: u64,
    seen: SimMillis,
    shown: Option<Shown>,
}

/// The fields in a response that only edits change.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Shown {
    uid: String,
    revision: u64,
    updated_at: String,
    state: String,
    note: Option<String>,
}

impl Linearizability {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, versions: BTreeMap::new() }
    }

    fn note(&mut self, step: &CommittedEntry<'_>, name: &ScheduleName) {
        let shown = step.after.named(name).map(|schedule| Shown::from_schedule(schedule));
        let versions = self.versions.entry(name.clone()).or_default();
        if versions.last().and_then(|version| version.shown.as_ref()) != shown.as_ref() {
            versions.push(Version { index: step.index, seen: step.seen, shown });
        }
    }

    /// Returns whether a schedule had this state at some time between two moments.
    fn existed(&self, name: &ScheduleName, shown: Option<&Shown>, from: SimMillis, to: SimMillis) -> bool {
        let versions = self.versions.get(name).map(Vec::as_slice).unwrap_or_default();
        let watch = self.bounds.watch.as_millis();
        let is_over_by = |next: Option<&Version>| next.is_some_and(|next| next.seen + watch < from);
        let stood_first = shown.is_none() && !is_over_by(versions.first());
        let mut each = versions.iter().enumerate();
        stood_first
            || each.any(|(position, version)| {
                version.shown.as_ref() == shown
                    && version.seen <= to + watch
                    && !is_over_by(versions.get(position + 1))
            })
    }

    fn describe(&self, name: &ScheduleName, call: &Call) -> String {
        let known: Vec<(u64, SimMillis)> =
            self.versions.get(name).into_iter().flatten().map(|it| (it.index, it.seen)).collect();
        let Call { method, path, sent_at, ended, .. } = call;
        format!(
            "{method} {path} asked at {sent_at} returns a state that never existed meanwhile: {ended:?}; changed at (entry, moment) {known:?}"
        )
    }
}

impl Invariant for Linearizability {
    fn name(&self) -> &'static str {
        "schedules are linearizable"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        for row in step.rows {
            let uid = match row.event {
                Event::Defined { uid, .. }
                | Event::Deleted { uid, .. }
                | Event::Paused { uid, .. }
                | Event::Resumed { uid, .. }
                | Event::Errored { uid, .. }
                | Event::Finished { uid }
                | Event::WatermarkSet { uid, .. } => uid,
                _ => continue,
            };
            let schedule = step.after.schedule(uid).or_else(|| step.before.schedule(uid));
            if let Some(name) = schedule.map(|schedule| schedule.name.clone()) {
                self.note(step, &name);
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut keys: BTreeSet<&str> = BTreeSet::new();
        for call in &end.history.calls {
            // A retry may get the first response again, from a node without newer data.
            let is_first = call.key.as_deref().is_none_or(|key| keys.insert(key));
            let Some((ended, outcome)) = &call.ended else { continue };
            if let Some(name) = subject(call)
                && let Some(shown) = shown(call, outcome).filter(|_| is_first)
                && !self.existed(&name, shown.as_ref(), call.sent_at, *ended)
            {
                found.add(self.name(), || self.describe(&name, call));
            }
        }
    }
}

impl Shown {
    fn from_schedule(schedule: &Schedule) -> Self {
        let (state, note) = match &schedule.state {
            ScheduleState::Active => ("active", None),
            ScheduleState::Paused { note, .. } => ("paused", Some(&**note)),
            ScheduleState::Errored { reason } => ("errored", Some(&**reason)),
            ScheduleState::Finished => ("finished", None),
        };
        Self {
            uid: schedule.uid.to_string(),
            revision: schedule.revision.0.into(),
            updated_at: timestamp_text(schedule.updated_at),
            state: state.to_owned(),
            note: note.filter(|note| !note.is_empty()).map(str::to_owned),
        }
    }

    fn read(body: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        Some(Self {
            uid: text(&body["uid"])?,
            revision: body["revision"].as_u64()?,
            updated_at: text(&body["updated_at"])?,
            state: text(&body["status"]["state"])?,
            note: text(&body["status"]["note"]).filter(|note| !note.is_empty()),
        })
    }
}

/// Returns the schedule of a call whose response must be current.
fn subject(call: &Call) -> Option<ScheduleName> {
    let (path, query) = call.path.split_once('?').unwrap_or((&call.path, ""));
    if ["dry_run", "as_of", "stale"].iter().any(|word| query.contains(word)) {
        return None;
    }
    let rest = path.strip_prefix("/v1/schedules/")?;
    let name = match call.method {
        "GET" | "PUT" | "PATCH" => Some(rest),
        "POST" => rest.strip_suffix("/pause").or_else(|| rest.strip_suffix("/resume")),
        _ => None,
    }?;
    ScheduleName::parse(name).ok().filter(|name| name.as_str() == rest || call.method == "POST")
}

/// Returns the state in a response: `Some(None)` for "not found", `None` if the response has no state.
fn shown(call: &Call, outcome: &CallResult) -> Option<Option<Shown>> {
    match outcome {
        CallResult::Ok(_, body) => Shown::read(body).map(Some),
        CallResult::Fail(404, code) if call.method == "GET" && code == "not_found" => Some(None),
        CallResult::Fail(..) | CallResult::Unknown => None,
    }
}
