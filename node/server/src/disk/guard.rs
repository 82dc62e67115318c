//! Protects the disk of a node: the cluster stops accepting work before the disk is full.
//!
//! ```text
//!   free space                    effect
//!   below min_free_disk           users can only delete, pause and cancel; another node leads if it has more space
//!   below half of it              nothing new fires; the missed times follow the rules for catching up afterwards
//!   10 % above the limit again    back to normal
//! ```
//! This module only keeps the level. `service::disk_watch` measures the space.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use campanile_core::machine::command::Operation;
use campanile_raft::runtime;

use campanile_api::problem::{Code, Problem};

/// Returns the free bytes of the disk. Can block. `None` if they are not known.
type MeasureSpace = dyn Fn() -> Option<u64> + Send + Sync;

/// What the free space still allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskLevel {
    /// Everything.
    Enough,
    /// No writes of users, except those that end work or remove something.
    Low,
    /// No new firings either.
    Critical,
}

impl DiskLevel {
    /// Returns the level after a measurement. Recovery needs 10 % more space than the limit (hysteresis), so that the
    /// level does not flap with every deleted file.
    fn after(self, free: u64, limit: u64) -> Self {
        let is_below = |limit: u64, level| {
            let margin = if self >= level { limit / 10 } else { 0 };
            free < limit.saturating_add(margin)
        };
        if is_below(limit / 2, Self::Critical) {
            Self::Critical
        } else if is_below(limit, Self::Low) {
            Self::Low
        } else {
            Self::Enough
        }
    }
}

/// The free space of a node, and what it allows. Clones share the state. The default has no limit.
#[derive(Clone, Default)]
pub struct DiskGuard(Option<Arc<GuardState>>);

struct GuardState {
    /// `watchdog.min_free_disk` in bytes.
    limit: u64,
    measure: Box<MeasureSpace>,
    /// The last measurement of this disk.
    own_free: AtomicU64,
    /// The space that decided the level. On the leader, it can be that of another node.
    free: AtomicU64,
    /// The [`DiskLevel`] as a number, so that it can be atomic.
    level: AtomicU64,
}

impl DiskGuard {
    /// Creates a guard for the disk with this directory. It has no limit if `limit` is 0.
    pub fn for_directory(path: &Path, limit: u64) -> Self {
        let path = path.to_owned();
        Self::new(limit, move || free_space(&path))
    }

    /// Creates a guard with another way to measure the free bytes.
    pub fn new(limit: u64, measure: impl Fn() -> Option<u64> + Send + Sync + 'static) -> Self {
        let state = GuardState {
            limit,
            measure: Box::new(measure),
            own_free: AtomicU64::new(u64::MAX),
            free: AtomicU64::new(u64::MAX),
            level: AtomicU64::new(0),
        };
        Self((limit > 0).then(|| Arc::new(state)))
    }

    /// Returns the current level.
    pub fn level(&self) -> DiskLevel {
        match self.0.as_ref().map_or(0, |state| state.level.load(Ordering::Relaxed)) {
            0 => DiskLevel::Enough,
            1 => DiskLevel::Low,
            _ => DiskLevel::Critical,
        }
    }

    /// Returns the free bytes of this disk. `None` before the first measurement, or if there is no limit.
    pub(crate) fn own_free(&self) -> Option<u64> {
        self.0.as_ref().map(|state| state.own_free.load(Ordering::Relaxed)).filter(|free| *free != u64::MAX)
    }

    /// Returns `watchdog.min_free_disk` in bytes. `None` if there is no limit.
    pub(crate) fn limit(&self) -> Option<u64> {
        self.0.as_ref().map(|state| state.limit)
    }

    /// Measures the free bytes on a blocking thread. `None` if they are not known, or if there is no limit.
    pub(crate) async fn measure(&self) -> Option<u64> {
        let state = Arc::clone(self.0.as_ref()?);
        let measure = move || {
            let free = (state.measure)()?;
            state.own_free.store(free, Ordering::Relaxed);
            Some(free)
        };
        runtime::blocking(measure).await.ok().flatten()
    }

    /// Sets the space that decides the level, and logs a new level.
    pub(crate) fn update(&self, free: u64) {
        let Some(state) = &self.0 else { return };
        let before = self.level();
        let level = before.after(free, state.limit);
        state.free.store(free, Ordering::Relaxed);
        state.level.store(level as u64, Ordering::Relaxed);
        match level {
            _ if level == before => {}
            DiskLevel::Enough => tracing::info!("{}: writes are accepted again", self.space()),
            DiskLevel::Low => {
                tracing::warn!(
                    "{}: while this node leads, users can only delete, pause and cancel",
                    self.space()
                )
            }
            DiskLevel::Critical => {
                tracing::error!("{}: no schedules run while this node leads", self.space())
            }
        }
    }

