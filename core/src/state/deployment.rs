//! The deployments of applications: which set of declared schedules is the newest one that runs.
//!
//! A replica cannot know whether it is old or a rollback. So an older deployment is superseded only while replicas of a
//! newer one renew their claim. From format version 6 on, each process has its own claim, also a superseded one, and
//! can give it up.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::collections::fair_share::{Room, Shares};
use crate::model::definition::ScheduleName;
use crate::primitives::time::{Span, Timestamp};

/// A deployment runs for this long after its last claim, or after the last change of leaders.
pub const CLAIM_LASTS: Span = Span::from_secs(120);
/// The maximum number of deployments that are known of one application. A forgotten one counts as new.
pub(crate) const KEPT_DEPLOYMENTS: usize = 20;
/// The maximum number of applications. The namespace with the most loses the one with the oldest claim.
pub(crate) const KEPT_APPLICATIONS: usize = 10_000;
/// The maximum number of processes of one application with a claim of their own. Further ones share that of their
/// deployment.
pub(crate) const KEPT_PROCESSES: usize = 64;

/// Identifies a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentId {
    /// The namespace and the name of the application.
    pub application: ScheduleName,
    /// The same text in all replicas that declare the same schedules.
    pub id: Box<str>,
}

/// The ids of one application with the times of their last claims, the newest deployment last.
type Claims = Arc<[(Box<str>, Timestamp)]>;

/// The claims of each application.
pub(crate) type Applications = OrdMap<ScheduleName, Claims>;

/// The claim of a process that runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessClaim {
    deployment: Box<str>,
    /// `None` stands for all processes of the deployment that cannot give up their claim.
    process: Option<u64>,
    at: Timestamp,
}

impl From<(&str, Option<u64>, Timestamp)> for ProcessClaim {
    fn from((deployment, process, at): (&str, Option<u64>, Timestamp)) -> Self {
        Self { deployment: deployment.into(), process, at }
    }
}

/// The processes of each application that has made a claim since format version 6.
pub(crate) type Processes = OrdMap<ScheduleName, Arc<[ProcessClaim]>>;

/// The known deployments of each application.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deployments {
    pub(crate) applications: Applications,
    pub(crate) processes: Processes,
    /// Derived: the applications of each namespace, by their last claim.
    pub(crate) shares: Shares<(Option<Timestamp>, ScheduleName)>,
    /// How many applications were forgotten, from format version 6 on.
    pub(crate) dropped: u64,
}

impl Deployments {
    pub(crate) fn restore(applications: Applications, processes: Processes, dropped: u64) -> Self {
        let mut all = Self { processes, dropped, ..Self::default() };
        applications.into_iter().for_each(|(name, claims)| all.set(&name, Some(claims)));
        all
    }

    /// Makes a deployment the newest one of its application, of which `kept` stay known.
    pub(crate) fn claim(
        &mut self,
        DeploymentId { application, id }: &DeploymentId,
        now: Timestamp,
        quota: Room,
        kept: usize,
    ) {
        let mut claims: Vec<_> =
            self.claims_of(application).iter().filter(|(other, _)| other != id).cloned().collect();
        claims.push((id.clone(), now));
        self.set(application, Some(claims[claims.len().saturating_sub(kept)..].into()));
        if self.applications.len() > quota.size {
            let oldest = if quota.has_shares { self.shares.next_to_evict() } else { self.shares.lowest() };
            if let Some((_, name)) = oldest.cloned() {
                self.set(&name, None);
                self.processes.remove(&name);
            }
            self.dropped += u64::from(quota.has_shares);
        }
    }

    /// Converts the claims that an application has made before format version 6.
    pub(crate) fn begin_processes(&mut self, application: &ScheduleName) {
        let all = self.all_claims(application).map(ProcessClaim::from).collect();
        self.processes.insert(application.clone(), all);
    }

