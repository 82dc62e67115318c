//! Circuit breakers of one namespace on one node. Hosts that do not respond get fewer requests, so that they do not use
//! up the permits.
//!
//! ```text
//!            THRESHOLD requests in a row without a response       the pause is over
//!   closed ────────────────────────────────────────────> open ─────────────────────> half_open
//!     ▲                                                   ▲  the probe has no response:  │
//!     │ ten seconds                                       └── the pause is doubled ──────┤
//!   returning <── any response to any request, with any status ──────────────────────────┘
//! ```
//! A host that responds again gets its backlog at a growing rate (`RampUp`), from each node separately.
//!
//! The state is local to this node, not replicated, and lost at a restart. An error costs only a delay. The result of a
//! run does not depend on it: see [`super::response_verdict`].
//!
//! Callers pass `now` from the monotonic clock, so that changes of the wall clock have no effect.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::time::Instant;

/// Number of failed requests in a row that opens the circuit. It is above what a restart of a host causes, while a host
/// that is down reaches it with a single backlog.
pub const THRESHOLD: u32 = 10;
/// First pause. It doubles with each probe that gets no response.
pub const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Maximum pause. A recovered host can go unnoticed for this long.
pub const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Maximum time to wait for the result of a probe before the next one is allowed. The task with the probe may have been
/// dropped, or the request may take long. Equals the maximum pause, so that hanging probes are not more frequent than
/// failing ones.
pub const PROBE_LIMIT: Duration = Duration::from_secs(60);
/// Maximum number of hosts. Only failing hosts are stored, so the limit is reached only if 10,000 are down.
pub const MAX_HOSTS: usize = 10_000;
/// Length of a counting step. Spreads the requests over each second.
const STEP: Duration = Duration::from_millis(100);
const STEPS_PER_SECOND: u32 = 10;
/// The ramp-up ends after 10 seconds, because by then it allows more than a node can send.
const STEPS: u32 = 10 * STEPS_PER_SECOND;

/// Whether a request to a host may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BreakerDecision {
    /// Send the request.
    Allow,
    /// Send the request as a probe. Other requests wait for its result, so the caller must record the result with this
    /// probe.
    Probe(Probe),
    /// Do not send before this time. If a probe is running, the circuit may close earlier.
    RetryAt(Instant),
}

impl BreakerDecision {
    /// Returns the probe, if the request is one.
    pub fn probe(self) -> Option<Probe> {
        match self {
            Self::Probe(probe) => Some(probe),
            Self::Allow | Self::RetryAt(_) => None,
        }
    }
}

/// Identifies a probe, so that the results of other requests are not mistaken for its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe(u64);

/// The result of a request, as far as it concerns the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestResult {
    /// The host responded, with any status.
    Responded,
    /// The connection failed or broke, or the request timed out.
    NoResponse,
    /// The request was not sent, or this node cancelled it. This says nothing about the host.
    NotAttempted,
}

/// The state of a circuit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CircuitState {
    /// Requests are sent.
    Closed,
    /// Requests wait.
    Open,
    /// One request at a time is sent to check whether the host is back.
    HalfOpen,
    /// The host responds again, and requests are sent at a growing rate.
    Returning,
}

impl CircuitState {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::HalfOpen => "half_open",
            Self::Returning => "returning",
        }
    }
}

/// The breaker of one host, for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BreakerState {
    /// Host and port, as in the URL.
    pub host: String,
    pub state: CircuitState,
    /// Number of failed requests in a row.
    pub failures: u32,
    /// When the first of them ended.
    pub failing_since: Option<Instant>,
    /// End of the pause, while the circuit is open.
    pub open_until: Option<Instant>,
}

/// The breakers of all failing hosts. Other hosts have a closed circuit without failures.
#[derive(Debug, Default)]
pub struct Breakers {
    hosts: HashMap<Box<str>, Host>,
    /// Hosts by the order of their last failure, oldest first.
    by_last_failure: BTreeMap<u64, Box<str>>,
    /// Counter for failures and probe ids.
    count: u64,
}

