//! The nodes and workers of a world: they begin, lease, extend and settle firings. In rough mode, some are slow, some
//! are lost, and some repeat requests. Also checks the rules of leases.

use std::collections::BTreeMap;

use campanile_core::machine::command::{
    BeginAttempt, ExtendLease, IdempotencyKey, LeaseFromQueue, LeaseOps, Operation, RequestMeta,
    SettleAttempt,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::WorkerLabels;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::{LeaseOpsResult, LeasedFiring, Reply};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{AttemptNumber, FencingToken, NodeId, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_testkit::seed::Rng;

use super::World;
use super::history::QUEUES;

type Held = (FiringId, AttemptNumber);

/// The leases according to the ledger, and the state of their holders.
#[derive(Default)]
pub struct Leases {
    current: BTreeMap<FiringId, AttemptNumber>,
    newest: BTreeMap<ScheduleUid, FencingToken>,
    /// Attempts whose holder is slow.
    slow: Vec<Held>,
    /// The last lease request that got leases, and its response.
    last_request: Option<(LeaseFromQueue, Vec<LeasedFiring>)>,
    keys: u64,
}

impl Leases {
    /// Reads rows. Asserts that a firing has one lease at a time, and that attempt numbers and fencing tokens grow.
    pub fn read(&mut self, rows: &[EventRow]) {
        for row in rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } => {
                    let before = self.current.insert(*firing, lease.attempt);
                    assert_eq!(before, None, "{firing:?} was leased twice at once");
                    let newest = self.newest.insert(firing.uid, lease.fencing_token);
                    assert!(newest < Some(lease.fencing_token), "a token of {firing:?} did not grow");
                }
                Event::AttemptEnded { firing, attempt, .. } => {
                    let ended = self.current.remove(firing);
                    assert!(
                        ended.is_none_or(|leased| leased == *attempt),
                        "{firing:?} settled another attempt"
                    );
                }
                _ => {}
            }
        }
    }
}

impl World {
    /// Begins, leases and settles some of the work; in calm mode, all of it.
    pub(super) fn work(&mut self) {
        let begin = self.begins();
        let takes = self.takes();
        let extends = self.extends();
        let work = LeaseOps { takes: takes.clone(), extends, ..begin.clone() };
        if work.is_empty() {
            return;
        }
        let command = self.command(Operation::LeaseOps(work));
        let Reply::LeaseOpsResult(worked) = self.commit(command) else { return };
        self.compare_with_before(&takes, &worked);
        let held = held(&begin, &worked);
        let settles: Vec<SettleAttempt> = held.into_iter().filter_map(|held| self.end_of(held)).collect();
        if !settles.is_empty() {
            let settle = self.command(Operation::LeaseOps(LeaseOps::settle(settles)));
            self.commit(settle);
        }
    }

    fn begins(&mut self) -> LeaseOps {
        let (at, ttl) = (self.log_time(), Span::from_secs(2));
        let most = if self.rough { self.rng.below(4) as usize } else { 100 };
        let item = |id, attempt: AttemptNumber| BeginAttempt {
            revision: Default::default(),
            firing: id,
            attempt: AttemptNumber(attempt.0 + 1),
            ttl,
        };
        let items: Vec<BeginAttempt> = query::work_now(&self.machine, at)
            .into_iter()
            .take(most)
            .map(|firing| item(firing.id, firing.attempt))
            .collect();
        if items.is_empty() { LeaseOps::default() } else { LeaseOps::begin(Holder::Node(NodeId(1)), items) }
    }

    fn takes(&mut self) -> Vec<LeaseFromQueue> {
        let now = self.log_time();
        let open =
            |queue: &&str| query::queue_opens_at(&self.machine, &(**queue).into(), None, now) == Some(now);
        let open: Vec<&str> = QUEUES.into_iter().filter(open).collect();
        let mut takes: Vec<LeaseFromQueue> = open.into_iter().map(|queue| self.take_of(queue)).collect();
        // A worker that received no response repeats the request.
        if self.rough && self.rng.one_in(6) {
            takes.extend(self.leases.last_request.as_ref().map(|(take, _)| take.clone()));
        }
        takes
    }

