//! Encodes values as `[kind u8][schema u16 little endian][body]`, and decodes them.
//!
//! The only file that uses bincode and postcard. Neither body format is self-describing, so the header
//! identifies the value. The *kind* is the kind of value, and the *schema* is the version of its frozen
//! struct. A reader chooses the type by the schema. An unknown schema is an error.
//!
//! - **Events** are encoded with postcard: integers are varints, so a timestamp takes 6 bytes. The ledger
//!   keeps events for the whole retention time, and they are most of the data on a node's disk.
//! - **Everything else** is encoded with bincode's `legacy` configuration (fixed-width little-endian
//!   integers). `wincode` writes the same bytes and can replace bincode, which is no longer maintained.
//!
//! The bytes of a released schema never change: a new field needs a new schema number. Each format has a test with
//! golden bytes.

use std::{
    fmt,
    io::{BufRead, BufReader, Read, Write},
};

use serde::{Serialize, de::DeserializeOwned};

/// The maximum body size of every kind except [`Kind::Snapshot`], in bytes. The decoder rejects larger lengths,
/// so a damaged length cannot exhaust the memory.
pub const BODY_LIMIT: usize = 64 << 20;

/// The maximum body size of a [`Kind::Snapshot`], in bytes. A million schedules take about 500 MB.
pub const SNAPSHOT_LIMIT: usize = 4 << 30;

/// The size of the header: one byte of kind, two of schema.
pub const HEADER: usize = 3;

/// The kind of an encoded value. The numbers are stored on disk and sent to peers: never reuse one, add new
/// ones at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Kind {
    Vote = 1,
    LogEntry = 2,
    /// Metadata of the log: its format, its keys, the last purged index and the number of syncs.
    LogMeta = 3,
    Command = 4,
    Event = 5,
    Snapshot = 6,
    Wire = 7,
    /// A position in the ledger, as the history index stores it.
    History = 8,
    /// A batch of lease operations that a node sends to the leader.
    LeaseRequest = 9,
    /// The leader's response to [`Self::LeaseRequest`].
    LeaseResponse = 10,
    /// The header of a file with the output of an attempt.
    Output = 11,
}

impl Kind {
    /// Every kind, in the order of the numbers.
    pub const ALL: [Self; 11] = [
        Self::Vote,
        Self::LogEntry,
        Self::LogMeta,
        Self::Command,
        Self::Event,
        Self::Snapshot,
        Self::Wire,
        Self::History,
        Self::LeaseRequest,
        Self::LeaseResponse,
        Self::Output,
    ];

    /// Returns the kind with this number, if there is one.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }

    /// Returns the maximum body size of this kind, in bytes.
    pub const fn limit(self) -> usize {
        match self {
            Self::Snapshot => SNAPSHOT_LIMIT,
            _ => BODY_LIMIT,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Vote => "vote",
            Self::LogEntry => "log entry",
            Self::LogMeta => "log meta",
            Self::Command => "command",
            Self::Event => "event",
            Self::Snapshot => "snapshot",
            Self::Wire => "wire message",
            Self::History => "history position",
            Self::LeaseRequest => "lease request",
            Self::LeaseResponse => "lease response",
            Self::Output => "output header",
        })
    }
}

/// An error while encoding or decoding. Readers never skip a value that they do not know.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// There are fewer bytes than the header has.
    #[error("{bytes} bytes are too few for a {kind}")]
    Short { kind: Kind, bytes: usize },
    #[error("expected a {expected}, found a {found}")]
    WrongKind { expected: Kind, found: Kind },
    /// The kind is unknown to this version. A newer version wrote the value, or it is not a value of
    /// Campanile.
    #[error("expected a {expected}, found the unknown kind {found}")]
    UnknownKind { expected: Kind, found: u8 },
    /// The schema is unknown to this version. A newer version wrote the value.
    #[error("schema {schema} of a {kind} is unknown to this version")]
    UnknownSchema { kind: Kind, schema: u16 },
    /// The value has something that the schema does not have.
    #[error("a {kind} needs schema {needed}, and cannot be written with schema {schema}")]
    NeedsSchema {
        kind: Kind,
        schema: u16,
        /// The first schema that can hold the value.
        needed: u16,
    },
    /// The value ended before the bytes did.
    #[error("{left} bytes are left after a {kind}")]
    Trailing { kind: Kind, left: usize },
    #[error("a {kind} of {bytes} bytes is larger than {}", kind.limit())]
    TooLarge { kind: Kind, bytes: usize },
    /// The bytes are not a value of the type that belongs to the schema.
    #[error("malformed {kind}: {why}")]
    Malformed { kind: Kind, why: String },
    /// The type cannot be encoded, for example a sequence of unknown length.
    #[error("a {kind} cannot be encoded: {why}")]
    Unencodable { kind: Kind, why: String },
}

