//! Protobuf messages, written and read one field at a time.

use crate::Error::{self, Malformed};
use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::encoding::{WireType::LengthDelimited, WireType::Varint, encode_key, encode_varint};

/// An encoded message, or the value of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pb(pub Vec<u8>);

impl AsRef<[u8]> for Pb {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Pb {
    /// Appends bytes, a string or a message.
    pub fn with(mut self, field: Field, value: impl AsRef<[u8]>) -> Self {
        // The spare room holds the tag, the length and a few numbers.
        self.0.reserve(value.as_ref().len() + 16);
        encode_key(field.0, LengthDelimited, &mut self.0);
        encode_varint(value.as_ref().len() as u64, &mut self.0);
        self.0.extend_from_slice(value.as_ref());
        self
    }

    /// Appends a number or a flag.
    pub fn with_int(mut self, field: Field, value: i64) -> Self {
        encode_key(field.0, Varint, &mut self.0);
        encode_varint(value.cast_unsigned(), &mut self.0);
        self
    }

    /// The message behind gRPC's compression flag and length.
    pub fn framed(&self) -> Bytes {
        let length = u32::try_from(self.0.len()).unwrap_or(u32::MAX).to_be_bytes();
        [&[0][..], &length, &self.0].concat().into()
    }
}

/// The number of a field. Reading it fails if the message is malformed or the field has another type.
#[derive(Clone, Copy)]
pub struct Field(pub u32);

impl Field {
    /// A message with only this field.
    pub fn of(self, value: impl AsRef<[u8]>) -> Pb {
        Pb::default().with(self, value)
    }

    /// Every value of a repeated field.
    pub fn all(self, message: &[u8]) -> Result<Vec<&[u8]>, Error> {
        let mut all = Vec::new();
        self.each(LengthDelimited, message, |_, it| all.push(it)).map(|()| all)
    }

    /// The last value, or an empty one.
    pub fn get(self, message: &[u8]) -> Result<&[u8], Error> {
        let mut last = &[][..];
        self.each(LengthDelimited, message, |_, it| last = it).map(|()| last)
    }

    /// The last number, or 0.
    pub fn int(self, message: &[u8]) -> Result<i64, Error> {
        let mut last = 0;
        self.each(Varint, message, |it, _| last = it).map(|()| last)
    }

    /// Visits each occurrence, as a number and as bytes.
    fn each<'a, V>(self, kind: WireType, mut rest: &'a [u8], mut visit: V) -> Result<(), Error>
    where
        V: FnMut(i64, &'a [u8]),
    {
        while !rest.is_empty() {
            let (number, found) = decode_key(&mut rest).or(Err(Malformed))?;
            let mut value = rest;
            skip_field(found, number, &mut rest, DecodeContext::default()).or(Err(Malformed))?;
            if number == self.0 {
                let varint = decode_varint(&mut value).ok().filter(|_| found == kind);
                visit(varint.ok_or(Malformed)?.cast_signed(), &value[..value.len() - rest.len()]);
            }
        }
        Ok(())
    }
}
