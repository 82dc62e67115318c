//! Builds the API view of leases, with everything that a worker needs for the run.

use std::sync::Arc;

use campanile_core::attempt::{AttemptReport, AttemptResult};
use campanile_core::command::{LeaseFromQueue, SettleAttempt};
use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_core::reply::LeasedFiring;
use campanile_core::time::Timestamp;
use tokio::time::Instant;

use super::Leases;
use super::handlers::own_name;
use crate::firing_request::{body_of, traceparent};
use campanile_api::command::Command;
use campanile_api::lease::LeasedFiring as Shown;
use campanile_api::lease_id::LeaseId;
use campanile_api::payload::Payload;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339 as ShownInstant;

/// 9999-12-31T23:59:59Z, the deadline of runs without one. RFC 3339 has no later time.
const NO_DEADLINE: Timestamp = Timestamp::from_millis(253_402_300_799_000);

impl Leases {
    /// Returns the views of leases after this node has applied them. Leaves out runs that have ended or were leased
    /// again since.
    ///
    /// Fails with `unknown_outcome` if this node does not apply them in time. A repeated request gets the same leases.
    pub(super) async fn lease_views(
        &self,
        leased: &[LeasedFiring],
        take: &LeaseFromQueue,
    ) -> Result<Vec<Shown>, Problem> {
        let Some(given_at) = leased.iter().map(|one| one.lease.fencing_token.index()).max() else {
            return Ok(Vec::new());
        };
        let machine = self.view_at(given_at).await?;
        if let Some(metrics) = &self.metrics {
            let first = leased.iter().filter(|one| one.lease.attempt.0 == 1);
            let has_time = |one: &&LeasedFiring| {
                machine.firing(one.firing).is_some_and(|firing| firing.kind.has_own_time())
            };
            first
                .filter(has_time)
                .for_each(|one| metrics.record_start(one.lease.started_at.since(one.firing.scheduled_at)));
        }
        let mut views = Vec::with_capacity(leased.len());
        for one in leased {
            let Some(mut view) = show(&machine, one, take) else { continue };
            match self.add_secrets(&machine, &mut view) {
                Ok(()) => views.push(view),
                Err(why) => self.withdraw(one, why).await,
            }
        }
        Ok(views)
    }

    /// Adds the values of secrets to the variables of a command.
    fn add_secrets(&self, machine: &Machine, view: &mut Shown) -> Result<(), String> {
        let Some(command) = &mut view.command else { return Ok(()) };
        for (variable, secret) in &command.secret_env {
            command
                .env
                .insert(variable.clone(), self.secret_cipher.value(machine, secret)?.expose().to_owned());
        }
        Ok(())
    }

    /// Ends an attempt that its worker does not get. Another node may be able to read the secret in the next one.
    async fn withdraw(&self, leased: &LeasedFiring, why: String) {
        let (result, sent_at) = (AttemptResult::NotSent, leased.lease.started_at);
        let report = AttemptReport { result, sent_at, status: None, error: why.into(), output: "".into() };
        let item = SettleAttempt { firing: leased.firing, attempt: leased.lease.attempt, report };
        // Without the report, the lease expires.
        let _ = self.commands.settle(item, self.replica.write_deadline()).await;
    }

    async fn view_at(&self, index: LogIndex) -> Result<Arc<Machine>, Problem> {
        let deadline = Instant::now() + self.replica.options.read_timeout;
        self.replica.wait_for_state(deadline, |view| view.applied() >= index).await.ok_or_else(|| {
            Problem::new(
                Code::UnknownOutcome,
                "leases were granted, but this node cannot return them yet; repeat the request on another node with the same \
                 Idempotency-Key",
            )
        })
    }
}

/// Returns the deadline of a firing for a response.
pub(super) fn shown_deadline(deadline: Timestamp) -> ShownInstant {
    ShownInstant(deadline.min(NO_DEADLINE))
}

fn show(machine: &Machine, leased: &LeasedFiring, take: &LeaseFromQueue) -> Option<Shown> {
    let firing = machine.firing(leased.firing)?;
    let lease = firing.lease().filter(|lease| lease.attempt == leased.lease.attempt)?;
    let target = &firing.definition.target;
    let schedule = machine.schedule(firing.id.uid)?;
    let attempt = lease.attempt;
    let labels = firing.definition.about.labels.iter();
    Some(Shown {
        lease: LeaseId { firing: firing.id, attempt }.to_string(),
        firing: firing.id.to_string(),
        schedule: schedule.name.to_string(),
        uid: firing.id.uid.to_string(),
        revision: firing.revision.0,
        queue: target.queue()?.to_string(),
        scheduled_at: ShownInstant(firing.id.scheduled_at),
        run: firing.id.run.shown(),
        kind: firing.kind.as_str().into(),
        cause: firing.kind.cause().map(|cause| cause.to_string()),
        attempt: attempt.0,
        fencing_token: lease.fencing_token.0,
        started_at: ShownInstant(lease.started_at),
        until: ShownInstant(lease.until),
        deadline: shown_deadline(firing.deadline()),
        traceparent: traceparent(firing, attempt),
        inherits_trace: firing.trace.0.is_some(),
        checkpoint: Payload(firing.checkpoint.0.clone().unwrap_or_default()),
        labels: labels.map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        payload: Payload(body_of(firing).into()),
        command: target.command().map(|command| Command::from(command).into_leased()),
        retry_on: Some((&firing.definition.policy.retry_on).into()),
        may_outlive_lease: firing.may_outlive_lease(),
        untrusted: firing.definition.has_limited_author.0 && take.namespaces.0.is_all(),
        handler: target.queue_target()?.handler().map(|name| own_name(machine, take, name).to_owned()),
        timer: firing.timer.0.as_deref().map(str::to_owned),
        period: firing.period().map(Into::into),
    })
}
