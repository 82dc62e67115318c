//! Targets of firings, and actions after their end.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::ScheduleName;
use crate::primitives::format::{Needs, Since};
use crate::primitives::time::Span;

/// The highest priority in a queue. The lowest is `-100`.
pub const MAX_PRIORITY: i8 = 100;
/// The maximum number of actions after one result.
pub const MAX_ACTIONS: usize = 16;

/// The names of secrets, by the variable or header that gets their value.
pub type SecretRefs = BTreeMap<Box<str>, Arc<str>>;

/// Where a firing is sent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Target {
    /// An HTTP request.
    Webhook(Box<Webhook>),
    /// A queue from which workers lease firings. Shared, because many schedules call the same function.
    Queue(Arc<QueueTarget>),
    /// A command that a worker runs.
    Command(Box<Command>),
    /// A job that runs elsewhere, and reports with a request.
    Ping(Ping, Needs<5>),
    /// A backup of the cluster, which a node writes.
    Backup(Box<Backup>, Needs<5>),
}

/// The request that is expected for each firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ping {
    /// How long the first request can take, and the result after a start.
    pub grace: Span,
}

/// The backup that is written for each firing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Backup {
    /// An absolute path, or `s3://bucket/prefix`.
    pub to: Box<str>,
    /// How many backups of the schedule stay there.
    pub keep: u32,
    /// The longest duration of one attempt.
    pub timeout: Span,
}

impl Backup {
    /// The pseudo-host under which backups wait in the dispatch index, as webhooks do under their host. It is not a
    /// valid host name.
    pub const HOST: &str = "(backups)";
}

/// An HTTP request that is sent for each firing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Webhook {
    /// `http` or `https`. Empty with `secret_url`.
    pub url: Box<str>,
    /// The secret that has the URL.
    pub secret_url: Since<11, Option<Arc<str>>>,
    pub method: Box<str>,
    pub headers: BTreeMap<Box<str>, Box<str>>,
    /// The longest duration of one attempt.
    pub timeout: Span,
    /// The secret that signs the request. `None` sends it unsigned.
    pub secret: Option<Arc<str>>,
    /// Whether the request has the headers of CloudEvents.
    pub cloud_events: bool,
    /// The media type of the body. With one, a payload that is a JSON string is sent as its text.
    pub content_type: Since<5, Option<Box<str>>>,
    /// Additional headers whose values are secrets.
    pub secret_headers: Since<5, SecretRefs>,
    /// The queue whose order and limits apply to its attempts. Nodes still send them.
    pub queue: Since<9, Option<Arc<str>>>,
    /// Its [priority](QueueTarget::priority) in that queue.
    pub priority: Since<10, i8>,
}

/// The queue that each firing is added to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueTarget {
    pub queue: Arc<str>,
    /// Firings with a higher priority are leased first. Between -[`MAX_PRIORITY`] and [`MAX_PRIORITY`].
    pub priority: i8,
    /// The workers that can lease the firings. `None` means any one worker.
    pub workers: Option<Arc<WorkerSelection>>,
}

/// The labels of a worker, or those that a schedule requires.
pub type WorkerLabels = BTreeMap<Box<str>, Box<str>>;

/// The maximum number of labels of a worker.
pub const MAX_WORKER_LABELS: usize = 16;

/// Selects the workers that can lease the firings of a queue target.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct WorkerSelection {
    /// A worker must have all of these labels.
    pub labels: WorkerLabels,
    /// The number of workers that get a firing of each scheduled time.
    pub deliver: DeliverTo,
    /// The function that runs the firings. Without it, the name of the schedule selects the function.
    pub handler: Since<5, Option<Box<str>>>,
}

/// The number of workers that get a firing of each scheduled time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliverTo {
    /// One worker: the first one that asks for it.
    #[default]
    OneWorker,
    /// Each live worker gets a firing of its own.
    EveryWorker,
}

/// A command that a worker runs for each firing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Command {
    /// The command line.
    pub run: Box<str>,
    /// `true` passes the command line to `/bin/sh -c`. `false` splits it into a program and its arguments.
    pub shell: bool,
    /// The text on standard input. Empty means the payload.
    pub stdin: Box<str>,
    pub env: BTreeMap<Box<str>, Box<str>>,
    /// Additional environment variables whose values are secrets.
    pub secret_env: Since<5, SecretRefs>,
    /// Files with further variables, which the worker reads as systemd does.
    pub env_files: Since<6, Box<[Box<str>]>>,
    /// Whether `run` has the lines of a systemd service instead of a command line.
    pub is_service: Since<6, bool>,
    /// The user that runs the command. `None` is the user of the worker.
    pub user: Option<Box<str>>,
    /// The working directory. `None` is the home directory of `user`, or the directory of the worker.
    pub working_dir: Option<Box<str>>,
    /// The longest duration of one attempt. `None` means no limit.
    pub timeout: Option<Span>,
    /// The maximum memory that its processes use together, in bytes. `None` means no limit.
    pub max_memory: Since<5, Option<u64>>,
    /// The maximum CPU time that its processes use together. `None` means no limit.
    pub max_cpu_time: Since<5, Option<Span>>,
    /// The exit codes that count as a success, besides 0.
    pub success_codes: Since<7, Box<[u8]>>,
    /// The queue of the workers that can run it.
    pub queue: QueueTarget,
}

