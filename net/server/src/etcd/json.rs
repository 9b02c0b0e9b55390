//! The JSON form of protobuf values: bytes in Base64, 64-bit numbers as strings, and enums by name.

use bytes::Bytes;
use data_encoding::{BASE64, BASE64_NOPAD, BASE64URL_NOPAD};
use serde_json::{Number, Value};

/// The names of an enum's values, in numeric order. It is empty for other types.
pub(super) type Names = &'static [&'static str];

pub(super) trait Json: Sized {
    fn read(value: Value, names: Names) -> Result<Self, String>;
    fn write(&self, names: Names, out: &mut String);
}

/// Clients spell a field `range_end` or `rangeEnd`.
pub(super) fn is_field(given: &str, field: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
    }
    letters(given).eq(letters(field))
}

/// Appends a field to an open object, unless it has its default value.
pub(super) fn write_field<T: Json + Default + PartialEq>(
    name: &str,
    value: &T,
    names: Names,
    out: &mut String,
) {
    if *value != T::default() {
        out.extend([if out.ends_with('{') { "\"" } else { ",\"" }, name, "\":"]);
        value.write(names, out);
    }
}

/// Lua's JSON library keeps 14 digits of a number, so a float from this size on may be another lease id or revision than
/// the client meant.
const ROUNDED_FROM: f64 = 1e14;

/// Reads a number or a string. It may have a fraction or an exponent, as long as it is whole and cannot have been rounded.
#[expect(clippy::cast_possible_truncation, reason = "the float is whole and small")]
fn integer<T: TryFrom<i128>>(value: &Value) -> Result<T, String> {
    let exact = value.as_number().and_then(Number::as_i128);
    let exact = exact.or_else(|| value.as_str()?.parse().ok());
    let float = || value.as_f64().or_else(|| value.as_str()?.parse::<Number>().ok()?.as_f64());
    let number = match exact.ok_or_else(float) {
        Ok(exact) => Some(exact),
        Err(Some(float)) if float.abs() >= ROUNDED_FROM => {
            return Err("a float of 15 digits or more may have been rounded; \
                        send a 64-bit integer as a string of digits"
                .to_owned());
        }
        Err(float) => float.filter(|it| it.fract() == 0.0).map(|it| it as i128),
    };
    number.and_then(|it| it.try_into().ok()).ok_or_else(|| "expected a 64-bit integer".to_owned())
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Json for $type {
            fn read(value: Value, _: Names) -> Result<Self, String> {
                integer(&value)
            }

            fn write(&self, _: Names, out: &mut String) {
                out.extend(["\"", &self.to_string(), "\""]);
            }
        }
    )*};
}

integers!(i64, u64);

/// An enum.
impl Json for i32 {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        let found = (0..)
            .zip(names)
            .find(|(number, name): &(Self, _)| value == f64::from(*number) || value == **name);
        found
            .map(|(number, _)| number)
            .ok_or_else(|| format!("expected one of {}", names.join(", ")))
    }

    fn write(&self, names: Names, out: &mut String) {
        match usize::try_from(*self).ok().and_then(|number| names.get(number)) {
            Some(name) => out.extend(["\"", name, "\""]),
            None => out.push_str(&self.to_string()),
        }
    }
}

impl Json for bool {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        value.as_bool().ok_or_else(|| "expected true or false".to_owned())
    }

    fn write(&self, _: Names, out: &mut String) {
        out.push_str(if *self { "true" } else { "false" });
    }
}

impl Json for String {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        value.as_str().map(str::to_owned).ok_or_else(|| "expected a string".to_owned())
    }

    fn write(&self, _: Names, out: &mut String) {
        out.push_str(&Value::from(self.as_str()).to_string());
    }
}

impl Json for Bytes {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        let decode = |text: &str| {
            // The `base64` command wraps its lines.
            let text = text.replace(['\r', '\n'], "");
            let text = text.trim_end_matches('=').as_bytes();
            BASE64_NOPAD.decode(text).or_else(|_| BASE64URL_NOPAD.decode(text)).ok()
        };
        value.as_str().and_then(decode).map(Self::from).ok_or_else(|| "expected Base64".to_owned())
    }

    fn write(&self, _: Names, out: &mut String) {
        out.extend(["\"", &BASE64.encode(self), "\""]);
    }
}

impl<T: Json> Json for Option<T> {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        T::read(value, names).map(Some)
    }

    fn write(&self, names: Names, out: &mut String) {
        match self {
            Some(value) => value.write(names, out),
            None => out.push_str("null"),
        }
    }
}

impl<T: Json> Json for Vec<T> {
    fn read(value: Value, names: Names) -> Result<Self, String> {
        let Value::Array(items) = value else { return Err("expected an array".to_owned()) };
        items.into_iter().map(|item| T::read(item, names)).collect()
    }

    fn write(&self, names: Names, out: &mut String) {
        out.push('[');
        for (position, item) in self.iter().enumerate() {
            out.extend((position > 0).then_some(','));
            item.write(names, out);
        }
        out.push(']');
    }
}

/// A message without fields.
impl Json for () {
    fn read(value: Value, _: Names) -> Result<Self, String> {
        value.as_object().map(drop).ok_or_else(|| "expected an object".to_owned())
    }

    fn write(&self, _: Names, out: &mut String) {
        out.push_str("{}");
    }
}
