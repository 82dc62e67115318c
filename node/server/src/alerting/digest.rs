//! Plans the messages that no event causes: what a channel has not heard of yet, daily reminders and weekly reports.
//!
//! The state has a *receipt* for each open problem and each channel that has accepted a message about it. A channel without
//! one is new, or has refused the alert. The receipts also date the last reminder and the last report, so a new leader
//! neither loses nor repeats them. PagerDuty needs none of this, because its [pages](super::paging) follow the state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::IncidentChange;
use campanile_core::model::definition::{NoticeKind, NotifySettings};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::incident::{ChannelId, MemberStatus, Subject, Topic};
use campanile_core::state::notice::Notice;
use campanile_core::state::problem::ClusterProblem;

use super::message::UnsentNotice;
use super::observation::{Observation, Observer};
use super::{Notifier, Recipient, short_hash};
use crate::reports::advisories;

const WEEK: Span = Span::from_secs(7 * 86_400);
/// The first Monday of 1970, at midnight in UTC.
const FIRST_MONDAY: Timestamp = Timestamp::from_millis(4 * 86_400_000);

/// A message for one channel.
#[derive(Clone)]
pub(super) struct Digest {
    /// The same for a repetition by another leader.
    pub(super) id: String,
    /// The channel gets a receipt for each of these when it accepts the message.
    pub(super) topics: Vec<Topic>,
    /// The open problems.
    pub(super) notices: Vec<UnsentNotice>,
    pub(super) kind: DigestKind,
}

#[derive(Clone)]
pub(super) enum DigestKind {
    /// The problems that the channel has not heard of.
    Unheard,
    /// All problems, with a line for each old pause and silence.
    Reminder(Vec<String>),
    /// The report of a namespace, or of the cluster.
    Report(Option<Arc<str>>, Range<Timestamp>),
}

/// An open problem, as far as one channel wants to know of it.
enum Open<'a> {
    /// The affected schedules, each with the event that describes it.
    Schedules(&'a Observation<'a>, BTreeMap<ScheduleUid, (&'a Schedule, NoticeKind)>),
    Cluster(&'a ClusterProblem),
}

/// Returns the next digest of each channel that `is_ready`. `is_coming` says whether an ordinary alert about a schedule is
/// on its way to a channel.
pub(super) fn plan(
    observer: Observer<'_>,
    notifier: &Notifier,
    is_ready: impl Fn(&Recipient) -> bool,
    is_coming: impl Fn(&Recipient, ScheduleUid) -> bool,
) -> BTreeMap<Recipient, Digest> {
    let alerting = observer.stored().members.iter().filter(|(subject, member)| {
        matches!(member.status, MemberStatus::Alerting | MemberStatus::Relapsed)
            && !matches!(subject, Subject::LateRuns(_))
    });
    // A muted problem is about to be alerted again.
    let is_current = |seen: &Observation<'_>| !seen.is_over && seen.problem.is_none_or(|it| !it.is_muted);
    let all: Vec<_> =
        alerting.filter_map(|(it, _)| observer.observe(it.clone())).filter(is_current).collect();

    let mut planner = DigestPlanner { observer, notifier, channels: BTreeMap::new() };
    let mut digests = planner.reports();
    for (recipient, open) in planner.open_problems(&all).into_iter().filter(|(it, _)| is_ready(it)) {
        let channel = recipient.id();
        let heard_at = |problem: &Open<'_>| planner.received_at(channel, problem.topics());
        let is_old = |at: Timestamp| observer.now.since(at) >= notifier.pace.reminder;
        let is_unheard = |problem: &&Open<'_>| {
            heard_at(problem).is_none() && !problem.uids().into_iter().any(|uid| is_coming(&recipient, uid))
        };
        let unheard: Vec<&Open<'_>> = open.iter().filter(is_unheard).collect();
        let needs_reminder = !matches!(recipient, Recipient::Webhook(..))
            && open.iter().filter_map(heard_at).any(is_old)
            && planner.received_at(channel, [Topic::Reminder]).is_none_or(is_old);
        if !unheard.is_empty() {
            digests.insert(recipient, planner.digest(channel, &unheard, DigestKind::Unheard));
        } else if needs_reminder {
            let kind = DigestKind::Reminder(planner.old_holds(&recipient));
            digests.insert(recipient, planner.digest(channel, &open.iter().collect::<Vec<_>>(), kind));
        }
    }
    digests.retain(|recipient, _| is_ready(recipient));
    digests
}

/// Returns the open problems that an ordinary alert is about.
pub(super) fn topics_of<'a>(machine: &'a Machine, notice: &'a Notice) -> impl Iterator<Item = Topic> + 'a {
    let problems =
        notice.about.0.problems.0.iter().filter(|_| notice.kind == NoticeKind::ClusterProblem(Needs));
    let topics = problems.map(|problem| Topic::Cluster(problem.key.clone()));
    topics.chain([Topic::Event(notice.uid, notice.kind)]).filter(|topic| is_open(machine, topic))
}

/// Returns the changes that remove the receipts which no longer matter.
pub(super) fn expired(machine: &Machine, now: Timestamp) -> impl Iterator<Item = IncidentChange> {
    let receipts = machine.problems().incidents().receipts.0.iter();
    let expired = receipts.filter(move |((topic, _), at)| match topic {
        Topic::Reminder | Topic::Report(_) => now.since(**at) > WEEK,
        Topic::Event(..) | Topic::Cluster(_) => !is_open(machine, topic),
    });
    expired.map(|((topic, channel), _)| receipt(topic.clone(), *channel, None))
}

pub(super) const fn receipt(topic: Topic, channel: ChannelId, at: Option<Timestamp>) -> IncidentChange {
    IncidentChange::Receipt { topic, channel, at, needs: Needs }
}

fn is_open(machine: &Machine, topic: &Topic) -> bool {
    match topic {
        // Until the return of a worker is sent, the channels believe that it is away.
        Topic::Event(uid, NoticeKind::WorkerAway(_)) => {
            machine.notices().get(*uid, NoticeKind::Served(Needs)).is_some()
                || machine.schedule(*uid).is_some_and(|it| machine.roster().away_for(it).next().is_some())
        }
        Topic::Event(uid, kind) => machine.problems().of(*uid).is_some_and(|it| it.events.contains(kind)),
        Topic::Cluster(key) => machine.problems().of_cluster().iter().any(|problem| problem.key == *key),
        Topic::Reminder | Topic::Report(_) => false,
    }
}

struct DigestPlanner<'a> {
    observer: Observer<'a>,
    notifier: &'a Notifier,
    /// The channels by their settings, because reading one can take the decryption of a secret.
    channels: BTreeMap<NotifySettings, BTreeSet<Recipient>>,
}