#[derive(Debug)]
struct Host {
    failures: u32,
    failing_since: Option<Instant>,
    phase: Phase,
    last_failure: u64,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    Closed,
    /// No requests until this time, then one probe.
    Open {
        until: Instant,
        pause: Duration,
    },
    /// A probe is running. Its result is awaited until this time.
    Probing {
        probe: Probe,
        until: Instant,
        pause: Duration,
    },
    /// The host responds again.
    Returning(RampUp),
}

impl Breakers {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether a request may be sent to this host. Reserves the probe at once, so that only one of two callers
    /// gets it. Therefore call this last, and only to send.
    pub fn may_send(&mut self, host: &str, now: Instant) -> BreakerDecision {
        let Some(known) = self.hosts.get_mut(host) else { return BreakerDecision::Allow };
        let pause = match &mut known.phase {
            Phase::Closed => return BreakerDecision::Allow,
            Phase::Returning(ramp) => {
                return ramp.pass(now).map_or_else(BreakerDecision::RetryAt, |()| BreakerDecision::Allow);
            }
            Phase::Open { until, .. } | Phase::Probing { until, .. } if now < *until => {
                return BreakerDecision::RetryAt(*until);
            }
            Phase::Open { pause, .. } | Phase::Probing { pause, .. } => *pause,
        };
        self.count += 1;
        let probe = Probe(self.count);
        known.phase = Phase::Probing { probe, until: now + PROBE_LIMIT, pause };
        BreakerDecision::Probe(probe)
    }

    /// Returns how many requests [`Breakers::may_send`] would let through now. Changes nothing.
    pub fn capacity(&self, host: &str, now: Instant) -> usize {
        match self.hosts.get(host).map(|known| known.phase) {
            None | Some(Phase::Closed) => usize::MAX,
            Some(Phase::Open { until, .. } | Phase::Probing { until, .. }) => usize::from(now >= until),
            Some(Phase::Returning(ramp)) => ramp.capacity(now),
        }
    }

    /// Records the result of a request that [`Breakers::may_send`] allowed, with its probe if it was one.
    pub fn record(&mut self, host: &str, probe: Option<Probe>, result: RequestResult, now: Instant) {
        match result {
            RequestResult::Responded => self.record_response(host, now),
            RequestResult::NoResponse => self.record_failure(host, probe, now),
            RequestResult::NotAttempted => {
                if let Some(known) = self.hosts.get_mut(host) {
                    known.phase = known.phase.abandoned(probe, now);
                }
            }
        }
    }

    /// Returns the hosts whose circuits are open or half open.
    pub fn open_hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().filter(|(_, known)| known.is_down()).map(|(host, _)| &**host)
    }

    /// Returns true if no host has failed recently.
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Returns every host that is failing or has just recovered, by name.
    pub fn list(&self, now: Instant) -> Vec<BreakerState> {
        let kept = self.hosts.iter().filter(|(_, known)| !known.has_recovered(now));
        let mut list: Vec<BreakerState> = kept.map(|(host, known)| known.show(host, now)).collect();
        list.sort_unstable_by(|one, other| one.host.cmp(&other.host));
        list
    }

    fn record_response(&mut self, host: &str, now: Instant) {
        let Some(known) = self.hosts.get_mut(host) else { return };
        (known.failures, known.failing_since) = (0, None);
        if known.is_down() {
            known.phase = Phase::Returning(RampUp::new(now));
        } else if known.has_recovered(now) {
            self.forget(host);
        }
    }

    fn record_failure(&mut self, host: &str, probe: Option<Probe>, now: Instant) {
        self.count += 1;
        let last_failure = self.count;
        if let Some(known) = self.hosts.get_mut(host) {
            let name = self.by_last_failure.remove(&known.last_failure);
            self.by_last_failure.insert(last_failure, name.expect("every host is in the order"));
            known.last_failure = last_failure;
        } else {
            self.evict();
            let known = Host { failures: 0, failing_since: None, phase: Phase::Closed, last_failure };
            self.hosts.insert(host.into(), known);
            self.by_last_failure.insert(last_failure, host.into());
        }
        let known = self.hosts.get_mut(host).expect("the host was found or inserted");
        known.failures = known.failures.saturating_add(1);
        known.failing_since.get_or_insert(now);
        known.phase = known.phase.after_failure(probe, known.failures, now);
        assert_eq!(self.hosts.len(), self.by_last_failure.len(), "every host is in the order once");
    }

    fn forget(&mut self, host: &str) {
        if let Some(known) = self.hosts.remove(host) {
            self.by_last_failure.remove(&known.last_failure);
        }
    }

    fn evict(&mut self) {
        if self.hosts.len() >= MAX_HOSTS
            && let Some((_, oldest)) = self.by_last_failure.pop_first()
        {
            self.hosts.remove(&oldest);
        }
    }
}

