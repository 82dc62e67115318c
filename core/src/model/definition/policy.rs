//! The policies of a schedule, and its dependencies on other schedules.
//!
//! `Default` gives the policies of a ping, which are also what format version 10 assumes. `node/api` chooses the defaults of
//! other jobs when it reads a definition.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::notify::NotifySettings;
use super::{Definition, MAX_QUEUE, ScheduleName};
use crate::primitives::format::{Needs, Since};
use crate::primitives::time::Span;
use crate::recurrence::cron::CronSpec;
use crate::recurrence::spec::Spec;

/// How long an attempt of a webhook can wait to be sent if the definition has no deadline. The firing then times out,
/// unless it is an item.
pub const SEND_WITHIN: Span = Span::from_secs(3_600);

/// How long a firing can wait for its only worker (`deliver: every_worker`) if the definition has no deadline. The
/// firing then times out, unless that worker is permanent and in service.
pub const LEASE_WITHIN: Span = Span::from_secs(600);

/// How late a run can be before it counts as missed, unless `cluster.failover_grace` says otherwise.
pub const FAILOVER_GRACE: Span = Span::from_secs(30);

/// The maximum number of schedules that one schedule runs after.
pub const MAX_UPSTREAM: usize = 16;
/// The maximum number of schedules that run after one schedule.
pub const MAX_DEPENDENTS: usize = 1_000;

/// How scheduled times are decided and firings are delivered.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Policy {
    /// What happens if a scheduled time comes while another firing runs.
    pub overlap: Overlap,
    /// How many firings can wait. See [`Policy::max_blocked`] and [`Policy::max_unsent`] for the defaults.
    pub queue_limit: Option<u32>,
    /// How far the delivery is delayed after the scheduled time, to spread load.
    pub jitter: Jitter,
    /// What happens to a schedule that has no more scheduled times.
    pub after_completion: AfterCompletion,
    /// What happens to scheduled times that were missed.
    pub catch_up: CatchUp,
    /// How often a firing can be sent.
    pub delivery: Delivery,
    /// When a failed attempt is tried again.
    pub retry: RetryPolicy,
    /// Which failed commands are tried again.
    pub retry_on: RetryOn,
    /// Pauses the schedule after this number of failed firings in a row.
    pub pause_after_failures: Option<u32>,
    /// When an unfinished firing ends as `timed_out`.
    pub deadline: Deadline,
    /// Where alerts about the schedule go. `None` uses those of its namespace or the cluster.
    pub notify: Option<Arc<NotifySettings>>,
    /// The longest time between two successes. After it, the schedule is reported as missing.
    pub expect_success_within: Option<Span>,
    /// The longest normal duration of an attempt. A longer one is reported as slow, and continues.
    pub expect_duration: Since<5, Option<Span>>,
    /// The schedules that it runs after.
    pub after: Since<5, Option<After>>,
}

impl Policy {
    /// Returns how many firings can wait for the active one. More are skipped as `overlap`. The default is 1,000, and the
    /// highest limit with [`Overlap::Auto`].
    pub fn max_blocked(&self) -> u32 {
        self.queue_limit.unwrap_or(if self.overlap == Overlap::AUTO { MAX_QUEUE } else { 1_000 })
    }

    /// Returns how many on-time firings can wait for the host of a webhook with [`Overlap::Allow`]. More scheduled
    /// times are skipped as `backlog`. The default is 100.
    pub fn max_unsent(&self) -> u32 {
        self.queue_limit.unwrap_or(100)
    }
}

/// What happens if a scheduled time comes while another firing is active. A firing is active until it is settled. The
/// state at the log position of the decision counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum Overlap {
    /// Firings can run at the same time.
    #[default]
    Allow,
    /// The new scheduled time is skipped as `overlap`.
    Skip,
    /// One firing can wait until the active one has settled. More are skipped as `overlap`.
    QueueOne,
    /// All firings wait in order, up to `queue_limit`.
    QueueAll,
    /// The active firing is asked to stop. The new one starts when it has settled, and replaces a firing that already
    /// waits.
    Replace,
    /// The active firing ends as `cancelled` at once, its fencing token becomes invalid, and the new one starts.
    Terminate,
    /// The runs of the job's whole [work](crate::model::firing::Work) go one at a time, while items run in parallel unless
    /// they have a concurrency key. Nothing is stopped.
    Auto(Needs<11>),
}

