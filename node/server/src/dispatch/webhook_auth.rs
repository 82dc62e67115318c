//! The signature and the headers with which the receiver of alerts can tell that they are ours.

use campanile_api::sign::{self, SigningKey};
use campanile_core::machine::Machine;
use campanile_core::model::definition::NotifySettings;
use campanile_core::primitives::time::Timestamp;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};

use crate::auth::secret_cipher::SecretCipher;

/// The texts of the secrets for one webhook.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WebhookAuth {
    /// The id of the message that is sent with it.
    pub(crate) message: String,
    /// Two for a while after a rotation.
    keys: Vec<Box<str>>,
    headers: Vec<(Box<str>, Box<str>)>,
}

impl WebhookAuth {
    /// Fails with the reason if this node cannot read a secret.
    pub(crate) fn read(
        cipher: &SecretCipher,
        machine: &Machine,
        settings: &NotifySettings,
    ) -> Result<Self, String> {
        let mut auth = Self::default();
        if let Some(name) = &settings.webhook_secret.0 {
            cipher.value(machine, name)?;
            auth.keys =
                cipher.values(machine, name, machine.clock()).iter().map(|key| key.expose().into()).collect();
        }
        for (header, name) in &settings.webhook_headers.0 {
            auth.headers.push((header.clone(), cipher.value(machine, name)?.expose().trim().into()));
        }
        Ok(auth)
    }

    /// Returns the values that a receiver's error must not repeat.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &str> {
        self.headers.iter().map(|(_, value)| &**value)
    }

    /// Returns the headers for a body that is sent at `now`. An error contains no secret.
    pub fn headers(&self, body: &[u8], now: Timestamp) -> Result<HeaderMap, String> {
        let keys: Result<Vec<_>, _> = self.keys.iter().map(|key| SigningKey::parse(key)).collect();
        let keys = keys.map_err(|bad| format!("the signing secret {bad}"))?;
        let seconds = now.as_millis().div_euclid(1_000);
        let (timestamp, signature) =
            (seconds.to_string(), sign::signatures(&keys, &self.message, seconds, body));
        let signed = [
            ("webhook-id", &*self.message),
            ("webhook-timestamp", &timestamp),
            ("webhook-signature", &signature),
        ];
        let own = self.headers.iter().map(|(name, value)| (&**name, &**value));
        let header = |(name, value): (&str, &str)| {
            let parsed = HeaderName::from_bytes(name.as_bytes()).ok().zip(HeaderValue::from_str(value).ok());
            parsed.ok_or_else(|| format!("the secret of the header {name} is not one line of printable text"))
        };
        own.chain(signed.into_iter().filter(|_| !keys.is_empty())).map(header).collect()
    }
}

impl std::fmt::Debug for WebhookAuth {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("WebhookAuth")
    }
}
