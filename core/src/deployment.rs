//! The deployments of applications: which set of declared schedules is the newest one that runs.
//!
//! A replica cannot know whether it is old or a rollback. So an older deployment is superseded only while replicas of a newer
//! one renew their claim.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::definition::ScheduleName;
use crate::time::{Span, Timestamp};

/// A deployment runs for this long after its last claim, or after the last change of leaders.
pub const CLAIM_LASTS: Span = Span::from_secs(120);
/// The most deployments that are known of one application. A forgotten one counts as new.
pub(crate) const KEPT_DEPLOYMENTS: usize = 20;
/// The most applications. A new one replaces the one with the oldest claim.
pub(crate) const KEPT_APPLICATIONS: usize = 10_000;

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

/// The known deployments of each application.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployments(OrdMap<ScheduleName, Claims>);

impl Deployments {
    /// Makes a deployment the newest one of its application. Keeps the given numbers of applications, and of deployments of each.
    pub(crate) fn claim(
        &mut self,
        DeploymentId { application, id }: &DeploymentId,
        now: Timestamp,
        (applications, deployments): (usize, usize),
    ) {
        let mut claims: Vec<_> =
            self.claims_of(application).iter().filter(|(other, _)| other != id).cloned().collect();
        claims.push((id.clone(), now));
        self.0.insert(application.clone(), claims[claims.len().saturating_sub(deployments)..].into());
        if self.0.len() > applications {
            let oldest = self.0.iter().min_by_key(|(_, claims)| claims.last().map(|(_, at)| *at));
            oldest.map(|(name, _)| name.clone()).into_iter().for_each(|name| drop(self.0.remove(&name)));
        }
    }

    /// Returns true if a newer deployment of the same application runs at `now`, under a leader that began at `led_since`.
    pub(crate) fn is_superseded(
        &self,
        deployment: &DeploymentId,
        led_since: Timestamp,
        now: Timestamp,
    ) -> bool {
        let claims = self.claims_of(&deployment.application).iter();
        let mut newer = claims.skip_while(|(other, _)| *other != deployment.id).skip(1);
        newer.any(|(_, at)| (*at).max(led_since) + CLAIM_LASTS > now)
    }

    /// Returns the number of known deployments of each application.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = usize> {
        self.0.values().map(|claims| claims.len())
    }

    fn claims_of(&self, application: &ScheduleName) -> &[(Box<str>, Timestamp)] {
        self.0.get(application).map_or(&[], |claims| claims)
    }
}
