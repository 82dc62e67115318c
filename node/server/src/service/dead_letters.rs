//! Lists, discards and re-runs dead letters.
//!
//! A request for many dead letters consists of many writes. Their keys derive from the key of the request. If the reply
//! is lost, the client can repeat the request: it continues and does nothing twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use campanile_api::credential;
use campanile_api::dead_letter::{
    DeadLetter, DeadLetterFilter, DiscardDeadLettersResponse, RerunDeadLettersRequest,
    RerunDeadLettersResponse, RerunFailure, RerunFiring,
};
use campanile_api::mask::Mask;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::payload::Payload;
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{DiscardDeadLetters, Operation};
use campanile_core::model::firing::dead_letter::DeadLetterRecord;
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::FiringOverrides;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::repair;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::Service;
use super::firing_commands::{RerunOptions, is_firing_specific, refuse_if_restarted};
use super::schedules::unexpected;
use super::write::{Caller, PlanOutcome, PlanWrite, WriteError};
use crate::history::NamespaceFilter;

/// Maximum number of runs in one discard command. Each takes 20 bytes of the 100 KiB that an entry may have.
const DISCARD_BATCH: usize = 2_000;
/// Maximum number of re-runs at once.
const RERUN_CONCURRENCY: usize = 4;
/// Part of the request timeout that is kept for the response, so that the client learns what was done.
const RESPONSE_MARGIN: Duration = Duration::from_secs(3);

/// Selects dead letters within the namespaces of the request.
#[derive(Debug, Clone)]
pub struct DeadLetterSelection {
    pub filter: DeadLetterFilter,
    /// Only schedules in these namespaces.
    pub namespaces: NamespaceFilter,
}

/// A selection whose incident has been looked up. It stays the same while a request repairs that incident.
struct Selected {
    filter: DeadLetterFilter,
    namespaces: NamespaceFilter,
    /// The schedules of the incident, each with the start of its problem.
    incident: Option<BTreeMap<ScheduleUid, Timestamp>>,
}

impl Selected {
    /// Returns the selected dead letters before this cursor, newest first.
    fn newest<'a>(
        &'a self,
        machine: &'a Machine,
        before: Option<(Timestamp, FiringId)>,
    ) -> impl Iterator<Item = &'a Arc<DeadLetterRecord>> + 'a {
        let letters = machine.dead_letters();
        let candidates: Box<dyn Iterator<Item = _> + Send> =
            match self.filter.schedule.as_ref().and_then(|name| machine.named(name)) {
                Some(schedule) => {
                    let key = |letter: &&Arc<DeadLetterRecord>| (letter.ended_at, letter.firing);
                    let own =
                        letters.of(schedule.uid).filter(|it| before.is_none_or(|before| key(it) < before));
                    let mut own: Vec<_> = own.collect();
                    own.sort_unstable_by_key(key);
                    Box::new(own.into_iter().rev())
                }
                None => Box::new(letters.newest(before)),
            };
        let selected = self.filter.select(candidates);
        selected.filter(move |letter| {
            let is_member = |all: &BTreeMap<_, _>| {
                all.get(&letter.firing.uid).is_some_and(|since| letter.ended_at >= *since)
            };
            self.namespaces.includes(&letter.schedule)
                && self.incident.as_ref().is_none_or(is_member)
                && (!self.filter.failing || is_latest_failure(machine, letter))
        })
    }
}

impl Service {
    /// Looks up the incident of a selection. Slow, if it has one.
    fn select(&self, machine: &Machine, selection: DeadLetterSelection) -> Result<Selected, Problem> {
        let DeadLetterSelection { filter, namespaces } = selection;
        let incident = filter.incident.as_deref().map(|id| self.incident_schedules(machine, id, &namespaces));
        Ok(Selected { incident: incident.transpose()?, filter, namespaces })
    }

