//! Checks the access of a user to namespaces that a parameter, a body or an id refers to. Namespaces in a path are
//! checked by `access`.

use std::fmt::Display;
use std::sync::Arc;

use campanile_api::backfill::backfill_id;
use campanile_api::lease_id::LeaseId;
use campanile_api::problem::{Code, Problem};
use campanile_api::redact::Redact;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{ScheduleName, check_segment};
use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::schedule::Schedule;
use campanile_core::model::token::Scope;
use campanile_core::primitives::id::BackfillId;

use super::App;
use crate::auth::Principal;
use crate::history::NamespaceFilter;
use crate::service::{Consistency, Service};

impl Principal {
    /// Returns the namespaces that the user can see.
    pub(crate) fn namespaces(&self) -> NamespaceFilter {
        NamespaceFilter::from(&*self.access)
    }

    /// Returns a response as the user may see it. Its scopes apply to all its namespaces, so it can write all that it sees, or
    /// nothing.
    pub(crate) fn redacted<T: Redact>(&self, mut response: T) -> T {
        if !self.access.allows(&Scope::Write) {
            response.redact();
        }
        response
    }

    /// Fails if the user has no access to a namespace.
    pub(crate) fn check_namespace(&self, namespace: &str) -> Result<(), Problem> {
        if self.access.covers(namespace) {
            return Ok(());
        }
        let (name, own) = (&self.name, self.access.namespaces.join(", "));
        let detail = format!("{name} has no access to the namespace {namespace:?}, only to {own}");
        Err(Problem::new(Code::Forbidden, detail))
    }

    /// Fails if the user has access only to some namespaces. `what` concerns all of them.
    pub(crate) fn check_all_namespaces(&self, what: &str) -> Result<(), Problem> {
        if self.access.covers_all() {
            return Ok(());
        }
        let (name, own) = (&self.name, self.access.namespaces.join(", "));
        let detail = format!("{what} needs a token for all namespaces, and {name} has access only to {own}");
        Err(Problem::new(Code::Forbidden, detail))
    }

    /// Fails unless the user has access to all namespaces, or to the one that a name begins with.
    pub(crate) fn check_prefix(&self, machine: &Machine, name: &str) -> Result<(), Problem> {
        if self.namespaces().owns(machine, name) {
            return Ok(());
        }
        let own = self.access.namespaces.join(".\" or \"");
        let detail = format!(
            "{name:?} does not belong to a namespace of {}: use a name that begins with \"{own}.\"",
            self.name
        );
        Err(Problem::new(Code::Forbidden, detail))
    }

    /// Fails if the user has no access to the schedule of a firing.
    pub(crate) async fn check_firing(&self, app: &App, id: FiringId) -> Result<(), Problem> {
        // Workers ask for each lease, so the usual case does not switch threads.
        let is_own = |schedule: &Arc<Schedule>| self.access.covers(schedule.name.namespace());
        if self.access.covers_all()
            || app.service.cluster_handle().state().schedule(id.uid).is_some_and(is_own)
        {
            return Ok(());
        }
        self.check_schedule(app, id, move |service, machine| {
            let names = service.history_store().names_of(machine, std::iter::once(id.uid))?;
            Ok(names.into_iter().flatten().next())
        })
        .await
    }

    /// Fails if the user has no access to the schedule of a backfill.
    pub(crate) async fn check_backfill(&self, app: &App, id: BackfillId) -> Result<(), Problem> {
        self.check_schedule(app, backfill_id(id), move |_, machine| {
            Ok(machine.backfill(id).map(|found| found.name.clone()))
        })
        .await
    }

    /// Returns the namespaces that a worker serves: those that it names, or else those of its token.
    pub(crate) fn served_namespaces(&self, named: Vec<String>) -> Result<Namespaces, Problem> {
        if named.len() > Namespaces::MAX {
            return Err(Problem::bad_request(format!(
                "a worker can name at most {} namespaces",
                Namespaces::MAX
            )));
        }
        for name in &named {
            check_segment(name)
                .map_err(|why| Problem::bad_request(format!("the namespace {name:?} {why}")))?;
            self.check_namespace(name)?;
        }
        let named: Vec<Box<str>> = named.into_iter().map(Into::into).collect();
        Ok(Namespaces(if named.is_empty() { self.access.namespaces.clone() } else { named }))
    }

    /// Fails if the user cannot lease from the queue and the namespace of a lease.
    pub(crate) async fn check_lease(&self, app: &App, lease: LeaseId) -> Result<(), Problem> {
        self.check_firing(app, lease.firing).await?;
        if self.access.allows(&Scope::Worker(None)) {
            return Ok(());
        }
        let mut machine = app.service.replica.read(Consistency::Stale).await?;
        if machine.firing(lease.firing).is_none() {
            machine = app.service.replica.read(Consistency::Linearizable).await?;
        }
        let definition = match machine.firing(lease.firing) {
            Some(firing) => Some(&firing.definition),
            // The firing has ended, and only its output can be added.
            None => machine.schedule(lease.firing.uid).map(|schedule| &schedule.definition),
        };
        let queue = definition.and_then(|definition| definition.target.queue());
        match queue.map(|queue| Scope::Worker(Some(Arc::clone(queue)))) {
            Some(needed) if !self.access.allows(&needed) => {
                let detail = format!("{} needs the scope {needed} for this lease", self.name);
                Err(Problem::new(Code::Forbidden, detail))
            }
            _ => Ok(()),
        }
    }

    /// Fails if the user has no access to the schedule that belongs to `id`. The error is the same if `id` does not
    /// exist, so that it reveals nothing about other namespaces.
    async fn check_schedule(
        &self,
        app: &App,
        id: impl Display,
        schedule_of: impl Fn(&Service, &Machine) -> Result<Option<ScheduleName>, Problem> + Copy + Send + 'static,
    ) -> Result<(), Problem> {
        if self.access.covers_all() {
            return Ok(());
        }
        // The namespace of an id never changes, so the state of this node is enough if it knows the id.
        for consistency in [Consistency::Stale, Consistency::Linearizable] {
            let machine = app.service.replica.read(consistency).await?;
            let schedule = app.service.run_short_read(move |service| schedule_of(service, &machine)).await?;
            if schedule.is_some_and(|name| self.access.covers(name.namespace())) {
                return Ok(());
            }
        }
        let detail = format!("{id} does not exist, or {} has no access to its namespace", self.name);
        Err(Problem::new(Code::Forbidden, detail))
    }
}
