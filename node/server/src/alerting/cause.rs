//! Says what a problem can have in common with others. Problems with the same cause are one incident.

use std::sync::Arc;

use campanile_api::firing::{Attempt, Firing, LeaseHolder};
use campanile_api::released_texts::CommandEnd;
use campanile_core::model::definition::{NoticeKind, Target};
use campanile_core::model::schedule::Schedule;
use campanile_core::query::health::Reason;
use campanile_core::state::incident::{Cause, Member, Subject};
use url::{Position, Url};

use super::fingerprint;
use super::observation::{Observation, Observer};
use crate::history::error_line;
use crate::history::text::shortened;

/// Maximum number of characters of an error line that are read, and of those that remain without the volatile parts.
const MAX_CHARS_READ: usize = 1_000;
const MAX_CHARS_COMPARED: usize = 300;
/// Separates the kind of a cause from what it is about. No cause of a release before 0.4.0 has this character.
const SEPARATOR: char = '\t';

/// Returns the cause of a problem, or `None` if nothing says that another could share it. Reads the ledger.
pub(super) fn find(observer: Observer<'_>, seen: &Observation<'_>) -> Option<Cause> {
    let machine = observer.machine;
    let schedule = seen.schedules.first()?;
    let target = &schedule.definition.target;
    match seen.subject {
        Subject::Worker(_) => return Some(Cause::Subject(seen.subject.clone())),
        Subject::LateRuns(_) if seen.events == [NoticeKind::Late] => return Some(cause("late", "")),
        _ => {}
    }
    if let Some(id) = seen.failure() {
        return failure_cause(&observer.records.firing(machine, id).ok()??, schedule);
    }
    // One pause is one incident, in all queues of the worker, and whether the runs wait or are skipped.
    if let Some(name) = observer.paused_worker(seen) {
        return Some(cause("paused_worker", &name));
    }
    let reason = seen.main_reason()?;
    let other = seen.condition.as_ref().and_then(|condition| condition.cause.as_ref());
    let resource = match reason {
        Reason::Upstream | Reason::KeyHeld => {
            return Some(Cause::Subject(Subject::Schedule(machine.named(other?)?.uid)));
        }
        Reason::WorkerAway | Reason::Waiting | Reason::NoWorker => {
            match machine.roster().away_for(schedule).next() {
                Some(name) if reason != Reason::Waiting => {
                    return Some(Cause::Subject(Subject::Worker(Arc::clone(name))));
                }
                _ => target.queue()?.to_string(),
            }
        }
        Reason::QueueLimit => target.limiting_queue()?.to_string(),
        Reason::UpstreamMissing | Reason::FollowUpMissing => other?.to_string(),
        Reason::NamespaceLimit => schedule.name.namespace().to_owned(),
        Reason::Unsent => host(target)?,
        // The cluster was down or frozen.
        Reason::TooLate | Reason::Dropped | Reason::Undecided => String::new(),
        _ => return None,
    };
    Some(cause(reason.as_str(), &resource))
}

fn failure_cause(firing: &Firing, schedule: &Schedule) -> Option<Cause> {
    let target = &schedule.definition.target;
    let last = firing.attempts.iter().rfind(|attempt| attempt.outcome.is_some());
    let outcome = last.and_then(|last| last.outcome.as_deref());
    if let (Some(Attempt { holder: LeaseHolder::Worker(name), .. }), Some("lease_ended"), Some(_)) =
        (last, outcome, target.queue())
    {
        return Some(Cause::Subject(Subject::Worker(name.as_str().into())));
    }
    // The usual line would be cut at a place that depends on the length of its volatile parts.
    let parts = error_line::parts(firing.reason.as_deref(), firing.attempts.last(), MAX_CHARS_READ);
    let (line, error) = firing.error.as_ref().and(parts)?;
    let host = host(target);
    let is_silent = last.is_none_or(|last| last.output.is_none());
    let is_unspecific = CommandEnd::parse(&line).is_some()
        || is_silent
            && (firing.state == "timed_out" || outcome == Some("timed_out") || target.ping().is_some());
    if is_unspecific && host.is_none() {
        return None;
    }
    // Two programs can pass on the same error with different exit codes.
    let error = error.filter(|error| !matches!(CommandEnd::parse(error), Some(CommandEnd::Exit(_))));
    let template = fingerprint::of(&format!("{line} {}", error.unwrap_or_default()), &schedule.name);
    Some(cause(
        "failed",
        &format!("{} {}", host.unwrap_or_default(), shortened(&template, MAX_CHARS_COMPARED)),
    ))
}

fn cause(kind: &str, about: &str) -> Cause {
    Cause::Text(format!("{kind}{SEPARATOR}{about}").into())
}

/// Returns a stored member with its cause as [`find`] writes it, so that new problems can join the incidents of an older
/// release.
pub(super) fn upgraded(observer: Observer<'_>, subject: &Subject, member: &Member) -> Member {
    let is_old = matches!(&member.cause, Some(Cause::Text(text)) if !text.contains(SEPARATOR));
    let found = is_old.then(|| find(observer, &observer.observe(subject.clone())?)).flatten();
    Member { cause: found.or_else(|| member.cause.clone()), ..member.clone() }
}

fn host(target: &Target) -> Option<String> {
    let Target::Webhook(webhook) = target else { return None };
    let written =
        Url::parse(&webhook.url).map(|url| url[Position::BeforeHost..Position::AfterPort].to_owned());
    written.ok().or_else(|| webhook.secret_url.0.as_deref().map(str::to_owned))
}
