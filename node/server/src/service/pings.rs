//! Records pings, with which a job that runs elsewhere reports its start and end, and manages their secret URLs.
//!
//! The UUID of a schedule is its uid and a MAC of it, 64 bits each. The key is a secret of its namespace. So no URL is
//! stored, and the secret is encrypted, rotated and erased like any other.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease_id::LeaseId;
use campanile_api::ledger::hex;
use campanile_api::output::last_lines;
use campanile_api::ping::PingUrl;
use campanile_api::problem::{Code, Problem};
use campanile_api::released_texts::CommandEnd;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Precondition, RecordPing};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::Schedule;
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Span;
use campanile_core::state::ping::{self, Owner, Request};
use campanile_raft::runtime;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use super::named_resource::referencing_schedules;
use super::write::{Caller, WriteError};
use super::{Consistency, Service};
use crate::auth::secret_cipher;
use crate::reports::schedule_lookup::schedule_not_found;

/// A ping that arrives up to this long before a scheduled time waits for that firing, because the job's clock can be
/// ahead.
const EARLY_PING_TOLERANCE: Span = Span::from_secs(3);
/// The longest wait for that firing.
const MAX_FIRING_WAIT: Duration = Duration::from_secs(4);

/// The secret that holds the key of a namespace is named after the namespace, with this suffix.
const KEY_SUFFIX: &str = ".ping-key";

/// What a job reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signal {
    Start,
    /// Its end, with the exit code. A failure can have none.
    End(Option<u8>),
    /// A message without a result. It is accepted, and not stored.
    Log,
}

impl Signal {
    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        match (text, text.parse()) {
            ("start", _) => Ok(Self::Start),
            ("fail", _) => Ok(Self::End(None)),
            ("log", _) => Ok(Self::Log),
            (_, Ok(code)) if !text.starts_with('+') => Ok(Self::End(Some(code))),
            _ => Err(Problem::bad_request(
                "a ping ends with start, fail, log, an exit code up to 255, or nothing",
            )),
        }
    }
}

impl Service {
    /// Returns the URL of a schedule. Creates the key of its namespace if there is none.
    pub(crate) async fn ping_url(
        self: &Arc<Self>,
        caller: &Caller,
        name: &ScheduleName,
    ) -> Result<PingUrl, WriteError> {
        let machine = self.replica.read(Consistency::Linearizable).await?;
        let (uid, key_name) = (with_ping(&machine, name)?.uid, key_name(name));
        if machine.secret(&key_name).is_none() {
            let mut bytes = [0; 32];
            runtime::fill(&mut bytes);
            let text = (SecretText::new(&hex(&bytes)), Span::ZERO);
            match self.put_secret(caller, &key_name, Precondition::Absent, text).await {
                Err(WriteError::Problem(problem)) if problem.code == Code::AlreadyExists => {}
                written => drop(written?),
            }
        }
        let key = self.secret_cipher.value(&self.cluster.state(), &key_name);
        let digits = format!("{:032x}", uuid(uid, &key.map_err(|why| Problem::new(Code::NotReady, why))?));
        let uuid = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-");
        let (path, base) =
            (format!("/ping/{uuid}"), self.notifier.as_ref().and_then(|it| it.cluster.url.as_deref()));
        Ok(PingUrl { url: base.map(|base| format!("{}{path}", base.trim_end_matches('/'))), path, uuid })
    }

    /// Fails if deleting `secret` would break a ping URL. The state machine cannot check this, because no definition
    /// names that secret.
    pub(super) async fn refuse_if_ping_key(self: &Arc<Self>, secret: &str) -> Result<(), WriteError> {
        let machine = self.cluster.state();
        let namespace = secret.strip_suffix(KEY_SUFFIX).filter(|_| machine.secret(secret).is_some());
        let Some(namespace) = namespace.map(str::to_owned) else { return Ok(()) };
        let search = move |_: &Self| {
            let mut watched =
                referencing_schedules(&machine, |definition| definition.target.ping().is_some());
            Ok(watched
                .find(|schedule| schedule.name.namespace() == namespace)
                .map(|schedule| schedule.name.clone()))
        };
        let Some(user) = self.run_blocking_for_write(search).await? else { return Ok(()) };
        let detail = format!(
            "the ping URL of {user} needs the secret {secret}; to replace the URLs, give it a new value"
        );
        Err(Problem::new(Code::InUse, detail).into())
    }

    /// Returns the schedule that has this UUID.
    pub(crate) async fn pinged_schedule(&self, text: &str) -> Result<ScheduleName, Problem> {
        if let Some(given) =
            u128::from_str_radix(&text.replace('-', ""), 16).ok().filter(|_| text.len() == 36)
        {
            // This node may be behind.
            for consistency in [Consistency::Stale, Consistency::Linearizable] {
                if let Some(name) = self.find_pinged(&*self.replica.read(consistency).await?, given) {
                    return Ok(name);
                }
            }
            // The URL may still be valid if this node cannot decrypt secrets.
            self.replica.refuse_without_key()?;
        }
        Err(Problem::not_found(
            "no schedule has this ping URL: get it with `campanile schedule ping-url NAME`",
        ))
    }

