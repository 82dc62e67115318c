//! Describes the positional layout of types, by deserializing them from made-up values.
//!
//! Each run takes a random variant of every enum that it meets, so many runs reach all of them. `serde-reflection`
//! cannot do this here: it tells types apart by their short names, and `Command` and `Result` are not unique.

use std::any::type_name;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use campanile_testkit::seed::mix;
use serde::de::value::Error;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

/// Enough to reach the rarest variant many times. [`Tracer::describe`] fails if one was missed.
const RUNS: usize = 20_000;
/// Also a page of timers with one record: the lengths of its key and value, and the key.
const BYTES: &[u8] = b"\x01\0\0\0\0\0a";

#[derive(Debug, Clone, Copy)]
enum Token {
    Word(&'static str),
    Type(&'static str),
}

/// A struct, or one variant of an enum.
#[derive(Debug, Clone)]
enum Shape {
    NotReached,
    /// It cannot be decoded at this format version.
    Absent,
    Fields(Vec<Token>),
}

#[derive(Debug, Default)]
pub(crate) struct Tracer {
    roots: Vec<Token>,
    /// The shapes of each type, with the names of its variants. A struct has one.
    types: BTreeMap<&'static str, Vec<(&'static str, Shape)>>,
    /// The fields of the innermost shape so far.
    fields: Vec<Token>,
    /// True from a failure until the innermost variant is marked as absent.
    has_failed: bool,
    /// The number of enums so far, which seeds the choice of the next variant.
    enums: u64,
}

impl Tracer {
    /// Adds a type and all types inside of it.
    pub(crate) fn trace<T: DeserializeOwned>(&mut self) {
        for _ in 0..RUNS {
            self.has_failed = false;
            let _ = T::deserialize(&mut *self);
        }
        self.roots.push(Token::Type(type_name::<T>()));
        self.fields.clear();
    }

    /// Returns a line for each struct and variant: `type.variant fields // name`. Types are numbered in the order of
    /// their first use, because names are not stored.
    pub(crate) fn describe(&self) -> String {
        let mut order = Vec::new();
        let mut text = format!("roots{}\n", words(&self.roots, &mut order));
        let mut number = 0;
        while let Some(&name) = order.get(number) {
            for (index, (variant, shape)) in self.types[name].iter().enumerate() {
                match shape {
                    Shape::NotReached => panic!("no run has reached {name} {variant}: raise RUNS"),
                    Shape::Absent => {}
                    Shape::Fields(fields) => {
                        let short = name.split('<').next().unwrap().rsplit("::").next().unwrap();
                        let line =
                            format!("#{number}.{index}{} // {short} {variant}", words(fields, &mut order));
                        writeln!(text, "{}", line.trim_end()).unwrap();
                    }
                }
            }
            number += 1;
        }
        text
    }

    fn shape<T>(
        &mut self,
        variants: &[&'static str],
        index: usize,
        visit: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let name = type_name::<T>();
        let outer = std::mem::take(&mut self.fields);
        let value = visit(self);
        let fields = std::mem::replace(&mut self.fields, outer);
        self.fields.push(Token::Type(name));
        let not_reached = || variants.iter().map(|variant| (*variant, Shape::NotReached)).collect();
        let (variant, shape) = &mut self.types.entry(name).or_insert_with(not_reached)[index];
        if value.is_ok() {
            *shape = Shape::Fields(fields);
        } else if !variant.is_empty() && !std::mem::replace(&mut self.has_failed, true) {
            *shape = Shape::Absent;
        }
        value
    }

    fn between<T>(&mut self, open: &'static str, visit: impl FnOnce(&mut Self) -> T) -> T {
        self.fields.push(Token::Word(open));
        let value = visit(self);
        self.fields.push(Token::Word(")"));
        value
    }
}

fn words(tokens: &[Token], order: &mut Vec<&'static str>) -> String {
    let word = |token: &Token| match *token {
        Token::Word(word) => format!(" {word}"),
        Token::Type(name) => {
            if !order.contains(&name) {
                order.push(name);
            }
            format!(" #{}", order.iter().position(|known| *known == name).unwrap())
        }
    };
    tokens.iter().map(word).collect()
}

macro_rules! primitives {
    ($($method:ident $word:literal $visit:ident($($value:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.fields.push(Token::Word($word));
            visitor.$visit($($value)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Tracer {
    type Error = Error;

    primitives! {
        deserialize_bool "bool" visit_bool(true);
        deserialize_i8 "i8" visit_i8(1);
        deserialize_i16 "i16" visit_i16(1);
        deserialize_i32 "i32" visit_i32(1);
        deserialize_i64 "i64" visit_i64(1);
        deserialize_i128 "i128" visit_i128(1);
        deserialize_u8 "u8" visit_u8(1);
        deserialize_u16 "u16" visit_u16(1);
        deserialize_u32 "u32" visit_u32(1);
        deserialize_u64 "u64" visit_u64(1);
        deserialize_u128 "u128" visit_u128(1);
        deserialize_str "str" visit_str("a/b");
        deserialize_string "str" visit_str("a/b");
        deserialize_bytes "bytes" visit_borrowed_bytes(BYTES);
        deserialize_byte_buf "bytes" visit_borrowed_bytes(BYTES);
        deserialize_unit "unit" visit_unit();
    }

    serde::forward_to_deserialize_any!(f32 f64 char unit_struct identifier ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        panic!("{} is not a type that can be stored", type_name::<V::Value>())
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.between("option(", |tracer| visitor.visit_some(tracer))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.between("list(", |tracer| visitor.visit_seq(Items(tracer, 1)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.between("list(", |tracer| visitor.visit_map(Items(tracer, 1)))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self, length))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.shape(&[""], 0, |tracer| tracer.deserialize_tuple(fields.len(), visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enums += 1;
        // A large type has so many enums that nearly every run would meet an absent variant.
        let known = self.types.get(type_name::<V::Value>());
        let is_absent = |index: &usize| known.is_some_and(|shapes| matches!(shapes[*index].1, Shape::Absent));
        let present: Vec<usize> = (0..variants.len()).filter(|index| !is_absent(index)).collect();
        let index = present.get(mix(&[self.enums]) as usize % present.len().max(1)).copied().unwrap_or(0);
        self.shape(variants, index, |tracer| visitor.visit_enum(Variant(tracer, index as u32)))
    }
}

/// A sequence or map with this number of items left.
struct Items<'a>(&'a mut Tracer, usize);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.1.checked_sub(1) else { return Ok(None) };
        self.1 = left;
        seed.deserialize(&mut *self.0).map(Some)
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.0)
    }
}

/// The variant with this index.
struct Variant<'a>(&'a mut Tracer, u32);

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(self.1.into_deserializer())?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_tuple(fields.len(), visitor)
    }
}
