//! The format version: the layout of commands, events and snapshots, and what `apply` does with them.
//!
//! ```text
//!   every node reports the versions it reads  ->  SetFormatVersion(highest common one)  ->  written from that entry on
//! ```
//! A cluster runs at [`FormatVersion::NEWEST`], or at [`FormatVersion::PREVIOUS`] until all its nodes are upgraded. A node
//! writes the version in its replicated state, never a constant. So nodes of two releases can run side by side: they
//! write the same ledger, and no node receives data that it cannot read. A log of an older version, back to
//! [`FormatVersion::OLDEST`], is replayed with the rules and the bytes of that version.
//!
//! One set of types serves all versions. What a version adds is marked with it:
//!
//! | new | mark |
//! |---|---|
//! | field | the type [`Since<5, T>`](Since) |
//! | command, event, or other variant | a field of the type [`Needs<5>`](Needs), at the end of the enum |
//! | behaviour of `apply` | a [`Gate`], tested with `if cx.has(Gate::Name)` |
//!
//! A marked value cannot be encoded at an older version, so a request that uses one gets [`NeedsUpgrade`].
//!
//! serde cannot pass a parameter to the fields of a value, so [`FormatVersion::scope`] keeps the version in a
//! thread-local variable while one value is encoded or decoded. Nothing else reads it.

mod gate;
mod replay_gate;

use std::cell::Cell;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

pub use gate::Gate;
pub(crate) use replay_gate::ReplayGate;

thread_local! {
    static VERSION: Cell<Option<FormatVersion>> = const { Cell::new(None) };
    static NEEDED: Cell<Option<FormatVersion>> = const { Cell::new(None) };
}

/// The version number of the data layout, written in the header of each frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FormatVersion(pub u16);

impl FormatVersion {
    /// The first released version, and the oldest that can be replayed. It never changes, and every log begins with it.
    pub const OLDEST: Self = Self(4);
    /// The version of the previous release, and the oldest at which a cluster runs. A leader switches to it before it
    /// proposes anything else.
    pub const PREVIOUS: Self = Self(11);
    /// The newest version that this program reads and writes.
    pub const NEWEST: Self = Self(12);

    /// Returns true if this program reads and writes this version.
    pub fn is_known(self) -> bool {
        (Self::OLDEST..=Self::NEWEST).contains(&self)
    }

    /// Returns true if this version has the change behind a gate.
    pub fn has(self, gate: impl Into<Self>) -> bool {
        self >= gate.into()
    }
}

impl Default for FormatVersion {
    fn default() -> Self {
        Self::OLDEST
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// A value that the format version of the cluster does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeedsUpgrade {
    /// The version that has it.
    pub needed: FormatVersion,
    /// The version at which it was to be written.
    pub current: FormatVersion,
}

impl fmt::Display for NeedsUpgrade {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { needed, current } = self;
        write!(
            out,
            "this needs format version {needed}, and the cluster writes {current}: upgrade all nodes first"
        )
    }
}

impl std::error::Error for NeedsUpgrade {}

impl FormatVersion {
    /// Calls `code`, which encodes or decodes values at this version.
    /// Fails if `code` tried to encode something that this version does not have.
    pub fn scope<T>(self, code: impl FnOnce() -> T) -> Result<T, NeedsUpgrade> {
        let outer = VERSION.replace(Some(self));
        NEEDED.set(None);
        let result = code();
        VERSION.set(outer);
        NEEDED.take().map_or(Ok(result), |needed| Err(NeedsUpgrade { needed, current: self }))
    }
}

/// Returns true if the version of the current scope is `version` or newer. JSON names its fields, so it needs no scope.
fn has(version: u16, is_json: bool) -> Result<bool, &'static str> {
    match VERSION.get() {
        Some(current) => Ok(current.0 >= version),
        None if is_json => Ok(true),
        None => Err("the format version is unknown: encode and decode inside of FormatVersion::scope"),
    }
}

fn too_new<E: ser::Error>(version: u16) -> E {
    NEEDED.set(Some(FormatVersion(version)));
    E::custom(format_args!("the value needs format version {version}"))
}

/// A field that format version `V` adds. An older version has no bytes for it, and can hold only its default.
///
/// The default must therefore mean what the older version does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Since<const V: u16, T>(pub T);

impl<const V: u16, T: Serialize + Default + PartialEq> Serialize for Since<V, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match has(V, serializer.is_human_readable()).map_err(ser::Error::custom)? {
            true => self.0.serialize(serializer),
            false if self.0 == T::default() => serializer.serialize_unit(),
            false => Err(too_new(V)),
        }
    }
}

impl<'de, const V: u16, T: Deserialize<'de> + Default> Deserialize<'de> for Since<V, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match has(V, deserializer.is_human_readable()).map_err(de::Error::custom)? {
            true => T::deserialize(deserializer).map(Self),
            false => Ok(Self::default()),
        }
    }
}

/// Marks a variant that format version `V` adds, as one of its fields. It has no bytes. At an older version, the
/// variant can be neither encoded nor decoded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Needs<const V: u16>;

impl<const V: u16> Needs<V> {
    /// Fails if `serializer` encodes at an older version than `V`.
    pub(crate) fn check<S: Serializer>(serializer: &S) -> Result<(), S::Error> {
        match has(V, serializer.is_human_readable()).map_err(ser::Error::custom)? {
            true => Ok(()),
            false => Err(too_new(V)),
        }
    }
}

impl<const V: u16> Serialize for Needs<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::check(&serializer)?;
        serializer.serialize_unit()
    }
}

impl<'de, const V: u16> Deserialize<'de> for Needs<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match has(V, deserializer.is_human_readable()).map_err(de::Error::custom)? {
            true => <()>::deserialize(deserializer).map(|()| Self),
            false => Err(de::Error::custom(format_args!("the variant needs format version {V}"))),
        }
    }
}
