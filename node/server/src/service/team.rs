//! Tracks which team a request belongs to, so that the threads and slots of a node are shared fairly between teams.
//!
//! A team is the first namespace of a user. All users without a restriction are one team.

use std::sync::Arc;

use campanile_core::collections::fair_semaphore::FairSemaphore;
use campanile_core::collections::fair_share::ADMIN;
use campanile_core::model::token::Access;
use parking_lot::Mutex;

tokio::task_local! {
    static ACCESS: Option<Arc<Access>>;
}

/// Runs a request of a user with this access.
pub(crate) fn run_for<F: Future>(access: Option<Arc<Access>>, request: F) -> impl Future<Output = F::Output> {
    ACCESS.scope(access, request)
}

/// Returns the team of the current request.
pub(super) fn current() -> Arc<str> {
    let first = ACCESS.try_with(|access| Some(Arc::from(&**access.as_ref()?.namespaces.first()?)));
    first.ok().flatten().unwrap_or_else(|| ADMIN.into())
}

/// Limits long-lived requests, such as streams and long polls, so that no team can take all slots.
#[derive(Debug, Clone)]
pub(super) struct RequestSlots(Arc<Mutex<FairSemaphore>>);

/// A slot of one team, which is released when it is dropped.
#[derive(Debug)]
pub(super) struct Slot(RequestSlots, Arc<str>);

impl RequestSlots {
    /// Creates a pool in which a team gets `max` slots while no other team uses any.
    pub(super) fn new(max: usize) -> Self {
        Self(Arc::new(Mutex::new(FairSemaphore::with_namespace_limit(max))))
    }

    /// Returns a slot for the current request, unless its team has used up its quota.
    pub(super) fn try_acquire(&self) -> Option<Slot> {
        let (team, mut slots) = (current(), self.0.lock());
        (slots.available(&team) > 0).then(|| {
            slots.acquire(&team);
            Slot(self.clone(), team)
        })
    }

    pub(super) fn in_use(&self) -> usize {
        self.0.lock().taken()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.0.lock().release(&self.1);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::service) fn as_team<F: Future>(
        team: &str,
        request: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        run_for(Some(Arc::new(Access { namespaces: vec![team.into()], ..Access::admin() })), request)
    }

    #[tokio::test]
    async fn a_team_that_takes_all_it_can_leaves_places_to_another() {
        let slots = RequestSlots::new(100);
        let all = async || Vec::from_iter(std::iter::from_fn(|| slots.try_acquire()));
        let (b, a) = (as_team("b", all()).await, as_team("a", all()).await);
        assert_eq!((b.len(), a.len()), (100, 11));
        drop((a, b));
        assert_eq!(slots.in_use(), 0);
    }
}
