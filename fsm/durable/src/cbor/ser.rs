//! Writes values.

use super::{ARRAY, BYTES, MAP, NEGATIVE, TAG, TEXT, UNSIGNED};
use super::{BIG_UNSIGNED, BYTE_LIST, DATA_KEY, IDENTIFIER, SOME};
use super::{BREAK, Error, F32, F64, FALSE, Head, INDEFINITE, Input, NULL, Result};
use serde::ser::{self, Serialize, SerializeMap, SerializeSeq, Serializer};
use std::any::type_name;
use std::io::{self, Write};

const BUFFER_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Encoder<'a> {
    pub(crate) bytes: Vec<u8>,
    /// A checksum of the types that were written. It tells apart untagged variants whose bytes are equal.
    pub(crate) types: u64,
    /// Writes those types as tags, to locate such a difference.
    shows_types: bool,
    sink: Option<(&'a mut dyn Write, io::Result<()>)>,
    /// The number of `Some` around the next item.
    somes: usize,
    is_byte_list: bool,
    /// The arrays and maps around the next item.
    depth: usize,
    depth_max: Option<usize>,
    is_like_json: bool,
}

/// Encodes a value in memory. The standard hash collections are sorted, so equal values have equal bytes.
pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Encoder<'static>> {
    encode_within(value, usize::MAX)
}

/// Like [`encode`], for a value whose depth has not been checked yet.
pub(crate) fn encode_within<T: Serialize>(value: &T, depth_max: usize) -> Result<Encoder<'static>> {
    let mut encoder =
        Encoder { bytes: Vec::with_capacity(64), depth_max: Some(depth_max), ..Encoder::default() };
    value.serialize(&mut encoder).map(|()| encoder)
}

/// Writes `Some(None)` as null and bytes as a list, as JSON does. Some types rely on that.
pub(crate) fn encode_like_json<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    let mut encoder = Encoder { is_like_json: true, ..Encoder::default() };
    value.serialize(&mut encoder).map(|()| encoder.bytes)
}

impl<'a> Encoder<'a> {
    /// The result serves only for comparisons.
    pub(crate) fn with_types<T: Serialize>(value: &T) -> Result<Vec<u8>> {
        let mut encoder = Self { shows_types: true, ..Self::default() };
        value.serialize(&mut encoder).map(|()| encoder.bytes)
    }

    /// Writes a value in bounded memory, and returns its [types](Self::types). The outer error is the sink's.
    pub(crate) fn stream<T: Serialize>(
        sink: &'a mut dyn Write,
        value: &T,
        depth_max: usize,
    ) -> io::Result<Result<u64>> {
        let mut encoder =
            Self { sink: Some((sink, Ok(()))), depth_max: Some(depth_max), ..Self::default() };
        let encoded = value.serialize(&mut encoder).and_then(|()| encoder.flush());
        encoder
            .sink
            .map_or(Ok(()), |(_, written)| written)
            .map(|()| encoded.map(|()| encoder.types))
    }

    fn flush(&mut self) -> Result<()> {
        let Some((sink, written)) = &mut self.sink else { return Ok(()) };
        if written.is_ok() {
            *written = sink.write_all(&self.bytes);
        }
        self.bytes.clear();
        written.as_ref().copied().map_err(Error::new)
    }

    #[inline]
    fn put(&mut self, head: Head) -> &mut Self {
        self.somes = 0;
        head.write(&mut self.bytes);
        self
    }

    #[inline]
    fn tag(&mut self, tag: u64) -> &mut Self {
        self.put(Head::new(TAG, tag))
    }

