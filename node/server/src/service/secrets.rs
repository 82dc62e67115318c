//! Creates, lists and deletes secrets. No response contains the text of a secret.

use std::sync::Arc;

use campanile_api::mask;
use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::secret::Secret;
use campanile_api::sign::SigningKey;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{DeleteSecret, Operation, Precondition, PutSecret};
use campanile_core::model::definition::{Definition, Target};
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Span;

use super::Service;
use super::named_resource::{WrittenResource, referencing_schedules};
use super::write::{Caller, WriteError};
use crate::cluster::peer::node_report;
use crate::fitness::Fitness;
use crate::history::NamespaceFilter;

impl Service {
    /// Returns a page of secrets, without their texts.
    pub fn secrets(
        &self,
        machine: &Machine,
        visible: &NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Secret>, Problem> {
        let after = decode_name_token(page_token)?;
        let remaining =
            machine.secrets_after(after.as_deref()).filter(|(name, _)| visible.owns(machine, name));
        let secrets = remaining.filter_map(|(name, _)| self.secret(machine, name)).map(|(secret, _)| secret);
        Ok(Page::by_name(limit, secrets, |secret| &secret.name))
    }

    /// Returns a secret without its text, and its entity tag.
    pub fn secret(&self, machine: &Machine, name: &str) -> Option<(Secret, LogIndex)> {
        let known = machine.secret(name)?;
        let now = self.now().max(machine.clock());
        Some((Secret::of(name, known, machine.secret_users(name), now), known.updated_index))
    }

    /// Encrypts the value of a secret for the log. An unchanged value keeps its stored form, even if that uses an older
    /// key or none, because a new ciphertext would look like a new value.
    fn stored_text(&self, name: &str, text: &SecretText) -> SecretText {
        let machine = self.cluster_handle().state();
        let current = machine.secret(name).map(|secret| &secret.current);
        match current.filter(|stored| self.secret_cipher.decrypt(name, stored).as_ref() == Ok(text)) {
            Some(stored) => stored.clone(),
            None => self.secret_cipher.encrypt(name, text),
        }
    }

    /// Returns warnings about secrets that no node can read, or that are not encrypted with the first key.
    pub(super) fn secret_warnings(&self, machine: &Machine, fitness: &Fitness) -> Vec<String> {
        let unreadable = super::cluster::problems::secrets_without_key(fitness).map(|it| it.detail);
        let outdated =
            machine.secrets_after(None).filter(|(_, secret)| !self.secret_cipher.is_current(secret)).count();
        let outdated = (outdated > 0).then(|| {
            format!(
                "{outdated} secrets are not encrypted with the first key of secrets.key_file yet: keep the older keys \
                 until this warning ends; the leader waits until all nodes run and have the first key"
            )
        });
        unreadable.into_iter().chain(outdated).collect()
    }

    /// Fails if other nodes could not read what this one encrypts.
    async fn check_key(&self) -> Result<(), Problem> {
        let refusal = || self.cluster.fitness().refuses_to_encrypt(self.secret_cipher.key_id());
        if refusal().is_some() || self.cluster.fitness().has_unknown_voter() {
            node_report::collect(&*self.cluster).await;
        }
        refusal().map_or(Ok(()), |why| Err(Problem::new(Code::NotReady, why)))
    }

    /// Rejects a text that cannot sign, while a schedule expects that it does.
    async fn check_text(self: &Arc<Self>, name: &str, text: &SecretText) -> Result<(), Problem> {
        let machine = self.cluster_handle().state();
        if SigningKey::parse(text.expose()).is_ok() {
            return Ok(());
        }
        let invalid = |detail: String, hint: &str| {
            let error = FieldError { pointer: "/secret".into(), detail, hint: hint.into(), column: None };
            Err(Problem::validation(Code::InvalidSchedule, vec![error]))
        };
        if !self.secret_cipher.can_store(text) {
            return invalid(
                "looks like an encrypted text".into(),
                "set secrets.key_file on the nodes, or use another text",
            );
        }
        let own = name.to_owned();
        let signs = move |definition: &Definition| {
            definition.targets().filter_map(Target::secret).any(|name| **name == *own)
        };
        let is_used = machine.secret_users(name) > 0;
        if is_used
            && self
                .run_blocking_for_write(move |_| Ok(referencing_schedules(&machine, signs).next().is_some()))
                .await?
        {
            let detail = format!("the secret {name} signs webhook requests, so it must begin with whsec_");
            return invalid(detail, "make one with: echo \"whsec_$(openssl rand -base64 32)\"");
        }
        Ok(())
    }

    /// Creates or replaces a secret.
    ///
    /// Fails with `not_ready` if the nodes have different keys.
    pub async fn put_secret(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        condition: Precondition,
        (text, keep_previous): (SecretText, Span),
    ) -> Result<WrittenResource<Secret>, WriteError> {
        let is_plain = self.secret_cipher.needs_key && self.secret_cipher.key_id().is_none();
        // An existing secret is in plain text already, and whoever uses it must still be able to rotate it.
        if is_plain && self.cluster.state().secret(name).is_none() {
            let detail = "without a key, the data directories and backups would have this secret in plain text: make one with \
                          `head -c 32 /dev/urandom | base64`, set secrets.key_file to it on all nodes, and restart them";
            return Err(Problem::new(Code::Conflict, detail).into());
        }
        self.check_text(name, &text).await?;
        self.check_key().await?;
        let warning = mask::too_short(text.expose()).map(|why| format!("the secret {name} {why}"));
        let text = self.stored_text(name, &text);
        let command =
            PutSecret { name: name.into(), text, keep_previous, condition, request: caller.request() };
        let show = |machine: &Machine| {
            let (secret, index) = self.secret(machine, name)?;
            Some((Secret { warnings: Vec::from_iter(warning.clone()), ..secret }, index))
        };
        self.write_named(caller, ("secret", name), Operation::PutSecret(command), show).await
    }

    /// Deletes a secret that no schedule uses.
    ///
    /// Otherwise it fails with `in_use`, which names the first schedules that use it.
    pub async fn delete_secret(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        condition: Precondition,
        visible: NamespaceFilter,
    ) -> Result<(), WriteError> {
        self.refuse_if_ping_key(name).await?;
        let command = DeleteSecret { name: name.into(), condition, request: caller.request() };
        let secret_name = name.to_owned();
        let names = move |definition: &Definition| definition.secrets().any(|name| **name == *secret_name);
        self.delete_named(caller, ("secret", name), Operation::DeleteSecret(command), visible, names).await
    }
}

pub fn no_such_secret(name: &str) -> Problem {
    Problem::not_found(format!("there is no secret {name}"))
}
