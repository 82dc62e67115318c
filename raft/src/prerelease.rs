//! Recognizes data of development versions from before the first release, such as commit `0a8c5b5`.
//!
//! They wrote other layouts under format version 4. No release reads them, but none may report them as damaged either:
//! a node would set its directory aside, and `verify` would report violations that never happened.

use std::collections::BTreeMap;
use std::path::Path;

use campanile_core::definition::{AfterCompletion, CatchUp, Delivery, Jitter, Overlap, RetryPolicy, Webhook};
use campanile_core::format::FormatVersion;
use campanile_core::schedule::ScheduleState;
use campanile_core::spec::{Exclusion, Spec, Window};
use campanile_core::time::{Span, Timestamp};
use campanile_storage::codec::{CodecError, EventCodec, Kind};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::versioned;

/// The explanation in error messages. It follows the name of a file or directory.
pub const WRITTEN_BEFORE_RELEASE: &str = "was written by a development version from before the first release, whose layout this version does not read";

/// Tells the operator how to move such data to a release.
pub const MIGRATION_HINT: &str = "run that version with it, save `campanile schedule ls -o yaml`, and apply the file to a new \
     cluster; docs/operations/upgrade.md has all steps";

/// Returns true if a data directory keeps its snapshots under the pre-release name. Opens nothing, because sled writes
/// when it opens.
pub(crate) fn is_data_directory(data: &Path) -> bool {
    data.join("images").is_dir() && !data.join("snapshots").exists()
}

/// Returns true if this error comes from a pre-release snapshot. The caller has checked its checksum, so it is not
/// damaged.
pub(crate) fn is_snapshot(body: &[u8], error: &CodecError) -> bool {
    matches!(error, CodecError::Malformed { .. } | CodecError::Trailing { .. })
        && versioned::version_of(Kind::Snapshot, body) == Ok(FormatVersion::OLDEST)
}

/// Returns true if a ledger row is a definition in the pre-release layout. The other rows have the same layout as
/// today.
pub fn is_row(body: &[u8]) -> bool {
    const DEFINED: u32 = 5;
    const SCHEDULE_CHECKPOINT: u32 = 32;
    is_definition::<(Timestamp, String)>(body, DEFINED)
        || is_definition::<(Timestamp, ScheduleState, u64, String)>(body, SCHEDULE_CHECKPOINT)
}

/// A row is its time, the number of its event, uid, name, revision, definition, and the `Rest` of the event.
fn is_definition<Rest: DeserializeOwned>(body: &[u8], event: u32) -> bool {
    let row = versioned::decode_with_version::<(Timestamp, u32, u64, String, u32, Definition, Rest)>(
        EventCodec, body,
    );
    row.is_ok_and(|(version, row)| version == FormatVersion::OLDEST && row.1 == event)
}

type Definition = (
    (Vec<Spec>, Vec<Exclusion>, Target, String),
    (String, String, BTreeMap<String, String>),
    (Window, Option<u64>, Option<String>),
    (Overlap, u32, Jitter, AfterCompletion, CatchUp, Delivery, RetryPolicy, Option<u32>, Option<Span>),
    [Option<Action>; 2],
);

#[derive(Deserialize)]
#[expect(dead_code, reason = "only the layout matters")]
enum Target {
    Webhook(Webhook),
    Queue(String, i8),
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "only the layout matters")]
enum Action {
    Notify(Target),
    Trigger(String),
}
