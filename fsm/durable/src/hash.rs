//! A hash of any serializable value, for comparing replicas.
//!
//! Equal states can serialize differently, because each `HashMap` has its own order. The elements of a collection are
//! therefore summed, unless it is a `Vec`, a `VecDeque` or a slice. Members compare these hashes, so the
//! functions must never change.

use crate::cbor::DEPTH_MAX;
use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};
use std::any::type_name;
use std::collections::VecDeque;

type Result<T> = std::result::Result<T, Error>;

/// Every `Some` is a level here. A value beyond this depth cannot be stored, and must not overflow the stack first.
const LEVELS_MAX: usize = 8 * DEPTH_MAX;

/// Hashes a value by position. One that fails to serialize hashes to zero; the next checkpoint reports that failure.
#[must_use]
pub fn state_hash<T: Serialize>(value: &T) -> u64 {
    value.serialize(Hasher::<false>::default()).unwrap_or(0)
}

/// Hashes a value by the names of its fields and variants. A field that is empty, zero or `None` does not count.
pub(crate) fn named_hash<T: Serialize>(value: &T) -> u64 {
    named_hash_without(value, &[])
}

/// The [`named_hash`] that a build without these fields computes.
pub(crate) fn named_hash_without<T: Serialize>(value: &T, omitted: &[&str]) -> u64 {
    value.serialize(Hasher::<true> { omitted, depth: 0 }).unwrap_or(0)
}

/// Appends a word to a hash, with the finalizer of SplitMix64.
pub(crate) const fn mix(hash: u64, word: u64) -> u64 {
    let x = (hash.rotate_left(23) ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// Serde presents sets and lists alike, so only the type tells them apart. Both names come from the same compiler.
fn is_ordered<T>() -> bool {
    [type_name::<&Vec<()>>(), type_name::<&VecDeque<()>>(), type_name::<&[()]>()]
        .iter()
        .filter_map(|list| list.split_once('('))
        .any(|(prefix, _)| type_name::<T>().starts_with(prefix))
}

#[derive(Copy, Clone, Default)]
struct Hasher<'a, const NAMED: bool> {
    omitted: &'a [&'a str],
    depth: usize,
}

/// The hash of a value with several parts.
struct Parts<'a, const NAMED: bool> {
    hasher: Hasher<'a, NAMED>,
    hash: u64,
    is_ordered: bool,
    /// True if the next part is a field. `flatten` presents those as entries of a map.
    is_field: bool,
    is_omitted: bool,
    /// The hash of the key whose value comes next.
    key: u64,
}

impl<'a, const NAMED: bool> Hasher<'a, NAMED> {
    const fn parts(self, is_ordered: bool) -> Parts<'a, NAMED> {
        let hasher = Self { depth: self.depth + 1, ..self };
        let hash = if NAMED { 0 } else { mix(0, 0) };
        Parts { hasher, hash, is_ordered, is_field: false, is_omitted: false, key: 0 }
    }

    fn variant(self, position: u32, name: &str) -> Parts<'a, NAMED> {
        let variant = if NAMED { crc32c::crc32c(name.as_bytes()) } else { position };
        Parts { hash: mix(0, variant.into()), ..self.parts(true) }
    }
}

impl<const NAMED: bool> Parts<'_, NAMED> {
    /// Makes the next part a field with this name.
    fn name(&mut self, name: &str) {
        if NAMED {
            (self.is_ordered, self.is_field) = (false, true);
            self.key = mix(0, crc32c::crc32c(name.as_bytes()).into());
            self.is_omitted = self.hasher.omitted.contains(&name);
        }
    }

    fn add<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<()> {
        if self.hasher.depth > LEVELS_MAX {
            return Err(ser::Error::custom("the value is nested too deeply"));
        }
        let part = part.serialize(self.hasher)?;
        self.hash = match self.is_ordered {
            _ if NAMED && self.is_field && (part == 0 || self.is_omitted) => self.hash,
            true => mix(self.hash, part),
            false => self.hash.wrapping_add(mix(self.key, part)),
        };
        Ok(())
    }
}

macro_rules! methods {
    ($self:ident, $output:ty; $($method:ident($($name:tt: $type:ty),*) => $value:expr;)*) => {$(
        fn $method($self, $($name: $type),*) -> Result<$output> {
            Ok($value)
        }
    )*};
}

