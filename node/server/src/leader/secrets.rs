//! Encrypts stored secrets again after a change of `secrets.key_file`: those in plain text, and those with an older
//! key.
//!
//! The leader waits until all nodes have the new key. Until then, a node without it could not sign its webhooks.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, ReencryptSecrets, ReencryptedSecret};
use campanile_core::model::reply::Reply;
use campanile_core::model::secret::{Secret, SecretText};
use campanile_raft::runtime;
use tokio::time::sleep;

use super::LeaderTask;
use crate::auth::secret_cipher::SecretCipher;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
use crate::fitness::FitnessSource;

/// Time between two checks. It can be long, because keys change about once a year.
const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of secrets in one log entry. They take up to 50 KB, and an entry can have 100 KiB.
const BATCH: usize = 100;
/// A batch is closed once its texts have this many bytes.
const BATCH_BYTES: usize = 48 * 1024;

/// The keys of this node for secrets.
#[derive(Debug)]
struct SecretKeys {
    cipher: SecretCipher,
}

impl SecretKeys {
    /// Returns the next secrets to encrypt again. Leaves out those that this node cannot decrypt.
    fn outdated(&self, machine: &Machine) -> Vec<ReencryptedSecret> {
        let outdated = machine.secrets_after(None).filter(|(_, secret)| !self.cipher.is_current(secret));
        let mut bytes = 0;
        let fits = |secret: &ReencryptedSecret| {
            let had_space = bytes < BATCH_BYTES;
            bytes += secret
                .previous
                .iter()
                .chain([&secret.current])
                .map(|text| text.expose().len())
                .sum::<usize>();
            had_space
        };
        outdated
            .filter_map(|(name, secret)| self.reencrypt(name, secret))
            .take(BATCH)
            .take_while(fits)
            .collect()
    }

    fn reencrypt(&self, name: &Arc<str>, secret: &Secret) -> Option<ReencryptedSecret> {
        let encrypt = |text: &SecretText| {
            let text = self.cipher.decrypt(name, text).ok()?;
            Some(self.cipher.encrypt(name, &text))
        };
        let previous = match &secret.previous {
            Some((text, _)) => Some(encrypt(text)?),
            None => None,
        };
        let current = encrypt(&secret.current)?;
        Some(ReencryptedSecret { name: name.clone(), seen: secret.updated_index, current, previous })
    }
}

/// Encrypts secrets again while this node leads.
#[derive(Debug)]
pub(super) struct SecretReencryption<O> {
    leader_handle: O,
    clock: Clock,
    keys: SecretKeys,
    fitness: FitnessSource,
}

impl<O: LeaderHandle> SecretReencryption<O> {
    /// Creates the task for one term as leader.
    pub(super) const fn new(
        leader_handle: O,
        clock: Clock,
        cipher: SecretCipher,
        fitness: FitnessSource,
    ) -> Self {
        Self { leader_handle, clock, keys: SecretKeys { cipher }, fitness }
    }
}

impl<O: LeaderHandle> LeaderTask for SecretReencryption<O> {
    async fn step(&mut self) {
        let secrets = self.keys.outdated(&self.leader_handle.state());
        let is_shared = |key: &str| self.fitness.get().all_have_key(key);
        if !secrets.is_empty() && self.keys.cipher.key_id().is_some_and(is_shared) {
            let count = secrets.len();
            let body = Operation::ReencryptSecrets(ReencryptSecrets { secrets });
            let reply = self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await;
            if let Ok(Some(Reply::Changed(true))) = reply {
                tracing::info!(count, "secrets were encrypted with the first key of secrets.key_file");
                return;
            }
        }
        sleep(runtime::poll_interval(INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_core::machine::command::{Command, Precondition, PutSecret, RequestMeta};
    use campanile_core::primitives::id::{Epoch, LogIndex};
    use campanile_core::primitives::time::{Span, Timestamp};

    use super::*;
    use crate::config::EncryptionKey;

    const OLD: EncryptionKey = EncryptionKey([1; 32]);
    const NEW: EncryptionKey = EncryptionKey([2; 32]);

    fn keys(keys: &[EncryptionKey]) -> SecretKeys {
        SecretKeys { cipher: SecretCipher::new(keys) }
    }

    fn apply(machine: &mut Machine, body: Operation) {
        let index = LogIndex(machine.applied().0 + 1);
        machine.apply(index, &Command { at: Timestamp::from_millis(1_000), epoch: Epoch(0), body });
    }

    fn put(machine: &mut Machine, name: &str, text: &SecretText) {
        let request = RequestMeta { by: "ann".into(), origin: None, key: None };
        let (text, condition) = (text.clone(), Precondition::None);
        let keep_previous = Span::from_secs(3_600);
        let put = PutSecret { name: name.into(), text, keep_previous, condition, request };
        apply(machine, Operation::PutSecret(put));
    }

    #[test]
    fn plain_texts_and_older_keys_are_replaced_in_batches_and_unknown_keys_are_left() {
        let mut machine = Machine::default();
        let (first, second) = (SecretText::new("whsec_first"), SecretText::new("whsec_second"));
        for number in 0..BATCH {
            put(&mut machine, &format!("plain-{number}"), &first);
        }
        put(&mut machine, "rotated", &first);
        put(&mut machine, "rotated", &keys(&[OLD]).cipher.encrypt("rotated", &second));
        assert!(keys(&[]).outdated(&machine).is_empty());
        assert_eq!(
            keys(&[NEW]).outdated(&machine).len(),
            BATCH,
            "the node does not have the key of the last one"
        );

        let keys = keys(&[NEW, OLD]);
        for left in [BATCH, 1, 0] {
            let secrets = keys.outdated(&machine);
            assert_eq!(secrets.len(), left);
            apply(&mut machine, Operation::ReencryptSecrets(ReencryptSecrets { secrets }));
        }
        let rotated = machine.secret("rotated").unwrap();
        let texts: Vec<_> = rotated.signing(machine.clock()).map(|text| text.expose().to_owned()).collect();
        assert!(texts.iter().all(|text| text.starts_with("enc1:")), "{texts:?}");
        let read = rotated.signing(machine.clock()).map(|text| keys.cipher.decrypt("rotated", text).unwrap());
        assert_eq!(read.collect::<Vec<_>>(), [second, first]);
    }
}