impl Overlap {
    pub const AUTO: Self = Self::Auto(Needs);

    /// All modes, in the order of the documentation.
    pub const ALL: [Self; 7] =
        [Self::AUTO, Self::Allow, Self::Skip, Self::QueueOne, Self::QueueAll, Self::Replace, Self::Terminate];

    /// The names of [`Overlap::ALL`].
    pub const NAMES: [&'static str; 7] = {
        let mut names = [""; 7];
        let mut index = 0;
        while index < names.len() {
            names[index] = Self::ALL[index].as_str();
            index += 1;
        }
        names
    };

    /// Returns the name in the API and the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Skip => "skip",
            Self::QueueOne => "queue_one",
            Self::QueueAll => "queue_all",
            Self::Replace => "replace",
            Self::Terminate => "terminate",
            Self::Auto(_) => "auto",
        }
    }
}

/// Delays the delivery to spread load. It never changes the scheduled time.
///
/// The delay depends only on the uid and the scheduled time. It is the same in each attempt and on each node, and it
/// ends before the next scheduled time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Jitter {
    /// Up to this duration. Zero means no delay.
    Fixed(Span),
    /// Up to a tenth of the time since the previous scheduled time, at most 10 s.
    Auto,
}

impl Default for Jitter {
    fn default() -> Self {
        Self::Fixed(Span::ZERO)
    }
}

/// What happens to a schedule that has no more scheduled times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum AfterCompletion {
    /// It is kept, in the state `finished`.
    #[default]
    Keep,
    /// It is removed after its last firing has settled.
    Delete,
}

/// What happens to undecided scheduled times that are older than the failover grace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CatchUp {
    /// Which scheduled times inside the window run.
    pub mode: CatchUpMode,
    /// Older scheduled times are skipped as `too_late`. `None` means no limit.
    pub window: Option<Span>,
    /// Whether the rule also applies to firings that wait to start.
    pub in_queue: Since<5, bool>,
}

/// Which of the missed scheduled times run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum CatchUpMode {
    /// All of them, in order.
    #[default]
    All,
    /// Only the newest. The others are skipped as `coalesced`.
    Latest,
    /// None of them. They are skipped as `too_late`.
    None,
}

impl CatchUp {
    /// Runs everything that was missed, however old. After a pause, this includes the scheduled times in it. The API
    /// also calls it `automatic_backfill`.
    pub const UNLIMITED: Self = Self::new(CatchUpMode::All, None);

    /// Returns a rule that applies only to the decision.
    pub const fn new(mode: CatchUpMode, window: Option<Span>) -> Self {
        Self { mode, window, in_queue: Since(false) }
    }

    /// Returns how far in the past a one-off time can be when it is defined. `None` means no limit.
    ///
    /// A definition without a window gets an unlimited one with `in_queue`. That is meant for outages, and must not run a
    /// mistyped year, or the finished jobs of an export.
    pub fn reach(self) -> Option<Span> {
        self.window.or(Self::default().window.filter(|_| self.in_queue.0))
    }

    /// Returns true if a newer run can replace one that waits to start.
    pub fn replaces_waiting(self) -> bool {
        self.in_queue.0 && self.mode == CatchUpMode::Latest
    }
}

impl Default for CatchUp {
    fn default() -> Self {
        Self::new(CatchUpMode::All, Some(Span::from_secs(60)))
    }
}

/// How often a firing can reach its receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum Delivery {
    /// It is sent again until it is settled.
    #[default]
    AtLeastOnce,
    /// It is sent once. If the response is lost, it ends as `unknown`. A worker can still report its result.
    AtMostOnce,
}

