//! Encrypts the texts of secrets, so that the log, the snapshots and the backups never contain them in plain text.
//!
//! ```text
//! enc1:<id of the key: 8 hex digits>:<base64 of nonce (12 bytes), ciphertext and tag (16 bytes)>
//! ```
//! The cipher is AES-256-GCM, with the name of the secret as additional data. The nonce is a MAC of name and text. The
//! same text therefore always has the same stored form, so that writing it again changes nothing. Other texts have
//! other nonces.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use campanile_core::machine::Machine;
use campanile_core::model::definition::SecretRefs;
use campanile_core::model::secret::{Secret, SecretText};
use campanile_core::primitives::time::Timestamp;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

use crate::config::EncryptionKey;

/// Marks an encrypted text. No plain text is stored that begins with it.
const PREFIX: &str = "enc1:";

/// Encrypts and decrypts secrets with the keys of `secrets.key_file`. Without keys, it leaves plain texts as they are.
/// Clones share the keys.
#[derive(Clone, Default)]
pub struct SecretCipher {
    keys: Arc<[CipherKey]>,
    /// Whether new secrets are refused without a key, because the log and the backups would have them in plain text.
    pub(crate) needs_key: bool,
}

/// The keys that are derived from one key of the file.
struct CipherKey {
    id: String,
    encryption: LessSafeKey,
    nonces: hmac::Key,
}

impl SecretCipher {
    /// Creates a cipher. The first key encrypts, and all decrypt.
    pub fn new(keys: &[EncryptionKey]) -> Self {
        Self { keys: keys.iter().map(CipherKey::new).collect(), needs_key: false }
    }

    /// Returns the stored form of a text.
    pub fn encrypt(&self, name: &str, text: &SecretText) -> SecretText {
        self.keys.first().map_or_else(|| text.clone(), |key| key.encrypt(name, text.expose()))
    }

    /// Returns the text of a stored form. A plain text stays as it is.
    ///
    /// Fails if this node does not have the key. The error says what to do.
    pub fn decrypt(&self, name: &str, stored: &SecretText) -> Result<SecretText, String> {
        let Some((id, body)) = split(stored) else { return Ok(stored.clone()) };
        let key = self.keys.iter().find(|key| key.id == id).ok_or_else(|| {
            format!(
                "the secret {name} is encrypted with the key {id}, which this node does not have: add it to \
                 secrets.key_file, and restart the node"
            )
        })?;
        key.decrypt(name, body)
            .ok_or_else(|| format!("the stored text of the secret {name} is damaged: set the secret again"))
    }

    /// Returns false if the stored form of a text would be mistaken for an encrypted one.
    pub(crate) fn can_store(&self, text: &SecretText) -> bool {
        !self.keys.is_empty() || !text.expose().starts_with(PREFIX)
    }

    /// Returns the current text of a secret, or why this node cannot.
    pub(crate) fn value(&self, machine: &Machine, name: &str) -> Result<SecretText, String> {
        let secret = machine.secret(name).ok_or_else(|| format!("there is no secret {name}"))?;
        self.decrypt(name, &secret.current)
    }

    /// Returns the texts of a secret that are valid at `now`, as far as this node can read them.
    pub(crate) fn values(&self, machine: &Machine, name: &str, now: Timestamp) -> Vec<SecretText> {
        let stored = machine.secret(name).into_iter().flat_map(|secret| secret.signing(now));
        stored.filter_map(|text| self.decrypt(name, text).ok()).collect()
    }

    /// Returns variables or headers with the current texts of their secrets.
    pub(crate) fn resolve<'a>(
        &self,
        machine: &Machine,
        refs: &'a SecretRefs,
    ) -> Result<Vec<(&'a str, SecretText)>, String> {
        refs.iter().map(|(name, secret)| Ok((&**name, self.value(machine, secret)?))).collect()
    }

    /// Returns true if all texts of a secret are encrypted with the first key, or if there are no keys.
    pub(crate) fn is_current(&self, secret: &Secret) -> bool {
        let Some(first) = self.key_id() else { return true };
        texts(secret).all(|text| split(text).is_some_and(|(id, _)| id == first))
    }

    /// Returns the id of the key that encrypts.
    pub(crate) fn key_id(&self) -> Option<&str> {
        self.keys.first().map(|key| &*key.id)
    }

    /// Returns the ids of all keys.
    pub(crate) fn key_ids(&self) -> impl Iterator<Item = &str> {
        self.keys.iter().map(|key| &*key.id)
    }
}

impl fmt::Debug for SecretCipher {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "SecretCipher({} keys)", self.keys.len())
    }
}

/// Returns the number of secrets whose current text each key has encrypted, by the id of the key.
pub(crate) fn keys_in_use(machine: &Machine) -> BTreeMap<String, usize> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (id, _) in machine.secrets_after(None).filter_map(|(_, secret)| split(&secret.current)) {
        *counts.entry(id).or_default() += 1;
    }
    counts.into_iter().map(|(id, count)| (id.to_owned(), count)).collect()
}

