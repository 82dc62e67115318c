//! Calls the function of a job or task, and turns its result into an outcome.

use std::fmt::{self, Display};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease::LeasedFiring;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::worker::{Job, Outcome};

/// The error of a function. `?` converts any error to one that is tried again while attempts are left.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Failure {
    outcome: Outcome,
    /// False if the function has chosen how it fails.
    is_unexpected: bool,
}

impl Failure {
    /// The firing has failed permanently, and is not tried again.
    #[must_use]
    pub fn permanent(error: impl Display) -> Self {
        Self { outcome: Outcome::failed(error.to_string()), is_unexpected: false }
    }

    /// The firing is tried again after at least `wait`, if it has attempts left. More than an hour counts as one.
    #[must_use]
    pub fn retry_after(error: impl Display, wait: Duration) -> Self {
        Self { outcome: Outcome::retry(error.to_string()).retry_after(wait), is_unexpected: false }
    }

    /// Writes the failure to the application's log, and returns its outcome.
    fn log(self, job: &Job) -> Outcome {
        let LeasedFiring { firing, schedule, attempt, .. } = job.leased();
        let error = &self.outcome.request().error;
        Job::outside(|| {
            if self.is_unexpected {
                tracing::error!(firing, schedule, attempt, error, "job failed");
            } else {
                tracing::warn!(firing, schedule, attempt, error, "job failed");
            }
        });
        self.outcome
    }
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error = error.into();
        let causes = std::iter::successors(Some(&*error as &dyn std::error::Error), |error| error.source());
        Self {
            outcome: Outcome::retry(causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")),
            is_unexpected: true,
        }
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
            let running = function(job.clone());
            Box::pin(async move {
                running.await.map_or_else(|failure| failure.log(&job), |value| success(&value))
            })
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

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use tracing::Level;
    use tracing_subscriber::prelude::*;

    use super::*;
    use crate::app::Definition;
    use crate::app::testing::TestApp;
    use crate::worker::LogWriter;

    /// Records the level of each event.
    struct LevelRecorder(std::sync::mpsc::SyncSender<Level>);

    impl<S: tracing::Subscriber> tracing_subscriber::Layer<S> for LevelRecorder {
        fn on_event(&self, event: &tracing::Event<'_>, _: tracing_subscriber::layer::Context<'_, S>) {
            let _ = self.0.send(*event.metadata().level());
        }
    }

    #[tokio::test]
    async fn a_failure_reaches_the_log_of_the_application_and_not_the_output() -> Result<(), crate::Error> {
        let (sender, levels) = std::sync::mpsc::sync_channel(10);
        let output = tracing_subscriber::fmt::layer().with_writer(LogWriter::new);
        let _guard = tracing::subscriber::set_default(
            tracing_subscriber::registry().with(LevelRecorder(sender)).with(output),
        );
        let mut test = TestApp::new("shop", UNIX_EPOCH);
        let charge = test.app().task("charge", Definition::new(), async |_job, is_intended: bool| {
            Err::<(), _>(if is_intended { Failure::permanent("declined") } else { "no connection".into() })
        })?;
        for (is_intended, level) in [(false, Level::ERROR), (true, Level::WARN)] {
            assert_eq!(test.run(&charge, &is_intended).await?.output, "");
            assert_eq!(levels.try_iter().collect::<Vec<_>>(), [level]);
        }
        Ok(())
    }
}
