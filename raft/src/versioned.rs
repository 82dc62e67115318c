//! Encodes values of `campanile-core` (commands, events and snapshots) together with their format version.
//!
//! The format version is the schema number of the frame. Values are written at the version of the machine, never at a
//! constant: [`campanile_core::primitives::format`] explains why, and how one type has the layouts of all versions.
//!
//! The structs of [`crate::encoding`] and of the transport have schema numbers of their own.

use campanile_core::model::event::EventRow;
use campanile_core::primitives::format::{FormatVersion, NeedsUpgrade};
use campanile_storage::codec::{self, Codec, CodecError, EventCodec, Kind};
use serde::{Serialize, de::DeserializeOwned};

/// Why a node cannot continue with the content of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// This program is too old for the cluster.
    #[error(
        "the cluster writes format version {level}, and this program reads up to {}: start a version that reads {level}",
        FormatVersion::NEWEST
    )]
    TooNew {
        /// The version that the cluster writes.
        level: FormatVersion,
    },
    /// The writer used a version that the log does not allow yet: a bug.
    #[error("written at format version {level} while the log allows only {allowed}: this node must stop")]
    NotAllowedYet { level: FormatVersion, allowed: FormatVersion },
}

/// Checks that this program can read the format version of a cluster.
pub const fn check_readable(level: FormatVersion) -> Result<(), FormatError> {
    match level.0 <= FormatVersion::NEWEST.0 {
        true => Ok(()),
        false => Err(FormatError::TooNew { level }),
    }
}

/// Checks the same for a program that reads up to `max_format`.
pub const fn check_readable_by(max_format: FormatVersion, level: FormatVersion) -> Result<(), FormatError> {
    match level.0 <= max_format.0 {
        true => check_readable(level),
        false => Err(FormatError::TooNew { level }),
    }
}

/// Checks that an entry at version `level` is valid in a log that allows `allowed`.
pub fn check_allowed(level: FormatVersion, allowed: FormatVersion) -> Result<(), FormatError> {
    check_readable(level)?;
    match level <= allowed {
        true => Ok(()),
        false => Err(FormatError::NotAllowedYet { level, allowed }),
    }
}

/// Encodes a value of core at a format version. Fails if the value is larger than a reader accepts, or has something
/// that only a newer version has.
pub fn encode<T: Serialize + ?Sized>(
    codec: impl Codec,
    version: FormatVersion,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    encode_at(codec.kind(), version, || codec::encode(codec, version.0, value))
}

/// Encodes a row of the ledger. It is not generic, so that no other crate compiles the encoder of all events again.
pub fn encode_row(version: FormatVersion, row: &EventRow) -> Result<Vec<u8>, CodecError> {
    encode(EventCodec, version, row)
}

/// Decodes what [`encode_row`] has written, at any known format version.
pub fn decode_row(bytes: &[u8]) -> Result<EventRow, CodecError> {
    decode_row_with_version(bytes).map(|(_, row)| row)
}

pub fn decode_row_with_version(bytes: &[u8]) -> Result<(FormatVersion, EventRow), CodecError> {
    decode_with_version(EventCodec, bytes)
}

/// Writes what [`encode`] returns for a snapshot.
pub(crate) fn write_snapshot(
    out: &mut impl std::io::Write,
    version: FormatVersion,
    value: &impl Serialize,
) -> Result<(), CodecError> {
    encode_at(Kind::Snapshot, version, || codec::write_snapshot(out, version.0, value))
}

/// Decodes what [`write_snapshot`] has written.
pub(crate) fn read_snapshot<T: DeserializeOwned>(
    input: &mut dyn std::io::Read,
    version: FormatVersion,
) -> Result<T, CodecError> {
    version.scope(|| codec::read_snapshot(input, version.0)).expect("only encoding can need a newer version")
}

fn encode_at<T>(
    kind: Kind,
    version: FormatVersion,
    encode: impl FnOnce() -> Result<T, CodecError>,
) -> Result<T, CodecError> {
    let too_new =
        |NeedsUpgrade { needed, .. }| CodecError::NeedsSchema { kind, schema: version.0, needed: needed.0 };
    version.scope(encode).map_err(too_new)?
}

/// Checks that a format version has everything in a value. This costs nothing at the newest version. Fails if only a
/// newer version can hold the value.
pub fn check_writable<T: Serialize>(version: FormatVersion, value: &T) -> Result<(), NeedsUpgrade> {
    if version >= FormatVersion::NEWEST {
        return Ok(());
    }
    version.scope(|| drop(codec::encode(Kind::Command, version.0, value)))
}

/// Returns the format version of encoded bytes, even if it is unknown.
pub fn version_of(kind: Kind, bytes: &[u8]) -> Result<FormatVersion, CodecError> {
    codec::open(kind, bytes).map(|frame| FormatVersion(frame.schema()))
}

