//! Settles many leases and takes new ones, usually with one log entry.

use std::sync::Arc;

use campanile_core::reply::LeaseError;
use campanile_core::time::Span;
use futures_util::future::try_join_all;

use super::super::workers::WorkerOptions;
use super::super::write::{Caller, WriteError, rejection_error};
use super::Leases;
use crate::lease_commands::split_reports;
use campanile_api::lease_batch::{LeaseReport, LostLease, SettleBatch, SettleBatchResult};
use campanile_api::problem::{Code, Problem};

/// How long the new leases are remembered after they would have ended without a heartbeat. A busy worker gets too many to
/// keep them for a day.
const KEPT_BEYOND_TTL: Span = Span::from_secs(30);

impl Leases {
    /// Settles each lease as [`Leases::settle`] does, and leases firings of a queue without waiting.
    ///
    /// Fails like [`Leases::lease`]. Lost leases are in the result.
    pub async fn settle_batch(
        &self,
        caller: &Caller,
        queue: &Arc<str>,
        batch: SettleBatch,
        options: WorkerOptions,
    ) -> Result<SettleBatchResult, WriteError> {
        // The reports count also on a node that grants no leases.
        let grants_leases = self.replica.refuse_without_key().is_ok();
        let take = batch.lease.as_ref().filter(|order| order.max > 0 && grants_leases).map(|order| {
            let mut take = self.take_of(caller, queue, order, options);
            let keep = Span::from_millis(take.ttl.as_millis() + KEPT_BEYOND_TTL.as_millis());
            take.request.key.iter_mut().for_each(|key| key.keep = keep);
            take
        });
        let prepare = async |LeaseReport { lease, result }| {
            Ok::<_, Problem>((lease, unless_lost(self.prepare_report(lease, result).await)?))
        };
        let mut reports = try_join_all(batch.reports.into_iter().map(prepare)).await?;
        let prepared = reports.iter_mut().filter_map(|(_, report)| report.as_mut().ok());
        // `true` for each report that goes to the log.
        let (mut is_sent, mut items) = (Vec::new(), Vec::new());
        for (_, item) in prepared {
            is_sent.push(item.is_some());
            items.extend(item.take());
        }

        let deadline = self.replica.write_deadline();
        let logged = take
            .as_ref()
            .map(|take| super::handlers::for_log(&self.replica.cluster.state(), take, self.replica.now()));
        let submitted =
            split_reports(items, logged).into_iter().map(|work| self.commands.submit(work, deadline));
        let replies = match try_join_all(submitted).await {
            Ok(replies) => replies,
            Err(undone) => return Err(self.replica.submit_error(undone).await.into()),
        };

        let mut applied = replies.iter().flat_map(|reply| reply.settled.iter().copied());
        let mut is_sent = is_sent.into_iter();
        let mut answers = Vec::with_capacity(reports.len());
        for (lease, report) in reports {
            let report = report.map(|(verdict, _)| {
                let reply = is_sent.next().filter(|is_sent| *is_sent).and_then(|_| applied.next());
                (verdict, reply.unwrap_or(Err(LeaseError::NotLive)))
            });
            answers.push(async move {
                let answer = match report {
                    Ok((verdict, reply)) => unless_lost(self.answer_report(lease, verdict, reply).await)?,
                    Err(detail) => Err(detail),
                };
                Ok::<_, Problem>(answer.map_err(|detail| LostLease { lease: lease.to_string(), detail }))
            });
        }
        let mut result = SettleBatchResult::default();
        for answer in try_join_all(answers).await? {
            match answer {
                Ok(settled) => result.settled.push(settled),
                Err(lost) => result.lost.push(lost),
            }
        }
        if let Some((taken, take)) = replies.into_iter().flat_map(|reply| reply.taken).next().zip(take) {
            result.leases = self.lease_views(&taken.map_err(rejection_error)?, &take).await?;
        }
        Ok(result)
    }
}

/// Separates a lost lease, which concerns one report, from problems of the whole request.
fn unless_lost<T>(result: Result<T, Problem>) -> Result<Result<T, String>, Problem> {
    match result {
        Err(problem) if problem.code == Code::LeaseLost => Ok(Err(problem.detail)),
        other => other.map(Ok),
    }
}