impl<'a, const NAMED: bool> Serializer for Hasher<'a, NAMED> {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Parts<'a, NAMED>;
    type SerializeTuple = Parts<'a, NAMED>;
    type SerializeTupleStruct = Parts<'a, NAMED>;
    type SerializeTupleVariant = Parts<'a, NAMED>;
    type SerializeMap = Parts<'a, NAMED>;
    type SerializeStruct = Parts<'a, NAMED>;
    type SerializeStructVariant = Parts<'a, NAMED>;

    methods! { self, u64;
        serialize_bool(v: bool) => v.into();
        serialize_char(v: char) => v.into();
        serialize_u8(v: u8) => v.into();
        serialize_u16(v: u16) => v.into();
        serialize_u32(v: u32) => v.into();
        serialize_u64(v: u64) => v;
        serialize_u128(v: u128) => self.serialize_bytes(&v.to_le_bytes())?;
        serialize_i8(v: i8) => i64::from(v).cast_unsigned();
        serialize_i16(v: i16) => i64::from(v).cast_unsigned();
        serialize_i32(v: i32) => i64::from(v).cast_unsigned();
        serialize_i64(v: i64) => v.cast_unsigned();
        serialize_i128(v: i128) => self.serialize_bytes(&v.to_le_bytes())?;
        serialize_f32(v: f32) => self.serialize_f64(v.into())?;
        // The bits of a NaN depend on the processor.
        serialize_f64(v: f64) => if v.is_nan() { u64::MAX } else { v.to_bits() };
        serialize_str(v: &str) => self.serialize_bytes(v.as_bytes())?;
        serialize_bytes(v: &[u8]) => (v.len() as u64) << 32 | u64::from(crc32c::crc32c(v));
        serialize_none() => 0;
        serialize_unit() => 0;
        serialize_unit_struct(_: &str) => 0;
        serialize_unit_variant(_: &str, variant: u32, name: &str) => self.variant(variant, name).hash;
    }

    methods! { self, Parts<'a, NAMED>;
        serialize_seq(_: Option<usize>) => self.parts(false);
        serialize_map(_: Option<usize>) => self.parts(false);
        serialize_tuple(_: usize) => self.parts(true);
        serialize_tuple_struct(_: &str, _: usize) => self.parts(true);
        serialize_struct(_: &str, _: usize) => self.parts(true);
        serialize_tuple_variant(_: &str, variant: u32, name: &str, _: usize) => self.variant(variant, name);
        serialize_struct_variant(_: &str, variant: u32, name: &str, _: usize) => self.variant(variant, name);
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64> {
        self.serialize_newtype_variant("", 1, "", value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<u64> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        variant: u32,
        name: &str,
        value: &T,
    ) -> Result<u64> {
        let mut parts = self.variant(variant, name);
        parts.add(value).map(|()| parts.hash)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<u64> {
        let mut parts = self.parts(is_ordered::<I>());
        items.into_iter().try_for_each(|item| parts.add(&item)).map(|()| parts.hash)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! compounds {
    ($($trait:ident::$method:ident($($name:ident)?) { $($rest:item)? })*) => {$(
        impl<const NAMED: bool> ser::$trait for Parts<'_, NAMED> {
            type Ok = u64;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? part: &T) -> Result<()> {
                $(self.name($name);)?
                self.add(part)
            }

            fn end(self) -> Result<u64> {
                Ok(self.hash)
            }

            $($rest)?
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element() {}
    SerializeTuple::serialize_element() {}
    SerializeTupleStruct::serialize_field() {}
    SerializeTupleVariant::serialize_field() {}
    SerializeStruct::serialize_field(name) {}
    SerializeStructVariant::serialize_field(name) {}
    SerializeMap::serialize_value() {
        fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
            self.is_field = crate::cbor::is_name::<T>();
            let key = key.serialize(self.hasher)?;
            let is_key = |name: &&str| self.hasher.serialize_str(name) == Ok(key);
            self.is_omitted = self.hasher.omitted.iter().any(is_key);
            self.key = mix(0, key);
            Ok(())
        }
    }
}