    fn find_pinged(&self, machine: &Machine, given: u128) -> Option<ScheduleName> {
        let Schedule { uid, name, .. } = &**machine.schedule(ScheduleUid((given >> 64) as u64))?;
        let mut keys = self.secret_cipher.values(machine, &key_name(name), self.now()).into_iter();
        keys.any(|key| uuid(*uid, &key).to_be_bytes().ct_eq(&given.to_be_bytes()).into())
            .then(|| name.clone())
    }

    /// Records a ping with the id and the output of its run.
    pub(crate) async fn record_ping(
        self: &Arc<Self>,
        caller: &Caller,
        name: &ScheduleName,
        (signal, run): (Signal, Option<&str>),
        output: &[u8],
    ) -> Result<(), WriteError> {
        let uid = with_ping(&self.cluster.state(), name)?.uid;
        let report = match signal {
            Signal::Log => return Ok(()),
            Signal::Start => None,
            Signal::End(code) => Some(AttemptReport {
                // `Refused` means a failure without retries. The job runs elsewhere, so the cluster cannot retry it.
                result: if code == Some(0) { AttemptResult::Succeeded } else { AttemptResult::Failed },
                sent_at: self.now(),
                status: None,
                error: match code {
                    Some(0) => "".into(),
                    Some(code) => CommandEnd::Exit(code.into()).to_string().into(),
                    None => "the job reported a failure".into(),
                },
                output: last_lines(output, output.len() as u64).into(),
                duration: Since::default(),
                never_arrived: Default::default(),
                ended_at: Default::default(),
            }),
        };
        let is_result = report.is_some();
        let run = run.filter(|id| !id.is_empty()).map(run_hash);
        self.wait_for_next_firing(uid, Request { is_result, run, at: self.now() }).await;
        let command = RecordPing { uid, report, run: Since(run), request: caller.request(), needs: Needs };
        let reply =
            self.propose_named(caller, ("schedule", name.as_str()), Operation::RecordPing(command)).await?;
        // A run that pings is recorded as an attempt. The reply has its lease, under which the output is stored.
        if let Reply::Leased(attempts) = reply
            && let Some(attempt) = attempts.first().filter(|_| is_result)
        {
            let lease = LeaseId { firing: attempt.firing, attempt: attempt.lease.attempt };
            self.outputs.store_reported(lease, String::from_utf8_lossy(output).into_owned()).await;
        }
        Ok(())
    }

    /// Waits for a scheduled time that is about to be decided, unless the ping belongs to an earlier one.
    async fn wait_for_next_firing(&self, uid: ScheduleUid, request: Request) {
        let machine = self.cluster.state();
        let next_at = |machine: &Machine| machine.schedule(uid).and_then(|schedule| schedule.next_at);
        let Some(at) = next_at(&machine).filter(|at| *at <= self.now() + EARLY_PING_TOLERANCE) else {
            return;
        };
        let belongs_to_earlier_firing = match ping::owner(&machine, uid, request) {
            // The result of a run that has started.
            Owner::Firing(open) if request.is_result && open.lease().is_some() => true,
            // A firing still waits for its ping. If this one is closer to the next scheduled time, that firing was missed.
            Owner::Firing(open) => request.at.since(open.id.scheduled_at) < at.since(request.at),
            // Another ping of a run that has already reported its result.
            Owner::Ended => true,
            // No firing waits for a ping, so the job has started slightly early.
            Owner::Unexpected => false,
        };
        if !belongs_to_earlier_firing {
            self.replica
                .wait_for_state(Instant::now() + MAX_FIRING_WAIT, |machine| next_at(machine) != Some(at))
                .await;
        }
    }
}

fn with_ping<'a>(machine: &'a Machine, name: &ScheduleName) -> Result<&'a Arc<Schedule>, Problem> {
    let schedule = machine.named(name).ok_or_else(|| schedule_not_found(name))?;
    let conflict =
        || Problem::new(Code::Conflict, format!("{name} expects no pings: give it the target `ping`"));
    schedule.definition.target.ping().map(|_| schedule).ok_or_else(conflict)
}

/// Hashes the id of a run. It ignores case, because a UUID can be written in either.
fn run_hash(id: &str) -> u64 {
    u64::from_be_bytes(*Sha256::digest(id.to_ascii_lowercase()).first_chunk().expect("32 bytes"))
}

fn key_name(schedule: &ScheduleName) -> String {
    format!("{}{KEY_SUFFIX}", schedule.namespace())
}

fn uuid(uid: ScheduleUid, key: &SecretText) -> u128 {
    u128::from(uid.0) << 64 | u128::from(secret_cipher::short_tag(key, &uid.0.to_be_bytes()))
}