    #[inline]
    fn typed(&mut self, name: &str) -> &mut Self {
        let hash = name
            .bytes()
            .fold(1, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        self.types = self.types.wrapping_add(hash);
        if self.shows_types {
            Head::new(TAG, hash).write(&mut self.bytes);
        }
        self
    }

    #[inline]
    fn string(&mut self, major: u8, content: impl AsRef<[u8]>) -> &mut Self {
        let content = content.as_ref();
        self.put(Head::new(major, content.len() as u64)).bytes.extend_from_slice(content);
        self
    }

    #[inline]
    fn integer(&mut self, major: u8, value: u128) -> &mut Self {
        match u64::try_from(value) {
            Ok(small) => self.put(Head::new(major, small)),
            Err(_) => self.tag(BIG_UNSIGNED + u64::from(major)).string(BYTES, value.to_be_bytes()),
        }
    }

    #[inline]
    fn signed(&mut self, value: i128) -> &mut Self {
        let (major, value) = if value < 0 { (NEGATIVE, !value) } else { (UNSIGNED, value) };
        self.integer(major, value.cast_unsigned())
    }

    fn null(&mut self) -> &mut Self {
        let somes = if self.is_like_json { 0 } else { self.somes };
        (0..somes).fold(self, |this, _| this.tag(SOME)).put(Head { first: NULL, argument: 0 })
    }

    fn byte_string(&mut self, content: &[u8]) -> &mut Self {
        if self.is_like_json {
            self.tag(BYTE_LIST);
        }
        self.string(BYTES, content)
    }

    #[inline]
    fn nested<T: Serialize + ?Sized>(&mut self, levels: usize, value: &T) -> Result<()> {
        // A chain of `Some` needs no array or map.
        if let Some(most) = self.depth_max.filter(|most| self.depth + self.somes + levels > *most) {
            return Err(Error::new(format_args!(
                "it is nested more than {most} levels deep; keep such a chain or tree in a `Vec` or a map"
            )));
        }
        self.depth += levels;
        let written = value.serialize(&mut *self);
        self.depth -= levels;
        written
    }

    #[inline]
    fn begin(&mut self, major: u8, len: Option<usize>) -> Compound<'_, 'a> {
        let indefinite = Head { first: major << 5 | INDEFINITE, argument: 0 };
        self.put(len.map_or(indefinite, |len| Head::new(major, len as u64)));
        Compound {
            encoder: self,
            is_indefinite: len.is_none(),
            variant: None,
            count: 0,
            starts: None,
        }
    }

    fn variant(&mut self, name: &'static str, major: u8) -> Compound<'_, 'a> {
        let content = self.begin(MAP, None).encoder.string(TEXT, name).begin(major, None);
        Compound { variant: Some(name), ..content }
    }

    fn collection<C>(&mut self, major: u8, hint: (usize, Option<usize>)) -> Compound<'_, 'a> {
        let is_sorted =
            self.sink.is_none() && type_name::<C>().starts_with("&std::collections::hash");
        Compound {
            starts: is_sorted.then(Vec::new),
            ..self.begin(major, hint.1.filter(|len| *len == hint.0))
        }
    }
}

/// True for the type in which derived code passes a name as a key or a value. A stored string is sized.
pub(crate) fn is_name<T: ?Sized>() -> bool {
    type_name::<T>() == type_name::<str>()
}

macro_rules! scalars {
    ($self:ident; $($method:ident($($name:tt: $type:ty),*) => $write:expr;)*) => {$(
        #[inline]
        fn $method($self, $($name: $type),*) -> Result<()> {
            $write;
            Ok(())
        }
    )*};
}

macro_rules! compounds {
    ($self:ident; $($method:ident($($name:tt: $type:ty),*) -> $output:ident => $begin:expr;)*) => {$(
        type $output = Compound<'e, 'a>;

        #[inline]
        fn $method($self, $($name: $type),*) -> Result<Self::$output> {
            Ok($begin)
        }
    )*};
}

impl<'e, 'a> Serializer for &'e mut Encoder<'a> {
    type Ok = ();
    type Error = Error;

    scalars! { self;
        serialize_bool(v: bool) => self.put(Head { first: FALSE + u8::from(v), argument: 0 });
        serialize_u8(v: u8) => match self.is_byte_list {
            true => self.bytes.push(v),
            false => _ = self.typed("u8").integer(UNSIGNED, v.into()),
        };
        serialize_u16(v: u16) => self.typed("u16").integer(UNSIGNED, v.into());
        serialize_u32(v: u32) => self.typed("u32").integer(UNSIGNED, v.into());
        serialize_u64(v: u64) => self.typed("u64").integer(UNSIGNED, v.into());
        serialize_u128(v: u128) => self.typed("u128").integer(UNSIGNED, v);
        serialize_i8(v: i8) => self.typed("i8").signed(v.into());
        serialize_i16(v: i16) => self.typed("i16").signed(v.into());
        serialize_i32(v: i32) => self.typed("i32").signed(v.into());
        serialize_i64(v: i64) => self.typed("i64").signed(v.into());
        serialize_i128(v: i128) => self.typed("i128").signed(v);
        serialize_f32(v: f32) => self.put(Head { first: F32, argument: v.to_bits().into() });
        serialize_f64(v: f64) => self.put(Head { first: F64, argument: v.to_bits() });
        serialize_char(v: char) => self.typed("char").string(TEXT, v.encode_utf8(&mut [0; 4]));
        serialize_str(v: &str) => self.string(TEXT, v);
        serialize_bytes(v: &[u8]) => self.byte_string(v);
        serialize_none() => self.null();
        serialize_unit() => self.typed("()").null();
        serialize_unit_struct(name: &str) => self.typed(name).null();
        serialize_unit_variant(name: &str, _: u32, v: &str) => self.typed(name).tag(IDENTIFIER).string(TEXT, v);
    }

