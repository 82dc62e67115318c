//! A node sends a webhook only with a lease of its own: after the lease was committed, before it ends, and with its
//! attempt and fencing token.
//!
//! A node counts the duration of a lease from before its request, on its own clock. In true time the lease therefore
//! ends at most its duration after the commit.

use std::collections::BTreeMap;

use campanile_core::model::attempt::Holder;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;

use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState, SimMillis, WebhookRequest};

/// The leases of nodes.
#[derive(Debug)]
pub(super) struct BeginBeforeSend {
    bounds: Bounds,
    given: BTreeMap<(FiringId, u32), Given>,
}

#[derive(Debug, Clone, Copy)]
struct Given {
    node: u64,
    token: u64,
    seen: SimMillis,
    lasts: SimMillis,
}

impl BeginBeforeSend {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, given: BTreeMap::new() }
    }

    fn violation(&self, send: &WebhookRequest, stalls: &[(u64, SimMillis, SimMillis)]) -> Option<String> {
        let Some(given) = self.given.get(&(send.firing, send.attempt)) else {
            return Some("has no lease".into());
        };
        let watch = self.bounds.watch.as_millis();
        if (given.node, given.token) != (send.node, send.token) {
            return Some(format!("has the lease of node {} with token {}", given.node, given.token));
        }
        if send.sent + watch < given.seen {
            return Some(format!("was begun at {}", given.seen));
        }
        let over = given.seen + given.lasts;
        let was_stalled = |(node, from, to): &(u64, SimMillis, SimMillis)| {
            *node == send.node && *from <= send.sent && *to >= given.seen
        };
        (send.sent > over + watch && !stalls.iter().any(was_stalled))
            .then(|| format!("had a lease from {} to {over}", given.seen))
    }
}

impl Invariant for BeginBeforeSend {
    fn name(&self) -> &'static str {
        "no request before its lease is committed"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        for row in step.rows {
            let Event::AttemptStarted { firing, lease } = &row.event else { continue };
            if let Holder::Node(node) = lease.holder {
                let lasts = lease.until.since(lease.started_at).as_millis();
                let given = Given { node: node.0, token: lease.fencing_token.0, seen: step.seen, lasts };
                self.given.insert((*firing, lease.attempt.0), given);
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for send in &end.history.sends {
            if let Some(violation) = self.violation(send, &end.history.stalls) {
                found.add(self.name(), || {
                    let WebhookRequest { firing, attempt, node, token, sent, .. } = send;
                    format!("{firing:?} attempt {attempt} left node {node} at {sent} with token {token}, and {violation}")
                });
            }
        }
    }
}
