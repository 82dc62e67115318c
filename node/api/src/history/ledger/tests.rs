//! Tests the types of ledger events.

use super::*;

#[test]
fn event_type_returns_the_serialized_type() {
    let event = LedgerEvent::LedgerTruncated { before: 7 };
    assert_eq!(serde_json::to_value(&event).expect("an event can be serialized")["type"], event.event_type());
    assert!(LedgerEvent::EVENT_TYPES.contains(&event.event_type()));
}