/// A kind of value, and the encoding of its body. The encoding is a type because a choice at run time would make the
/// compiler generate every encoder and decoder for every type.
pub trait Codec: Copy {
    fn kind(self) -> Kind;

    fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), String>;

    /// Returns the value and the number of bytes that it took.
    fn read<T: DeserializeOwned>(body: &[u8]) -> Result<(T, usize), String>;
}

/// Bincode, for every kind except events. A snapshot above [`BODY_LIMIT`] needs [`read_snapshot`].
impl Codec for Kind {
    fn kind(self) -> Kind {
        assert!(self != Kind::Event, "events are encoded by `EventCodec`");
        self
    }

    fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        let written = bincode::serde::encode_into_std_write(value, out, bincode::config::legacy());
        written.map(drop).map_err(|error| error.to_string())
    }

    fn read<T: DeserializeOwned>(body: &[u8]) -> Result<(T, usize), String> {
        let config = bincode::config::legacy().with_limit::<BODY_LIMIT>();
        bincode::serde::decode_from_slice(body, config).map_err(|error| error.to_string())
    }
}

/// Postcard, for [`Kind::Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventCodec;

impl Codec for EventCodec {
    fn kind(self) -> Kind {
        Kind::Event
    }

    fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        postcard::to_io(value, out).map(drop).map_err(|error| error.to_string())
    }

    fn read<T: DeserializeOwned>(body: &[u8]) -> Result<(T, usize), String> {
        let (value, rest) = postcard::take_from_bytes(body).map_err(|error| error.to_string())?;
        Ok((value, body.len() - rest.len()))
    }
}

/// Encodes a value with its kind and schema. Fails with [`CodecError::TooLarge`] if a reader would reject the result.
pub fn encode<C: Codec>(
    codec: C,
    schema: u16,
    value: &(impl Serialize + ?Sized),
) -> Result<Vec<u8>, CodecError> {
    let (kind, mut bytes) = (codec.kind(), Vec::with_capacity(128));
    bytes.push(kind as u8);
    bytes.extend_from_slice(&schema.to_le_bytes());
    C::write(value, &mut bytes).map_err(|why| CodecError::Unencodable { kind, why })?;
    match bytes.len() - HEADER {
        size if size > kind.limit() => Err(CodecError::TooLarge { kind, bytes: size }),
        _ => Ok(bytes),
    }
}

/// Writes what [`encode`] returns for a [`Kind::Snapshot`], without holding it in memory. A failed write is
/// [`CodecError::Unencodable`].
pub fn write_snapshot<T: Serialize>(out: &mut impl Write, schema: u16, value: &T) -> Result<(), CodecError> {
    let kind = Kind::Snapshot;
    match bincode::serde::encode_into_std_write((kind as u8, schema, value), out, bincode::config::legacy()) {
        Ok(size) if size - HEADER > kind.limit() => Err(CodecError::TooLarge { kind, bytes: size - HEADER }),
        Ok(_) => Ok(()),
        Err(error) => Err(CodecError::Unencodable { kind, why: error.to_string() }),
    }
}

/// Decodes what [`write_snapshot`] has written with this schema, without holding the bytes in memory. Every error is
/// [`CodecError::Malformed`], even a failed read, another header, or bytes after the value.
pub fn read_snapshot<T: DeserializeOwned>(input: &mut dyn Read, schema: u16) -> Result<T, CodecError> {
    // One type of reader for every source, because each type needs its own decoder of the whole state.
    let input = &mut BufReader::new(input);
    let malformed = |why: String| CodecError::Malformed { kind: Kind::Snapshot, why };
    let config = bincode::config::legacy().with_limit::<{ SNAPSHOT_LIMIT + HEADER }>();
    let (header, value): ((u8, u16), T) =
        bincode::serde::decode_from_std_read(input, config).map_err(|error| malformed(error.to_string()))?;
    match header == (Kind::Snapshot as u8, schema) && input.fill_buf().is_ok_and(<[u8]>::is_empty) {
        true => Ok(value),
        false => Err(malformed("it has another header, or bytes after its end".into())),
    }
}

