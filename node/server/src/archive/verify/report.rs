//! The result of a pass, as the API and the command line report it.

use campanile_core::verify::{Counts, Report as CoreVerdict, RowPosition, Violation as CoreOffender};
use campanile_storage::ledger::{Hash, Position};

use super::{BrokenChain, ChainCheck, VerifyResult};
use campanile_api::ledger::hex;
use campanile_api::time::Rfc3339;
use campanile_api::verify::{ChainBreak, ChainHead, ChainReport as ShownChain, VerifyFailure, VerifyReport};

impl VerifyResult {
    /// Returns the report on a file. A node adds its id and whether it was up to date.
    pub fn report(&self) -> VerifyReport {
        let CoreVerdict { counts, violations: offenders, until, retry_at, zones_differ } = &self.report;
        let Counts { schedules, rows, decided, fired, skipped, .. } = counts;
        VerifyReport {
            clean: self.is_clean(),
            node: None,
            schedules: *schedules,
            decided: *decided,
            fired: *fired,
            skipped: skipped.iter().map(|(reason, count)| (reason.as_str().to_owned(), *count)).collect(),
            unscheduled: counts.on_demand,
            timers_fired: Some(counts.timers).filter(|count| *count > 0),
            timers_waiting: Some(counts.timers_waiting).filter(|count| *count > 0),
            missing: counts.missing,
            doubled: counts.doubled,
            phantom: counts.phantom,
            early: counts.early,
            never_started: counts.never_started,
            out_of_order: counts.out_of_order,
            pending: counts.pending,
            undelivered: counts.undelivered,
            unverified: counts.unverified,
            until: (*rows > 0).then_some(Rfc3339(*until)),
            retry_at: retry_at.map(Rfc3339),
            up_to_date: None,
            chain: self.chain.report(),
            violations: self
                .chain
                .breaks
                .iter()
                .map(break_report)
                .chain(offenders.iter().map(report))
                .collect(),
            zones_differ: zones_differ.clone(),
        }
    }
}

impl ChainCheck {
    fn report(&self) -> ShownChain {
        let head = |(position, hash): (Position, Hash)| ChainHead {
            position: position.to_string(),
            hash: hex(&hash),
        };
        let broken = |broken: &BrokenChain| ChainBreak {
            position: broken.position.map(|position| position.to_string()),
            why: broken.why.clone(),
        };
        ShownChain {
            ok: self.is_whole(),
            head: self.head.map(head),
            rows: self.rows,
            compared: self.compared,
            heads: self.matched_heads,
            broken: self.breaks.first().map(broken),
            breaks: self.broken,
        }
    }
}

fn report(offender: &CoreOffender) -> VerifyFailure {
    VerifyFailure {
        fault: offender.kind.as_str().into(),
        position: offender.place.map(|RowPosition { index, n }| Position::new(index.0, n).to_string()),
        schedule: offender.schedule.as_ref().map(ToString::to_string),
        uid: offender.uid.map(|uid| uid.to_string()),
        scheduled_at: offender.scheduled_at.map(Rfc3339),
        detail: offender.detail.clone(),
    }
}

fn break_report(broken: &BrokenChain) -> VerifyFailure {
    VerifyFailure {
        fault: "chain".into(),
        position: broken.position.map(|position| position.to_string()),
        schedule: None,
        uid: None,
        scheduled_at: None,
        detail: broken.why.clone(),
    }
}
