//! The options of a worker that runs imported commands.

use std::collections::BTreeSet;

use campanile_api::command::service::{ErrorOutput, Service};
use campanile_api::command::{Command, DEFAULT_QUEUE};
use campanile_api::interval::shortest_interval;
use campanile_api::spec::Spec;
use campanile_client::worker::MAX_CONCURRENCY;
use campanile_core::primitives::time::Span;

use crate::importers::ImportedSchedule;
use crate::terminal::wrap::wrap;

/// The default of `campanile worker --concurrency`.
const MIN_CONCURRENCY: usize = 20;
/// The duration of a command that [`slots_needed`] assumes.
const SLOW_COMMAND: Span = Span::from_secs(600);
/// The width of a step after `next: `. The output of an import usually goes to a file, so the terminal is not known.
const STEP_WIDTH: usize = 74;

/// Returns how many commands of a job run at once if each takes ten minutes.
fn slots_needed(specs: &[Spec]) -> usize {
    let starts = |interval: Span| SLOW_COMMAND.as_millis().div_ceil(interval.as_millis().max(1));
    let slots: u64 = specs.iter().filter_map(shortest_interval).map(starts).sum();
    usize::try_from(slots.max(1)).unwrap_or(usize::MAX)
}

/// What a worker needs for the commands of an import.
pub(super) struct WorkerOptions<'a> {
    queue: &'a str,
    concurrency: usize,
    namespaces: BTreeSet<&'a str>,
    users: BTreeSet<&'a str>,
}

impl<'a> WorkerOptions<'a> {
    /// Returns `None` if no schedule has a command.
    pub(super) fn for_schedules(schedules: impl IntoIterator<Item = &'a ImportedSchedule>) -> Option<Self> {
        let (mut queue, mut slots, mut needs_root) = (None, 0, false);
        let (mut namespaces, mut users) = (BTreeSet::new(), BTreeSet::new());
        for ImportedSchedule { draft, .. } in schedules {
            let Some(command) = &draft.definition.target.command else { continue };
            queue = Some(command.queue.as_str());
            // Cron never makes a command wait for another one, so the worker needs enough slots for all of them.
            let overlaps = draft.definition.overlap.as_deref() == Some("allow");
            slots += if overlaps { slots_needed(&draft.definition.specs) } else { 1 };
            namespaces.insert(draft.name.namespace());
            users.extend(command.user.as_deref());
            needs_root |= uses_rights_of_worker(command);
        }
        // --allow-user also applies to commands without a user, which run as root.
        if needs_root && !users.is_empty() {
            users.insert("root");
        }
        let concurrency = slots.clamp(MIN_CONCURRENCY, MAX_CONCURRENCY);
        Some(Self { queue: queue?, concurrency, namespaces, users })
    }

    /// Returns the options of a worker that runs as the only user of the commands.
    pub(super) fn without_users(self) -> Self {
        Self { users: BTreeSet::new(), ..self }
    }

    /// Returns the flags, except `--queue`. A worker that allows users is root, so it names its namespaces.
    pub(super) fn flags(&self) -> String {
        let mut flags = vec![format!("--concurrency {}", self.concurrency)];
        if !self.users.is_empty() {
            flags.extend(self.namespaces.iter().map(|namespace| format!("--namespace {namespace}")));
        }
        flags.extend(self.users.iter().map(|user| format!("--allow-user {user}")));
        flags.join(" ")
    }

    /// Returns how to start the worker in a terminal. `owner` is the account that ran the commands without a user.
    pub(super) fn start(&self, is_applied: bool, owner: &str) -> String {
        let queue = match self.queue {
            DEFAULT_QUEUE => String::new(),
            queue => format!(" --queue {queue}"),
        };
        let account = if self.users.is_empty() { owner } else { "as root" };
        let store =
            if is_applied { "" } else { "run `campanile schedule apply -f FILE` with this output,\nthen " };
        let start =
            wrap(&format!("start a worker on the machine that ran these jobs, {account}:"), STEP_WIDTH, 0);
        format!("{store}{start}\n  campanile worker{queue} {}", self.flags())
    }
}

/// Returns true if a command runs as the user of the worker, or needs that user for a line, a group or its files.
fn uses_rights_of_worker(command: &Command) -> bool {
    let service = command.systemd.then(|| Service::parse(&command.run).ok()).flatten().unwrap_or_default();
    let has_other_group = service.group.is_some() && service.group != command.user;
    let is_privileged = service.lines.iter().any(|(_, line)| line.is_privileged);
    let has_files = !command.env_file.is_empty()
        || service.output_file.is_some()
        || matches!(service.errors, ErrorOutput::File(_));
    command.user.is_none() || has_files || has_other_group || is_privileged
}
