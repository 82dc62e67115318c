//! Starts attempts.

use super::context::ApplyContext;
use super::notice;
use super::phase;
use crate::attempt::{Holder, Lease};
use crate::event::Event;
use crate::firing::Firing;
use crate::id::{AttemptNumber, FencingToken};
use crate::time::{Span, Timestamp};

/// Grants a lease on the next attempt of a waiting firing.
pub(super) fn grant(cx: &mut ApplyContext<'_>, firing: &Firing, holder: Holder, ttl: Span) -> Lease {
    let now = cx.commit.at;
    let lease = Lease {
        attempt: AttemptNumber(firing.attempt.0 + 1),
        holder,
        started_at: now,
        until: lease_end(firing, now, ttl),
        fencing_token: FencingToken::of(cx.commit.index, cx.leases_given),
    };
    cx.leases_given += 1;
    notice::firing_started(cx, firing);
    cx.state.roster.clear_missed(firing.id.uid);
    phase::start_attempt(cx, firing.id, lease.clone());
    cx.emit(Event::AttemptStarted { firing: firing.id, lease: lease.clone() });
    lease
}

/// Returns the end of a new lease. It is never after the deadline of the firing.
fn lease_end(firing: &Firing, now: Timestamp, ttl: Span) -> Timestamp {
    (now + ttl).min(firing.deadline()).max(now.next_millis())
}