    fn take_of(&mut self, queue: &str) -> LeaseFromQueue {
        self.leases.keys += 1;
        let text = self.leases.keys.to_string().into();
        let key = IdempotencyKey { text, fingerprint: [1; 16], keep: Span::from_secs(86_400) };
        LeaseFromQueue {
            queue: queue.into(),
            worker: format!("w{}", self.rng.below(3)).into(),
            labels: WorkerLabels::new(),
            most: if self.rough { 1 + self.rng.below(4) as u32 } else { 100 },
            ttl: Span::from_secs(1 + self.rng.below(3)),
            request: RequestMeta { origin: None, by: "worker".into(), key: Some(key) },
            handlers: Since::default(),
            namespaces: Since::default(),
            owners: Since::default(),
            is_alone: Since::default(),
            exempt: Since::default(),
            session: Default::default(),
            is_final: Default::default(),
        }
    }

    /// Asserts that a repeated request gets the same response. Remembers the latest request that got leases.
    fn compare_with_before(&mut self, takes: &[LeaseFromQueue], worked: &LeaseOpsResult) {
        for (take, taken) in takes.iter().zip(&worked.taken) {
            let taken = taken.as_ref().expect("a key is used for one take");
            if let Some((earlier, response)) = &self.leases.last_request
                && earlier.request == take.request
            {
                assert_eq!(taken, response, "the same key got another response");
            } else if !taken.is_empty() {
                self.leases.last_request = Some((take.clone(), taken.clone()));
            }
        }
    }

    fn extends(&mut self) -> Vec<ExtendLease> {
        let ttl = Span::from_secs(1 + self.rng.below(3));
        self.leases
            .slow
            .iter()
            .map(|(firing, attempt)| ExtendLease {
                firing: *firing,
                attempt: *attempt,
                ttl,
                checkpoint: Default::default(),
                sequence: Default::default(),
                is_starting: Default::default(),
            })
            .collect()
    }

    /// Returns the report of a holder, or nothing if the holder is lost or slow. May return an old report of a slow
    /// holder instead.
    fn end_of(&mut self, held: Held) -> Option<SettleAttempt> {
        if !self.rough {
            return Some(report(held, AttemptResult::Succeeded, self.log_time()));
        }
        let held = match self.rng.below(6) {
            0 => return None,
            1 => {
                self.leases.slow.push(held);
                if self.leases.slow.len() < 5 {
                    return None;
                }
                self.leases.slow.remove(0)
            }
            _ => held,
        };
        Some(report(held, random_result(&mut self.rng), self.log_time()))
    }
}

fn random_result(rng: &mut Rng) -> AttemptResult {
    match rng.below(8) {
        0 => AttemptResult::Retry { not_before: None },
        1 => AttemptResult::Failed,
        2 => AttemptResult::TimedOut,
        3 => AttemptResult::Stopped,
        _ => AttemptResult::Succeeded,
    }
}

fn report((firing, attempt): Held, result: AttemptResult, sent_at: Timestamp) -> SettleAttempt {
    let report = AttemptReport {
        result,
        sent_at,
        status: None,
        error: "".into(),
        output: "".into(),
        duration: Since::default(),
        never_arrived: Default::default(),
        ended_at: Default::default(),
    };
    SettleAttempt::new(firing, attempt, report)
}

/// Returns the attempts that began, by node or by lease request. A repeated request can return leases that are over.
fn held(begin: &LeaseOps, worked: &LeaseOpsResult) -> Vec<Held> {
    let items = begin.begins.iter().flat_map(|begin| &begin.items);
    let started = items.zip(worked.started.iter().flatten()).filter(|(_, lease)| lease.is_ok());
    let taken = worked.taken.iter().flatten().flatten().map(|it| (it.firing, it.lease.attempt));
    started.map(|(item, _)| (item.firing, item.attempt)).chain(taken).collect()
}
