//! Applications: functions that the cluster runs on a schedule, or when a timer fires.
//!
//! A **job** has a time. A **task** has none: timers run it, and so do schedules that the application creates while
//! it runs. [`App::run`] stores both in the cluster, and runs their firings.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use campanile_client::app::{App, Definition};
//! use campanile_client::{Client, Error};
//! use tokio_util::sync::CancellationToken;
//!
//! # async fn send_mail(_customer: u64) -> std::io::Result<()> { Ok(()) }
//! # async fn example() -> Result<(), Error> {
//! let mut app = App::new("shop", Client::from_env()?).with_namespace("shop");
//! app.job("clean-up", Definition::cron("0 3 * * *"), async |job| {
//!     job.log("nothing to do");
//!     Ok(())
//! })?;
//! let remind = app.task("remind", Definition::new().with_retry_for_hours(), async |_job, customer: u64| {
//!     send_mail(customer).await?;
//!     Ok(())
//! })?;
//! let stop = CancellationToken::new();
//! let running = tokio::spawn(app.run(stop.clone()));
//!
//! remind.later(Duration::from_secs(20 * 60), &42).with_key("order-42").await?;
//! remind.cancel("order-42").await?;
//! let weekly = Definition::cron("0 7 * * MON").with_time_zone("Europe/Berlin").follow_task();
//! app.schedules().put("remind-42", &remind, weekly, &42).await?;
//!
//! stop.cancel();
//! running.await.expect("no panic")
//! # }
//! ```
//!
//! # Functions
//!
//! | the function | result |
//! |---|---|
//! | returns `Ok` | The firing succeeded. A value other than `()` is added to its output. |
//! | returns an error | The firing is tried again while attempts are left. [`Failure`] can change that. |
//! | panics | The firing failed. |
//! | must stop ([`Job::cancelled`]) | Its future is dropped at the next `await` that waits. |
//!
//! A firing can run more than once; see [`worker`](crate::worker). [`Job::log`] adds a line to its output, and
//! [`LogWriter`](crate::worker::LogWriter) adds those of a logger. [`testing`] runs functions without a node.
//!
//! # Deployments
//!
//! | the new code | result |
//! |---|---|
//! | renames a job or a task | With [`Definition::with_former_names`], its history, timers and schedules stay with it. |
//! | has no function for a task | The task stays while it has work or schedules, or while another deployment runs. |
//! | removes or pauses a job | That takes effect when no other deployment runs. |
//! | is rolled back | The old declarations return within seconds after the last new process has stopped. |
//!
//! # Requests
//!
//! Requests for timers and schedules wait for the first apply of this process, if it is in progress. They retry until
//! the time limit of the [`Client`], also while no node accepts connections. A
//! [lasting limit](crate::ProblemResponse::is_lasting) is returned at once.

mod catalog;
mod definition;
mod deployment;
mod function;
mod health;
mod link;
mod listing;
mod memory;
mod schedules;
mod task;
pub mod testing;
mod timer_queue;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::task::APPLICATION;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::worker::{Job, Options};
use crate::{Client, Error};
use campanile_api::apply::ApplyResponse;

pub use campanile_core::model::definition::Overlap;
pub use definition::Definition;
use deployment::Deployment;
pub use function::Failure;
use function::Function;
pub use health::{Health, State};
use link::{Backend, Link, schedule_name};
pub use listing::Listing;
pub use schedules::{Schedule, ScheduleFilter, Schedules};
pub use task::{SetTimer, Task, Timer};

/// The default number of jobs of one queue that run at the same time.
const CONCURRENCY: usize = 10;

/// An application. Declare its jobs and tasks, then call [`App::run`]. Clones share their [`App::health`].
#[derive(Debug, Clone)]
pub struct App {
    name: String,
    namespace: String,
    link: Arc<Link>,
    declared: BTreeMap<ScheduleName, Declared>,
    /// The job or task of each `namespace/name` and each handler, also of former ones.
    taken: BTreeMap<String, ScheduleName>,
    /// The options of the worker of each queue.
    worker: Options,
    has_auto_ttl: bool,
    served_namespaces: Option<Vec<String>>,
    drain_within: Option<Duration>,
}

/// A job or a task.
#[derive(Debug, Clone)]
struct Declared {
    /// The schedule, as the API expects it.
    schedule: Value,
    /// The handlers of a task, or `namespace/name` of a job.
    selectors: Vec<String>,
    function: Option<Function>,
}

impl App {
    /// Creates an application without sending a request.
    ///
    /// Its schedules have the label `application` with the value `name`, and its queue has this name.
    #[must_use]
    pub fn new(name: impl Into<String>, client: Client) -> Self {
        Self::with_backend(name.into(), Backend::Cluster(Arc::new(client)))
    }

