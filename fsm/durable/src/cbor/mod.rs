//! Maps serde's data model to CBOR (RFC 8949) with field and variant names.
//!
//! Types see a human-readable format, as with JSON, because serde assumes one inside `untagged`, `tag` and `flatten`.
//! The mapping differs from the usual one in two ways. It keeps `Some(None)` apart from `None`. And a value shows which
//! of its parts belong to its type: structs, variants and tuples have an indefinite length, and collections a definite
//! one. [`inspect`] relies on that.

mod de;
mod excerpts;
pub(crate) mod inspect;
mod ser;

pub(crate) use de::decode;
pub(crate) use excerpts::Excerpts;
pub(crate) use ser::{Encoder, encode, encode_like_json, encode_within, is_name};

use std::fmt::{self, Display};
use std::io::{self, Read};

/// The most levels of nesting in a value that is written. Serde recurses, so a deeper one could overflow the stack.
pub(crate) const DEPTH_MAX: usize = 512;

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const INDEFINITE: u8 = 31;

const FALSE: u8 = 0xf4;
const TRUE: u8 = 0xf5;
const NULL: u8 = 0xf6;
const F32: u8 = 0xfa;
const F64: u8 = 0xfb;
const BREAK: u8 = 0xff;

const BIG_UNSIGNED: u64 = 2;
const BIG_NEGATIVE: u64 = 3;
/// The name of a variant, in the place of a value.
const IDENTIFIER: u64 = 39;
/// A list of `u8` in a byte string (RFC 8746).
const BYTE_LIST: u64 = 64;
/// A `Some` whose content would otherwise read as `None`.
const SOME: u64 = 122;
/// A key among the fields of a struct that is data, as in a flattened map. This tag has no meaning to other readers.
const DATA_KEY: u64 = 55799;

/// An error shows only the start of a longer path.
const SHOWN_STEPS_MAX: usize = 24;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A problem, and the path to the part of the value that has it.
#[derive(Debug)]
pub(crate) struct Error(Box<(Vec<String>, String)>);

impl Error {
    pub(crate) fn new(problem: impl Display) -> Self {
        Self(Box::new((Vec::new(), problem.to_string())))
    }

    /// Adds the step from the enclosing value.
    pub(crate) fn within(mut self, step: impl Display) -> Self {
        let path = &mut self.0.0;
        path.insert(0, format!("{:.60}", step.to_string().escape_debug().to_string()));
        if path.len() > SHOWN_STEPS_MAX {
            path.truncate(SHOWN_STEPS_MAX);
            path.push("..".to_owned());
        }
        self
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            (path, problem) if path.is_empty() => write!(f, "{problem:.400}"),
            (path, problem) => write!(f, "at `{}`: {problem:.400}", path.join(".")),
        }
    }
}

impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::new(error)
    }
}

impl serde::ser::Error for Error {
    fn custom<T: Display>(problem: T) -> Self {
        Self::new(problem)
    }
}

impl serde::de::Error for Error {
    fn custom<T: Display>(problem: T) -> Self {
        Self::new(problem)
    }
}

/// The start of an item.
#[derive(Copy, Clone)]
struct Head {
    first: u8,
    /// A value, a length, a tag or the bits of a float.
    argument: u64,
}

impl Head {
    #[inline]
    const fn new(major: u8, argument: u64) -> Self {
        let size = match argument {
            0..24 => argument.to_le_bytes()[0],
            24..0x100 => 24,
            0x100..0x1_0000 => 25,
            0x1_0000..0x1_0000_0000 => 26,
            _ => 27,
        };
        Self { first: major << 5 | size, argument }
    }

    const fn major(self) -> u8 {
        self.first >> 5
    }

    /// The bytes of the argument after the first byte.
    const fn width(self) -> usize {
        match self.first & 31 {
            size @ 24..28 => 1 << (size - 24),
            _ => 0,
        }
    }

    /// `None` if the length is indefinite.
    fn length(self) -> Option<u64> {
        (self.first & 31 != INDEFINITE).then_some(self.argument)
    }

    #[inline]
    fn read(input: &mut impl Read) -> io::Result<Self> {
        let (mut first, mut argument) = ([0], [0; 8]);
        input.read_exact(&mut first)?;
        let mut head = Self { first: first[0], argument: (first[0] & 31).into() };
        if head.width() > 0 {
            input.read_exact(&mut argument[8 - head.width()..])?;
            head.argument = u64::from_be_bytes(argument);
        }
        Ok(head)
    }

    #[inline]
    fn write(self, output: &mut Vec<u8>) {
        output.push(self.first);
        if self.width() > 0 {
            output.extend_from_slice(&self.argument.to_be_bytes()[8 - self.width()..]);
        }
    }
}

/// The unread part of an encoded value.
#[derive(Copy, Clone)]
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    fn head(&mut self) -> Result<Head> {
        Ok(Head::read(&mut self.0)?)
    }

    #[inline]
    fn take(&mut self, len: u64) -> Result<&'a [u8]> {
        let taken = self.0.split_off(..usize::try_from(len).unwrap_or(usize::MAX));
        taken.ok_or_else(|| Error::new("the value is truncated"))
    }

    /// Consumes the next head if it has this major type and argument.
    fn accept(&mut self, major: u8, argument: u64) -> bool {
        let mut rest = *self;
        let is_next = rest.head().is_ok_and(|it| (it.major(), it.argument) == (major, argument));
        *self = if is_next { rest } else { *self };
        is_next
    }

    /// Consumes the next item if it is a text without a tag.
    fn text(&mut self) -> Option<&'a str> {
        let mut rest = *self;
        let head = rest.head().ok().filter(|head| head.major() == TEXT)?;
        str::from_utf8(rest.take(head.argument).ok()?).ok().inspect(|_| *self = rest)
    }

    /// True if an array or a map has another element. `remaining` starts as its [length](Head::length).
    #[inline]
    fn has_next(&mut self, remaining: &mut Option<u64>) -> bool {
        if let (None, [BREAK, rest @ ..]) = (*remaining, self.0) {
            (*remaining, self.0) = (Some(0), rest);
        }
        let has_next = *remaining != Some(0);
        *remaining = remaining.map(|count| count.saturating_sub(1));
        has_next
    }

    /// Shows the next item as a step of a path.
    fn label(mut self) -> String {
        let text = self.text().map(str::to_owned);
        text.unwrap_or_else(|| match self.head().map(|head| (head.major(), head.argument)) {
            Ok((TAG, _)) => self.label(),
            Ok((UNSIGNED, number)) => number.to_string(),
            _ => "_".to_owned(),
        })
    }
}