impl<'a> DigestPlanner<'a> {
    fn channels_of(&mut self, settings: &NotifySettings) -> BTreeSet<Recipient> {
        let read = |settings: &NotifySettings| {
            let mut all = self.notifier.recipients(self.observer.machine, [settings]);
            all.retain(|it| !matches!(it, Recipient::PagerDuty(_) | Recipient::Unreadable(..)));
            all
        };
        self.channels.entry(settings.clone()).or_insert_with_key(read).clone()
    }

    /// Returns when a channel last accepted a message about any of these topics.
    fn received_at(&self, channel: ChannelId, topics: impl IntoIterator<Item = Topic>) -> Option<Timestamp> {
        let receipts = &self.observer.stored().receipts.0;
        topics.into_iter().filter_map(|topic| receipts.get(&(topic, channel)).copied()).max()
    }

    /// Returns the problems that each channel wants, and that no silence mutes.
    fn open_problems(&mut self, all: &'a [Observation<'a>]) -> BTreeMap<Recipient, Vec<Open<'a>>> {
        let (observer, machine) = (self.observer, self.observer.machine);
        let mut open = BTreeMap::<_, Vec<_>>::new();
        for seen in all {
            let mut affected = BTreeMap::<_, BTreeMap<_, _>>::new();
            for sample in seen.schedules.iter().filter(|it| !observer.is_silenced(it)) {
                for settings in observer.settings(sample) {
                    let Some(kind) = seen.event_for(&settings) else { continue };
                    for recipient in self.channels_of(&settings) {
                        let schedules =
                            observer.expand(seen, sample).iter().map(|it| (it.uid, (&**it, kind)));
                        affected.entry(recipient).or_default().extend(schedules);
                    }
                }
            }
            for (recipient, schedules) in affected {
                open.entry(recipient).or_default().push(Open::Schedules(seen, schedules));
            }
        }
        let is_dismissed = |problem: &ClusterProblem| {
            observer.stored().status_of(&Subject::Cluster(problem.key.clone())) == MemberStatus::Dismissed
        };
        let of_cluster = self.notifier.settings(machine, None, None).into_iter().flat_map(|(_, all)| all);
        let selecting = of_cluster.filter(|settings| settings.selects(NoticeKind::ClusterProblem(Needs)));
        for recipient in selecting.flat_map(|it| self.channels_of(&it)).collect::<BTreeSet<_>>() {
            let problems = machine.problems().of_cluster().iter().filter(|it| !is_dismissed(it));
            open.entry(recipient).or_default().extend(problems.map(Open::Cluster));
        }
        open
    }

    fn digest(&self, channel: ChannelId, problems: &[&Open<'_>], kind: DigestKind) -> Digest {
        let mut topics: Vec<Topic> = problems.iter().flat_map(|problem| problem.topics()).collect();
        topics.extend(matches!(kind, DigestKind::Reminder(_)).then_some(Topic::Reminder));
        let notices: Vec<_> = problems.iter().flat_map(|problem| problem.notices(self.observer)).collect();
        let starts: Vec<_> = problems.iter().map(|problem| problem.since()).collect();
        let id = self.id(&(&topics, starts, self.received_at(channel, topics.clone())));
        Digest { id, topics, notices, kind }
    }

    fn id(&self, content: &impl serde::Serialize) -> String {
        format!(
            "digest-{:012x}",
            short_hash(&serde_json::json!([self.notifier.cluster.name, content]).to_string())
        )
    }

    /// Describes the pauses and silences among the schedules of a channel that have lasted for a day. Reads all schedules.
    fn old_holds(&mut self, recipient: &Recipient) -> Vec<String> {
        let observer = self.observer;
        let is_own = |schedule: &&Schedule| {
            observer.settings(schedule).any(|settings| self.channels_of(&settings).contains(recipient))
        };
        let own: Vec<&Schedule> =
            observer.machine.schedules_after(None).map(|it| &**it).filter(is_own).collect();
        advisories::holds(observer.machine, &own, observer.now, self.notifier.pace.reminder)
            .into_iter()
            .map(|it| it.detail)
            .collect()
    }

    /// Returns a report of the last week for each channel that wants one, and has not accepted it yet.
    fn reports(&mut self) -> BTreeMap<Recipient, Digest> {
        let (machine, notifier, now) = (self.observer.machine, self.notifier, self.observer.now);
        let monday = now - Span::from_millis(now.since(FIRST_MONDAY).as_millis() % WEEK.as_millis());
        let stored = machine.recipients().iter().map(|(namespace, stored)| (namespace, &*stored.settings));
        let all: Vec<_> = stored.chain(&notifier.configured).collect();
        // The API and the configuration can each have channels for a level, and either can ask for all of them.
        let asking: BTreeSet<_> =
            all.iter().filter(|(_, it)| it.weekly_report.0).map(|(level, _)| *level).collect();
        let mut digests = BTreeMap::new();
        for (namespace, settings) in all.into_iter().filter(|(level, _)| asking.contains(level)) {
            for recipient in self.channels_of(settings) {
                let topics = vec![Topic::Report(namespace.clone())];
                if self.received_at(recipient.id(), topics.clone()) < Some(monday) {
                    let kind = DigestKind::Report(namespace.clone(), monday - WEEK..monday);
                    let id = self.id(&(&topics, monday));
                    digests.insert(recipient, Digest { id, topics, notices: Vec::new(), kind });
                }
            }
        }
        digests
    }
}

