//! The session to which each lease of a worker was granted, until its attempt has a report.
//!
//! A response with leases can be lost in many ways. So a worker regularly asks what is in its name, as a kubelet asks for
//! its pods, and [requeues](crate::machine::command::SettleAttempt::is_requeue) what it has not received. It forgets a lease
//! that the list no longer has, so an attempt never returns to the list.

use imbl::{OrdMap, OrdSet};

use super::MachineState;
use super::late_reports::AttemptKey;
use crate::model::firing::FiringId;
use crate::primitives::id::{AttemptNumber, RerunNumber, ScheduleUid, SessionId};
use crate::primitives::time::Timestamp;

/// Has only attempts that run, or that are among the unreported ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sessions {
    by_attempt: OrdMap<AttemptKey, SessionId>,
    /// Derived.
    by_session: OrdSet<(SessionId, AttemptKey)>,
}

impl Sessions {
    pub(crate) fn insert(&mut self, attempt: AttemptKey, session: SessionId) {
        self.by_attempt.insert(attempt, session);
        self.by_session.insert((session, attempt));
    }

    pub(crate) fn remove(&mut self, attempt: AttemptKey) {
        if let Some(session) = self.by_attempt.remove(&attempt) {
            self.by_session.remove(&(session, attempt));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (AttemptKey, SessionId)> {
        self.by_attempt.iter().map(|(attempt, session)| (*attempt, *session))
    }
}

impl FromIterator<(AttemptKey, SessionId)> for Sessions {
    fn from_iter<I: IntoIterator<Item = (AttemptKey, SessionId)>>(entries: I) -> Self {
        let mut sessions = Self::default();
        entries.into_iter().for_each(|(attempt, session)| sessions.insert(attempt, session));
        sessions
    }
}

impl MachineState {
    /// Returns the session to which an attempt was leased.
    pub fn session_of(&self, firing: FiringId, attempt: AttemptNumber) -> Option<SessionId> {
        self.sessions.by_attempt.get(&(firing, attempt)).copied()
    }

    /// Returns the attempts that were leased to a session and have no report, also those that have ended without one.
    pub fn leases_of(&self, session: SessionId) -> impl Iterator<Item = (FiringId, AttemptNumber)> {
        let first = FiringId {
            uid: ScheduleUid(0),
            scheduled_at: Timestamp::from_millis(i64::MIN),
            run: RerunNumber(0),
        };
        let from_first = self.sessions.by_session.range((session, (first, AttemptNumber(0)))..);
        from_first.take_while(move |(other, _)| *other == session).map(|(_, attempt)| *attempt)
    }
}
