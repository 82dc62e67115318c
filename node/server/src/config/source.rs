//! Collects the value of every key and where it was set. Later sources override earlier ones: `defaults.toml`, the
//! file, the environment, the flags.
//!
//! Each setting is checked alone, on a table that is valid without it. So one pass finds every wrong type and unknown
//! key, and each error names its file and line, its variable or its flag.

use std::collections::BTreeMap;
use std::path::Path;

use campanile_api::suggest::did_you_mean;
use campanile_api::text_file;
use serde::Deserialize;
use toml::de::{DeTable, DeValue, ValueDeserializer};
use toml::{Spanned, Table, Value};

use super::{Config, ServeArgs};
use crate::egress::EgressRules;

/// Every key with its default and a description.
const DEFAULTS: &str = include_str!("defaults.toml");
/// The data directory of `--dev`.
const DEV_DIR: &str = "campanile-data";

pub(super) struct Settings {
    /// The value of every key. It can be read as a [`Config`] at any time.
    table: Table,
    /// Where each key was set: `node.toml:3`, a variable, or a flag. Keys with their default are missing.
    origins: BTreeMap<String, String>,
    pub(super) errors: Vec<String>,
    /// True if the file is missing, or is not TOML.
    pub(super) lacks_file: bool,
}

impl Settings {
    pub(super) fn merge(environment: Vec<(String, String)>, args: &ServeArgs) -> Self {
        let table = DEFAULTS.parse().expect("defaults.toml is valid");
        let mut settings = Self { table, origins: BTreeMap::new(), errors: Vec::new(), lacks_file: false };
        if args.dev {
            settings.set_dev_defaults();
        }
        if let Some(path) = &args.config {
            let added = settings.add_file(path);
            settings.lacks_file = added.is_err();
            settings.errors.extend(added.err());
        }
        for (variable, text) in environment {
            let key = variable.trim_start_matches("CAMPANILE_").replace("__", ".").to_ascii_lowercase();
            settings.set(&key, text.into(), variable);
        }
        let data_dir = args.data_dir.as_ref().map(|dir| dir.display().to_string());
        for (key, flag, text) in [
            ("data_dir", "--data-dir", data_dir),
            ("api.listen", "--listen", args.listen.clone()),
            ("peer.listen", "--peer-listen", args.peer_listen.clone()),
            ("log.level", "--log", args.log.clone()),
            ("log.format", "--log-format", args.log_format.clone()),
        ] {
            if let Some(text) = text {
                settings.set(key, text.into(), flag.to_owned());
            }
        }
        // Routine lines would push the greeting of `--dev` off the screen. A JSON log has no greeting.
        let has_greeting = args.dev && settings.table["log"]["format"].as_str() == Some("text");
        if has_greeting && !settings.is_set("log.level") {
            *find(&mut settings.table, "log.level").expect("a key of the configuration") = "warn".into();
        }
        settings
    }

    pub(super) fn config(&self) -> Config {
        self.table.clone().try_into().expect("each setting was checked")
    }

    pub(super) fn is_set(&self, key: &str) -> bool {
        self.origins.contains_key(key)
    }

    /// Adds an error about the value of a key, with the location where it was set.
    pub(super) fn error(&mut self, key: &str, why: &str) {
        let origin = self.origins.get(key).map(|origin| format!("{origin}: ")).unwrap_or_default();
        self.errors.push(format!("{origin}{key} {why}"));
    }

    /// Sets the defaults of `--dev`. The node has no peer port, so several can run on one machine. Webhooks may call
    /// services on the same machine.
    fn set_dev_defaults(&mut self) {
        let allow =
            EgressRules::allow_private().allow.iter().map(|entry| Value::from(entry.to_string())).collect();
        for (key, value) in
            [("data_dir", DEV_DIR.into()), ("peer.listen", "".into()), ("egress.allow", Value::Array(allow))]
        {
            *find(&mut self.table, key).expect("a key of the configuration") = value;
        }
    }

