//! Stores the declared schedules of an application, unless a newer deployment runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::task::APPLICATION;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::lease::read;
use crate::{ApiRequest, ApiResponse, Client, Error, random_key};
use campanile_api::apply::ApplyResponse;
use campanile_api::deployment::DeploymentStatus;
use campanile_api::ledger::hex;

/// Lets the claim of a process expire 20 seconds after it has died.
const CLAIM_TTL: &str = "ttl=20";
/// Time between two claims.
const CLAIM_INTERVAL: Duration = Duration::from_secs(10);
/// The same while another deployment runs, so that its end takes effect soon.
const SUPERSEDED_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two comparisons of its schedules with those of a newer deployment that keeps running.
const COMPARE_INTERVAL: Duration = Duration::from_secs(600);
/// How long a stop waits for a claim in flight, and then for the request that gives it up.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// One version of the declarations of an application.
#[derive(Debug)]
pub(super) struct Deployment {
    application: ScheduleName,
    /// The configured namespace. That of `application` differs if no job is in it.
    environment: String,
    /// The first 32 hex digits of the SHA-256 of the schedules.
    id: String,
    names: Vec<ScheduleName>,
    body: Value,
    /// `None` before the first claim. With `Current`, the schedules were applied.
    state: Option<ClaimState>,
    /// True if it must apply again although it was current.
    is_outdated: bool,
    /// True if another deployment ran at the last claim.
    had_other_deployment: bool,
    /// The generation of the application at the last claim.
    generation: Option<u64>,
    /// When it has last compared its schedules with those of the newer deployment.
    compared_at: Option<Instant>,
    /// The random name of this process in its claims.
    process: String,
    /// True once a node has accepted a claim of this process.
    has_claimed: bool,
    /// The claim in flight. It outlives a stop, so that it cannot arrive after the release.
    claiming: Option<AbortOnDropHandle<Result<ApiResponse, Error>>>,
}

/// The response to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    Current,
    Superseded,
}

impl Deployment {
    /// Creates the deployment of a set that is sorted by name.
    pub(super) fn new(name: &str, namespace: &str, set: Vec<(ScheduleName, Value)>) -> Result<Self, Error> {
        let environment = namespace.to_owned();
        let (names, schedules): (Vec<_>, Vec<_>) = set.into_iter().unzip();
        let declared = || names.iter().map(ScheduleName::namespace);
        let Some(namespace) = declared().find(|declared| *declared == namespace).or(declared().min()) else {
            return Err(Error::InvalidConfig(format!("{name} declares nothing: add a job or a task")));
        };
        let application = ScheduleName::new(namespace, name)
            .map_err(|bad| Error::InvalidConfig(format!("the name of the application {}", bad.why)))?;
        let mut schedules = Value::Array(schedules);
        // The order of a hash map in a payload must not make replicas differ.
        schedules.sort_all_objects();
        let id = hex(&Sha256::digest(schedules.to_string())[..16]);
        let body = json!({ "schedules": schedules, "prune_label": { APPLICATION: name } });
        Ok(Self {
            application,
            environment,
            id,
            names,
            body,
            state: None,
            is_outdated: false,
            had_other_deployment: false,
            generation: None,
            compared_at: None,
            process: random_key()?,
            has_claimed: false,
            claiming: None,
        })
    }

    /// Makes the deployment current, and applies it.
    pub(super) async fn force(&self, client: &Client) -> Result<ApplyResponse, Error> {
        let until = Instant::now() + client.timeout();
        client.send_until(&self.claim_call(json!({ "force": true })), until).await?;
        self.conclude(client.send_until(&self.apply_call(), until).await)
    }

    /// Claims that the deployment runs, and applies it if it has become current. Tries each node once.
    ///
    /// After its first success, the tasks exist.
    pub(super) async fn renew(&mut self, client: &Arc<Client>) -> Result<(), Error> {
        let status = self.claim(client).await?;
        self.note_changes(&status);
        let mut state = if status.current { ClaimState::Current } else { ClaimState::Superseded };
        match (self.state, state) {
            (Some(ClaimState::Current), ClaimState::Current) if !self.is_outdated => {}
            (_, ClaimState::Superseded) => {}
            _ => match self.conclude(client.try_once(&self.apply_call()).await) {
                Ok(_) => (self.is_outdated, self.compared_at) = (false, None),
                Err(error) if error.has_code("version_conflict") => state = ClaimState::Superseded,
                Err(error) => return Err(error),
            },
        }
        let is_due = self.compared_at.is_none_or(|at| at.elapsed() > COMPARE_INTERVAL);
        match (self.state, state) {
            (None, ClaimState::Superseded) => self.apply_only("missing_tasks", client).await?,
            (Some(ClaimState::Superseded), ClaimState::Superseded) if is_due => {
                match self.apply_only("stopped", client).await {
                    Err(error) if error.is_retryable() => return Err(error),
                    // An old definition that has become invalid must not end a replica that works.
                    Err(error) => {
                        tracing::warn!(%error, "the schedules of this deployment were not compared")
                    }
                    Ok(()) => {}
                }
                self.compared_at = Some(Instant::now());
            }
            _ => {}
        }
        if self.state.replace(state) != Some(state) && state == ClaimState::Superseded {
            let application = self.application.name();
            tracing::info!(application, "a newer deployment runs: its definitions apply");
        }
        Ok(())
    }

