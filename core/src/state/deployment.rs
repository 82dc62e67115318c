//! The deployments of applications: which set of declared schedules is the newest one that runs.
//!
//! A replica cannot know whether it is old or a rollback. So an older deployment is superseded only while replicas of a
//! newer one renew their claim. From format version 6 on, each process has its own claim, also a superseded one, and
//! can give it up.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::collections::fair_share::{Shares, TableQuota};
use crate::model::definition::ScheduleName;
use crate::primitives::format::Since;
use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};

/// By default, a deployment runs for this long after its last claim, or after the last change of leaders.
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
    ttl: Since<8, Option<Span>>,
}

/// The deployment, the process and the last renewal of a claim.
type ClaimRef<'a> = (&'a str, Option<u64>, Renewal);

#[derive(Clone, Copy)]
struct Renewal {
    at: Timestamp,
    ttl: Option<Span>,
}

impl Renewal {
    fn lasts(self, led_since: Timestamp, now: Timestamp) -> bool {
        self.at.max(led_since) + self.ttl.unwrap_or(CLAIM_LASTS) > now
    }
}

impl From<ClaimRef<'_>> for ProcessClaim {
    fn from((deployment, process, Renewal { at, ttl }): ClaimRef<'_>) -> Self {
        Self { deployment: deployment.into(), process, at, ttl: Since(ttl) }
    }
}

/// The processes of each application that has made a claim since format version 6.
pub(crate) type Processes = OrdMap<ScheduleName, Arc<[ProcessClaim]>>;

/// The last log entry in which a deployment of each application ended or became the newest one. Each of these events can
/// leave schedules that differ from those of the newest deployment, so its processes apply again.
pub(crate) type Generations = OrdMap<ScheduleName, LogIndex>;

/// The known deployments of each application.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deployments {
    pub(crate) applications: Applications,
    pub(crate) processes: Processes,
    pub(crate) generations: Generations,
    /// Derived: the applications of each namespace, by their last claim.
    pub(crate) shares: Shares<(Option<Timestamp>, ScheduleName)>,
    /// How many applications were forgotten, from format version 6 on.
    pub(crate) dropped: u64,
}

impl Deployments {
    pub(crate) fn restore(
        applications: Applications,
        processes: Processes,
        generations: Generations,
        dropped: u64,
    ) -> Self {
        let mut all = Self { processes, generations, dropped, ..Self::default() };
        applications.into_iter().for_each(|(name, claims)| all.set(&name, Some(claims)));
        all
    }

    /// Makes a deployment the newest one of its application, of which `kept` stay known.
    pub(crate) fn claim(
        &mut self,
        DeploymentId { application, id }: &DeploymentId,
        now: Timestamp,
        quota: TableQuota,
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
                self.generations.remove(&name);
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
        ttl: Option<Span>,
        led_since: Timestamp,
        now: Timestamp,
    ) {
        let Some(known) = self.applications.get(application) else { return };
        let is_kept = |(other, other_process, renewal): &ClaimRef<'_>| {
            let is_own = *other == &**id && *other_process == process && (runs || process.is_some());
            !is_own && renewal.lasts(led_since, now) && known.iter().any(|(known, _)| **known == **other)
        };
        let mut all: Vec<_> = self.all_claims(application).filter(is_kept).collect();
        if runs {
            let process = process.filter(|_| all.len() < KEPT_PROCESSES);
            all.retain(|(other, other_process, _)| (*other, *other_process) != (&**id, process));
            // A shared claim also stands for processes that renew it less often.
            all.push((id, process, Renewal { at: now, ttl: process.and(ttl) }));
        }
        let all = all.into_iter().map(ProcessClaim::from).collect();
        self.processes.insert(application.clone(), all);
    }

    /// Lets the short claims of other deployments last for at least half their ttl from now, unless this process has been in
    /// contact all along. The others may have been cut off too, and an old replica must not roll back just because it is
    /// the first to return.
    pub(crate) fn excuse_outage(&mut self, deployment: &DeploymentId, process: Option<u64>, now: Timestamp) {
        let Some(claims) = self.processes.get_mut(&deployment.application) else { return };
        let half_ttl_ago = |claim: &ProcessClaim| Some(now - Span::from_millis(claim.ttl.0?.as_millis() / 2));
        let own = claims.iter().find(|it| it.deployment == deployment.id && it.process == process);
        if own.is_some_and(|own| Some(own.at) > half_ttl_ago(own)) || claims.len() >= KEPT_PROCESSES {
            return;
        }
        let is_excused =
            |it: &&mut ProcessClaim| it.deployment != deployment.id && now.since(it.at) < CLAIM_LASTS;
        for claim in Arc::make_mut(claims).iter_mut().filter(is_excused) {
            claim.at = half_ttl_ago(claim).map_or(claim.at, |at| at.max(claim.at));
        }
    }

    /// Starts a new [generation](Generations) if a deployment has ended or become the newest one since `before`.
    pub(crate) fn update_generation(&mut self, application: &ScheduleName, before: &Self, index: LogIndex) {
        let Some((newest, _)) = self.claims_of(application).last() else { return };
        let was_newest = before.claims_of(application).last().is_some_and(|(id, _)| id == newest);
        let still_runs = |id: &str| self.all_claims(application).any(|(other, ..)| other == id);
        if !was_newest || !before.all_claims(application).all(|(id, ..)| still_runs(id)) {
            self.generations.insert(application.clone(), index);
        }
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
        self.all_claims(application).filter(move |(.., it)| it.lasts(led_since, now)).map(|(id, ..)| id)
    }

    /// Returns true if another deployment runs, and all replicas of this one claim as processes. Such replicas apply
    /// again when the other one has stopped. A deploy step, or a replica with an older SDK, applies only once.
    pub(crate) fn can_wait_for_another(
        &self,
        DeploymentId { application, id }: &DeploymentId,
        led_since: Timestamp,
        now: Timestamp,
    ) -> bool {
        let claims = self.all_claims(application).filter(|(.., it)| it.lasts(led_since, now));
        let (own, others): (Vec<_>, Vec<_>) = claims.partition(|(deployment, ..)| *deployment == &**id);
        !others.is_empty() && !own.is_empty() && own.iter().all(|(_, process, _)| process.is_some())
    }

    /// Returns the claims, including those that have expired. Before format version 6, a deployment has one.
    fn all_claims(&self, application: &ScheduleName) -> impl Iterator<Item = ClaimRef<'_>> {
        let processes = self.processes.get(application);
        let of_deployments = self.claims_of(application).iter().filter(move |_| processes.is_none());
        let of_processes = processes.into_iter().flat_map(|all| all.iter());
        let of_processes = of_processes
            .map(|claim| (&*claim.deployment, claim.process, Renewal { at: claim.at, ttl: claim.ttl.0 }));
        of_deployments.map(|(id, at)| (&**id, None, Renewal { at: *at, ttl: None })).chain(of_processes)
    }

    /// Returns the number of known deployments of each application.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = usize> {
        self.applications.values().map(|claims| claims.len())
    }

    fn claims_of(&self, application: &ScheduleName) -> &[(Box<str>, Timestamp)] {
        self.applications.get(application).map_or(&[], |claims| claims)
    }
}