    /// Records that a process of a known application runs or has stopped. Forgets those whose claim has ended, so that
    /// the next change of leaders does not renew it.
    pub(crate) fn set_process(
        &mut self,
        DeploymentId { application, id }: &DeploymentId,
        (process, runs): (Option<u64>, bool),
        led_since: Timestamp,
        now: Timestamp,
    ) {
        let Some(known) = self.applications.get(application) else { return };
        let is_kept = |(other, other_process, at): &(&str, Option<u64>, Timestamp)| {
            let is_own = *other == &**id && *other_process == process && (runs || process.is_some());
            !is_own && lasts(*at, led_since, now) && known.iter().any(|(known, _)| **known == **other)
        };
        let mut all: Vec<_> = self.all_claims(application).filter(is_kept).collect();
        if runs {
            let process = process.filter(|_| all.len() < KEPT_PROCESSES);
            all.retain(|(other, other_process, _)| (*other, *other_process) != (&**id, process));
            all.push((id, process, now));
        }
        let all = all.into_iter().map(ProcessClaim::from).collect();
        self.processes.insert(application.clone(), all);
    }

    fn set(&mut self, name: &ScheduleName, claims: Option<Claims>) {
        let entry = |claims: &Claims| (claims.last().map(|(_, at)| *at), name.clone());
        if let Some(old) = self.applications.remove(name) {
            self.shares.remove(name.namespace(), &entry(&old));
        }
        if let Some(new) = claims {
            self.shares.insert(name.namespace(), entry(&new));
            self.applications.insert(name.clone(), new);
        }
    }

    /// Returns true if a newer deployment of the same application runs at `now`, under a leader that began at
    /// `led_since`.
    pub(crate) fn is_superseded(
        &self,
        deployment: &DeploymentId,
        led_since: Timestamp,
        now: Timestamp,
    ) -> bool {
        let claims = self.claims_of(&deployment.application).iter();
        let mut newer = claims.skip_while(|(other, _)| *other != deployment.id).skip(1);
        newer.any(|(id, _)| self.running(&deployment.application, led_since, now).any(|other| other == &**id))
    }

    /// Returns the deployment of each claim that lasts at `now`.
    pub(crate) fn running(
        &self,
        application: &ScheduleName,
        led_since: Timestamp,
        now: Timestamp,
    ) -> impl Iterator<Item = &str> {
        self.all_claims(application).filter(move |(_, _, at)| lasts(*at, led_since, now)).map(|(id, ..)| id)
    }

    /// Returns true if another deployment runs, and all replicas of this one claim as processes. Such replicas apply
    /// again when the other one has stopped. A deploy step, or a replica with an older SDK, applies only once.
    pub(crate) fn can_wait_for_another(
        &self,
        DeploymentId { application, id }: &DeploymentId,
        led_since: Timestamp,
        now: Timestamp,
    ) -> bool {
        let claims = self.all_claims(application).filter(|(_, _, at)| lasts(*at, led_since, now));
        let (own, others): (Vec<_>, Vec<_>) = claims.partition(|(deployment, ..)| *deployment == &**id);
        !others.is_empty() && !own.is_empty() && own.iter().all(|(_, process, _)| process.is_some())
    }

    /// Returns deployment, process and time of each claim. Before format version 6, a deployment has one.
    fn all_claims(&self, application: &ScheduleName) -> impl Iterator<Item = (&str, Option<u64>, Timestamp)> {
        let processes = self.processes.get(application);
        let of_deployments = self.claims_of(application).iter().filter(move |_| processes.is_none());
        let of_processes = processes.into_iter().flat_map(|all| all.iter());
        let of_processes = of_processes.map(|claim| (&*claim.deployment, claim.process, claim.at));
        of_deployments.map(|(id, at)| (&**id, None, *at)).chain(of_processes)
    }

    /// Returns the number of known deployments of each application.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = usize> {
        self.applications.values().map(|claims| claims.len())
    }

    fn claims_of(&self, application: &ScheduleName) -> &[(Box<str>, Timestamp)] {
        self.applications.get(application).map_or(&[], |claims| claims)
    }
}

fn lasts(claimed_at: Timestamp, led_since: Timestamp, now: Timestamp) -> bool {
    claimed_at.max(led_since) + CLAIM_LASTS > now
}
