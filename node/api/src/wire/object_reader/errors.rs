//! The validation errors of one request body.

use std::cell::{Cell, RefCell};

use serde_json::Value;

use crate::wire::problem::{Code, FieldError, Problem};

/// Collects validation errors. All readers of the same body share one collection.
///
/// It keeps at most [`ValidationErrors::MAX`] errors, since a body of 1 MiB can have very many.
#[derive(Debug, Default)]
pub struct ValidationErrors {
    found: RefCell<Vec<FieldError>>,
    pub(super) unknown_field: Cell<bool>,
}

impl ValidationErrors {
    /// The maximum number of errors in one response.
    pub const MAX: usize = 50;

    /// Adds an error at `pointer`.
    pub fn add(&self, pointer: impl Into<String>, detail: impl Into<String>, hint: impl Into<String>) {
        self.push(FieldError {
            pointer: pointer.into(),
            detail: detail.into(),
            hint: hint.into(),
            column: None,
        });
    }

    /// Adds an error, unless the limit is reached.
    pub fn push(&self, error: FieldError) {
        if !self.is_full() {
            self.found.borrow_mut().push(error);
        }
    }

    /// Adds the error that a value has the wrong type.
    pub(super) fn add_wrong_type(&self, pointer: String, wanted: &str, got: &Value) {
        let (got, hint) = match got {
            Value::Null => ("null", ""),
            Value::Bool(_) if wanted == "a text" => ("true or false", "put it in quotes"),
            Value::Bool(_) => ("true or false", ""),
            Value::Number(_) if wanted == "a text" => ("a number", "put it in quotes"),
            Value::Number(_) => ("a number", ""),
            Value::String(_) if wanted.contains("number") => ("a text", "remove the quotes"),
            Value::String(_) => ("a text", ""),
            Value::Array(_) => ("a list", ""),
            Value::Object(_) => ("an object", ""),
        };
        let hint = if hint.is_empty() { format!("write {wanted}") } else { hint.to_owned() };
        self.add(pointer, format!("expected {wanted}, got {got}"), hint);
    }

    /// Returns true if the limit is reached. Check it before you format an expensive message: a body of 1 MiB can have
    /// 100,000 wrong fields.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.found.borrow().len() >= Self::MAX
    }

    /// Adds the errors of a part that was read separately. `pointer` is the position of the part.
    pub fn merge_nested(&self, pointer: &str, problem: Problem) {
        if problem.code == Code::UnknownField {
            self.unknown_field.set(true);
        }
        if problem.errors.is_empty() {
            self.add(pointer, problem.detail, "see the API reference");
            return;
        }
        for error in problem.errors {
            self.push(FieldError { pointer: format!("{pointer}{}", error.pointer), ..error });
        }
    }

    /// Returns true if there are no errors.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.found.borrow().is_empty()
    }

    /// Returns `value` if there are no errors.
    ///
    /// # Errors
    /// `unknown_field` if the body has an unknown field, else `invalid_schedule`. Both contain all errors.
    pub fn finish<T>(self, value: Option<T>) -> Result<T, Problem> {
        match value {
            Some(value) if self.is_empty() => Ok(value),
            _ if self.unknown_field.get() => {
                Err(Problem::validation(Code::UnknownField, self.found.into_inner()))
            }
            _ => Err(Problem::validation(Code::InvalidSchedule, self.found.into_inner())),
        }
    }
}
