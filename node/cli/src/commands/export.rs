//! Refuses an export that would lack credentials, because nobody would notice until it is needed.

use campanile_api::secret::REDACTED;
use serde_json::Value;

use crate::terminal::error::{CliError, ExitStatus};

/// Fails if the node has hidden a value in one of these items. `alternative` is a command that shows the rest.
pub(super) fn require_complete(items: &[Value], alternative: &str) -> Result<(), CliError> {
    if !items.iter().any(is_redacted) {
        return Ok(());
    }
    Err(CliError::Input {
        exit: ExitStatus::Auth,
        detail: "the export would lack credentials that this token may not see".into(),
        hint: format!("use a token with the scope write; `campanile {alternative}` shows the rest"),
    })
}

fn is_redacted(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains(REDACTED),
        Value::Array(items) => items.iter().any(is_redacted),
        Value::Object(fields) => fields.values().any(is_redacted),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}
