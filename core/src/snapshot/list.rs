//! The long lists of a snapshot, which can be decoded without keeping their items.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::intern;
use crate::schedule::Schedule;

/// Has the bytes of a `Vec<T>`. Without `KEEPS`, each item is decoded as a `Skimmed` and dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct List<T, const KEEPS: bool, Skimmed = T>(pub(super) Vec<T>, PhantomData<Skimmed>);

impl<T, const KEEPS: bool, S> Default for List<T, KEEPS, S> {
    fn default() -> Self {
        Self(Vec::new(), PhantomData)
    }
}

impl<T, S> FromIterator<T> for List<T, true, S> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self(items.into_iter().collect(), PhantomData)
    }
}

impl<T, S> IntoIterator for List<T, true, S> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<T: Serialize, const KEEPS: bool, S> Serialize for List<T, KEEPS, S> {
    fn serialize<W: Serializer>(&self, out: W) -> Result<W::Ok, W::Error> {
        self.0.serialize(out)
    }
}

impl<'de, T: Deserialize<'de>, const KEEPS: bool, S: Deserialize<'de>> Deserialize<'de>
    for List<T, KEEPS, S>
{
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if KEEPS {
            Vec::deserialize(input).map(|items| Self(items, PhantomData))
        } else {
            input.deserialize_seq(Self::default())
        }
    }
}

impl<'de, T, const KEEPS: bool, S: Deserialize<'de>> Visitor<'de> for List<T, KEEPS, S> {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<S>()?.is_some() {}
        Ok(self)
    }
}

/// Decodes schedules. Those that are kept share their equal parts.
pub(super) fn read_schedules<'de, D: Deserializer<'de>, const KEEPS: bool>(
    input: D,
) -> Result<List<Arc<Schedule>, KEEPS>, D::Error> {
    if KEEPS {
        intern::read_schedules(input).map(|all| List(all, PhantomData))
    } else {
        List::deserialize(input)
    }
}