    compounds! { self;
        serialize_seq(len: Option<usize>) -> SerializeSeq => self.begin(ARRAY, len);
        serialize_map(len: Option<usize>) -> SerializeMap => self.begin(MAP, len);
        serialize_tuple(_: usize) -> SerializeTuple => self.begin(ARRAY, None);
        serialize_tuple_struct(name: &str, _: usize) -> SerializeTupleStruct => self.typed(name).begin(ARRAY, None);
        serialize_struct(name: &str, _: usize) -> SerializeStruct => self.typed(name).begin(MAP, None);
        serialize_tuple_variant(name: &str, _: u32, v: &'static str, _: usize) -> SerializeTupleVariant =>
            self.typed(name).variant(v, ARRAY);
        serialize_struct_variant(name: &str, _: u32, v: &'static str, _: usize) -> SerializeStructVariant =>
            self.typed(name).variant(v, MAP);
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.typed("Some").somes += 1;
        self.nested(0, value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Result<()> {
        value.serialize(self.typed(name))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<()> {
        let mut map = self.typed(name).begin(MAP, None);
        map.field(variant, value).map(|()| map.finish())
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<()> {
        let mut items = items.into_iter();
        if [type_name::<&Vec<u8>>(), type_name::<&[u8]>()].contains(&type_name::<I>()) {
            self.tag(BYTE_LIST).put(Head::new(BYTES, items.size_hint().0 as u64)).is_byte_list =
                true;
            return items
                .try_for_each(|byte| byte.serialize(&mut *self))
                .map(|()| self.is_byte_list = false);
        }
        let mut list = self.collection::<I>(ARRAY, items.size_hint());
        items.try_for_each(|item| list.mark().serialize_element(&item)).map(|()| list.finish())
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        entries: I,
    ) -> Result<()> {
        let mut entries = entries.into_iter();
        let mut map = self.collection::<I>(MAP, entries.size_hint());
        entries
            .try_for_each(|(key, value)| map.mark().serialize_entry(&key, &value))
            .map(|()| map.finish())
    }
}

/// An array or a map that is being written.
pub(crate) struct Compound<'e, 'a> {
    encoder: &'e mut Encoder<'a>,
    is_indefinite: bool,
    /// The variant whose content this is.
    variant: Option<&'static str>,
    count: usize,
    /// The offsets of the elements, if they are to be sorted.
    starts: Option<Vec<usize>>,
}

impl Compound<'_, '_> {
    #[inline]
    fn mark(&mut self) -> &mut Self {
        self.starts.iter_mut().for_each(|starts| starts.push(self.encoder.bytes.len()));
        self
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T, step: &dyn Fn() -> String) -> Result<()> {
        if is_name::<T>() {
            self.encoder.tag(IDENTIFIER);
        }
        match self.encoder.nested(1, value) {
            Err(error) => Err(self.variant.iter().fold(error.within(step()), Error::within)),
            Ok(()) if self.encoder.bytes.len() >= BUFFER_BYTES => self.encoder.flush(),
            Ok(()) => Ok(()),
        }
    }

    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let position = self.count;
        self.count += 1;
        self.value(value, &|| position.to_string())
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<()> {
        self.encoder.string(TEXT, name);
        self.value(value, &|| name.to_owned())
    }

    fn finish(self) {
        let bytes = &mut self.encoder.bytes;
        if let Some(starts) = self.starts {
            let mut elements =
                Vec::from_iter(starts.iter().rev().map(|start| bytes.split_off(*start)));
            elements.sort_unstable();
            elements.iter().for_each(|element| bytes.extend_from_slice(element));
        }
        bytes.extend(self.is_indefinite.then_some(BREAK));
        bytes.extend(self.variant.map(|_| BREAK));
    }
}

macro_rules! parts {
    ($($trait:ident::$method:ident($($name:ident)?) => $write:ident { $($rest:item)* })*) => {$(
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? part: &T) -> Result<()> {
                self.$write($($name,)? part)
            }

            fn end(self) -> Result<()> {
                self.finish();
                Ok(())
            }

            $($rest)*
        }
    )*};
}

parts! {
    SerializeSeq::serialize_element() => element {}
    SerializeTuple::serialize_element() => element {}
    SerializeTupleStruct::serialize_field() => element {}
    SerializeTupleVariant::serialize_field() => element {}
    SerializeStruct::serialize_field(name) => field {}
    SerializeStructVariant::serialize_field(name) => field {}
    SerializeMap::serialize_value() => element {
        fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
            if self.is_indefinite && !is_name::<T>() {
                self.encoder.tag(DATA_KEY);
            }
            self.encoder.nested(1, key)
        }

        fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(&mut self, key: &K, value: &V) -> Result<()> {
            self.serialize_key(key)?;
            self.value(value, &|| Input(&encode(&key).unwrap_or_default().bytes).label())
        }
    }
}
