//! Finds and dismisses incidents.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_api::cluster::ClusterProblem;
use campanile_api::incident::{Incident, IncidentDismissal};
use campanile_api::problem::{Code, Problem};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{DismissIncident, Operation};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::{IncidentId, Subject};

use super::Service;
use super::schedules::propose;
use super::write::{Caller, PlanWrite, WriteError};
use crate::alerting::{ImpactCache, Observer, view};
use crate::history::NamespaceFilter;

/// Maximum number of members that one request dismisses.
const MAX_DISMISSED: usize = 1_000;

impl Service {
    pub(crate) fn observer<'a>(&'a self, machine: &'a Machine, impact: &'a ImpactCache) -> Observer<'a> {
        let now = self.now().max(machine.clock());
        Observer { machine, records: self.history_store(), notifier: self.notifier.as_deref(), now, impact }
    }

    /// Returns the problems of the cluster, if the user can see them.
    pub(crate) async fn cluster_problems_for(&self, user: &NamespaceFilter) -> Vec<ClusterProblem> {
        if user.is_all() { self.cluster_problems().await } else { Vec::new() }
    }

    /// Returns the part of an incident that is in the selected namespaces. Slow.
    pub(crate) fn incident(
        &self,
        machine: &Machine,
        id: &str,
        selected: &NamespaceFilter,
        found: &[ClusterProblem],
    ) -> Result<Incident, Problem> {
        view::get(self.observer(machine, &ImpactCache::new()), selected, found, parse_id(id)?)
            .ok_or_else(|| not_found(id))
    }

    /// Returns the schedules of an incident in the selected namespaces, each with the start of its problem. Slow.
    pub(super) fn incident_schedules(
        &self,
        machine: &Machine,
        id: &str,
        selected: &NamespaceFilter,
    ) -> Result<BTreeMap<ScheduleUid, Timestamp>, Problem> {
        view::schedules(self.observer(machine, &ImpactCache::new()), selected, parse_id(id)?)
            .ok_or_else(|| not_found(id))
    }

    /// Dismisses the part of an incident that is in the selected namespaces.
    pub(crate) async fn dismiss_incident(
        self: &Arc<Self>,
        caller: &Caller,
        id: &str,
        user: NamespaceFilter,
        selected: NamespaceFilter,
    ) -> Result<IncidentDismissal, WriteError> {
        let incident = parse_id(id)?;
        let not_found = not_found(id);
        let found = self.cluster_problems_for(&user).await;
        let machine = self.cluster_handle().state();
        // An earlier try of this request may have ended the incident, although its response was lost.
        let is_repeated = matches!(machine.requests().lookup(&caller.request()), Ok(Some(_)));
        let members = self.run_blocking_for_write(move |service| {
            let impact = ImpactCache::new();
            let observer = service.observer(&machine, &impact);
            let members = view::members(observer, &selected, &found, incident);
            let members = members.or(is_repeated.then(Vec::new)).ok_or(not_found)?;
            members.iter().try_for_each(|(subject, _)| check_dismissal(observer, &selected, subject))?;
            Ok(members)
        });
        let mut members = members.await?;
        let remaining = members.len().saturating_sub(if is_repeated { 0 } else { MAX_DISMISSED }) as u64;
        members.truncate(MAX_DISMISSED);
        let command = DismissIncident { incident, members, request: caller.request(), needs: Needs };
        let plan: PlanWrite = Arc::new(move |_, _, _| propose(Operation::DismissIncident(command.clone())));
        self.write(caller, plan).await?;
        Ok(IncidentDismissal { remaining })
    }
}

fn parse_id(id: &str) -> Result<IncidentId, Problem> {
    u64::from_str_radix(id, 16).map(IncidentId).map_err(|_| not_found(id))
}

fn not_found(id: &str) -> Problem {
    Problem::not_found(format!(
        "there is no open incident {id}; it, or your part of it, may have ended: `campanile incident ls` lists the open ones"
    ))
}

fn check_dismissal(
    observer: Observer<'_>,
    selected: &NamespaceFilter,
    subject: &Subject,
) -> Result<(), Problem> {
    match subject {
        Subject::Cluster(key) if observer.machine.problems().of_cluster().iter().all(|it| it.key != *key) => {
            Err(Problem::new(
                Code::Conflict,
                "no alert about this problem has been sent yet: try again in a minute",
            ))
        }
        Subject::Worker(_) if !view::is_own(observer, selected, subject) => Err(Problem::new(
            Code::Forbidden,
            "other namespaces need this worker too: leave out the namespace, or ask an operator of the cluster",
        )),
        _ => Ok(()),
    }
}