    fn add_file(&mut self, path: &Path) -> Result<(), String> {
        let name = path.display();
        let text = text_file::read_lossy(path).map_err(|error| {
            format!("{name}: cannot read the file ({error}); give the path of a TOML file")
        })?;
        let line = |offset| 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        let document = DeTable::parse(&text).map_err(|error| {
            let line = line(error.span().map_or(0, |span| span.start));
            format!("{name}:{line}: invalid TOML: {}", error.message().replace('\n', "; "))
        });
        let document = document?.into_inner();
        text.check(&format!("{document:?}")).map_err(|error| format!("{name}: {error}"))?;
        let origin = |offset| format!("{name}:{}", line(offset));
        // An integer beyond 64 bits stays a text, which no numeric key accepts.
        let untyped = |value: &Spanned<DeValue<'_>>| {
            let parsed = Value::deserialize(ValueDeserializer::from(value.clone()));
            parsed.unwrap_or_else(|_| text[value.span()].into())
        };
        for (key, value) in document {
            match value.get_ref() {
                DeValue::Table(section) if self.table.get(&**key.get_ref()).is_some_and(Value::is_table) => {
                    for (name, value) in section {
                        let key = format!("{}.{}", key.get_ref(), name.get_ref());
                        self.set(&key, untyped(value), origin(name.span().start));
                    }
                }
                _ => self.set(key.get_ref(), untyped(&value), origin(key.span().start)),
            }
        }
        Ok(())
    }

    fn set(&mut self, key: &str, value: Value, origin: String) {
        let mut table = self.table.clone();
        let Some(current) = find(&mut table, key) else {
            let hint = self.hint(key);
            return self.errors.push(format!("{origin}: unknown key {key}; {hint}"));
        };
        self.origins.insert(key.to_owned(), origin);
        let value = typed(value, current);
        let is_empty = value.as_str() == Some("") || value.as_array().is_some_and(Vec::is_empty);
        if is_empty && !key.starts_with("egress.") {
            // An empty variable in a shell must not disable a token.
            return self.error(key, "is empty; write a value, or leave the key out");
        }
        let previous = std::mem::replace(current, value);
        match Config::deserialize(table.clone()) {
            Ok(_) => self.table = table,
            // The errors of these tables name the key.
            Err(error) if matches!(key, "notify" | "oidc.roles") => {
                self.error(key, &error.message().replace('\n', "; "))
            }
            Err(error) => self.error(key, &explain(error.message(), &previous)),
        }
    }

    /// Returns a hint for an unknown key: the most similar name, or the right section.
    fn hint(&self, key: &str) -> String {
        let (section, name) = key.rsplit_once('.').unwrap_or(("", key));
        let names = |table: &Table| did_you_mean(name, &table.keys().map(String::as_str).collect::<Vec<_>>());
        // The right name in the wrong section is as common as a typing error.
        let elsewhere = self.table.iter().find(|(_, keys)| keys.get(name).is_some());
        match (elsewhere, self.table.get(section)) {
            (Some((section, _)), _) => format!("did you mean \"{name}\" in [{section}]?"),
            (None, Some(_)) if self.table.contains_key(name) => {
                format!("did you mean \"{name}\" above the first section?")
            }
            (None, Some(Value::Table(keys))) => names(keys),
            _ => names(&self.table),
        }
    }
}

/// Returns the environment variables that set keys: `CAMPANILE_SECTION__KEY`, `CAMPANILE_DATA_DIR` and
/// `CAMPANILE_INSECURE`. Others with this prefix belong to the command line and to workers.
pub(super) fn environment() -> Vec<(String, String)> {
    let sets_key = |name: &str| {
        name.starts_with("CAMPANILE_") && name.contains("__")
            || matches!(name, "CAMPANILE_DATA_DIR" | "CAMPANILE_INSECURE")
    };
    std::env::vars().filter(|(name, _)| sets_key(name)).collect()
}

/// Returns the value of a key, given as `section.name`. A key without a dot is above the first section.
fn find<'a>(table: &'a mut Table, key: &str) -> Option<&'a mut Value> {
    match key.split_once('.') {
        Some((section, name)) => table.get_mut(section)?.get_mut(name),
        None => table.get_mut(key).filter(|value| !value.is_table()),
    }
}

/// Converts a text to the type of the key, since variables and flags are texts. Commas separate the items of a list.
fn typed(value: Value, current: &Value) -> Value {
    match (current, value.as_str()) {
        (Value::Array(_), Some(text)) if text.trim().is_empty() => Value::Array(Vec::new()),
        (Value::Array(_), Some(text)) => text.split(',').map(str::trim).collect::<Vec<_>>().into(),
        (Value::Integer(_), Some(text)) => text.parse().map_or(value, Value::Integer),
        (Value::Boolean(_), Some(text)) => text.parse().map_or(value, Value::Boolean),
        _ => value,
    }
}

/// Returns an error text that says which type the value must have. Other errors already say it.
fn explain(message: &str, previous: &Value) -> String {
    match previous {
        _ if !message.starts_with("invalid") => message.replacen("unknown variant", "cannot be", 1),
        Value::Integer(_) => "must be a whole number, 0 or more".to_owned(),
        Value::Boolean(_) => "must be true or false".to_owned(),
        Value::Array(_) => "must be a list of strings in quotes".to_owned(),
        _ => "must be a string in quotes".to_owned(),
    }
}