/// An action after the end of a firing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Sends a notification with the result to another target.
    Notify(Target),
    /// Triggers another schedule.
    Trigger(ScheduleName),
    /// Does all of these. None of them is a list.
    All(Box<[Action]>, Needs<5>),
}

impl Target {
    /// Returns the name of the secret that signs its requests, if any.
    pub fn secret(&self) -> Option<&Arc<str>> {
        match self {
            Self::Webhook(webhook) => webhook.secret.as_ref(),
            Self::Queue(_) | Self::Command(_) | Self::Ping(..) | Self::Backup(..) => None,
        }
    }

    /// Returns the secrets whose values it gets, as variables or headers.
    pub fn secret_refs(&self) -> Option<&SecretRefs> {
        match self {
            Self::Webhook(webhook) => Some(&webhook.secret_headers.0),
            Self::Command(command) => Some(&command.secret_env.0),
            Self::Queue(_) | Self::Ping(..) | Self::Backup(..) => None,
        }
    }

    /// Returns the names of all secrets that it uses.
    pub fn secrets(&self) -> impl Iterator<Item = &Arc<str>> {
        let values = self.secret_refs().into_iter().flat_map(SecretRefs::values);
        self.secret().into_iter().chain(self.secret_url()).chain(values)
    }

    /// Returns the name of the secret that has its URL, if any.
    pub fn secret_url(&self) -> Option<&Arc<str>> {
        let Self::Webhook(webhook) = self else { return None };
        webhook.secret_url.0.as_ref()
    }

    /// Returns where a node sends the firings, and the longest duration of an attempt. `None` if no node does.
    pub fn host(&self) -> Option<(&str, Span)> {
        match self {
            Self::Webhook(webhook) => Some((webhook.host(), webhook.timeout)),
            Self::Backup(backup, _) => Some((Backup::HOST, backup.timeout)),
            Self::Queue(_) | Self::Command(_) | Self::Ping(..) => None,
        }
    }

    /// Returns the expected request, if the target is one.
    pub const fn ping(&self) -> Option<Ping> {
        match self {
            Self::Ping(ping, _) => Some(*ping),
            Self::Webhook(_) | Self::Queue(_) | Self::Command(_) | Self::Backup(..) => None,
        }
    }

    /// Returns the name of the queue from which workers lease the firings. `None` if no worker runs them.
    pub fn queue(&self) -> Option<&Arc<str>> {
        self.queue_target().map(|target| &target.queue)
    }

    /// Returns the name of the queue whose pause and limits apply to the firings, whether workers or nodes run them.
    pub fn limiting_queue(&self) -> Option<&Arc<str>> {
        match self {
            Self::Webhook(webhook) => webhook.queue.0.as_ref(),
            Self::Queue(_) | Self::Command(_) | Self::Ping(..) | Self::Backup(..) => self.queue(),
        }
    }

    /// Returns the webhook and its queue, if the target is a webhook that names one.
    pub fn queued_webhook(&self) -> Option<(&Webhook, &Arc<str>)> {
        let Self::Webhook(webhook) = self else { return None };
        Some((webhook, webhook.queue.0.as_ref()?))
    }

    /// Returns the queue from which workers lease the firings, with the priority.
    pub fn queue_target(&self) -> Option<&QueueTarget> {
        match self {
            Self::Webhook(_) | Self::Ping(..) | Self::Backup(..) => None,
            Self::Queue(target) => Some(target),
            Self::Command(command) => Some(&command.queue),
        }
    }

    /// Like [`Target::queue_target`], to change it.
    pub(crate) fn queue_target_mut(&mut self) -> Option<&mut QueueTarget> {
        match self {
            Self::Webhook(_) | Self::Ping(..) | Self::Backup(..) => None,
            Self::Queue(target) => Some(Arc::make_mut(target)),
            Self::Command(command) => Some(&mut command.queue),
        }
    }

    /// Returns true if each live worker gets a firing of its own.
    pub fn is_for_every_worker(&self) -> bool {
        let selection = self.queue_target().and_then(|target| target.workers.as_deref());
        selection.is_some_and(|selection| selection.deliver == DeliverTo::EveryWorker)
    }

    /// Returns the command, if the target is one.
    pub fn command(&self) -> Option<&Command> {
        match self {
            Self::Command(command) => Some(command),
            Self::Webhook(_) | Self::Queue(_) | Self::Ping(..) | Self::Backup(..) => None,
        }
    }