/// Encoded bytes with a valid header. The schema determines the type to [`Frame::decode`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame<'a, C> {
    codec: C,
    schema: u16,
    body: &'a [u8],
}

impl<'a, C: Codec> Frame<'a, C> {
    pub const fn schema(&self) -> u16 {
        self.schema
    }

    /// Returns the bytes after the header.
    pub const fn body(&self) -> &'a [u8] {
        self.body
    }

    /// Returns the value, as the type that belongs to this schema. Unread bytes are an error: they indicate a
    /// struct that grew without a new schema.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, CodecError> {
        let kind = self.codec.kind();
        let (value, read) = C::read(self.body).map_err(|why| CodecError::Malformed { kind, why })?;
        if read == self.body.len() {
            return Ok(value);
        }
        Err(CodecError::Trailing { kind, left: self.body.len() - read })
    }

    /// Returns the error for a schema that the reader does not know.
    pub fn unknown_schema(&self) -> CodecError {
        CodecError::UnknownSchema { kind: self.codec.kind(), schema: self.schema }
    }
}

/// Reads the header of encoded bytes, which must be of `kind`.
pub fn open<C: Codec>(codec: C, bytes: &[u8]) -> Result<Frame<'_, C>, CodecError> {
    let kind = codec.kind();
    let Some((&[number, low, high], body)) = bytes.split_first_chunk::<HEADER>() else {
        return Err(CodecError::Short { kind, bytes: bytes.len() });
    };
    match Kind::from_number(number) {
        Some(found) if found == kind => {}
        Some(found) => return Err(CodecError::WrongKind { expected: kind, found }),
        None => return Err(CodecError::UnknownKind { expected: kind, found: number }),
    }
    if body.len() > kind.limit() {
        return Err(CodecError::TooLarge { kind, bytes: body.len() });
    }
    Ok(Frame { codec, schema: u16::from_le_bytes([low, high]), body })
}

