//! Stores the declared schedules of an application, unless a newer deployment runs.

use std::time::Instant;

use campanile_core::definition::ScheduleName;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::definition::APPLICATION;
use crate::lease::read;
use crate::{ApiRequest, Client, Error};
use campanile_api::apply::ApplyResponse;
use campanile_api::deployment::DeploymentStatus;
use campanile_api::ledger::hex;

/// One version of the declarations of an application.
#[derive(Debug)]
pub(super) struct Deployment {
    application: ScheduleName,
    /// The first 32 hex digits of the SHA-256 of the schedules.
    id: String,
    names: Vec<ScheduleName>,
    body: Value,
    /// `None` before the first claim. With `Current` and `Unsupported`, the schedules were applied.
    standing: Option<Standing>,
}

/// The response to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Current,
    Superseded,
    /// The cluster is too old for deployments.
    Unsupported,
}

impl Deployment {
    /// Creates the deployment of a set that is sorted by name.
    pub(super) fn new(name: &str, namespace: &str, set: Vec<(ScheduleName, Value)>) -> Result<Self, Error> {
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
        Ok(Self { application, id, names, body, standing: None })
    }

    /// Makes the deployment current, and applies it.
    pub(super) async fn force(&self, client: &Client) -> Result<ApplyResponse, Error> {
        let until = Instant::now() + client.timeout();
        let standing =
            standing_of(client.send_until(&self.claim_call(true), until).await.and_then(|got| read(&got)))?;
        let applied = client.send_until(&self.apply_call(standing), until).await;
        self.conclude(applied.and_then(|applied| read(&applied)))
    }

    /// Claims that the deployment runs, and applies it if it has become current. Tries each node once.
    pub(super) async fn renew(&mut self, client: &Client) -> Result<(), Error> {
        let mut standing =
            standing_of(client.try_once(&self.claim_call(false)).await.and_then(|got| read(&got)))?;
        match (self.standing, standing) {
            // One old node does not change what a new one has said.
            (Some(_), Standing::Unsupported) | (Some(Standing::Current), Standing::Current) => return Ok(()),
            (_, Standing::Superseded) => {}
            _ => match self
                .conclude(client.try_once(&self.apply_call(standing)).await.and_then(|got| read(&got)))
            {
                Err(error) if error.has_code("version_conflict") => standing = Standing::Superseded,
                applied => drop(applied?),
            },
        }
        if self.standing.replace(standing) != Some(standing) && standing == Standing::Superseded {
            let application = self.application.name();
            tracing::info!(
                application,
                "a newer deployment runs: this one runs jobs, and stores no schedules"
            );
        }
        Ok(())
    }

    fn claim_call(&self, force: bool) -> ApiRequest {
        let path = format!("/v1/applications/{}/deployments/{}", self.application, self.id);
        ApiRequest::put(path, json!({ "force": force })).raw()
    }

    fn apply_call(&self, standing: Standing) -> ApiRequest {
        let deployment =
            (standing != Standing::Unsupported).then(|| format!("{}/{}", self.application, self.id));
        ApiRequest::post("/v1/apply", self.body.clone()).query_if("deployment", deployment).raw()
    }

    /// Logs the result of an apply. Its errors name the schedules instead of their places in the set.
    fn conclude(&self, result: Result<ApplyResponse, Error>) -> Result<ApplyResponse, Error> {
        match result {
            Ok(applied) => {
                let ApplyResponse { created, changed, pruned, warnings, .. } = &applied;
                for warning in warnings {
                    tracing::warn!(field = self.with_name(&warning.pointer), "{}", warning.message);
                }
                tracing::info!(application = self.application.name(), ?created, ?changed, ?pruned, "applied");
                Ok(applied)
            }
            Err(Error::Problem(mut problem)) => {
                problem.detail = self.with_name(&problem.detail);
                problem.errors.iter_mut().for_each(|error| error.pointer = self.with_name(&error.pointer));
                if problem.errors.iter().any(|error| error.pointer.ends_with("/queue/handler"))
                    && problem.code == "unknown_field"
                {
                    problem.detail += "; tasks need nodes that know handlers: upgrade the nodes";
                }
                Err(Error::Problem(problem))
            }
            Err(error) => Err(error),
        }
    }

    /// Replaces `/schedules/0` at the start of a text with the name of that schedule.
    fn with_name(&self, text: &str) -> String {
        let named = text.strip_prefix("/schedules/").and_then(|rest| {
            let (place, rest) =
                rest.split_at(rest.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(rest.len()));
            Some(format!("{}{rest}", self.names.get(place.parse::<usize>().ok()?)?))
        });
        named.unwrap_or_else(|| text.to_owned())
    }
}

fn standing_of(claimed: Result<DeploymentStatus, Error>) -> Result<Standing, Error> {
    match claimed {
        Ok(status) if status.current => Ok(Standing::Current),
        Ok(_) => Ok(Standing::Superseded),
        Err(error) if matches!(error.status(), Some(404 | 405)) || error.has_code("upgrade_required") => {
            Ok(Standing::Unsupported)
        }
        Err(error) => Err(error),
    }
}