    /// Like [`Self::select`], for a write. An earlier try of the request may have ended the incident.
    async fn select_for(
        self: &Arc<Self>,
        caller: &Caller,
        selection: DeadLetterSelection,
    ) -> Result<Selected, Problem> {
        let machine = self.cluster_handle().state();
        if selection.filter.incident.is_none() {
            return self.select(&machine, selection);
        }
        let is_repeated = machine.requests().parts_of(&caller.request()).next().is_some();
        self.run_blocking_for_write(move |service| match service.select(&machine, selection.clone()) {
            Err(_) if is_repeated => Ok(Selected {
                filter: selection.filter,
                namespaces: selection.namespaces,
                incident: Some(BTreeMap::new()),
            }),
            selected => selected,
        })
        .await
    }

    /// Returns a page of dead letters, newest first.
    pub fn dead_letters(
        &self,
        machine: &Machine,
        selection: &DeadLetterSelection,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<DeadLetter>, Problem> {
        let before = page_token.map(parse_page_token).transpose()?;
        let selection = self.select(machine, selection.clone())?;
        // There are at most 10,000 dead letters, so a filter with few matches is cheap.
        let mut found = selection.newest(machine, before).peekable();
        let page: Vec<&Arc<DeadLetterRecord>> = found.by_ref().take(limit).collect();
        let last = page.last().filter(|_| found.peek().is_some());
        let next_page_token = last.map(|last| {
            encode_page_token(&[&last.ended_at.as_millis().to_string(), &last.firing.to_string()])
        });
        let shown = |letter: &Arc<DeadLetterRecord>| {
            let firing = self.history.firing(machine, letter.firing);
            // The list is needed most when something is broken, so a ledger error is ignored unless it hides a timer's
            // payload.
            let firing = if letter.timer.0.is_some() { firing? } else { firing.ok().flatten() };
            let (error_line, payload) = firing.map(|it| (it.error, it.payload)).unwrap_or_default();
            let (payload, succeeded_since) = match letter.timer.0 {
                Some(_) => (payload.or_else(|| letter.payload.0.clone()?.map(Payload)), false),
                None => (None, has_recovered_from(machine, letter)),
            };
            let shown = DeadLetter::of(letter);
            // An earlier release has stored the error with its credentials.
            let targets =
                machine.schedule(letter.firing.uid).into_iter().flat_map(|it| it.definition.targets());
            let error =
                shown.error.as_ref().map(|it| Mask::new(targets.flat_map(credential::of_target)).error(it));
            Ok(DeadLetter { error, error_line, succeeded_since, payload, ..shown })
        };
        Ok(Page { items: page.into_iter().map(shown).collect::<Result<_, Problem>>()?, next_page_token })
    }

    /// Discards the dead letter of a run. Returns `false` if it has none.
    pub async fn discard_dead_letter(
        self: &Arc<Self>,
        caller: &Caller,
        firing: FiringId,
    ) -> Result<bool, WriteError> {
        let request = caller.request();
        let plan: PlanWrite = Arc::new(move |_, _, _| {
            let command = DiscardDeadLetters { firings: vec![firing], request: request.clone() };
            PlanOutcome::Propose(Box::new(Operation::DiscardDeadLetters(command)))
        });
        let is_discarded = discarded(&self.write(caller, plan).await?)? > 0;
        if !is_discarded {
            let machine = self.cluster_handle().state();
            self.run_blocking_for_write(move |service| {
                refuse_if_restarted(service.history_store(), &machine, firing)
            })
            .await?;
        }
        Ok(is_discarded)
    }

    /// Discards the dead letters that match the filter. Returns how many were discarded and how many remain.
    pub async fn discard_dead_letters(
        self: &Arc<Self>,
        caller: &Caller,
        selection: DeadLetterSelection,
    ) -> Result<DiscardDeadLettersResponse, WriteError> {
        let (selection, mut all) = (Arc::new(self.select_for(caller, selection).await?), 0);
        for part in 0.. {
            let caller = caller.for_step(&part.to_string());
            let (selection, request) = (selection.clone(), caller.request());
            let plan: PlanWrite = Arc::new(move |_, _, machine| {
                let letters = selection.newest(machine, None).take(DISCARD_BATCH);
                let firings = letters.map(|letter| letter.firing).collect();
                PlanOutcome::Propose(Box::new(Operation::DiscardDeadLetters(DiscardDeadLetters {
                    firings,
                    request: request.clone(),
                })))
            });
            let count = match self.write(&caller, plan).await {
                Ok(reply) => discarded(&reply)?,
                Err(failure) if failure.may_be_committed() || all == 0 => return Err(failure),
                // Report what was done. `remaining` shows that there is more.
                Err(_) => break,
            };
            all += count;
            if (count as usize) < DISCARD_BATCH {
                break;
            }
        }
        Ok(DiscardDeadLettersResponse { discarded: all, remaining: self.count_matching(&selection) })
    }

    /// Re-runs dead letters of these namespaces, oldest first and 4 at once, until the maximum or the time limit is
    /// reached. Rejected re-runs are listed in the response, and do not count towards the maximum.
    pub async fn rerun_dead_letters(
        self: &Arc<Self>,
        caller: &Caller,
        request: &RerunDeadLettersRequest,
        namespaces: NamespaceFilter,
    ) -> Result<RerunDeadLettersResponse, WriteError> {
        let mut filter = request.filter.clone();
        // One run of each schedule shows whether the incident is repaired.
        filter.failing |= filter.incident.is_some();
        // A re-run that fails during this request must not count as remaining, or the caller would never be done.
        let start = self.cluster_handle().state().clock() + Span::from_millis(1);
        let before = Rfc3339(filter.before.map_or(start, |before| before.0.min(start)));
        filter.before = Some(before);
        let selection = self.select_for(caller, DeadLetterSelection { filter, namespaces }).await?;
        let stop_at = caller.deadline - RESPONSE_MARGIN.min(self.replica.options.write_timeout / 3);
        let mut done = RerunDeadLettersResponse {
            rerun: self.rerun_before(caller),
            ..RerunDeadLettersResponse::default()
        };
        let mut chosen = oldest(&self.cluster_handle().state(), &selection).into_iter();
        while Instant::now() < stop_at {
            let batch_size = (request.max as usize).saturating_sub(done.rerun.len()).min(RERUN_CONCURRENCY);
            let batch: Vec<FiringId> = chosen.by_ref().take(batch_size).collect();
            if batch.is_empty() {
                break;
            }
            let each =
                batch.iter().map(|id| self.rerun_dead_letter(caller, *id, request, &selection.namespaces));
            let mut failed = None;
            for outcome in join_all(each).await {
                match outcome {
                    Ok(Ok(rerun)) => done.rerun.push(rerun),
                    Ok(Err(refused)) => done.refused.push(refused),
                    Err(failure) if failure.may_be_committed() => return Err(failure),
                    Err(failure) => failed = Some(failure),
                }
            }
            match failed {
                Some(failure) if done.rerun.is_empty() => return Err(failure),
                // Report what was done. `remaining` shows that there is more.
                Some(_) => break,
                None => {}
            }
        }
        let view = self.cluster_handle().state();
        let is_notice = |letter: &&Arc<DeadLetterRecord>| matches!(letter.kind, FiringKind::Notification(_));
        let notices = selection.newest(&view, None).filter(is_notice).count();
        done.notifications = u32::try_from(notices).unwrap_or(u32::MAX);
        let refused = u32::try_from(done.refused.len()).unwrap_or(u32::MAX);
        let waits = |letter: &&Arc<DeadLetterRecord>| {
            let repair = repair::plan(&view, letter.firing, letter.chain_time());
            !is_notice(letter) && !repair.missing.is_empty() && repair.running.is_some()
        };
        done.waiting = u32::try_from(selection.newest(&view, None).filter(waits).count()).unwrap_or(u32::MAX);
        done.remaining =
            self.count_matching(&selection).saturating_sub(refused + done.notifications + done.waiting);
        done.remaining_before = (done.remaining > 0).then_some(before);
        Ok(done)
    }

    fn count_matching(&self, selection: &Selected) -> u32 {
        let count = selection.newest(&self.cluster_handle().state(), None).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Returns the re-runs that an earlier try of this request has started.
    fn rerun_before(&self, caller: &Caller) -> Vec<RerunFiring> {
        let (view, request) = (self.cluster_handle().state(), caller.request());
        let parts = view.requests().parts_of(&request);
        let fired = parts.filter_map(|(firing, reply)| match reply {
            Reply::Fired(as_firing) => {
                Some(RerunFiring { firing: firing.to_owned(), as_firing: as_firing.id.to_string() })
            }
            _ => None,
        });
        fired.collect()
    }

    async fn rerun_dead_letter(
        self: &Arc<Self>,
        caller: &Caller,
        id: FiringId,
        request: &RerunDeadLettersRequest,
        namespaces: &NamespaceFilter,
    ) -> Result<Result<RerunFiring, RerunFailure>, WriteError> {
        let firing = id.to_string();
        let overrides = FiringOverrides { overlap: request.overlap, ..FiringOverrides::default() };
        let options = RerunOptions { overrides, namespaces: namespaces.clone(), ..RerunOptions::default() };
        match self.rerun(&caller.for_step(&firing), id, options).await {
            Ok(fired) => Ok(Ok(RerunFiring { firing, as_firing: fired.id.to_string() })),
            Err(WriteError::Problem(problem)) if is_firing_specific(problem.code) => {
                Ok(Err(RerunFailure { firing, why: problem.detail }))
            }
            Err(failure) => Err(failure),
        }
    }
}

/// Returns true if a dead letter is why its schedule fails now, and a re-run can help. If the schedule runs on every
/// worker, each worker can have such a dead letter.
fn is_latest_failure(machine: &Machine, letter: &DeadLetterRecord) -> bool {
    let can_help =
        |schedule: &&Arc<Schedule>| !schedule.is_paused() && schedule.definition.target.ping().is_none();
    let Some(schedule) = machine.schedule(letter.firing.uid).filter(can_help) else { return false };
    if letter.needs_repair.0 {
        return true;
    }
    let latest =
        schedule.newest_outcomes().find(|past| past.state.is_failure() && schedule.consecutive_failures > 0);
    latest.is_some_and(|past| {
        past.scheduled_at == letter.firing.scheduled_at
            && (past.run == letter.firing.run || letter.worker.is_some())
    })
}

fn has_recovered_from(machine: &Machine, letter: &DeadLetterRecord) -> bool {
    machine.schedule(letter.firing.uid).is_some_and(|schedule| {
        !letter.needs_repair.0
            && schedule.consecutive_failures == 0
            && schedule.last_success_at() > Some(letter.ended_at)
    })
}

/// Returns the dead letters that can be re-run, oldest first. Returns one per timer, or scheduled time and worker,
/// because a re-run repeats the scheduled time and not a single run. A dead letter that only reports an upstream
/// failure is replaced by the firings that failed upstream.
fn oldest(machine: &Machine, selection: &Selected) -> Vec<FiringId> {
    let mut seen = BTreeSet::new();
    let letters = selection.newest(machine, None);
    let letters = letters.filter(|letter| !matches!(letter.kind, FiringKind::Notification(_)));
    let newest_runs = letters.filter(|letter| {
        let FiringId { uid, scheduled_at, run } = letter.firing;
        seen.insert((uid, scheduled_at, *run.all_runs().start(), letter.worker.clone()))
    });
    let is_own =
        |id: &FiringId| machine.schedule(id.uid).is_some_and(|it| selection.namespaces.includes(&it.name));
    let repaired = |letter: &Arc<DeadLetterRecord>| {
        let mut repair = repair::plan(machine, letter.firing, letter.chain_time());
        repair.runs.retain(is_own);
        // Nothing can be done upstream. Its re-run is refused, and says why.
        if repair.runs.is_empty() && repair.running.is_none() { vec![letter.firing] } else { repair.runs }
    };
    let (all, mut chosen): (Vec<FiringId>, _) = (newest_runs.flat_map(repaired).collect(), BTreeSet::new());
    all.into_iter().rev().filter(|id| chosen.insert(*id)).collect()
}

fn discarded(reply: &Reply) -> Result<u32, WriteError> {
    match reply {
        Reply::Discarded(count) => Ok(*count),
        other => Err(unexpected(other)),
    }
}

fn parse_page_token(given: &str) -> Result<(Timestamp, FiringId), Problem> {
    let [ended_at, firing] = decode_page_token::<2>(given)?;
    match (ended_at.parse(), firing.parse()) {
        (Ok(millis), Ok(firing)) => Ok((Timestamp::from_millis(millis), firing)),
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}
