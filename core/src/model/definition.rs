//! The definition of a schedule: when it runs (specs), what runs (target, payload) and how (policies).
//!
//! [`Definition::check`] validates it when it arrives. A definition never changes; an edit creates a new revision. It
//! does not contain the state of its schedule.

mod check;
mod name;
mod notify;
mod policy;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use litemap::LiteMap;
use serde::{Deserialize, Deserializer, Serialize};

use crate::primitives::format::{FormatVersion, Gate, ReplayGate, Since};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache, SpecError};
use crate::recurrence::spec::{Exclusion, Spec, Window};

pub use check::{MAX_PAYLOAD, MAX_PAYLOAD_DEPTH, ValidationError, check_payload, check_times, json_depth};
pub use name::{NameError, ScheduleName, check_segment};
pub use notify::{Channel, MAX_ADDRESSES, NoticeKind, NotifySettings};
pub(crate) use policy::MIN_RETRY_PERIOD;
pub use policy::{
    After, AfterCompletion, CatchUp, CatchUpMode, Deadline, Delivery, FAILOVER_GRACE, Jitter, LEASE_WITHIN,
    MAX_DEPENDENTS, MAX_UPSTREAM, Overlap, Policy, RetryOn, RetryPolicy, SEND_WITHIN,
};
pub use target::{
    Action, Backup, Command, DeliverTo, MAX_ACTIONS, MAX_PRIORITY, MAX_WORKER_LABELS, Ping, QueueTarget,
    SecretRefs, Target, Webhook, WorkerLabels, WorkerSelection,
};

/// The largest size of a definition in a log entry, in bytes, including the payload.
pub const MAX_DEFINITION: usize = 90 * 1024;
/// The maximum number of labels of one schedule, and the most headers of one webhook.
pub const MAX_LABELS: usize = 64;
/// The longest name, in characters.
pub const MAX_NAME: usize = 200;
/// The maximum number of firings that can wait for the active one.
pub const MAX_QUEUE: u32 = 10_000;
/// The longest jitter.
pub const MAX_JITTER: Span = Span::from_secs(86_400);
/// The longest deadline.
pub const MAX_DEADLINE: Span = Span::from_secs(30 * 86_400);
/// The smallest `max_memory` of a command, in bytes.
pub const MIN_MEMORY: u64 = 1 << 20;
/// The longest `expect_success_within`, for yearly schedules.
pub const MAX_EXPECTED: Span = Span::from_secs(400 * 86_400);

/// A complete definition. Equal definitions are the same revision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Definition {
    /// When the schedule runs. It is due at the times of all these specs. Without specs, it runs only when
    /// triggered. Shared, because many schedules run at the same times.
    pub specs: Arc<[Spec]>,
    /// When it does not run. A time that one of these covers is not a scheduled time.
    pub exclude: Box<[Exclusion]>,
    /// Where each firing is sent.
    pub target: Target,
    /// The JSON text that is sent with each firing. Empty means no payload.
    pub payload: Box<str>,
    /// The display name, description and labels. Shared, because the schedules of a team often have the same labels.
    pub about: Arc<Metadata>,
    /// The period in which the schedule runs. Shared, because most schedules have no limits.
    pub window: Arc<Window>,
    /// The schedule is finished after this number of firings. Skipped times do not count.
    pub max_firings: Option<u64>,
    /// The concurrency group. `overlap` treats all schedules with the same key like one schedule. The settings of a
    /// queue can limit how many firings with the same key are leased at once.
    pub concurrency_key: Option<Arc<str>>,
    /// How the schedule runs. Shared, because most schedules have the same policy.
    pub policy: Arc<Policy>,
    /// What happens after a firing has failed.
    pub on_failure: Option<Box<Action>>,
    /// What happens after a firing has succeeded.
    pub on_success: Option<Box<Action>>,
    /// Pauses the schedule when this revision takes effect. `false` ends a pause that an earlier revision started.
    pub paused: bool,
    /// Whether a user with access to only some namespaces has written this revision or an earlier one.
    pub has_limited_author: Since<5, bool>,
}

/// Descriptions and labels. They have no effect on decisions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Metadata {
    /// A name to display. Empty means none.
    pub display_name: Box<str>,
    /// A description. Empty means none.
    pub description: Box<str>,
    /// Labels to select schedules by. Most schedules have one or two, for which a `BTreeMap` would take 370 bytes.
    #[serde(deserialize_with = "read_labels")]
    pub labels: LiteMap<Box<str>, Box<str>>,
}

