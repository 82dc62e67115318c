//! Compares the open incidents with their pages, and plans the triggers and resolves that make them equal.
//!
//! A PagerDuty service sees only the schedules whose settings name it, so its page ends when those have recovered.
//! A page is committed before it is sent, so that the next leader can resolve it.
//!
//! Someone can resolve a page in PagerDuty while its problem lasts. So its trigger is repeated when a member joins, and every
//! hour. PagerDuty only logs that for an open or acknowledged alert, and otherwise opens a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::IncidentChange;
use campanile_core::model::definition::{NoticeKind, NotifySettings};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::{MemberStatus, Page, PageKey, PageStatus, Subject};
use campanile_core::state::notice::MAX_NAMED_WORKERS;
use campanile_core::state::problem::ClusterProblem;

use super::message::{self, UnsentNotice};
use super::observation::{Observation, Observer};
use super::{Notifier, Recipient, audience, cluster_incident, has_pages, id_text, pagerduty};

/// Maximum number of unsent triggers of one service, which accepts about 120 requests a minute. Others follow later.
const MAX_UNSENT: usize = 10;

/// The part of an incident that one service sees.
struct Wanted<'a> {
    settings: NotifySettings,
    /// The schedules that have the problem now, outside of a silence.
    affected: Vec<Affected<'a>>,
    /// The first workers that are away.
    workers: Vec<Arc<str>>,
    /// Whether one of them has had it for the group wait.
    is_due: bool,
    /// When the latest member joined that has been in it for the group wait.
    last_joined: Timestamp,
}

struct Affected<'a> {
    seen: &'a Observation<'a>,
    schedule: &'a Schedule,
    kind: NoticeKind,
    /// True if its runs cannot start, because a worker is away.
    lacks_worker: bool,
}

/// Returns the changes of the pages. Reads the ledger.
pub(super) fn plan(observer: Observer<'_>, notifier: &Notifier) -> Vec<IncidentChange> {
    let stored = observer.stored();
    let alerted = stored.members.iter().filter(|(_, member)| member.status.is_alerted());
    let all: Vec<_> = alerted.filter_map(|(subject, _)| observer.observe(subject.clone())).collect();
    let wanted = wanted(observer, notifier, &all);
    let of_cluster = of_cluster(observer, notifier);
    let mut changes = Vec::new();
    let mut used_keys = BTreeSet::new();
    let mut unsent = BTreeMap::<_, usize>::new();
    for (key @ (_, channel), page) in &stored.pages {
        match page.status {
            PageStatus::Resolving(_) if service(notifier, observer.machine, *key, page).is_none() => {
                tracing::warn!(
                    dedup_key = page.dedup_key,
                    "the routing key of an incident is gone; resolve it in PagerDuty"
                );
                changes.push(IncidentChange::Resolved(*key));
            }
            PageStatus::Resolving(_) => {}
            _ if !wanted.contains_key(key) && !of_cluster.contains_key(key) => {
                changes.push(IncidentChange::Resolve(*key))
            }
            _ => {
                used_keys.insert((*channel, page.dedup_key.clone()));
                *unsent.entry(*channel).or_default() += usize::from(page.status != PageStatus::Open);
            }
        }
    }
    let mut has_room = |channel| {
        let unsent = unsent.entry(channel).or_default();
        *unsent += 1;
        *unsent <= MAX_UNSENT
    };
    // New pages go before repetitions.
    for (&key, wanted) in &wanted {
        let (incident, channel) = key;
        if !wanted.is_due || stored.pages.contains_key(&key) || !has_room(channel) {
            continue;
        }
        let mut page =
            new_page(observer, notifier, &wanted.settings, &wanted.notices(observer), wanted.stops_jobs());
        if wanted.affected.len() > 1 || !used_keys.insert((channel, page.dedup_key.clone())) {
            page.dedup_key =
                pagerduty::key(&notifier.cluster, &format!("incident-{}", id_text(incident))).into();
        }
        changes.push(IncidentChange::Trigger(key, page));
    }
    let is_overdue = |since: Timestamp| observer.now.since(since) >= notifier.pace.page_repeat;
    for (&key, (problem, settings)) in &of_cluster {
        let sent = stored.pages.get(&key);
        let is_due = sent.map_or(is_overdue(problem.since), |it| {
            it.status == PageStatus::Open && is_overdue(it.triggered_at.0)
        });
        if is_due && has_room(key.1) {
            let page = new_page(observer, notifier, settings, &[observer.cluster_notice(problem)], true);
            changes.extend(if sent.is_some() {
                repeat(key, page)
            } else {
                Some(IncidentChange::Trigger(key, page))
            });
        }
    }
    for (&key, wanted) in &wanted {
        let Some(Page { status: PageStatus::Open, triggered_at: Since(sent_at), .. }) =
            stored.pages.get(&key)
        else {
            continue;
        };
        if wanted.is_due && (wanted.last_joined > *sent_at || is_overdue(*sent_at)) && has_room(key.1) {
            let page = new_page(
                observer,
                notifier,
                &wanted.settings,
                &wanted.notices(observer),
                wanted.stops_jobs(),
            );
            changes.extend(repeat(key, page));
        }
    }
    changes
}

/// Returns the change that sends the trigger of a new page under the key of an open one.
fn repeat(key: PageKey, new: Page) -> Option<IncidentChange> {
    let PageStatus::Triggering(payload) = new.status else { return None };
    Some(IncidentChange::Repeat { key, payload, at: new.triggered_at.0, needs: Needs })
}

