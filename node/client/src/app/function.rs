//! Calls the function of a job or task, and turns its result into an outcome.

use std::fmt::{self, Display};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::worker::{Job, Outcome};

/// The error of a function. `?` converts any error to one that is tried again while attempts are left.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Failure(Outcome);

impl Failure {
    /// The firing has failed permanently, and is not tried again.
    #[must_use]
    pub fn permanent(error: impl Display) -> Self {
        Self(Outcome::failed(error.to_string()))
    }

    /// The firing is tried again after at least `wait`, if it has attempts left. More than an hour counts as one.
    #[must_use]
    pub fn retry_after(error: impl Display, wait: Duration) -> Self {
        Self(Outcome::retry(error.to_string()).retry_after(wait))
    }
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error = error.into();
        let causes = std::iter::successors(Some(&*error as &dyn std::error::Error), |error| error.source());
        Self(Outcome::retry(causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")))
    }
}

type Running = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// A function, without the types of its payload and result.
#[derive(Clone)]
pub(super) struct Function(Arc<dyn Fn(Job) -> Running + Send + Sync>);

impl Function {
    pub(super) fn new<F, T>(function: impl Fn(Job) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, Failure>> + Send + 'static,
        T: Serialize,
    {
        Self(Arc::new(move |job| {
            let running = function(job);
            Box::pin(async move { running.await.map_or_else(|failure| failure.0, |value| success(&value)) })
        }))
    }

    pub(super) fn with_payload<P, F, T>(function: impl Fn(Job, P) -> F + Send + Sync + 'static) -> Self
    where
        P: DeserializeOwned,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
        T: Serialize,
    {
        Self::new(move |job: Job| {
            // A payload that cannot be read is retried, because a replica of a newer deployment may be able to read it.
            let running = job.payload().map(|payload| function(job, payload));
            async move { running.map_err(|error| format!("the function cannot read the payload: {error}"))?.await }
        })
    }

    /// Runs the function until it ends, or until the job must stop.
    pub(super) async fn call(&self, job: Job) -> Outcome {
        tokio::select! {
            biased;
            outcome = self.0(job.clone()) => outcome,
            _ = job.cancelled() => Outcome::cancelled(),
        }
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Function")
    }
}

/// Returns a success with `value` as a line of output: a text as it is, anything else as JSON.
fn success(value: &impl Serialize) -> Outcome {
    let line = match serde_json::to_string(value) {
        Ok(json) if json == "null" => return Outcome::succeeded(),
        Ok(json) => serde_json::from_str(&json).unwrap_or(json),
        Err(error) => format!("the returned value is not JSON: {error}"),
    };
    Outcome::succeeded().output(line + "\n")
}