    /// Returns the approximate size in the log, in bytes.
    pub(super) fn encoded_size(&self) -> usize {
        match self {
            Self::Webhook(webhook) => {
                let content_type = webhook.content_type.0.as_deref().map_or(0, str::len);
                map_size(&webhook.headers)
                    + map_size(&webhook.secret_headers.0)
                    + webhook.url.len()
                    + webhook.secret_url.0.as_deref().map_or(0, str::len)
                    + content_type
                    + webhook.queue.0.as_deref().map_or(0, str::len)
                    + 64
            }
            Self::Queue(target) => target.encoded_size(),
            Self::Ping(..) => 16,
            Self::Backup(backup, _) => backup.to.len() + 32,
            Self::Command(command) => {
                let texts = [&*command.run, &*command.stdin];
                let options =
                    [&command.user, &command.working_dir].map(|text| text.as_deref().map_or(0, str::len));
                map_size(&command.env)
                    + map_size(&command.secret_env.0)
                    + command.env_files.0.iter().map(|path| path.len() + 8).sum::<usize>()
                    + command.success_codes.0.len()
                    + command.queue.encoded_size()
                    + texts.iter().map(|text| text.len()).sum::<usize>()
                    + options.iter().sum::<usize>()
                    + 64
            }
        }
    }
}

impl QueueTarget {
    /// Returns true if a worker with these labels has all that the target requires.
    pub fn accepts_labels(&self, labels: &WorkerLabels) -> bool {
        self.workers.as_ref().is_none_or(|selection| selection.matches(labels))
    }

    /// Returns a queue target for any one worker.
    pub fn new(queue: &str, priority: i8) -> Self {
        Self { queue: queue.into(), priority, workers: None }
    }

    /// Returns the function that runs the firings, if the target names one.
    pub fn handler(&self) -> Option<&str> {
        self.workers.as_ref()?.handler.0.as_deref()
    }

    fn encoded_size(&self) -> usize {
        let labels = self.workers.as_ref().map_or(0, |selection| map_size(&selection.labels));
        self.queue.len() + 32 + labels + self.handler().map_or(0, str::len)
    }
}

impl WorkerSelection {
    /// Returns the selection for a target. It is `None` if any one worker can lease the firings.
    pub fn of(labels: WorkerLabels, deliver: DeliverTo, handler: Option<Box<str>>) -> Option<Arc<Self>> {
        let selection = Self { labels, deliver, handler: Since(handler) };
        (selection != Self::default()).then(|| Arc::new(selection))
    }

    /// Returns true if a worker with these labels has all that are required.
    pub fn matches(&self, labels: &WorkerLabels) -> bool {
        self.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
    }
}

impl fmt::Display for WorkerSelection {
    /// Writes the labels: `gpu=yes, zone=a`.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (key, value)) in self.labels.iter().enumerate() {
            write!(out, "{}{key}={value}", if index > 0 { ", " } else { "" })?;
        }
        Ok(())
    }
}

impl Command {
    /// Returns a shell command for the workers of `queue`, with the default settings.
    pub fn new(run: &str, queue: &str) -> Self {
        Self {
            run: run.into(),
            shell: true,
            stdin: "".into(),
            env: BTreeMap::new(),
            secret_env: Since::default(),
            env_files: Since::default(),
            is_service: Since(false),
            user: None,
            working_dir: None,
            timeout: None,
            max_memory: Since(None),
            max_cpu_time: Since(None),
            success_codes: Since::default(),
            queue: QueueTarget::new(queue, 0),
        }
    }
}

impl Webhook {
    /// Returns a POST request to `url` with the default settings.
    pub fn new(url: &str) -> Self {
        Self {
            url: url.into(),
            secret_url: Since(None),
            method: "POST".into(),
            headers: BTreeMap::new(),
            timeout: Span::from_secs(30),
            secret: None,
            cloud_events: false,
            content_type: Since(None),
            secret_headers: Since::default(),
            queue: Since(None),
            priority: Since(0),
        }
    }

    /// Returns the host and port as written in the URL, without user and password. Two spellings of one host count as
    /// two hosts. The state cannot read a secret URL, so the name of that secret stands for its host.
    pub fn host(&self) -> &str {
        if let Some(secret) = &self.secret_url.0 {
            return secret;
        }
        host_of(&self.url)
    }
}

/// Returns the host and the port of a URL.
pub(super) fn host_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
    authority.rsplit('@').next().unwrap_or(authority)
}

impl Action {
    /// Returns the actions of a list, or else this one.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::All(actions, _) => actions,
            Self::Notify(_) | Self::Trigger(_) => std::slice::from_ref(self),
        }
    }

    /// Returns the target that is notified, if any.
    pub const fn target(&self) -> Option<&Target> {
        match self {
            Self::Notify(target) => Some(target),
            Self::Trigger(_) | Self::All(..) => None,
        }
    }

    /// Returns the schedule that is triggered, if any.
    pub const fn schedule(&self) -> Option<&ScheduleName> {
        match self {
            Self::Notify(_) | Self::All(..) => None,
            Self::Trigger(name) => Some(name),
        }
    }
}

fn map_size(map: &BTreeMap<Box<str>, impl AsRef<str>>) -> usize {
    map.iter().map(|(key, value)| key.len() + value.as_ref().len() + 16).sum()
}
