//! Moves the passwords of imported schedules into secrets (`--secrets`).

use std::collections::BTreeMap;

use serde_json::json;

use crate::Io;
use crate::error::CliError;
use crate::importers::ImportedSchedule;
use campanile_api::target::Target;
use campanile_client::{ApiRequest, Client};

/// Parts of the names of variables and headers that usually have secret values.
const WORDS: [&str; 8] =
    ["PASS", "_PWD", "SECRET", "TOKEN", "API_KEY", "PRIVATE_KEY", "CREDENTIAL", "AUTHORIZATION"];
/// Ends of names whose value only says where a secret is.
const PLACES: [&str; 4] = ["FILE", "_PATH", "_DIR", "ASKPASS"];
/// The longest name of a secret.
const MAX_NAME: usize = 200;

/// The values that look like secrets, by the name of their secret.
pub(super) struct Secrets(BTreeMap<String, String>);

impl Secrets {
    /// Finds the values. If `moves`, replaces them by references; else says how to do so.
    ///
    /// Schedules with the same value share a secret, which is named after the first. So the import of another file never
    /// replaces it.
    pub(super) fn extract<'a>(
        schedules: impl Iterator<Item = &'a mut ImportedSchedule>,
        moves: bool,
        io: &mut Io<'_>,
    ) -> Self {
        let mut names: BTreeMap<(String, String, String), String> = BTreeMap::new();
        for found in schedules {
            let schedule = &found.draft.name;
            let (plain, refs) = match &mut found.draft.definition.target {
                Target { command: Some(command), .. } => (&mut command.env, &mut command.secret_env),
                Target { webhook: Some(webhook), .. } => (&mut webhook.headers, &mut webhook.secret_headers),
                _ => continue,
            };
            plain.retain(|key, value| {
                let name =
                    format!("{}.{}.{}", schedule.namespace(), schedule.name(), key.to_ascii_lowercase());
                if !is_secret(key, value) || name.len() > MAX_NAME {
                    return true;
                }
                let name = names
                    .entry((schedule.namespace().to_owned(), key.clone(), value.clone()))
                    .or_insert(name);
                refs.extend(moves.then(|| (key.clone(), name.clone())));
                !moves
            });
        }
        let mut keys: Vec<&str> = names.keys().map(|(_, key, _)| key.as_str()).collect();
        keys.sort_unstable();
        keys.dedup();
        if !moves && !keys.is_empty() {
            let note = io.paint("36", "note:");
            io.message(&format!(
                "{note} {} can be secret, and everyone who can read a schedule sees it",
                keys.join(", ")
            ));
            io.message("  hint: add --secrets to store such values as secrets");
        }
        Self(names.into_iter().filter(|_| moves).map(|((.., value), name)| (name, value)).collect())
    }

    /// Creates or replaces the secrets.
    pub(super) async fn store(&self, client: &Client, io: &mut Io<'_>) -> Result<(), CliError> {
        for (name, value) in &self.0 {
            client.send(&ApiRequest::put(format!("/v1/secrets/{name}"), json!({ "secret": value }))).await?;
            io.message(&format!("stored the secret {name}"));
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

/// Returns true if the name says so, or if the value is a URL with a password.
fn is_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase().replace('-', "_");
    let by_name =
        WORDS.iter().any(|word| name.contains(word)) && !PLACES.iter().any(|end| name.ends_with(end));
    let user =
        value.split_once("://").and_then(|(_, rest)| Some(rest.split('/').next()?.rsplit_once('@')?.0));
    !value.trim().is_empty() && (by_name || user.is_some_and(|user| user.contains(':')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_found_by_their_name_or_in_a_url() {
        for (name, value) in
            [("PGPASSWORD", "x"), ("MYSQL_PWD", "x"), ("x-api-key", "x"), ("DB", "postgres://u:p@h/d")]
        {
            assert!(is_secret(name, value), "{name}");
        }
        for (name, value) in
            [("PGPASSFILE", "/p"), ("PWD", "/p"), ("TOKEN", ""), ("DB", "postgres://u@h:5432/d")]
        {
            assert!(!is_secret(name, value), "{name}");
        }
    }
}
