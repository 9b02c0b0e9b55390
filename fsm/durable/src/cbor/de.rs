//! Reads values.

use super::{ARRAY, BYTES, MAP, NEGATIVE, TAG, TEXT, UNSIGNED};
use super::{BIG_NEGATIVE, BIG_UNSIGNED, BYTE_LIST, DATA_KEY, IDENTIFIER, SOME};
use super::{Error, F32, F64, FALSE, Head, Input, NULL, Result, TRUE};
use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};

/// Decodes a value, and returns the bytes after it.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8])> {
    let mut input = Input(bytes);
    Ok((T::deserialize(&mut input)?, input.0))
}

impl<'de> Input<'de> {
    /// Consumes the next item if it is a byte string or a list of bytes.
    fn bytes(&mut self) -> Option<&'de [u8]> {
        let mut rest = *self;
        rest.accept(TAG, BYTE_LIST);
        let head = rest.head().ok().filter(|head| head.major() == BYTES)?;
        rest.take(head.argument).ok().inspect(|_| *self = rest)
    }

    fn big(&mut self) -> Result<u128> {
        self.bytes().unwrap_or_default().try_into().map(u128::from_be_bytes).map_err(Error::new)
    }

    /// Invariant: the type reads every element.
    fn elements<T>(
        &mut self,
        head: Head,
        visit: impl FnOnce(&mut Elements<'_, 'de>) -> Result<T>,
    ) -> Result<T> {
        let mut elements = Elements { key: *self, input: self, remaining: head.length(), count: 0 };
        let value = visit(&mut elements)?;
        match elements.input.has_next(&mut elements.remaining) {
            true => Err(Error::new("there are more elements than the type reads")),
            false => Ok(value),
        }
    }

    /// Rejects the next item if it is a number that a float with so many significant bits would round.
    fn check_precision(mut self, bits: u32) -> Result<()> {
        let head = self.head()?;
        let (float, integer) =
            (f64::from_bits(head.argument), u128::from(head.argument) + u128::from(head.major()));
        #[expect(clippy::cast_possible_truncation, reason = "this detects the truncation")]
        let is_exact = match head.major() {
            UNSIGNED | NEGATIVE => {
                integer.leading_zeros() + integer.trailing_zeros() + bits >= u128::BITS
            }
            _ if head.first != F64 || bits == f64::MANTISSA_DIGITS => true,
            _ => float.is_nan() || f64::from(float as f32).to_bits() == head.argument,
        };
        is_exact.ok_or_else(|| Error::new("the type would round this number"))
    }
}

macro_rules! methods {
    ($self:ident, $visitor:ident; $($method:ident($($name:tt: $type:ty),*) => $value:expr;)*) => {$(
        fn $method<V: Visitor<'de>>($self, $($name: $type,)* $visitor: V) -> Result<V::Value> {
            $value
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Input<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let head = self.head()?;
        match (head.major(), head.argument) {
            (UNSIGNED, value) => visitor.visit_u64(value),
            (NEGATIVE, value) => match i64::try_from(value) {
                Ok(value) => visitor.visit_i64(!value),
                Err(_) => visitor.visit_i128(!i128::from(value)),
            },
            (BYTES, len) => visitor.visit_borrowed_bytes(self.take(len)?),
            (TEXT, len) => {
                visitor.visit_borrowed_str(str::from_utf8(self.take(len)?).map_err(Error::new)?)
            }
            (ARRAY, _) => self.elements(head, |elements| visitor.visit_seq(elements)),
            (MAP, _) => self.elements(head, |elements| visitor.visit_map(elements)),
            (TAG, BIG_UNSIGNED) => visitor.visit_u128(self.big()?),
            (TAG, BIG_NEGATIVE) => {
                visitor.visit_i128(!i128::try_from(self.big()?).map_err(Error::new)?)
            }
            (TAG, BYTE_LIST) => self.deserialize_seq(visitor),
            (TAG, IDENTIFIER) => self.deserialize_any(visitor),
            (TAG, SOME) => visitor.visit_some(self),
            (_, bits) => match head.first {
                FALSE | TRUE => visitor.visit_bool(head.first == TRUE),
                NULL => visitor.visit_unit(),
                F32 => visitor.visit_f32(f32::from_bits(u32::try_from(bits).map_err(Error::new)?)),
                F64 => visitor.visit_f64(f64::from_bits(bits)),
                other => Err(Error::new(format_args!("the item {other:#04x} is not supported"))),
            },
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if let [NULL, rest @ ..] = self.0 {
            self.0 = rest;
            return visitor.visit_none();
        }
        self.accept(TAG, SOME);
        visitor.visit_some(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.accept(TAG, IDENTIFIER);
        if let Some(name) = self.text() {
            return visitor.visit_enum(BorrowedStrDeserializer::new(name));
        }
        match self.head()? {
            head if head.major() == MAP => {
                self.elements(head, |it| visitor.visit_enum(MapAccessDeserializer::new(it)))
            }
            _ => Err(Error::new("expected a variant of an enum")),
        }
    }

    methods! { self, visitor;
        // `serde_json::value::RawValue` writes a struct, and asks for it under this name.
        deserialize_newtype_struct(name: &str) => match name.starts_with("$serde_json") {
            true => self.deserialize_any(visitor),
            false => visitor.visit_newtype_struct(self),
        };
        deserialize_seq() => match self.bytes() {
            Some(bytes) => SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor),
            None => self.deserialize_any(visitor),
        };
        deserialize_bytes() => match self.bytes() {
            Some(bytes) => visitor.visit_borrowed_bytes(bytes),
            None => self.deserialize_any(visitor),
        };
        deserialize_byte_buf() => self.deserialize_bytes(visitor);
        deserialize_tuple(_: usize) => self.deserialize_seq(visitor);
        deserialize_f32() => self.check_precision(f32::MANTISSA_DIGITS).and_then(|()| self.deserialize_any(visitor));
        deserialize_f64() => self.check_precision(f64::MANTISSA_DIGITS).and_then(|()| self.deserialize_any(visitor));
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 char str string unit unit_struct tuple_struct map struct
        identifier ignored_any
    }
}

struct Elements<'a, 'de> {
    input: &'a mut Input<'de>,
    remaining: Option<u64>,
    /// The number of elements so far and the last key, for errors.
    count: usize,
    key: Input<'de>,
}

impl<'de> de::SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if !self.input.has_next(&mut self.remaining) {
            return Ok(None);
        }
        self.count += 1;
        seed.deserialize(&mut *self.input).map(Some).map_err(|error| error.within(self.count - 1))
    }

    fn size_hint(&self) -> Option<usize> {
        usize::try_from(self.remaining?).ok().filter(|count| *count <= self.input.0.len())
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if !self.input.has_next(&mut self.remaining) {
            return Ok(None);
        }
        if self.remaining.is_none() {
            self.input.accept(TAG, DATA_KEY);
        }
        self.key = *self.input;
        seed.deserialize(&mut *self.input).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.input).map_err(|error| error.within(self.key.label()))
    }

    fn size_hint(&self) -> Option<usize> {
        de::SeqAccess::size_hint(self)
    }
}