impl Open<'_> {
    fn since(&self) -> Option<Timestamp> {
        match self {
            Self::Schedules(seen, _) => seen.since(),
            Self::Cluster(problem) => Some(problem.since),
        }
    }

    fn uids(&self) -> Vec<ScheduleUid> {
        match self {
            Self::Schedules(_, schedules) => schedules.keys().copied().collect(),
            Self::Cluster(_) => vec![Notice::CLUSTER],
        }
    }

    /// Returns the topics of which any one shows that the channel knows of it.
    fn topics(&self) -> Vec<Topic> {
        match self {
            Self::Schedules(seen, schedules) => {
                let of_schedule =
                    |uid: ScheduleUid| seen.events.iter().map(move |kind| Topic::Event(uid, *kind));
                schedules.keys().copied().flat_map(of_schedule).collect()
            }
            Self::Cluster(problem) => vec![Topic::Cluster(problem.key.clone())],
        }
    }

    fn notices(&self, observer: Observer<'_>) -> Vec<UnsentNotice> {
        match self {
            Self::Schedules(seen, schedules) => {
                let workers: Vec<_> = seen.subject.worker().cloned().into_iter().collect();
                schedules
                    .values()
                    .map(|(schedule, kind)| observer.notice(seen, schedule, *kind, &workers))
                    .collect()
            }
            Self::Cluster(problem) => vec![observer.cluster_notice(problem)],
        }
    }
}