/// Deserializes labels into a `BTreeMap` first, which grows as it is filled. `LiteMap` allocates the stated length at
/// once. A damaged length would then abort the process.
fn read_labels<'de, D: Deserializer<'de>>(input: D) -> Result<LiteMap<Box<str>, Box<str>>, D::Error> {
    let labels = BTreeMap::deserialize(input)?;
    // A boxed slice has no spare capacity, whereas a vector would allocate for four labels.
    Ok(LiteMap::from_sorted_store_unchecked(labels.into_iter().collect::<Box<[_]>>().into_vec()))
}

impl Definition {
    /// Returns a definition with these specs and this target, and defaults for everything else.
    pub fn new(specs: Vec<Spec>, target: Target) -> Self {
        Self {
            specs: specs.into(),
            exclude: Box::default(),
            target,
            payload: "".into(),
            about: Arc::default(),
            window: Arc::default(),
            max_firings: None,
            concurrency_key: None,
            policy: Arc::default(),
            on_failure: None,
            on_success: None,
            paused: false,
            has_limited_author: Since(false),
        }
    }

    /// Returns true if it goes to a worker, and a user with only some namespaces has written it.
    pub fn is_restricted(&self) -> bool {
        self.has_limited_author.0 && self.target.queue().is_some()
    }

    /// Like [`Definition::is_restricted`], for a log of this format version.
    pub(crate) fn is_restricted_at(&self, format: FormatVersion) -> bool {
        self.is_restricted() && (format.has(Gate::QueueAdmission) || self.target.command().is_some())
    }

    /// Returns true if the next scheduled times are found in microseconds: the schedule has one interval, or one cron
    /// pattern that restricts no dates, and nothing is excluded.
    pub fn has_frequent_times(&self) -> bool {
        let is_frequent = match &*self.specs {
            [Spec::Cron(cron)] => cron.allows_every_date(),
            [Spec::Every { .. } | Spec::FixedDelay(..)] => true,
            _ => false,
        };
        is_frequent && self.exclude.is_empty() && *self.window == Window::default()
    }

    /// Returns the times of its `at` specs.
    pub fn single_times(&self) -> impl Iterator<Item = Timestamp> {
        self.specs.iter().filter_map(|spec| if let Spec::At(at) = spec { Some(*at) } else { None })
    }

    /// Returns its delay if it runs a fixed time after the end of each run.
    pub fn fixed_delay(&self) -> Option<Span> {
        if let [Spec::FixedDelay(delay, _)] = *self.specs { Some(delay) } else { None }
    }

    /// Returns the rule for its missed times. No later run makes up for a one-off time, so without a window each of them runs,
    /// however late it is. So does the only time of a fixed delay.
    pub fn catch_up(&self) -> CatchUp {
        self.catch_up_at(FormatVersion::NEWEST)
    }

    /// Like [`Definition::catch_up`], for a log of this format version.
    pub(crate) fn catch_up_at(&self, format: FormatVersion) -> CatchUp {
        let rule = self.policy.catch_up;
        let keeps_all = rule.window.is_none()
            && format.has(ReplayGate::OneOffsOutlastHolds)
            && (rule.mode == CatchUpMode::All || rule.mode == CatchUpMode::Latest && self.is_one_off());
        if keeps_all || self.fixed_delay().is_some() { CatchUp::UNLIMITED } else { rule }
    }

    /// Returns true if all its times are single ones.
    pub fn is_one_off(&self) -> bool {
        !self.specs.is_empty() && self.single_times().count() == self.specs.len()
    }

    /// Returns it with this as its only time, or without times.
    pub fn only_at(&self, at: Option<Timestamp>) -> Self {
        Self { specs: at.map(Spec::At).into_iter().collect(), ..self.clone() }
    }

    /// Returns true if both definitions have the same scheduled times.
    pub fn has_times_of(&self, other: &Self) -> bool {
        self.specs == other.specs
            && self.exclude == other.exclude
            && self.window == other.window
            && self.max_firings == other.max_firings
    }

    /// Returns the target of its firings, and those of its notifications.
    pub fn targets(&self) -> impl Iterator<Item = &Target> {
        std::iter::once(&self.target).chain(self.actions().filter_map(Action::target))
    }

    /// Returns the time zone of its first spec that has one, or of its period. Otherwise it is `UTC`.
    pub fn time_zone(&self) -> &str {
        let period = self.policy.after.0.as_ref().and_then(|after| after.period.as_ref());
        self.specs.iter().chain(period).map(Spec::time_zone).find(|zone| *zone != "UTC").unwrap_or("UTC")
    }

    /// Returns the names of the secrets that its targets and recipients use.
    pub fn secrets(&self) -> impl Iterator<Item = &Arc<str>> {
        let of_recipients = self.policy.notify.iter().flat_map(|notify| notify.secret_names());
        self.targets().flat_map(Target::secrets).chain(of_recipients)
    }

    /// Returns the function that runs its firings, if the target names one.
    pub fn handler(&self) -> Option<&str> {
        self.target.queue_target()?.handler()
    }

