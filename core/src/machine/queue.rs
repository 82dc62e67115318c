//! Operations of users on queues, secrets and dead letters.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::dismiss;
use super::{ApplyContext, defer, lifecycle};
use crate::model::event::Event;
use crate::model::firing::FiringId;
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::queue::{Queue, QueuePause, QueueSettings, TokenBucket};
use crate::model::reply::{Change, Rejection, Reply};
use crate::model::secret::{MAX_KEEP_PREVIOUS, MAX_STORED_SECRET, MAX_STORED_SECRET_5, Secret, SecretText};
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};

/// Sets the settings of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutQueue {
    /// The name: one segment, like those of schedule names.
    pub name: Arc<str>,
    pub settings: QueueSettings,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// Resets a queue to the default settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteQueue {
    pub name: Arc<str>,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// Pauses a queue. Existing leases continue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseQueue {
    pub name: Arc<str>,
    /// A human-readable reason. Can be empty.
    pub note: Box<str>,
    pub request: RequestMeta,
}

/// Resumes a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeQueue {
    pub name: Arc<str>,
    pub request: RequestMeta,
}

/// Creates or replaces a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutSecret {
    /// The name: one segment, like those of schedule names.
    pub name: Arc<str>,
    /// The text. It is encrypted if the cluster has a key for secrets.
    pub text: SecretText,
    /// How long webhooks are signed with both the old and the new value.
    pub keep_previous: Span,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// Deletes a secret. Rejected while a schedule uses it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSecret {
    pub name: Arc<str>,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// Replaces the stored texts of secrets, because they were in plain text or encrypted with an older key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReencryptSecrets {
    pub secrets: Vec<ReencryptedSecret>,
}

/// The new stored texts of a secret. Nothing else of it changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReencryptedSecret {
    pub name: Arc<str>,
    /// The log index of its last change at planning. If it differs, the secret stays as it is.
    pub seen: LogIndex,
    pub current: SecretText,
    /// The previous text. `None` leaves it as it is.
    pub previous: Option<SecretText>,
}

/// Discards dead letters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardDeadLetters {
    /// The firings. Those without a dead letter are ignored.
    pub firings: Vec<FiringId>,
    pub request: RequestMeta,
}

pub(super) fn put(cx: &mut ApplyContext<'_>, command: &PutQueue) -> Result<Reply, Rejection> {
    command.settings.check().map_err(|(_, why, _)| Rejection::Invalid(why.into()))?;
    let current = cx.state.queue(&command.name).cloned();
    command.condition.check(current.as_ref().map(|known| known.updated_index))?;
    let change = match &current {
        Some(known) if known.settings == command.settings => {
            return Ok(Reply::Queue(Change::Unchanged, known.updated_index));
        }
        Some(_) => Change::Changed,
        None => Change::Created,
    };
    let keeps_tokens = cx.has(ReplayGate::RateOutlastsEdits);
    change_queue(cx, &command.name, &command.request.by, |queue, now| {
        let (old, new) = (queue.settings.rate_limit(), command.settings.rate_limit());
        // With a full bucket, every edit would allow another burst.
        if old != new {
            queue.bucket = new.map(|new| match queue.bucket.zip(old) {
                Some((bucket, old)) if keeps_tokens => bucket.converted(old, new, now),
                _ => TokenBucket::full(new, now),
            });
        }
        queue.settings = command.settings.clone();
    })?;
    cx.emit(Event::QueuePut {
        name: command.name.clone(),
        settings: command.settings.clone(),
        by: command.request.by.clone(),
    });
    Ok(Reply::Queue(change, cx.commit.index))
}

/// Resets a queue to the default settings, which also ends a pause. Succeeds if it has no settings.
pub(super) fn delete(cx: &mut ApplyContext<'_>, command: &DeleteQueue) -> Result<Reply, Rejection> {
    let current = cx.state.queue(&command.name).map(|known| known.updated_index);
    command.condition.check(current)?;
    if current.is_none() {
        return Ok(Reply::Deleted(false));
    }
    cx.state.remove_queue(&command.name);
    // The queue may have been paused, so its deferred work is due again.
    defer::review(cx, |schedule| schedule.definition.target.limiting_queue() == Some(&command.name));
    cx.emit(Event::QueueDeleted { name: command.name.clone(), by: command.request.by.clone() });
    Ok(Reply::Deleted(true))
}

pub(super) fn pause(cx: &mut ApplyContext<'_>, command: &PauseQueue) -> Result<Reply, Rejection> {
    let known = cx.state.queue(&command.name);
    if let Some(queue) = known
        && queue.paused.as_ref().is_some_and(|paused| paused.note == command.note)
    {
        return Ok(Reply::Queue(Change::Unchanged, queue.updated_index));
    }
    let by = &command.request.by;
    change_queue(cx, &command.name, by, |queue, now| {
        queue.paused = Some(QueuePause { note: command.note.clone(), at: now, by: by.clone() });
    })?;
    cx.emit(Event::QueuePaused { name: command.name.clone(), note: command.note.clone(), by: by.clone() });
    Ok(Reply::Queue(Change::Changed, cx.commit.index))
}

pub(super) fn resume(cx: &mut ApplyContext<'_>, command: &ResumeQueue) -> Result<Reply, Rejection> {
    let known = cx.state.queue(&command.name);
    if known.is_none_or(|queue| queue.paused.is_none()) {
        let index = known.map(|queue| queue.updated_index).unwrap_or_default();
        return Ok(Reply::Queue(Change::Unchanged, index));
    }
    change_queue(cx, &command.name, &command.request.by, |queue, _| queue.paused = None)?;
    defer::review(cx, |schedule| schedule.definition.target.limiting_queue() == Some(&command.name));
    cx.emit(Event::QueueResumed { name: command.name.clone(), by: command.request.by.clone() });
    Ok(Reply::Queue(Change::Changed, cx.commit.index))
}

