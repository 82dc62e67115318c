//! Tests the errors for wrong bodies.

#![allow(clippy::unwrap_used)]

use campanile_core::primitives::time::Span;
use serde_json::json;

use super::*;
use crate::wire::problem::Code;

/// Reads a body with a function.
fn read_object<T>(body: &Value, read: impl FnOnce(&mut ObjectReader<'_>) -> Option<T>) -> Result<T, Problem> {
    let (body, errors) = (JsonBody::from_value(body.clone()), ValidationErrors::default());
    let read = Json::new(&body, "/outer", &errors).object(read);
    errors.finish(read)
}

#[derive(Debug, PartialEq)]
struct Order {
    name: String,
    count: u32,
    wait: Option<Span>,
    is_dry: bool,
}
from_json!(Order { name: "such as \"a\"", count in (1..=9) = 3, wait, is_dry } => |order, fields| {
    if order.is_dry && order.count == 9 {
        fields.add_error("count", "is too much", "less");
    }
});

#[test]
fn a_struct_is_read_by_its_fields() {
    let order = |body: Value| read::<Order>(&JsonBody::from_value(body));
    let usual = Order { name: "a".into(), count: 3, wait: None, is_dry: false };
    assert_eq!(order(json!({"name": "a", "count": null})), Ok(usual));
    let given = Order { name: "a".into(), count: 9, wait: Some(Span::from_secs(1)), is_dry: false };
    assert_eq!(order(json!({"name": "a", "count": 9, "wait": "1s"})), Ok(given));
    let errors = |body| order(body).unwrap_err().errors.into_iter().map(|error| (error.pointer, error.hint));
    let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        pairs.iter().map(|(pointer, hint)| ((*pointer).to_owned(), (*hint).to_owned())).collect()
    };
    assert_eq!(
        errors(json!({"count": 0, "is_dry": 1, "wiat": "1s"})).collect::<Vec<_>>(),
        pairs(&[
            ("/name", "such as \"a\""),
            ("/count", "between 1 and 9"),
            ("/is_dry", "write true or false"),
            ("/wiat", "did you mean \"wait\"?"),
        ])
    );
    assert_eq!(
        errors(json!({"name": "a", "count": 9, "is_dry": true})).collect::<Vec<_>>(),
        pairs(&[("/count", "less")])
    );
}

#[test]
fn all_errors_are_reported_at_once_with_their_pointers() {
    let body = json!({
        "a": 5, "b/c": 1, "n": -1, "big": 5_000_000_000_u64, "w": "skp", "s": "1x", "labels": {"k": 3}, "l": ["1s", 2, "x"],
    });
    let problem = read_object(&body, |fields| {
        fields.text("a");
        fields.read::<u64>("n");
        fields.read::<u32>("big");
        fields.enum_value("w", &[("allow", 1), ("skip", 2)]);
        fields.read::<Span>("s");
        fields.string_map("labels");
        fields.read::<Vec<Span>>("l");
        Some(())
    });
    let problem = problem.unwrap_err();
    assert_eq!(problem.code, Code::UnknownField);
    let errors: Vec<(&str, &str)> =
        problem.errors.iter().map(|error| (error.pointer.as_str(), error.detail.as_str())).collect();
    assert_eq!(
        errors,
        [
            ("/outer/a", "expected a text, got a number"),
            ("/outer/n", "expected a whole number, not negative, got a number"),
            ("/outer/big", "5000000000 is too large"),
            ("/outer/w", "\"skp\" is not a valid value"),
            ("/outer/s", "\"1x\" is not a duration"),
            ("/outer/labels/k", "expected a text, got a number"),
            ("/outer/l/1", "2 has no unit"),
            ("/outer/l/2", "\"x\" is not a duration"),
            ("/outer/b~1c", "unknown field \"b/c\""),
        ]
    );
}

#[test]
fn at_most_fifty_errors_are_reported() {
    let body = Value::Object((0..1000).map(|n| (format!("x{n}"), Value::Null)).collect());
    assert_eq!(read_object(&body, |_| Some(())).unwrap_err().errors.len(), ValidationErrors::MAX);
}

#[test]
fn many_unknown_fields_are_rejected_quickly() {
    let body = Value::Object((0..75_000).map(|n| (format!("k{n}"), Value::Null)).collect());
    let started = campanile_testkit::stopwatch::Stopwatch::start();
    let problem = read_object(&body, |fields| {
        fields.ignore(&["specs", "target", "payload", "overlap", "catch_up", "retry", "labels", "time_zone"]);
        Some(())
    });
    assert_eq!(problem.unwrap_err().code, Code::UnknownField);
    // Computing a suggestion for every unknown field would take 20 times as long.
    assert!(started.elapsed().as_secs() < 2, "{:?}", started.elapsed());
}