    /// Checks whether the free space allows an operation of a user.
    ///
    /// Fails with `insufficient_storage`, and names the free space and the limit.
    pub fn check(&self, operation: &Operation) -> Result<(), Problem> {
        if is_always_allowed(operation) { Ok(()) } else { self.check_space() }
    }

    /// Like [`DiskGuard::check`], for any write that adds something.
    pub(crate) fn check_space(&self) -> Result<(), Problem> {
        if self.level() == DiskLevel::Enough {
            return Ok(());
        }
        let detail = format!("{}: free space on the disks, then repeat the request", self.space());
        Err(Problem::new(Code::InsufficientStorage, detail))
    }

    /// Returns why this node is not ready. `None` while schedules can run.
    pub(crate) fn reason(&self) -> Option<String> {
        (self.level() == DiskLevel::Critical)
            .then(|| format!("{}: no schedules run while this node leads", self.space()))
    }

    fn space(&self) -> String {
        let mib = |bytes: u64| bytes >> 20;
        let (free, limit) =
            self.0.as_ref().map_or((0, 0), |state| (state.free.load(Ordering::Relaxed), state.limit));
        let (free, limit) = (mib(free), mib(limit));
        format!("{free} MiB are free on the disks of the cluster, and watchdog.min_free_disk is {limit} MiB")
    }
}

impl fmt::Debug for DiskGuard {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "DiskGuard({:?} of {:?})", self.level(), self.limit())
    }
}

/// Returns the free bytes on the disk with this path. Can block.
pub(crate) fn free_space(path: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(path).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Returns true for operations that end work or remove something. They free more space than they use.
const fn is_always_allowed(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::DeleteSchedule(_)
            | Operation::PauseSchedule(_)
            | Operation::CancelFiring(_)
            | Operation::CancelBackfill(_)
            | Operation::DeleteCalendar(_)
            | Operation::DeleteQueue(_)
            | Operation::PauseQueue(_)
            | Operation::DeleteSecret(_)
            | Operation::DiscardDeadLetters(_)
            | Operation::DeleteToken(_)
            | Operation::PutMaintenance(_)
            | Operation::DeleteMaintenance(_)
            | Operation::RecordPing(_)
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::machine::command::{DeleteToken, PauseQueue, RequestMeta, ResumeQueue};

    use super::*;

    #[test]
    fn the_level_follows_the_free_space_and_returns_only_10_percent_above_its_limit() {
        let guard = DiskGuard::new(1_000, || None);
        use DiskLevel::{Critical, Enough, Low};
        let levels = [1_000, 999, 1_099, 500, 499, 549, 550, 1_099, 1_100].map(|free| {
            guard.update(free);
            guard.level()
        });
        assert_eq!(levels, [Enough, Low, Low, Low, Critical, Critical, Low, Low, Enough]);
    }

    #[test]
    fn a_low_disk_refuses_writes_but_not_those_that_end_work() {
        let guard = DiskGuard::new(1 << 30, || None);
        let request = RequestMeta { by: "ann".into(), origin: None, key: None };
        let resume = Operation::ResumeQueue(ResumeQueue { name: "q".into(), request: request.clone() });
        assert_eq!(guard.check(&resume), Ok(()));
        guard.update(900 << 20);
        let refused = guard.check(&resume).unwrap_err();
        assert_eq!(refused.code, Code::InsufficientStorage);
        assert!(refused.detail.contains("900 MiB") && refused.detail.contains("1024 MiB"), "{refused}");
        let pause = PauseQueue { name: "q".into(), note: "".into(), request: request.clone() };
        for allowed in
            [Operation::PauseQueue(pause), Operation::DeleteToken(DeleteToken { name: "ci".into(), request })]
        {
            assert_eq!(guard.check(&allowed), Ok(()));
        }
        assert_eq!(guard.reason(), None);
        guard.update(100 << 20);
        assert!(guard.reason().is_some_and(|reason| reason.contains("100 MiB")));
    }

    #[test]
    fn without_a_limit_there_is_always_enough_space() {
        for guard in [DiskGuard::default(), DiskGuard::new(0, || Some(0))] {
            guard.update(0);
            assert_eq!((guard.level(), guard.limit()), (DiskLevel::Enough, None));
        }
    }
}
