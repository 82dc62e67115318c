//! Stores what the leader has decided about [incidents](crate::state::incident), and what it has sent.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::ApplyContext;
use crate::model::reply::Reply;
use crate::primitives::format::{Needs, Since};
use crate::primitives::time::Timestamp;
use crate::state::incident::{
    ChannelId, Member, MemberStatus, OwnedChannel, Page, PageKey, PageStatus, RefusingChannel, Subject, Topic,
};
use crate::state::notice::{Notice, ReportedNotice};

/// The maximum number of refusing channels that are recorded for one namespace.
const MAX_REFUSALS: usize = 20;

/// Changes incidents. Users and several tasks of the leader act at once, so each change says what it assumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateIncidents {
    pub changes: Vec<IncidentChange>,
    pub needs: Needs<8>,
}

/// A part of [`UpdateIncidents`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncidentChange {
    /// Replaces or removes a member, if it still has the status `from`.
    Member { subject: Subject, from: MemberStatus, to: Option<Member> },
    /// Adds a page, unless it exists.
    Trigger(PageKey, Page),
    /// The service has accepted the trigger.
    Triggered(PageKey),
    /// The incident of a page has ended.
    Resolve(PageKey),
    /// The service has accepted the resolve, or cannot be told.
    Resolved(PageKey),
    /// A channel has accepted the events of a notice.
    Delivered(ChannelId, ReportedNotice),
    /// A channel refuses alerts, or no longer does.
    Refusal(OwnedChannel, Option<RefusingChannel>),
    /// Sends the trigger of an open page again, with this JSON payload, as planned at this time.
    Repeat { key: PageKey, payload: Arc<str>, at: Timestamp, needs: Needs<9> },
    /// A channel has accepted a message about a topic at this time. `None` removes a receipt that no longer matters.
    Receipt { topic: Topic, channel: ChannelId, at: Option<Timestamp>, needs: Needs<12> },
}

pub(in crate::machine) fn update(cx: &mut ApplyContext<'_>, command: &UpdateIncidents) -> Reply {
    for change in &command.changes {
        let incidents = &mut cx.state.problems.incidents.0;
        match change {
            IncidentChange::Member { subject, from, to } => set_member(cx, subject, *from, to.as_ref()),
            IncidentChange::Trigger(key, page) => {
                _ = incidents.pages.entry(*key).or_insert_with(|| page.clone())
            }
            IncidentChange::Triggered(key) => {
                if let Some(Page { status: status @ PageStatus::Triggering(_), .. }) =
                    incidents.pages.get_mut(key)
                {
                    *status = PageStatus::Open;
                }
            }
            IncidentChange::Repeat { key, payload, at, .. } => {
                // A trigger in flight would confirm this one, and a resolve must not be undone.
                if let Some(page) =
                    incidents.pages.get_mut(key).filter(|page| page.status == PageStatus::Open)
                {
                    page.status = PageStatus::Triggering(Arc::clone(payload));
                    page.triggered_at = Since(*at);
                }
            }
            IncidentChange::Resolve(key) => {
                if let Some(page) = incidents.pages.get_mut(key) {
                    page.status = PageStatus::Resolving(cx.commit.at);
                }
            }
            IncidentChange::Resolved(key) => {
                // A late confirmation must not remove a page that was triggered again under the same key.
                if matches!(incidents.pages.get(key), Some(Page { status: PageStatus::Resolving(_), .. })) {
                    incidents.pages.remove(key);
                }
            }
            IncidentChange::Delivered(channel, reported) => {
                cx.state.notices.record_delivery(*channel, reported)
            }
            IncidentChange::Receipt { topic, channel, at, .. } => {
                let key = (topic.clone(), *channel);
                match at {
                    Some(at) => incidents.receipts.0.insert(key, *at),
                    None => incidents.receipts.0.remove(&key),
                };
            }
            IncidentChange::Refusal(channel, None) => _ = incidents.refusals.remove(channel),
            IncidentChange::Refusal(channel, Some(refusal)) => {
                let of_owner = (channel.0.clone(), ChannelId(0))..=(channel.0.clone(), ChannelId(u64::MAX));
                if incidents.refusals.range(of_owner).count() < MAX_REFUSALS {
                    incidents.refusals.entry(channel.clone()).or_insert_with(|| refusal.clone());
                }
            }
        }
    }
    Reply::Changed(true)
}

fn set_member(cx: &mut ApplyContext<'_>, subject: &Subject, from: MemberStatus, to: Option<&Member>) {
    // The problem stays open if the schedule has failed again since the leader looked.
    let has_problem = matches!(subject, Subject::Schedule(uid) if cx.state.problems.of(*uid).is_some());
    let ends_alert = from.is_alerted() && to.is_none_or(|member| !member.status.is_alerted());
    let incidents = &mut cx.state.problems.incidents.0;
    if incidents.status_of(subject) != from || has_problem && ends_alert {
        return;
    }
    match to {
        Some(member) => incidents.members.insert(subject.clone(), member.clone()),
        None => incidents.members.remove(subject),
    };
}

/// Records which schedules have an open alert at the change to format version 8. Reads all schedules.
pub(in crate::machine) fn adopt_alerts(cx: &mut ApplyContext<'_>) {
    let state = &*cx.state;
    let open = state.schedules.values().map(|schedule| schedule.uid).filter(|uid| state.has_open_alert(*uid));
    // A deleted schedule can still have a notice.
    let unsent = state.notices.iter().map(|notice| notice.uid).filter(|uid| *uid != Notice::CLUSTER);
    cx.state.problems.incidents.0.unrecorded = open.chain(unsent).collect();
}
