//! Script commands for notices, and their output.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, RemoveNotices};
use campanile_core::model::definition::{Channel, NoticeKind, NotifySettings};
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::state::notice::Notice;

use super::show::id;
use super::{Words, shown};

/// `reported`: removes all notices that there are now.
pub fn reported(machine: &Machine) -> Operation {
    let reported = machine.notices().iter().map(|notice| notice.reported()).collect();
    Operation::RemoveNotices(RemoveNotices { reported })
}

/// `notify=failed,late [notify-secret=N] [inherit]`: reports these kinds to a webhook.
pub fn settings(words: &Words) -> Option<Arc<NotifySettings>> {
    let kinds = words.value("notify")?.split(',').map(|word| {
        let known =
            NoticeKind::ALL.into_iter().chain([NoticeKind::Output(Needs)]).find(|kind| kind.as_str() == word);
        known.unwrap_or_else(|| panic!("unknown kind {word}"))
    });
    let webhook = Some("http://people".into());
    let secrets =
        Since(words.value("notify-secret").map(|name| (Channel::Slack, name.into())).into_iter().collect());
    let inherit = Since(words.flag("inherit"));
    Some(Arc::new(NotifySettings {
        on: kinds.collect(),
        webhook,
        secrets,
        inherit,
        ..NotifySettings::default()
    }))
}

/// `notices`: the events that were not reported yet.
pub fn all(machine: &Machine) -> Vec<String> {
    let output: Vec<String> = machine.notices().iter().map(|notice| line(notice)).collect();
    if output.is_empty() { vec!["no notices".into()] } else { output }
}

fn line(notice: &Notice) -> String {
    let workers: String = notice.workers.0.iter().map(|name| format!(" worker={name}")).collect();
    let silenced = if notice.is_silenced.0 { " silenced" } else { "" };
    let outputs: String = notice.about.0.outputs.0.iter().map(|it| format!(" output={}", id(*it))).collect();
    let delivered = notice.about.0.delivered.0.iter();
    let delivered: String =
        delivered.map(|(channel, count)| format!(" delivered[{}]={count}", channel.0)).collect();
    format!(
        "{} {} count={} since={} {}..{} last={}{workers}{silenced}{outputs}{delivered}",
        notice.kind.as_str(),
        notice.schedule,
        notice.count,
        notice.since,
        shown(notice.first_at),
        shown(notice.last_at),
        notice.firing.map_or("none".into(), id),
    )
}