/// Returns the first 64 bits of the HMAC of a message, with a secret as its key.
pub(crate) fn short_tag(key: &SecretText, message: &[u8]) -> u64 {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.expose().as_bytes()), message);
    tag.as_ref().iter().take(8).fold(0, |short, byte| short << 8 | u64::from(*byte))
}

impl CipherKey {
    fn new(key: &EncryptionKey) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key.0);
        let derive = |purpose: &str| hmac::sign(&key, format!("campanile secrets: {purpose}").as_bytes());
        let id = derive("id").as_ref().iter().take(4).map(|byte| format!("{byte:02x}")).collect();
        let encryption = UnboundKey::new(&AES_256_GCM, derive("encryption").as_ref())
            .expect("a SHA-256 hash is as long as a key of AES-256");
        let nonces = hmac::Key::new(hmac::HMAC_SHA256, derive("nonces").as_ref());
        Self { id, encryption: LessSafeKey::new(encryption), nonces }
    }

    fn encrypt(&self, name: &str, text: &str) -> SecretText {
        let mut mac = hmac::Context::with_key(&self.nonces);
        // The length makes the boundary unambiguous.
        mac.update(&(name.len() as u64).to_be_bytes());
        mac.update(name.as_bytes());
        mac.update(text.as_bytes());
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&mac.sign().as_ref()[..NONCE_LEN]);
        let mut sealed = text.as_bytes().to_vec();
        self.encryption
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(name), &mut sealed)
            .expect("a secret is shorter than the maximum of AES-GCM");
        SecretText::new(&format!(
            "{PREFIX}{}:{}",
            self.id,
            STANDARD.encode([&nonce[..], &sealed[..]].concat())
        ))
    }

    fn decrypt(&self, name: &str, body: &str) -> Option<SecretText> {
        let bytes = STANDARD.decode(body).ok()?;
        let (nonce, sealed) = bytes.split_at_checked(NONCE_LEN)?;
        let (nonce, mut sealed) = (Nonce::try_assume_unique_for_key(nonce).ok()?, sealed.to_vec());
        let text = self.encryption.open_in_place(nonce, Aad::from(name), &mut sealed).ok()?;
        Some(SecretText::new(std::str::from_utf8(text).ok()?))
    }
}

/// Returns the id of the key and the encrypted bytes. `None` for a plain text.
fn split(stored: &SecretText) -> Option<(&str, &str)> {
    let rest = stored.expose().strip_prefix(PREFIX)?;
    Some(rest.split_once(':').unwrap_or((rest, "")))
}

fn texts(secret: &Secret) -> impl Iterator<Item = &SecretText> {
    std::iter::once(&secret.current).chain(secret.previous.as_ref().map(|(text, _)| text))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const OLD: EncryptionKey = EncryptionKey([1; 32]);
    const NEW: EncryptionKey = EncryptionKey([2; 32]);

    fn cipher(keys: &[EncryptionKey]) -> SecretCipher {
        SecretCipher::new(keys)
    }

    #[test]
    fn an_encrypted_text_is_stable_and_readable_with_any_of_the_keys() {
        let text = SecretText::new("whsec_c29tZSB0ZXh0");
        let stored = cipher(&[OLD]).encrypt("hook", &text);
        assert!(stored.expose().starts_with(PREFIX) && !stored.expose().contains("c29tZSB0ZXh0"));
        assert_eq!(stored, cipher(&[OLD]).encrypt("hook", &text), "an unchanged text stays the same");
        assert_ne!(stored, cipher(&[OLD]).encrypt("other", &text));
        assert_eq!(cipher(&[NEW, OLD]).decrypt("hook", &stored), Ok(text.clone()));
        assert_ne!(cipher(&[NEW, OLD]).encrypt("hook", &text), stored, "the first key encrypts");
        assert_eq!(SecretCipher::default().encrypt("hook", &text), text);
        assert_eq!(cipher(&[OLD]).decrypt("hook", &text), Ok(text), "it was stored before there was a key");
    }

    #[test]
    fn a_missing_key_and_a_damaged_text_are_reported_without_the_text() {
        let stored = cipher(&[OLD]).encrypt("hook", &SecretText::new("whsec_c29tZSB0ZXh0"));
        let missing = cipher(&[NEW]).decrypt("hook", &stored).unwrap_err();
        assert!(missing.contains("secrets.key_file") && missing.contains(cipher(&[OLD]).key_id().unwrap()));
        let of_other_name = cipher(&[OLD]).decrypt("other", &stored).unwrap_err();
        assert!(of_other_name.contains("damaged"), "{of_other_name}");
        for cut in [PREFIX.len(), PREFIX.len() + 8, PREFIX.len() + 12, stored.expose().len() - 4] {
            assert!(
                cipher(&[OLD]).decrypt("hook", &SecretText::new(&stored.expose()[..cut])).is_err(),
                "{cut}"
            );
        }
    }
}
