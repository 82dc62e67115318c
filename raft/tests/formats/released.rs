//! Checks that the state machine still writes and applies each released format version exactly. Its files in `data/`
//! never change.

mod layout;
mod limits;
mod replay;
mod tracer;

use campanile_core::primitives::format::FormatVersion;

#[test]
fn only_the_newest_version_can_be_open() {
    for version in (FormatVersion::OLDEST.0..FormatVersion::NEWEST.0).map(FormatVersion) {
        assert!(
            crate::formats::RELEASED.contains(&version),
            "freeze version {version}; see docs/development/release.md"
        );
    }
}