/// When an unfinished firing ends as `timed_out`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum Deadline {
    /// A webhook firing times out if no attempt could begin for [`SEND_WITHIN`]. Attempts, waits between retries and
    /// waits for another firing do not count. With `deliver: every_worker`, a firing times out if an ephemeral
    /// or paused worker does not lease it for [`LEASE_WITHIN`]. Other firings in queues never time out, because workers can be away.
    #[default]
    Unset,
    /// This long after the decision. No attempt begins later, and no lease lasts longer.
    After(Span),
    /// Never.
    Unlimited,
}

/// The total backoff that `until_next` always allows. Otherwise a job that runs every few seconds would get no retry, and a
/// failover would cost it a run.
pub(crate) const MIN_RETRY_PERIOD: Span = Span::from_secs(15);

/// When a failed attempt is tried again. [`crate::model::retry`] computes the waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RetryPolicy {
    /// The number of attempts, including the first one. At least 1.
    pub max_attempts: u32,
    /// The wait after the first failure.
    pub initial: Span,
    /// The longest wait.
    pub max: Span,
    /// The factor between one wait and the next.
    pub factor: u32,
    /// Whether an on-time firing ends if the next scheduled time comes before the next attempt.
    pub until_next: bool,
    /// Whether each wait is its maximum, and not a random part of it.
    pub lacks_jitter: Since<10, bool>,
    /// Whether the target decides what is safe to repeat, because nobody has asked for retries or for a delivery. A job of a
    /// worker can then ask for a retry even with `at_most_once`, a webhook that has timed out is sent again only for a timer,
    /// and a notification is delivered as its own target would be.
    pub is_auto: Since<11, bool>,
}

/// Which failed commands are tried again. Webhooks do not use it: there, the response decides.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RetryOn {
    /// All exit codes except 0, and all signals.
    Any,
    /// These exit codes. A command that ended by signal `n` has the code `128 + n`, as in a shell.
    Codes(Box<[u8]>),
}

impl RetryOn {
    /// The exit code for "try again later" in `sysexits.h`. By default, only this one is tried again.
    pub const TEMPORARY_FAILURE: u8 = 75;

    /// Returns true if a command that ended with this code is tried again.
    pub fn includes(&self, code: u8) -> bool {
        match self {
            Self::Any => code != 0,
            Self::Codes(codes) => codes.contains(&code),
        }
    }
}

impl Default for RetryOn {
    fn default() -> Self {
        Self::Codes([Self::TEMPORARY_FAILURE].into())
    }
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            max_attempts: 5,
            initial: Span::from_secs(1),
            max: Span::from_secs(60),
            factor: 2,
            until_next: false,
            lacks_jitter: Since(false),
            is_auto: Since(false),
        }
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            overlap: Overlap::Allow,
            queue_limit: None,
            jitter: Jitter::default(),
            after_completion: AfterCompletion::Keep,
            catch_up: CatchUp::default(),
            delivery: Delivery::AtLeastOnce,
            retry: RetryPolicy::default(),
            retry_on: RetryOn::default(),
            pause_after_failures: None,
            deadline: Deadline::default(),
            notify: None,
            expect_success_within: None,
            expect_duration: Since(None),
            after: Since(None),
        }
    }
}

/// Starts a schedule once in each period in which all of its upstream schedules have succeeded.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct After {
    /// The upstream schedules, each once.
    pub schedules: Box<[ScheduleName]>,
    /// The times at which a period begins. `None` is midnight in the time zone of the first upstream schedule.
    pub period: Option<Spec>,
    /// Whether an upstream schedule counts only after its last time in the period. Otherwise its first success does.
    pub waits_for_last: Since<6, bool>,
}

impl After {
    /// Returns the times at which the periods of a schedule begin. `chain` is its definition, that of its first
    /// upstream schedule, and so on.
    pub fn period_spec<'a>(mut chain: impl Iterator<Item = &'a Definition>) -> Option<Spec> {
        if let Some(own) = &chain.next()?.policy.after.0.as_ref()?.period {
            return Some(own.clone());
        }
        let first = chain
            .find_map(|next| next.specs.first().or_else(|| next.policy.after.0.as_ref()?.period.as_ref()));
        Some(Spec::Cron(Box::new(CronSpec::new("0 0 * * *", first.map_or("UTC", Spec::time_zone)))))
    }
}