/// Returns the problems of the cluster that are not dismissed, for each service. A notice has sent their first trigger, so
/// they need a page only for its repetitions.
fn of_cluster<'a>(
    observer: Observer<'a>,
    notifier: &Notifier,
) -> BTreeMap<PageKey, (&'a ClusterProblem, NotifySettings)> {
    let machine = observer.machine;
    let mut pages = BTreeMap::new();
    let all = notifier.settings(machine, None, None).into_iter().flat_map(|(_, all)| all);
    let selected = all.filter(|it| it.selects(NoticeKind::ClusterProblem(Needs)));
    for settings in selected.filter_map(|it| audience::pager(&it)) {
        let Some(channel) = notifier.recipients(machine, [&settings]).first().map(Recipient::id) else {
            continue;
        };
        for problem in machine.problems().of_cluster() {
            if observer.stored().status_of(&Subject::Cluster(problem.key.clone())) != MemberStatus::Dismissed
            {
                pages.insert((cluster_incident(&problem.key), channel), (problem, settings.clone()));
            }
        }
    }
    pages
}

/// Returns the service of a page, unless its routing key has left the secrets or the configuration.
pub(super) fn service(
    notifier: &Notifier,
    machine: &Machine,
    (_, channel): PageKey,
    page: &Page,
) -> Option<Recipient> {
    let known = notifier.recipients(machine, notifier.configured.values().chain([&*page.settings]));
    known.into_iter().find(|recipient| recipient.id() == channel)
}

fn wanted<'a>(
    observer: Observer<'a>,
    notifier: &Notifier,
    all: &'a [Observation<'a>],
) -> BTreeMap<PageKey, Wanted<'a>> {
    let mut pages = BTreeMap::new();
    let mut listed = BTreeSet::new();
    let mut expanded = BTreeSet::new();
    let mut services = BTreeMap::new();
    for seen in all {
        let member = &observer.stored().members[&seen.subject];
        let is_current = !seen.is_over && member.status != MemberStatus::Recovering;
        let since = if member.status == MemberStatus::Relapsed {
            member.since
        } else {
            seen.since().unwrap_or(member.since)
        };
        let has_waited = observer.now.since(since) >= notifier.pace.group_wait;
        for schedule in seen.schedules.iter().filter(|it| has_pages(observer.machine, it.uid)) {
            for all in observer.settings(schedule) {
                let (Some(kind), Some(settings)) = (seen.event_for(&all), audience::pager(&all)) else {
                    continue;
                };
                let find = |settings: &_| {
                    notifier.recipients(observer.machine, [settings]).first().map(Recipient::id)
                };
                let Some(channel) = *services.entry(settings.clone()).or_insert_with_key(find) else {
                    continue;
                };
                let new = Wanted {
                    settings,
                    affected: Vec::new(),
                    workers: Vec::new(),
                    is_due: false,
                    last_joined: Timestamp::EPOCH,
                };
                let page = pages.entry((member.incident, channel)).or_insert(new);
                if !is_current || observer.is_silenced(schedule) {
                    continue;
                }
                page.is_due |= has_waited;
                // A member that flaps enters a status again and again, and an absent worker has named its schedules already.
                let is_known =
                    !seen.is_of_worker() && listed.contains(&(member.incident, channel, schedule.uid));
                if !member.is_flapping
                    && !is_known
                    && observer.now.since(member.since) >= notifier.pace.group_wait
                {
                    page.last_joined = page.last_joined.max(member.since);
                }
                if let Some(name) = seen.subject.worker()
                    && page.workers.len() < MAX_NAMED_WORKERS
                    && !page.workers.contains(name)
                {
                    page.workers.push(Arc::clone(name));
                }
                let is_new = expanded.insert((member.incident, channel, schedule.uid));
                if !is_new {
                    continue;
                }
                let lacks_worker = seen.is_of_worker() && observer.impact().lacks_worker(schedule);
                for schedule in observer.expand(seen, schedule) {
                    let is_new = listed.insert((member.incident, channel, schedule.uid));
                    page.affected.extend(is_new.then_some(Affected { seen, schedule, kind, lacks_worker }));
                }
            }
        }
    }
    pages
}

impl Wanted<'_> {
    fn stops_jobs(&self) -> bool {
        self.affected.iter().any(|it| it.lacks_worker)
    }

    fn notices(&self, observer: Observer<'_>) -> Vec<UnsentNotice> {
        let stops_jobs = self.stops_jobs();
        let shown = self.affected.iter().filter(|it| it.lacks_worker || !stops_jobs);
        shown.map(|it| observer.notice(it.seen, it.schedule, it.kind, &self.workers)).collect()
    }
}

/// Returns the page for some notices, at least one, with the key of the most severe.
fn new_page(
    observer: Observer<'_>,
    notifier: &Notifier,
    settings: &NotifySettings,
    notices: &[UnsentNotice],
    stops_jobs: bool,
) -> Page {
    let is_for_team = notifier
        .recipients(observer.machine, [settings])
        .iter()
        .any(|it| notifier.is_of_team(observer.machine, it));
    let events = message::events(notices, observer.records, observer.machine, is_for_team);
    let payload = pagerduty::payload(&notifier.cluster, &events, stops_jobs);
    let mut settings = settings.clone();
    settings
        .pagerduty
        .take_if(|key| notifier.configured.values().any(|it| it.pagerduty.as_ref() == Some(&*key)));
    Page {
        dedup_key: pagerduty::dedup_key(&notifier.cluster, &events[0], &events[0].kind).into(),
        settings: Arc::new(settings),
        schedule: notices[0].notice.uid,
        status: PageStatus::Triggering(payload.to_string().into()),
        triggered_at: Since(observer.now),
    }
}
