//! Checks that a large value can be decoded, without building it.
//!
//! Every element of a collection is decoded, but only the first is kept. A type that validates a whole collection, or
//! borrows from its input, may fail this check or panic although it can be decoded. The caller then decodes it in full.

use postcard::de_flavors::Flavor;
use postcard::{Error, Result};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, IntoDeserializer, Visitor};
use std::io::{BufRead, Read};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// True if `input` holds exactly one `T`.
pub(crate) fn decodes<T: de::DeserializeOwned>(input: &mut dyn BufRead) -> bool {
    let stream = Stream { input: &mut *input, scratch: Vec::new() };
    let decode = || T::deserialize(&mut Skim(postcard::Deserializer::from_flavor(stream))).is_ok();
    catch_unwind(AssertUnwindSafe(decode)).unwrap_or(false)
        && input.fill_buf().is_ok_and(<[u8]>::is_empty)
}

struct Stream<'de> {
    input: &'de mut dyn BufRead,
    scratch: Vec<u8>,
}

impl<'de> Flavor<'de> for Stream<'de> {
    type Remainder = ();
    type Source = ();

    fn pop(&mut self) -> Result<u8> {
        let mut byte = [0];
        self.input.read_exact(&mut byte).map_err(|_| Error::DeserializeUnexpectedEnd)?;
        Ok(byte[0])
    }

    fn try_take_n(&mut self, _: usize) -> Result<&'de [u8]> {
        Err(Error::WontImplement)
    }

    fn try_take_n_temp<'a>(&'a mut self, len: usize) -> Result<&'a [u8]>
    where
        'de: 'a,
    {
        self.scratch.clear();
        match (&mut self.input).take(len as u64).read_to_end(&mut self.scratch) {
            Ok(read) if read == len => Ok(&self.scratch),
            _ => Err(Error::DeserializeUnexpectedEnd),
        }
    }

    fn finalize(self) -> Result<()> {
        Ok(())
    }
}

struct Skim<'de>(postcard::Deserializer<'de, Stream<'de>>);

impl<'de> Skim<'de> {
    fn fields(&mut self, remaining: usize) -> Elements<'_, 'de> {
        Elements { input: self, remaining, to_drop: 0 }
    }

    fn collection(&mut self) -> Result<Elements<'_, 'de>> {
        let remaining = usize::deserialize(&mut self.0)?;
        Ok(Elements { input: self, remaining, to_drop: remaining.saturating_sub(1) })
    }
}

macro_rules! methods {
    ($self:ident, $visitor:ident; $($method:ident($($name:tt: $type:ty),*) => $value:expr;)*) => {$(
        fn $method<V: Visitor<'de>>($self, $($name: $type,)* $visitor: V) -> Result<V::Value> {
            $value
        }
    )*};
    ($($method:ident)*) => {
        methods! { self, visitor; $($method() => self.0.$method(visitor);)* }
    };
}

impl<'de> Deserializer<'de> for &mut Skim<'de> {
    type Error = Error;

    methods! {
        deserialize_any deserialize_ignored_any deserialize_identifier deserialize_unit deserialize_bool
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_f32 deserialize_f64 deserialize_char deserialize_string deserialize_byte_buf
    }

    methods! { self, visitor;
        deserialize_str() => self.deserialize_string(visitor);
        deserialize_bytes() => self.deserialize_byte_buf(visitor);
        deserialize_option() => match bool::deserialize(&mut self.0)? {
            true => visitor.visit_some(self),
            false => visitor.visit_none(),
        };
        deserialize_unit_struct(_: &str) => visitor.visit_unit();
        deserialize_newtype_struct(_: &str) => visitor.visit_newtype_struct(self);
        deserialize_tuple(len: usize) => visitor.visit_seq(self.fields(len));
        deserialize_tuple_struct(_: &str, len: usize) => visitor.visit_seq(self.fields(len));
        deserialize_struct(_: &str, names: &[&str]) => visitor.visit_seq(self.fields(names.len()));
        deserialize_enum(_: &str, _: &[&str]) => visitor.visit_enum(self);
        deserialize_seq() => visitor.visit_seq(self.collection()?);
        deserialize_map() => visitor.visit_map(self.collection()?);
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> de::EnumAccess<'de> for &mut Skim<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let variant = u32::deserialize(&mut self.0)?;
        seed.deserialize(variant.into_deserializer()).map(|variant| (variant, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Skim<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self)
    }

    methods! { self, visitor;
        tuple_variant(len: usize) => visitor.visit_seq(self.fields(len));
        struct_variant(names: &[&str]) => visitor.visit_seq(self.fields(names.len()));
    }
}

struct Elements<'a, 'de> {
    input: &'a mut Skim<'de>,
    remaining: usize,
    /// This many elements at the end are not handed to the visitor.
    to_drop: usize,
}

impl<'de> de::SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(remaining) = self.remaining.checked_sub(1) else { return Ok(None) };
        self.remaining = remaining;
        seed.deserialize(&mut *self.input).map(Some)
    }

    fn next_element<T: Deserialize<'de>>(&mut self) -> Result<Option<T>> {
        while (1..=self.to_drop).contains(&self.remaining) {
            self.next_element_seed(PhantomData::<T>)?;
        }
        self.next_element_seed(PhantomData)
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.input)
    }

    fn next_entry<K: Deserialize<'de>, V: Deserialize<'de>>(&mut self) -> Result<Option<(K, V)>> {
        de::SeqAccess::next_element(self)
    }
}
