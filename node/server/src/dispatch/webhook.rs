//! Sends a run as an HTTP request: builds the request and reads the response. Does not retry, because the state machine
//! decides about retries. [`WebhookTransport`] is the network.

mod headers;
mod output;

use std::sync::Arc;
use std::time::Duration;

use campanile_api::credential;
use campanile_api::lease_id::LeaseId;
use campanile_api::mask::Mask;
use campanile_api::sign::SigningKey;
use campanile_core::machine::Machine;
use campanile_core::model::attempt::{AttemptReport, Lease};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::definition::{Delivery, Webhook};
use campanile_core::model::firing::Firing;
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Timestamp;
use hyper::Method;
use url::{Position, Url};

use super::breaker::RequestResult;
use super::response_verdict::RequestFailure;
use super::transport::{ClientBuildError, HttpTransport, OutgoingRequest, TransportError, WebhookTransport};
use super::{REPORT_MARGIN, response_verdict, webhook_of};
use crate::auth::secret_cipher::SecretCipher;
use crate::clock::Clock;
use crate::disk::output_store::OutputStore;
use crate::dispatch::firing_request::body_of;
use crate::egress::EgressPolicy;

/// Sends webhooks. Clones share their connections.
#[derive(Debug, Clone)]
pub struct WebhookSender {
    transport: Arc<dyn WebhookTransport>,
    outputs: Option<OutputStore>,
    secrets: SecretCipher,
}

/// A webhook to send.
#[derive(Debug, Clone, Copy)]
pub struct WebhookRequest<'a> {
    pub firing: &'a Firing,
    /// The name of its schedule.
    pub name: &'a ScheduleName,
    /// The lease of the attempt.
    pub lease: &'a Lease,
    pub node: NodeId,
    /// Timeout for the whole request.
    pub within: Duration,
}

/// The result of a request.
#[derive(Debug)]
pub struct SendResult {
    /// The result for the run.
    pub report: AttemptReport,
    /// The result for the circuit breaker of the host.
    pub host: RequestResult,
}

impl WebhookSender {
    /// Creates a sender for the targets that `egress` allows. Also returns a warning if this machine has no CA
    /// certificates for `https`.
    pub fn new(egress: Arc<EgressPolicy>) -> Result<(Self, Option<String>), ClientBuildError> {
        let (clients, warning) = HttpTransport::new(egress)?;
        Ok((Self::with_transport(Arc::new(clients)), warning))
    }

    /// Returns the transport, for other requests to targets that users choose.
    pub fn transport(&self) -> Arc<dyn WebhookTransport> {
        Arc::clone(&self.transport)
    }

    /// Creates a sender with this transport, which must check the targets.
    #[must_use]
    pub fn with_transport(transport: Arc<dyn WebhookTransport>) -> Self {
        Self { transport, outputs: None, secrets: SecretCipher::default() }
    }

    /// Stores long responses. Without a store, only their last lines are kept.
    #[must_use]
    pub fn with_outputs(self, outputs: Option<OutputStore>) -> Self {
        Self { outputs, ..self }
    }

    /// Decrypts the secrets of signatures and headers with these keys.
    #[must_use]
    pub fn with_secret_cipher(self, secrets: SecretCipher) -> Self {
        Self { secrets, ..self }
    }

    /// Sends the request and returns its result. Signs it with the secret of the target, which is read from `machine`.
    pub async fn send(&self, request: WebhookRequest<'_>, machine: Arc<Machine>, clock: Clock) -> SendResult {
        let sent_at = clock.now();
        let built = self.keys(request.firing, &machine, sent_at).and_then(|keys| {
            let invalid = |why| TransportError::new(RequestFailure::InvalidRequest, why);
            let unreadable = |why| TransportError::new(RequestFailure::CannotSign, why);
            let webhook =
                webhook_of(request.firing).ok_or_else(|| invalid("the target is a queue".into()))?;
            let url = match &webhook.secret_url.0 {
                Some(name) => secret_url(name, &self.secrets.value(&machine, name).map_err(unreadable)?),
                None => Url::parse(&webhook.url).map_err(|error| error.to_string()),
            };
            let mut outgoing =
                build_request(request, (webhook, url.map_err(invalid)?), &keys, sent_at).map_err(invalid)?;
            let refs = request.firing.definition.target.secret_refs();
            let secrets = refs.map(|refs| self.secrets.resolve(&machine, refs)).transpose();
            let secrets = secrets.map_err(unreadable)?.unwrap_or_default();
            headers::add_secrets(&mut outgoing.headers, &secrets).map_err(invalid)?;
            // Error pages and redirects often repeat the path or the query.
            let of_url = webhook.secret_url.0.is_some().then(|| &outgoing.url[Position::BeforePath..]);
            let credentials = credential::of_target(&request.firing.definition.target);
            let mask =
                Mask::new(secrets.iter().map(|(_, value)| value.expose()).chain(of_url).chain(credentials));
            Ok((outgoing, mask))
        });
        // Release the state now, or each slow request would keep an old version of every changed schedule alive.
        drop(machine);
        let (outgoing, mask) = match built {
            Ok(built) => built,
            Err(unsent) => return failure(unsent, sent_at),
        };
        let mut response = match self.transport.send(outgoing).await {
            Ok(response) => response,
            Err(lost) if lost.failure == RequestFailure::TimedOut => {
                let why = format!("{} {}", lost.why, limit_of(request));
                return failure(TransportError::new(lost.failure, why), sent_at);
            }
            Err(lost) => return failure(lost, sent_at),
        };
        let status = response.status;
        let verdict =
            response_verdict::result_for_response(status, response.retry_after.as_deref(), clock.now());
        let advice = response.advice.as_deref().map(|text| mask.text(text));
        // Only the status decides. An incomplete body does not change the result.
        let (body, error) = output::read(&mut response.body, mask).await;
        let lease = LeaseId { firing: request.firing.id, attempt: request.lease.attempt };
        let output = output::report(self.outputs.as_ref(), lease, &body).await;
        let report = AttemptReport {
            status: Some(status),
            output: output.into(),
            ..AttemptReport::new(verdict, sent_at, &advice.unwrap_or(error))
        };
        SendResult { report, host: RequestResult::Responded }
    }