impl Host {
    fn is_down(&self) -> bool {
        matches!(self.phase, Phase::Open { .. } | Phase::Probing { .. })
    }

    /// Returns true if the host has fully recovered, so that it need not be tracked.
    fn has_recovered(&self, now: Instant) -> bool {
        self.failures == 0
            && match self.phase {
                Phase::Closed => true,
                Phase::Returning(ramp) => ramp.is_over(now),
                Phase::Open { .. } | Phase::Probing { .. } => false,
            }
    }

    fn show(&self, host: &str, now: Instant) -> BreakerState {
        let (state, open_until) = match self.phase {
            Phase::Closed => (CircuitState::Closed, None),
            Phase::Open { until, .. } if now < until => (CircuitState::Open, Some(until)),
            Phase::Open { .. } | Phase::Probing { .. } => (CircuitState::HalfOpen, None),
            Phase::Returning(ramp) if ramp.is_over(now) => (CircuitState::Closed, None),
            Phase::Returning(_) => (CircuitState::Returning, None),
        };
        let Self { failures, failing_since, .. } = *self;
        BreakerState { host: host.to_owned(), state, failures, failing_since, open_until }
    }
}

impl Phase {
    /// Applies a failed request. After the circuit has opened, only the probe counts: other requests were sent earlier.
    fn after_failure(self, probe: Option<Probe>, failures: u32, now: Instant) -> Self {
        match self {
            Self::Closed | Self::Returning(_) if failures >= THRESHOLD => {
                Self::Open { until: now + FIRST_PAUSE, pause: FIRST_PAUSE }
            }
            Self::Probing { probe: waited_for, pause, .. } if probe == Some(waited_for) => {
                let pause = (pause * 2).min(LONGEST_PAUSE);
                Self::Open { until: now + pause, pause }
            }
            Self::Closed | Self::Open { .. } | Self::Probing { .. } | Self::Returning(_) => self,
        }
    }

    /// Releases a probe without a result, so that the next one can be sent at once.
    fn abandoned(self, probe: Option<Probe>, now: Instant) -> Self {
        match self {
            Self::Probing { probe: waited_for, pause, .. } if probe == Some(waited_for) => {
                Self::Open { until: now, pause }
            }
            Self::Closed | Self::Open { .. } | Self::Probing { .. } | Self::Returning(_) => self,
        }
    }
}

/// The slow start of a host that responds again: 10 requests in the first second, and twice as many in each further
/// one.
#[derive(Debug, Clone, Copy)]
struct RampUp {
    since: Instant,
    /// The step of the last request.
    step: u32,
    /// Number of requests in that step.
    passed: u32,
}

impl RampUp {
    const fn new(now: Instant) -> Self {
        Self { since: now, step: 0, passed: 0 }
    }

    /// Returns true if requests are no longer limited.
    fn is_over(&self, now: Instant) -> bool {
        self.step_at(now) >= STEPS
    }

    /// Returns how many more requests may be sent now.
    fn capacity(&self, now: Instant) -> usize {
        let step = self.step_at(now);
        if step >= STEPS {
            return usize::MAX;
        }
        let passed = if step == self.step { self.passed } else { 0 };
        (1 << (step / STEPS_PER_SECOND)) - passed as usize
    }

    /// Counts a request, or returns when the next one may be sent.
    fn pass(&mut self, now: Instant) -> Result<(), Instant> {
        let step = self.step_at(now);
        if self.capacity(now) == 0 {
            return Err(self.since + STEP * (step + 1));
        }
        let passed = if step == self.step { self.passed } else { 0 };
        (self.step, self.passed) = (step, passed.saturating_add(1));
        Ok(())
    }

    fn step_at(&self, now: Instant) -> u32 {
        let steps = now.saturating_duration_since(self.since).as_millis() / STEP.as_millis();
        u32::try_from(steps).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests;