/// Changes a queue. Creates it with the default settings if it does not exist.
fn change_queue(
    cx: &mut ApplyContext<'_>,
    name: &Arc<str>,
    by: &str,
    change: impl FnOnce(&mut Queue, Timestamp),
) -> Result<(), Rejection> {
    let commit = cx.commit;
    let mut queue = match cx.state.queue(name) {
        Some(known) => Queue::clone(known),
        None => {
            let quota = cx.quota(|sizes| sizes.queues);
            cx.state.queues.check_capacity(name, quota, "queues with settings").map_err(Rejection::Limit)?;
            Queue {
                settings: QueueSettings::default(),
                paused: None,
                bucket: None,
                window: Since::default(),
                updated_at: commit.at,
                updated_index: commit.index,
                updated_by: by.into(),
            }
        }
    };
    change(&mut queue, commit.at);
    let queue = Queue { updated_at: commit.at, updated_index: commit.index, updated_by: by.into(), ..queue };
    cx.state.insert_queue(name, queue);
    Ok(())
}

pub(super) fn put_secret(cx: &mut ApplyContext<'_>, command: &PutSecret) -> Result<Reply, Rejection> {
    let max = if cx.has(ReplayGate::GeneralSecrets) { MAX_STORED_SECRET_5 } else { MAX_STORED_SECRET };
    if !(1..=max).contains(&command.text.expose().len()) {
        return Err(Rejection::Invalid(format!("a secret must have 1-{max} bytes").into()));
    }
    let commit = cx.commit;
    let current = cx.state.secret(&command.name).cloned();
    command.condition.check(current.as_ref().map(|known| known.updated_index))?;
    let keep_until = commit.at + command.keep_previous.min(MAX_KEEP_PREVIOUS);
    let (change, previous, created_at) = match &current {
        Some(known) if known.current == command.text => {
            return Ok(Reply::Secret(Change::Unchanged, known.updated_index));
        }
        Some(known) => {
            let previous = (known.current.clone(), keep_until);
            (Change::Changed, Some(previous).filter(|(_, until)| *until > commit.at), known.created_at)
        }
        None => {
            let quota = cx.quota(|sizes| sizes.secrets);
            cx.state.secrets.check_capacity(&command.name, quota, "secrets").map_err(Rejection::Limit)?;
            (Change::Created, None, commit.at)
        }
    };
    let by = &command.request.by;
    cx.emit(Event::SecretPut {
        name: command.name.clone(),
        previous_until: previous.as_ref().map(|(_, until)| *until),
        by: by.clone(),
    });
    let secret = Secret {
        current: command.text.clone(),
        previous,
        created_at,
        rotated_at: commit.at,
        updated_index: commit.index,
        updated_by: by.clone(),
    };
    cx.state.replace_secret(&command.name, Some(secret));
    Ok(Reply::Secret(change, commit.index))
}

/// Deletes a secret. Succeeds if it does not exist; rejected while a schedule uses it.
pub(super) fn delete_secret(cx: &mut ApplyContext<'_>, command: &DeleteSecret) -> Result<Reply, Rejection> {
    let current = cx.state.secret(&command.name).map(|known| known.updated_index);
    command.condition.check(current)?;
    match cx.state.secret_users(&command.name) {
        0 => {}
        users => return Err(Rejection::InUse(users)),
    }
    if !cx.state.replace_secret(&command.name, None) {
        return Ok(Reply::Deleted(false));
    }
    cx.emit(Event::SecretDeleted { name: command.name.clone(), by: command.request.by.clone() });
    Ok(Reply::Deleted(true))
}

impl ReencryptSecrets {
    /// Returns each text with the name of its secret.
    pub(super) fn texts(&self) -> impl Iterator<Item = (&Arc<str>, &SecretText)> {
        self.secrets.iter().flat_map(|secret| {
            let texts = std::iter::once(&secret.current).chain(&secret.previous);
            texts.map(move |text| (&secret.name, text))
        })
    }
}

pub(super) fn reencrypt_secrets(cx: &mut ApplyContext<'_>, command: &ReencryptSecrets) -> Reply {
    let mut changed = false;
    for new in &command.secrets {
        let known = cx.state.secret(&new.name).filter(|known| known.updated_index == new.seen);
        let Some(known) = known.cloned() else { continue };
        // The previous text may have ended since the command was planned.
        let previous =
            known.previous.clone().map(|(text, until)| (new.previous.clone().unwrap_or(text), until));
        let secret = Secret { current: new.current.clone(), previous, ..Secret::clone(&known) };
        if secret != *known {
            cx.state.replace_secret(&new.name, Some(secret));
            changed = true;
        }
    }
    Reply::Changed(changed)
}

pub(super) fn discard(cx: &mut ApplyContext<'_>, command: &DiscardDeadLetters) -> Reply {
    let mut discarded = 0;
    for firing in &command.firings {
        if let Some(letter) = cx.state.dead_letters.get(*firing).cloned() {
            cx.state.dead_letters.remove(*firing);
            discarded += 1;
            cx.emit(Event::DeadLetterDiscarded { firing: *firing, by: command.request.by.clone() });
            // A schedule no longer counts as failed once its last dead letter is discarded.
            dismiss::dead_letter_discarded(cx, &letter, &command.request.by);
            if cx.has(ReplayGate::DeadLettersKeepSchedule) {
                lifecycle::remove_if_done(cx, firing.uid);
            }
        }
    }
    Reply::Discarded(discarded)
}
