//! Recognizes passwords in the variables, headers and URLs of imported schedules, and moves them into secrets.

use std::collections::BTreeMap;

use campanile_api::credential;
use campanile_api::target::Target;
use campanile_client::{ApiRequest, Client};
use serde_json::json;

use crate::commands::secret::print_warnings;
use crate::connection::response::read_as;
use crate::importers::ImportedSchedule;
use crate::terminal::error::CliError;
use crate::terminal::io::Io;

/// The longest name of a secret.
const MAX_NAME: usize = 200;

/// The values that look like secrets, by the name of their secret.
pub(super) struct Secrets(BTreeMap<String, String>);

impl Secrets {
    /// Finds the values that look like secrets. With `replace`, puts references in their place.
    ///
    /// Schedules with the same value share a secret, which is named after the first. So the import of another file never
    /// replaces it.
    pub(super) fn extract<'a>(
        schedules: impl Iterator<Item = &'a mut ImportedSchedule>,
        replace: bool,
        io: &mut Io<'_>,
    ) -> Self {
        let mut names: BTreeMap<(String, String, String), String> = BTreeMap::new();
        for found in schedules.filter(|_| replace) {
            let schedule = &found.draft.name;
            let command = found.draft.definition.target.command.as_ref();
            if command.is_some_and(|it| !credential::in_command_line(&it.run).is_empty()) {
                let note = io.paint("36", "note:");
                io.message(&format!(
                    "{note} the command of {schedule} may contain a password, which is stored without encryption"
                ));
                io.message("  hint: set it as a variable of the job instead, which is stored as a secret");
            }
            let mut secret_for = |key: &str, value: &str| {
                let name =
                    format!("{}.{}.{}", schedule.namespace(), schedule.name(), key.to_ascii_lowercase());
                let place = (schedule.namespace().to_owned(), key.to_owned(), value.to_owned());
                (!credential::in_variable(key, value).is_empty() && name.len() <= MAX_NAME)
                    .then(|| names.entry(place).or_insert(name).clone())
            };
            let (plain, refs) = match &mut found.draft.definition.target {
                Target { command: Some(command), .. } => (&mut command.env, &mut command.secret_env),
                Target { webhook: Some(webhook), .. } => {
                    if let Some(name) = secret_for("url", &webhook.url) {
                        (webhook.url, webhook.secret_url) = (String::new(), Some(name));
                    }
                    (&mut webhook.headers, &mut webhook.secret_headers)
                }
                _ => continue,
            };
            plain.retain(|key, value| {
                secret_for(key, value).map(|name| refs.insert(key.clone(), name)).is_none()
            });
        }
        Self(names.into_iter().map(|((.., value), name)| (name, value)).collect())
    }

    /// Creates or replaces the secrets.
    pub(super) async fn store(&self, client: &Client, io: &mut Io<'_>) -> Result<(), CliError> {
        for (name, value) in &self.0 {
            let put = ApiRequest::put(format!("/v1/secrets/{name}"), json!({ "secret": value }));
            let stored = client.send(&put).await?;
            io.message(&format!("stored the secret {name}"));
            print_warnings(io, &read_as(&stored.body)?);
        }
        Ok(())
    }

    /// Says which secrets the printed schedules need.
    pub(super) fn print_needed(&self, io: &mut Io<'_>) {
        for name in self.0.keys() {
            io.message(&format!(
                "needs the secret {name}: --apply stores it, or `campanile secret put {name} -f FILE`"
            ));
        }
    }
}