    /// Returns the keys that sign a request now, the current one first.
    fn keys(
        &self,
        firing: &Firing,
        machine: &Machine,
        now: Timestamp,
    ) -> Result<Vec<SigningKey>, TransportError> {
        let Some(name) = webhook_of(firing).and_then(|webhook| webhook.secret.as_ref()) else {
            return Ok(Vec::new());
        };
        let invalid = |why| TransportError::new(RequestFailure::InvalidRequest, why);
        let secret = machine.secret(name).ok_or_else(|| invalid(format!("there is no secret {name}")))?;
        let mut keys = Vec::new();
        for stored in secret.signing(now) {
            match self.secrets.decrypt(name, stored) {
                Ok(text) => {
                    let key = SigningKey::parse(text.expose());
                    keys.push(key.map_err(|bad| invalid(format!("the secret {name} {bad}")))?);
                }
                // Only the previous text is unreadable: after a restore with another key, the user has set the secret
                // again. Sign with the current text alone.
                Err(_) if !keys.is_empty() => {}
                Err(why) => return Err(TransportError::new(RequestFailure::CannotSign, why)),
            }
        }
        Ok(keys)
    }
}

/// Builds the HTTP request for a run.
fn build_request(
    request: WebhookRequest<'_>,
    (webhook, url): (&Webhook, Url),
    keys: &[SigningKey],
    sent_at: Timestamp,
) -> Result<OutgoingRequest, String> {
    let method = Method::from_bytes(webhook.method.as_bytes()).map_err(|error| error.to_string())?;
    let body = body_of(request.firing);
    let body = if sends_text(webhook) { serde_json::from_str(&body).unwrap_or(body) } else { body };
    let headers = headers::build(request, webhook, keys, sent_at.as_millis().div_euclid(1_000), &body)?;
    let is_repeatable = request.firing.definition.policy.delivery == Delivery::AtLeastOnce;
    Ok(OutgoingRequest { method, url, headers, body: body.into(), timeout: request.within, is_repeatable })
}

/// Returns true if a payload that is a JSON string is sent without its quotes. A header that only repeats the default media type
/// does not ask for that, because the body would then be invalid.
fn sends_text(webhook: &Webhook) -> bool {
    let header = webhook.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    let is_json = |value: &str| {
        value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase().ends_with("json")
    };
    webhook.content_type.0.is_some() || header.is_some_and(|(_, value)| !is_json(value))
}

/// Parses the URL in a secret. The error has no part of it.
pub(crate) fn secret_url(name: &str, text: &SecretText) -> Result<Url, String> {
    let url = Url::parse(text.expose()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| format!("the secret {name} is not an http or https URL"))
}

/// Names the limit that has ended a request, and the flag that sets it.
fn limit_of(request: WebhookRequest<'_>) -> String {
    let timeout = request.firing.definition.target.host().map(|(_, timeout)| timeout).unwrap_or_default();
    if request.within < Duration::from(timeout)
        && request.firing.deadline() < request.lease.started_at + timeout + REPORT_MARGIN
    {
        "at the deadline of its run (--deadline)".into()
    } else {
        format!("after {timeout} (--attempt-timeout)")
    }
}

fn failure(TransportError { failure, why }: TransportError, sent_at: Timestamp) -> SendResult {
    let report = AttemptReport::new(response_verdict::failed(failure), sent_at, &why);
    let host = match failure {
        RequestFailure::NotConnected
        | RequestFailure::Unprocessed
        | RequestFailure::TimedOut
        | RequestFailure::Broken => RequestResult::NoResponse,
        RequestFailure::InvalidRequest | RequestFailure::CannotSign => RequestResult::NotAttempted,
    };
    SendResult { report, host }
}
