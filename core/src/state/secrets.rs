//! Named secrets, and the log entries and snapshots that can still contain the text of a removed one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MachineState;
use super::resources::behind;
use crate::model::secret::{Secret, SecretText};
use crate::primitives::id::LogIndex;

/// Tells in which log entries and snapshots a node may still store the text of a secret that is no longer in the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RemovedSecrets {
    /// The last log entry that contains the text of a secret.
    last_put: LogIndex,
    /// The last log entry that removed a text from the state, or whose text was rejected.
    last_removal: LogIndex,
}

impl RemovedSecrets {
    /// Returns the log index before which snapshots may contain a removed text.
    pub fn snapshots_before(&self) -> LogIndex {
        self.last_removal
    }

    /// Returns the last log entry that may contain a removed text.
    pub fn log_up_to(&self) -> LogIndex {
        self.last_removal.min(self.last_put)
    }
}

impl MachineState {
    pub fn secret(&self, name: &str) -> Option<&Arc<Secret>> {
        self.secrets.get(name)
    }

    /// Returns the secrets after `after`, or all, in the order of their names.
    pub fn secrets_after<'a>(
        &'a self,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<Secret>)> {
        self.secrets.range::<_, str>(behind(after))
    }

    /// Returns the number of schedules and lists of recipients that use a secret.
    pub fn secret_users(&self, name: &str) -> u32 {
        self.secret_users.get(name)
    }

    /// Returns where the texts of removed secrets may still be stored.
    pub fn removed_secrets(&self) -> RemovedSecrets {
        self.removed_secrets
    }

    pub(crate) fn insert_secret(&mut self, name: &Arc<str>, secret: Arc<Secret>) {
        self.due.enter_secret(name, &secret);
        self.secrets.insert(name.clone(), secret);
    }

    /// Replaces or removes a secret. Returns true if it existed.
    pub(crate) fn replace_secret(&mut self, name: &Arc<str>, by: Option<Secret>) -> bool {
        let before = self.secrets.remove(name);
        if let Some(before) = &before {
            self.due.leave_secret(name, before);
            let stays = |text: &SecretText| by.as_ref().is_some_and(|secret| secret.holds(text));
            if !before.texts().all(stays) {
                self.removed_secrets.last_removal = self.applied;
            }
        }
        if let Some(secret) = by {
            self.insert_secret(name, Arc::new(secret));
        }
        before.is_some()
    }

    /// Removes replaced texts that no longer sign.
    pub(crate) fn end_replaced_secrets(&mut self) {
        while let Some(name) = self.due.secret_that_ends_by(self.clock) {
            let secret = self.secret(&name).expect("the due index contains only existing secrets");
            let secret = Secret { previous: None, ..Secret::clone(secret) };
            self.replace_secret(&name, Some(secret));
        }
    }

    /// Records that the current log entry contains the text of a secret, accepted or not.
    pub(crate) fn note_secret_put(&mut self, name: &str, text: &SecretText) {
        self.removed_secrets.last_put = self.applied;
        if !self.secret(name).is_some_and(|secret| secret.holds(text)) {
            self.removed_secrets.last_removal = self.applied;
        }
    }
}
