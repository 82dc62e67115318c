//! Page tokens of lists that read the index.

use campanile_core::id::ScheduleUid;
use campanile_storage::history::Key;

use super::parse_position;
use campanile_api::page::{decode_page_token, encode_page_token};
use campanile_api::problem::Problem;

/// Encodes the key of the last row of a page.
pub(super) fn cursor_token(key: Key) -> String {
    encode_page_token(&[&key.scheduled_at.to_string(), &key.run.to_string(), &key.position.to_string()])
}

/// Decodes a token of a list under `uid`.
///
/// Fails with `bad_request` for any other text.
pub(super) fn read_cursor(uid: ScheduleUid, given: &str) -> Result<Key, Problem> {
    let [scheduled_at, run, position] = decode_page_token::<3>(given)?;
    match (scheduled_at.parse(), run.parse(), parse_position(&position)) {
        (Ok(scheduled_at), Ok(run), Some(position)) => Ok(Key { uid: uid.0, scheduled_at, run, position }),
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}