    /// Marks the stored schedules as outdated if another deployment may have changed or kept some since the last claim.
    fn note_changes(&mut self, status: &DeploymentStatus) {
        if status.generation != self.generation {
            self.is_outdated = true;
            self.compared_at = None;
        }
        self.generation = status.generation;
        self.had_other_deployment = !status.alone;
    }

    /// Applies only `part` of the set, which is all that a superseded deployment may store.
    async fn apply_only(&self, part: &str, client: &Client) -> Result<(), Error> {
        let call = self.apply_call().query("only", part);
        self.conclude(client.try_once(&call).await).map(drop)
    }

    /// Returns the time until the next claim.
    pub(super) fn interval(&self) -> Duration {
        if self.had_other_deployment || self.state == Some(ClaimState::Superseded) {
            SUPERSEDED_INTERVAL
        } else {
            CLAIM_INTERVAL
        }
    }

    /// Gives up the claim of this process. If that fails, the claim expires.
    pub(super) async fn release(mut self, client: &Client) {
        let has_claimed_late = match self.claiming.take() {
            Some(claiming) => matches!(timeout(RELEASE_TIMEOUT, claiming).await, Ok(Ok(Ok(_)))),
            None => false,
        };
        if has_claimed_late || self.has_claimed {
            let call = ApiRequest::delete(self.path()).query("process", &self.process);
            let _ = client.with_timeout(RELEASE_TIMEOUT).try_once(&call).await;
        }
    }

    /// Claims that this process runs the deployment.
    async fn claim(&mut self, client: &Arc<Client>) -> Result<DeploymentStatus, Error> {
        let (own, call) =
            (client.clone(), self.claim_call(json!({ "force": false, "process": self.process })));
        let claiming = AbortOnDropHandle::new(tokio::spawn(async move { own.try_once(&call).await }));
        let response = self.claiming.insert(claiming).await;
        self.claiming = None;
        let response =
            response.unwrap_or(Err(Error::TimedOut { may_have_acted: true, tried: Vec::new() }))?;
        self.has_claimed = true;
        read(&response)
    }

    fn path(&self) -> String {
        format!("/v1/applications/{}/deployments/{}", self.application, self.id)
    }

    fn claim_call(&self, body: Value) -> ApiRequest {
        ApiRequest { prefer: Some(CLAIM_TTL.to_owned()), ..ApiRequest::put(self.path(), body).raw() }
    }

    fn apply_call(&self) -> ApiRequest {
        let deployment = format!("{}/{}", self.application, self.id);
        let call = ApiRequest::post("/v1/apply", self.body.clone()).query("deployment", &deployment).raw();
        ApiRequest { prefer: Some(format!("environment={}", self.environment)), ..call }
    }

    /// Logs the result of an apply. Its errors name the schedules instead of their indexes in the set.
    fn conclude(&self, response: Result<ApiResponse, Error>) -> Result<ApplyResponse, Error> {
        match response.and_then(|response| read::<ApplyResponse>(&response)) {
            Ok(applied) => {
                let ApplyResponse { created, changed, pruned, retired, warnings, .. } = &applied;
                for warning in warnings {
                    tracing::warn!(field = self.with_name(&warning.pointer), "{}", warning.message);
                }
                for schedule in pruned {
                    tracing::warn!(schedule, "deleted, because the application no longer declares it");
                }
                tracing::info!(
                    application = self.application.name(),
                    ?created,
                    ?changed,
                    ?pruned,
                    ?retired,
                    "applied"
                );
                Ok(applied)
            }
            Err(Error::Problem(mut problem)) => {
                problem.detail = self.with_name(&problem.detail);
                problem.errors.iter_mut().for_each(|error| error.pointer = self.with_name(&error.pointer));
                Err(Error::Problem(problem))
            }
            Err(error) => Err(error),
        }
    }

    /// Replaces `/schedules/0` at the start of a text with the name of that schedule.
    fn with_name(&self, text: &str) -> String {
        let named = text.strip_prefix("/schedules/").and_then(|rest| {
            let (index, rest) =
                rest.split_at(rest.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(rest.len()));
            Some(format!("{}{rest}", self.names.get(index.parse::<usize>().ok()?)?))
        });
        named.unwrap_or_else(|| text.to_owned())
    }
}