    fn with_backend(name: String, backend: Backend) -> Self {
        Self {
            worker: Options { concurrency: CONCURRENCY, ..Options::new(&name, work::worker_name()) },
            has_auto_ttl: false,
            name,
            namespace: "default".into(),
            link: Arc::new(Link::new(backend)),
            declared: BTreeMap::new(),
            taken: BTreeMap::new(),
            served_namespaces: None,
            drain_within: None,
        }
    }

    /// Sets the namespace of names without one. Call it before the declarations. The default is `default`.
    #[must_use]
    pub fn with_namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = namespace.into();
        self
    }

    /// Sets how many jobs of one queue run at the same time, 1 to 1,000. The default is 10.
    #[must_use]
    pub fn with_concurrency(mut self, concurrency: usize) -> Self {
        self.worker.concurrency = concurrency;
        self
    }

    /// Sets how long the jobs of a dead process wait for another one, 1 s to 1 h. The default is 60 s.
    #[must_use]
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        self.worker.ttl = ttl;
        self.has_auto_ttl = false;
        self
    }

    /// Lets each lease grow with the age of its job; see [`Worker::with_auto_ttl`](crate::worker::Worker::with_auto_ttl).
    #[must_use]
    pub fn with_auto_ttl(mut self) -> Self {
        self.has_auto_ttl = true;
        self
    }

    /// Sets the name that is shown with each attempt. The default is `host/pid`.
    #[must_use]
    pub fn with_worker_name(mut self, name: impl Into<String>) -> Self {
        self.worker.name = name.into();
        self
    }

    /// Adds a label that schedules can require in `worker_labels`.
    #[must_use]
    pub fn with_worker_label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.worker.labels.insert(key.into(), value.into());
        self
    }

    /// Runs only firings of these namespaces. An empty list means all. By default, it runs those of its own namespaces,
    /// and of the schedules that it has created elsewhere.
    #[must_use]
    pub fn with_served_namespaces(mut self, namespaces: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.served_namespaces = Some(namespaces.into_iter().map(Into::into).collect());
        self
    }

    /// Limits how long a shutdown waits for jobs. The default is no limit.
    ///
    /// After the limit, the functions are dropped and their firings are tried again. Their reports get 5 more seconds.
    #[must_use]
    pub fn with_drain_within(mut self, limit: Duration) -> Self {
        self.drain_within = Some(limit);
        self
    }

    /// Declares a function with a time. `name` is that of its schedule, with or without a namespace.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if the name is invalid or taken, or the definition has no time.
    pub fn job<F, T>(
        &mut self,
        name: &str,
        definition: Definition,
        function: impl Fn(Job) -> F + Send + Sync + 'static,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<T, Failure>> + Send + 'static,
        T: Serialize,
    {
        let name = schedule_name(&self.namespace, name)?;
        let (fields, former_names) = definition.into_job(&name, &self.name)?;
        let (selectors, function) = (vec![name.to_string()], Some(Function::new(function)));
        self.add(&name, former_names, Declared { schedule: fields, selectors, function })
    }

    /// Declares a function without a time, whose firings have a payload of the type `P`.
    ///
    /// It is stored as a schedule without specs. Its name, without the namespace, is also its handler.
    ///
    /// # Errors
    /// See [`App::declare`].
    pub fn task<P, F, T>(
        &mut self,
        name: &str,
        definition: Definition,
        function: impl Fn(Job, P) -> F + Send + Sync + 'static,
    ) -> Result<Task<P>, Error>
    where
        P: DeserializeOwned,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
        T: Serialize,
    {
        let task = self.declare(name, definition)?;
        self.handle(&task, function)?;
        Ok(task)
    }

    /// Declares a task without its function, for a process that only sets timers.
    ///
    /// [`App::handle`] can add the function later, so that it can set timers of its own task.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if the name or a former name is invalid or taken, or the definition has a time.
    pub fn declare<P>(&mut self, name: &str, definition: Definition) -> Result<Task<P>, Error> {
        let name = schedule_name(&self.namespace, name)?;
        let (fields, former_names) = definition.into_task(&name, &self.name)?;
        let selectors = once(&name).chain(&former_names).map(|name| name.name().to_owned()).collect();
        self.add(&name, former_names, Declared { schedule: fields.clone(), selectors, function: None })?;
        Ok(Task::new(self.link.clone(), name, fields))
    }

    /// Sets the function of a task.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if the application has not declared the task.
    pub fn handle<P, F, T>(
        &mut self,
        task: &Task<P>,
        function: impl Fn(Job, P) -> F + Send + Sync + 'static,
    ) -> Result<(), Error>
    where
        P: DeserializeOwned,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
        T: Serialize,
    {
        let declared = self.declared.get_mut(task.schedule()).ok_or_else(|| {
            Error::InvalidConfig(format!("{} is not a task of {}: declare it first", task.name(), self.name))
        })?;
        declared.function = Some(Function::with_payload(function));
        Ok(())
    }

    fn add(
        &mut self,
        name: &ScheduleName,
        former_names: Vec<ScheduleName>,
        mut declared: Declared,
    ) -> Result<(), Error> {
        let mut names: BTreeSet<_> = once(name).chain(&former_names).map(ScheduleName::to_string).collect();
        if names.len() <= former_names.len() {
            return Err(Error::InvalidConfig(format!(
                "{name} has a name twice: remove it from the former names"
            )));
        }
        names.extend(declared.selectors.iter().cloned());
        if let Some((text, other)) = names.iter().find_map(|text| self.taken.get_key_value(text)) {
            return Err(Error::InvalidConfig(format!(
                "{name} has the same name as {other} ({text}): rename one"
            )));
        }
        let schedule = &mut declared.schedule;
        schedule["namespace"] = name.namespace().into();
        schedule["name"] = name.name().into();
        schedule["labels"][APPLICATION] = self.name.as_str().into();
        if !former_names.is_empty() {
            schedule["formerly"] = former_names.iter().map(ScheduleName::name).collect();
        }
        self.taken.extend(names.into_iter().map(|text| (text, name.clone())));
        self.link.catalog.add(name.clone(), schedule.clone(), former_names);
        self.declared.insert(name.clone(), declared);
        Ok(())
    }

    /// Returns the client for schedules that the application creates while it runs.
    #[must_use]
    pub fn schedules(&self) -> Schedules {
        Schedules::new(self.link.clone(), self.namespace.clone())
    }

    /// Returns the state of [`App::run`] or [`App::work`], without a request.
    #[must_use]
    pub fn health(&self) -> Health {
        self.link.status.health()
    }

    /// Stores the jobs and tasks, all or none, even if a newer deployment runs.
    ///
    /// Deletes the schedules that it has declared before, and no longer declares. A task that is in use
    /// stays, and is listed as `retired`.
    ///
    /// # Errors
    /// Fails if a definition is invalid, with the code `conflict` if a schedule belongs to another application, and
    /// if the cluster does not respond within the time limit of the client.
    pub async fn apply(&self) -> Result<ApplyResponse, Error> {
        let applying = self.link.begin_apply();
        self.deployment()?.force(self.link.client()?).await.inspect(|_| applying.finish())
    }

    /// Stores the jobs and tasks, and runs their firings until `stop` is cancelled. Then waits for the running ones.
    ///
    /// It waits for an absent cluster without a limit. While a replica with newer declarations runs, it stores
    /// only what is missing or paused there. A rollback takes effect within seconds after the last such replica has stopped, or
    /// 2 minutes after it was killed.
    ///
    /// The future does not borrow the application, so that it can be spawned.
    ///
    /// # Errors
    /// Returns errors that waiting cannot fix: an invalid definition, a rejected token, a lasting limit, or a
    /// schedule of another application.
    pub fn run(&self, stop: CancellationToken) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        // The apply begins here and not inside the future, so that a timer that is set right after the spawn also waits
        // for it.
        let (app, applying) = (self.clone(), self.link.begin_apply());
        async move { work::run(&app, Some(applying), stop).await }
    }

    /// Like [`App::run`], but stores nothing.
    ///
    /// # Errors
    /// Returns errors that waiting cannot fix, such as a rejected token.
    pub fn work(&self, stop: CancellationToken) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let app = self.clone();
        async move { work::run(&app, None, stop).await }
    }

    /// Returns the lists of namespaces that the workers try to ask for, the widest first. They must name some, because
    /// staging and production share a queue and differ only in their namespaces. The second list is for a token without
    /// access to the default namespace.
    fn own_namespaces(&self) -> Vec<Vec<String>> {
        let declared: BTreeSet<&str> = self.declared.keys().map(ScheduleName::namespace).collect();
        let all = declared.iter().copied().chain([&*self.namespace]).collect();
        let choices = [all, declared].into_iter().filter(|names| names.len() <= Namespaces::MAX);
        choices.map(|names| names.into_iter().map(str::to_owned).collect()).collect()
    }

    fn deployment(&self) -> Result<Deployment, Error> {
        let set = self.declared.iter().map(|(name, declared)| (name.clone(), declared.schedule.clone()));
        Deployment::new(&self.name, &self.namespace, set.collect())
    }
}