/// Decodes a value of core of any known format version.
pub fn decode<T: DeserializeOwned>(codec: impl Codec, bytes: &[u8]) -> Result<T, CodecError> {
    decode_with_version(codec, bytes).map(|(_, value)| value)
}

/// Decodes a value of core and returns its format version as well.
pub fn decode_with_version<T: DeserializeOwned>(
    codec: impl Codec,
    bytes: &[u8],
) -> Result<(FormatVersion, T), CodecError> {
    let frame = codec::open(codec, bytes)?;
    let version = FormatVersion(frame.schema());
    if !version.is_known() {
        return Err(frame.unknown_schema());
    }
    let decoded = version.scope(|| frame.decode()).expect("only encoding can need a newer version");
    decoded.map(|value| (version, value))
}

#[cfg(test)]
mod tests {
    use campanile_core::primitives::format::{Needs, Since};
    use serde::Deserialize;

    use super::*;

    const V4: FormatVersion = FormatVersion(4);
    const V5: FormatVersion = FormatVersion(5);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Grown {
        Old(u8, Since<5, Option<u8>>, u8),
        New(Needs<5>, u8),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Released {
        Old(u8, u8),
    }

    #[test]
    fn a_new_field_has_no_bytes_at_an_older_version() {
        fn check(codec: impl Codec) {
            let released = encode(codec, V4, &Released::Old(1, 2));
            assert_eq!(encode(codec, V4, &Grown::Old(1, Since(None), 2)), released);
            assert_eq!(released.and_then(|bytes| decode(codec, &bytes)), Ok(Grown::Old(1, Since(None), 2)));
        }
        check(EventCodec);
        check(Kind::Command);
    }

    #[test]
    fn new_fields_and_variants_are_written_from_their_version_on() {
        fn check(codec: impl Codec) {
            for value in [Grown::Old(1, Since(Some(7)), 2), Grown::New(Needs, 7)] {
                assert_eq!(
                    encode(codec, V4, &value),
                    Err(CodecError::NeedsSchema { kind: codec.kind(), schema: 4, needed: 5 })
                );
                assert_eq!(check_writable(V4, &value), Err(NeedsUpgrade { needed: V5, current: V4 }));
                assert_eq!(check_writable(V5, &value), Ok(()));
                assert_eq!(encode(codec, V5, &value).and_then(|bytes| decode(codec, &bytes)), Ok(value));
            }
        }
        check(EventCodec);
        check(Kind::Command);
    }

    #[test]
    fn a_new_variant_under_an_older_version_is_malformed() {
        let mut bytes = encode(EventCodec, V5, &Grown::New(Needs, 7)).expect("version 5 has it");
        bytes[1] = 4;
        assert!(matches!(decode::<Grown>(EventCodec, &bytes), Err(CodecError::Malformed { .. })));
    }

    #[test]
    fn a_marked_value_is_not_encoded_without_a_version() {
        let encoded = codec::encode(Kind::Command, 4, &Grown::Old(1, Since(None), 2));
        assert!(matches!(encoded, Err(CodecError::Unencodable { .. })), "{encoded:?}");
    }

    const NEXT: FormatVersion = FormatVersion(FormatVersion::NEWEST.0 + 1);

    #[test]
    fn too_new_levels_and_not_yet_allowed_levels_are_different_errors() {
        assert_eq!(check_allowed(FormatVersion::OLDEST, FormatVersion::OLDEST), Ok(()));
        assert_eq!(check_allowed(NEXT, NEXT), Err(FormatError::TooNew { level: NEXT }));
        let before = FormatVersion(FormatVersion::NEWEST.0 - 1);
        let early = FormatError::NotAllowedYet { level: FormatVersion::NEWEST, allowed: before };
        assert_eq!(check_allowed(FormatVersion::NEWEST, before), Err(early));
    }

    #[test]
    fn a_value_is_read_at_every_known_level_and_at_no_other() {
        for level in FormatVersion::OLDEST.0..=FormatVersion::NEWEST.0 {
            let bytes = encode(Kind::LeaseRequest, FormatVersion(level), &7_u64)
                .expect("encoding a number cannot fail");
            assert_eq!(
                (version_of(Kind::LeaseRequest, &bytes), decode(Kind::LeaseRequest, &bytes)),
                (Ok(FormatVersion(level)), Ok(7_u64))
            );
        }
        for level in [FormatVersion(FormatVersion::OLDEST.0 - 1), NEXT] {
            let bytes = encode(Kind::LeaseRequest, level, &7_u64).expect("encoding a number cannot fail");
            assert!(decode::<u64>(Kind::LeaseRequest, &bytes).is_err(), "{level}");
        }
    }
}