    /// Returns the schedules that it runs after.
    pub fn upstream(&self) -> &[ScheduleName] {
        self.policy.after.0.as_ref().map_or(&[], |after| &after.schedules)
    }

    /// Returns the schedules that it triggers or runs after.
    pub fn references(&self) -> impl Iterator<Item = &ScheduleName> {
        self.actions().filter_map(Action::schedule).chain(self.upstream())
    }

    /// Returns it with other names among its [references](Self::references), or `None` if `new_name` has none for them.
    pub fn with_references<'a>(
        &self,
        new_name: impl Fn(&ScheduleName) -> Option<&'a ScheduleName>,
    ) -> Option<Self> {
        self.references().find_map(&new_name)?;
        let mut renamed = self.clone();
        for action in [&mut renamed.on_failure, &mut renamed.on_success].into_iter().flatten() {
            let items = match &mut **action {
                Action::All(items, _) => &mut **items,
                single => std::slice::from_mut(single),
            };
            for item in items {
                if let Some(to) = item.schedule().and_then(&new_name) {
                    *item = Action::Trigger(to.clone());
                }
            }
        }
        if let Some(after) = &mut Arc::make_mut(&mut renamed.policy).after.0 {
            let mut seen = BTreeSet::new();
            let names = self.upstream().iter().map(|name| new_name(name).unwrap_or(name));
            after.schedules = names.filter(|name| seen.insert(*name)).cloned().collect();
        }
        Some(renamed)
    }

    /// Returns the names of the queues that its firings and notifications are sent to.
    pub fn queues(&self) -> impl Iterator<Item = &Arc<str>> {
        self.targets().filter_map(Target::queue)
    }

    /// Like [`Definition::queues`], including the queues that limit its webhooks.
    pub fn limiting_queues(&self) -> impl Iterator<Item = &Arc<str>> {
        self.targets().filter_map(Target::limiting_queue)
    }

    /// Returns the queues in which its firings and notifications need certain workers, with these workers.
    pub fn worker_selections(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<WorkerSelection>)> {
        let queues = self.targets().filter_map(Target::queue_target);
        queues.filter_map(|target| Some((&target.queue, target.workers.as_ref()?)))
    }

    /// Returns the actions after the end of a firing, `on_failure` first.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.on_failure.iter().chain(&self.on_success).flat_map(|action| action.items())
    }

    /// Like [`Definition::actions`], each with its JSON pointer in the schedule of the API.
    pub fn actions_with_pointers(&self) -> impl Iterator<Item = (String, &Action)> {
        let fields = [("/on_failure", &self.on_failure), ("/on_success", &self.on_success)];
        fields.into_iter().filter_map(|(field, action)| Some((field, action.as_deref()?))).flat_map(
            |(field, action)| {
                let pointer = move |index| match action {
                    Action::All(..) => format!("{field}/all/{index}"),
                    Action::Notify(_) | Action::Trigger(_) => field.to_owned(),
                };
                action.items().iter().enumerate().map(move |(index, item)| (pointer(index), item))
            },
        )
    }

    /// Like [`Definition::targets`], each with its JSON pointer in the schedule of the API.
    pub fn targets_with_pointers(&self) -> impl Iterator<Item = (String, &Target)> {
        let actions = self.actions_with_pointers();
        let notified = actions.filter_map(|(pointer, action)| Some((pointer, action.target()?)));
        std::iter::once(("/target".to_owned(), &self.target)).chain(notified)
    }

    /// Returns the approximate size in the log, in bytes.
    pub fn encoded_size(&self) -> usize {
        let pairs = |map: &LiteMap<Box<str>, Box<str>>| -> usize {
            map.iter().map(|(k, v)| k.len() + v.len() + 16).sum()
        };
        self.payload.len()
            + self.about.display_name.len()
            + self.about.description.len()
            + pairs(&self.about.labels)
            + self.targets().map(Target::encoded_size).sum::<usize>()
            + self.upstream().iter().map(|name| name.as_str().len() + 8).sum::<usize>()
            + self.policy.notify.as_deref().map_or(0, NotifySettings::encoded_size)
            + self.specs.len() * 400
            + self.exclude.iter().map(Exclusion::encoded_size).sum::<usize>()
            + 512
    }
}

impl Occurrences {
    /// Compiles the specs and exclusions of a definition. `texts` caches parsed patterns.
    /// Fails with the first spec or exclusion that cannot be evaluated.
    pub fn from_definition(
        definition: &Definition,
        calendars: &impl CalendarLookup,
        texts: &mut ParseCache,
    ) -> Result<Self, SpecError> {
        Self::from_specs(&definition.specs, &definition.exclude, *definition.window, calendars, texts)
    }
}