/// Decodes a value of a kind that has only one schema. Fails with [`CodecError::UnknownSchema`] for any other schema.
pub fn decode<T: DeserializeOwned>(codec: impl Codec, schema: u16, bytes: &[u8]) -> Result<T, CodecError> {
    let frame = open(codec, bytes)?;
    if frame.schema != schema {
        return Err(frame.unknown_schema());
    }
    frame.decode()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Shape {
        Dot,
        Line(u16),
        Box { wide: u32, high: u32 },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Everything {
        small: u8,
        word: u16,
        wide: u64,
        signed: i64,
        flag: bool,
        text: String,
        none: Option<u32>,
        some: Option<u32>,
        list: Vec<u16>,
        map: BTreeMap<String, u8>,
        shapes: (Shape, Shape, Shape),
    }

    fn everything() -> Everything {
        Everything {
            small: 1,
            word: 0x0203,
            wide: 4,
            signed: -2,
            flag: true,
            text: "hé".into(),
            none: None,
            some: Some(5),
            list: vec![6, 7],
            map: BTreeMap::from([("k".into(), 8)]),
            shapes: (Shape::Dot, Shape::Line(9), Shape::Box { wide: 10, high: 11 }),
        }
    }

    #[test]
    fn every_type_has_its_golden_bytes() {
        let hex: String = encode(Kind::Command, 0x0102, &everything())
            .unwrap()
            .iter()
            .map(|b| format!("{b:02x}"))
            .collect();
        let golden = concat!(
            "04",
            "0201",
            "01",
            "0302",
            "0400000000000000",
            "feffffffffffffff",
            "01",
            "0300000000000000",
            "68c3a9",
            "00",
            "0105000000",
            "0200000000000000",
            "0600",
            "0700",
            "0100000000000000",
            "0100000000000000",
            "6b",
            "08",
            "00000000",
            "01000000",
            "0900",
            "02000000",
            "0a000000",
            "0b000000",
        );
        assert_eq!(hex, golden);
    }

    #[test]
    fn every_type_of_an_event_has_its_golden_bytes() {
        let bytes = encode(EventCodec, 0x0102, &everything()).unwrap();
        let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        let golden = concat!(
            "05", "0201", "01", "8304", "04", "03", "01", "03", "68c3a9", "00", "0105", "02", "06", "07",
            "01", "01", "6b", "08", "00", "01", "09", "02", "0a", "0b",
        );
        assert_eq!(hex, golden);
    }

    #[test]
    fn the_numbers_of_the_kinds_never_change() {
        let numbers: Vec<u8> = Kind::ALL.iter().map(|kind| *kind as u8).collect();
        assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
        assert_eq!(Kind::from_number(7), Some(Kind::Wire));
        assert_eq!(Kind::from_number(0), None);
    }

    #[test]
    fn an_encoded_value_decodes_to_the_same_value() {
        let bytes = encode(EventCodec, 7, &everything()).unwrap();
        let frame = open(EventCodec, &bytes).unwrap();
        assert_eq!(frame.schema(), 7);
        assert_eq!(frame.decode::<Everything>().unwrap(), everything());
    }

    #[test]
    fn wrong_kinds_unknown_kinds_and_unknown_schemas_are_different_errors() {
        let mut bytes = encode(Kind::Vote, 1, &5_u64).unwrap();
        assert_eq!(
            decode::<u64>(Kind::Snapshot, 1, &bytes),
            Err(CodecError::WrongKind { expected: Kind::Snapshot, found: Kind::Vote })
        );
        assert_eq!(
            decode::<u64>(Kind::Vote, 2, &bytes),
            Err(CodecError::UnknownSchema { kind: Kind::Vote, schema: 1 })
        );
        bytes[0] = 200;
        assert_eq!(
            decode::<u64>(Kind::Vote, 1, &bytes),
            Err(CodecError::UnknownKind { expected: Kind::Vote, found: 200 })
        );
        assert_eq!(open(Kind::Vote, &bytes[..2]), Err(CodecError::Short { kind: Kind::Vote, bytes: 2 }));
    }

    #[test]
    fn leftover_or_missing_bytes_are_errors() {
        let mut bytes = encode(Kind::Vote, 1, &5_u64).unwrap();
        bytes.push(0);
        assert_eq!(
            decode::<u64>(Kind::Vote, 1, &bytes),
            Err(CodecError::Trailing { kind: Kind::Vote, left: 1 })
        );
        bytes.truncate(9);
        assert!(matches!(decode::<u64>(Kind::Vote, 1, &bytes), Err(CodecError::Malformed { .. })));
        let mut bytes = encode(EventCodec, 1, &500_u64).unwrap();
        bytes.push(0);
        assert_eq!(
            decode::<u64>(EventCodec, 1, &bytes),
            Err(CodecError::Trailing { kind: Kind::Event, left: 1 })
        );
        bytes.truncate(HEADER + 1);
        assert!(matches!(decode::<u64>(EventCodec, 1, &bytes), Err(CodecError::Malformed { .. })));
    }

    #[test]
    fn an_excessive_length_is_rejected_before_any_allocation() {
        let mut bytes = encode(Kind::Command, 1, "text").unwrap();
        bytes[HEADER..HEADER + 8].copy_from_slice(&(1_u64 << 62).to_le_bytes());
        assert!(matches!(decode::<String>(Kind::Command, 1, &bytes), Err(CodecError::Malformed { .. })));
        let mut bytes = encode(EventCodec, 1, &[7_u64; 9].to_vec()).unwrap();
        bytes.splice(HEADER..=HEADER, [0xff, 0xff, 0xff, 0xff, 0x7f]);
        assert!(matches!(decode::<Vec<u64>>(EventCodec, 1, &bytes), Err(CodecError::Malformed { .. })));
    }

    #[test]
    #[ignore = "slow"]
    fn a_value_above_the_size_limit_is_not_encoded() {
        let failed = encode(Kind::Wire, 1, &vec![0_u8; BODY_LIMIT]);
        assert_eq!(failed, Err(CodecError::TooLarge { kind: Kind::Wire, bytes: BODY_LIMIT + 8 }));
    }
}
