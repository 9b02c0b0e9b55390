//! Examines encoded values without their types.

use super::{ARRAY, BREAK, BYTE_LIST, BYTES, Error, FALSE, Head, IDENTIFIER, Input, MAP, NULL};
use super::{F32, F64, Result, TAG, TEXT, UNSIGNED};
use crate::hash::mix;
use std::collections::BTreeMap;
use std::ops::Range;

/// A path has only its last steps, so that a recursive type has a bounded number of paths.
const STEPS_MAX: usize = 6;

/// A hash of a value that ignores the order within collections.
pub(crate) fn hash(bytes: &[u8]) -> Result<u64> {
    Input(bytes).hash()
}

/// Locates the first difference between a value and a copy with another [`hash`].
pub(crate) fn difference(original: &[u8], copy: &[u8]) -> Error {
    Input(original).difference(Input(copy)).unwrap_or_else(|malformed| malformed)
}

/// The value of a field that [`walk`] has reported.
pub(crate) fn content(field: &[u8]) -> &[u8] {
    let mut input = Input(field);
    input.text();
    input.0
}

/// True for null, false, zero and an empty string or collection.
pub(crate) fn is_empty(item: &[u8]) -> bool {
    let mut input = Input(item);
    input.accept(TAG, BYTE_LIST);
    input.head().is_ok_and(|head| match head.major() {
        UNSIGNED | BYTES | TEXT | ARRAY | MAP => !input.has_next(&mut head.length()),
        _ => {
            [NULL, FALSE].contains(&head.first)
                || [F32, F64].contains(&head.first) && head.argument == 0
        }
    })
}

/// Copies a value with only those elements of its collections that overlap one of the ranges.
pub(crate) fn select(bytes: &[u8], mut ranges: Vec<Range<usize>>) -> Result<Vec<u8>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|inner, outer| inner.end <= outer.end);
    let is_wanted = |element: Range<usize>| {
        let next = ranges.get(ranges.partition_point(|range| range.end <= element.start));
        next.is_some_and(|range| range.start < element.end)
    };
    let mut output = Vec::new();
    Input(bytes).select(bytes.len(), &is_wanted, &mut output).map(|()| output)
}

/// A part of an array or a map.
struct Element<'a> {
    step: String,
    key: u64,
    hash: u64,
    value: Input<'a>,
}

impl<'a> Input<'a> {
    fn hash(&mut self) -> Result<u64> {
        let head = self.head()?;
        let (mut hash, mut remaining) = (mix(head.first.into(), head.argument), head.length());
        match head.major() {
            BYTES | TEXT => hash = mix(hash, crc32c::crc32c(self.take(head.argument)?).into()),
            TAG => hash = mix(hash, self.hash()?),
            ARRAY | MAP => {
                // A list of unknown length looks like a tuple, so no position counts.
                hash = head.major().into();
                while self.has_next(&mut remaining) {
                    let key = if head.major() == MAP { self.hash()? } else { 0 };
                    hash = hash.wrapping_add(mix(key, self.hash()?));
                }
            }
            _ => {}
        }
        Ok(hash)
    }

    /// Copies the next item of a value of `len` bytes.
    fn select(
        &mut self,
        len: usize,
        is_wanted: &dyn Fn(Range<usize>) -> bool,
        output: &mut Vec<u8>,
    ) -> Result<()> {
        let head = self.head()?;
        if !matches!(head.major(), ARRAY | MAP) {
            head.write(output);
            return match head.major() {
                BYTES | TEXT => self.take(head.argument).map(|text| output.extend_from_slice(text)),
                TAG => self.select(len, is_wanted, output),
                _ => Ok(()),
            };
        }
        let first = output.len();
        let mut remaining = head.length();
        let mut count = 0;
        while self.has_next(&mut remaining) {
            let start = len - self.0.len();
            let copied = output.len();
            for _ in 0..if head.major() == MAP { 2 } else { 1 } {
                self.select(len, is_wanted, output)?;
            }
            match head.length().is_none() || is_wanted(start..len - self.0.len()) {
                true => count += 1,
                false => output.truncate(copied),
            }
        }
        output.extend(head.length().is_none().then_some(BREAK));
        let head = head.length().map_or(head, |_| Head::new(head.major(), count));
        head.write(output);
        output[first..].rotate_right(1 + head.width());
        Ok(())
    }

    fn children(mut self) -> Result<Vec<Element<'a>>> {
        let head = self.head()?;
        let (mut all, mut remaining) = (Vec::new(), head.length());
        while matches!(head.major(), ARRAY | MAP) && self.has_next(&mut remaining) {
            let (step, key) = match head.major() {
                MAP => (self.label(), self.hash()?),
                _ => (all.len().to_string(), 0),
            };
            let value = self;
            all.push(Element { step, key, hash: mix(key, self.hash()?), value });
        }
        if head.major() == TAG { self.children() } else { Ok(all) }
    }

    fn difference(self, copy: Self) -> Result<Error> {
        let (old, new) = (self.children()?, copy.children()?);
        let [lost, gained] = [(&old, &new), (&new, &old)].map(|(one, other)| {
            let mut counts = BTreeMap::<_, i64>::new();
            other.iter().for_each(|it| *counts.entry(it.hash).or_default() += 1);
            one.iter().find(|it| *counts.entry(it.hash).and_modify(|n| *n -= 1).or_insert(-1) < 0)
        });
        let changed =
            |old: &str, new: &str| Error::new(format_args!("{old:?} reads back as {new:?}"));
        let same = lost
            .and_then(|lost| new.iter().find(|it| (&it.step, it.key) == (&lost.step, lost.key)));
        Ok(match (lost, same, gained) {
            (Some(lost), Some(same), _) => lost.value.difference(same.value)?.within(&lost.step),
            (Some(lost), None, Some(gained)) => changed(&lost.step, &gained.step),
            (Some(lost), None, None) => Error::new("it is lost").within(&lost.step),
            (None, _, Some(gained)) => {
                Error::new("it reads back with another value").within(&gained.step)
            }
            _ if self.label() != copy.label() => changed(&self.label(), &copy.label()),
            _ => Error::new("it reads back as another value or variant"),
        })
    }
}

/// A step from a value to one of its parts. All elements of a collection have the path of that collection.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step<'a> {
    /// A field, or a variant with content.
    Field(&'a str),
    /// A variant without content. As the first field of a struct, it is also a step to the others.
    Variant(&'a str),
    /// An element of a tuple.
    Position(u8),
    /// A key of a map.
    Key,
}

/// Receives the path of a field or a variant, the range of its name and content, and whether its map has nothing else.
type Visit<'v, 'a> = &'v mut dyn FnMut(&[Step<'a>], Range<usize>, bool);

/// Visits every field and variant in a value.
pub(crate) fn walk<'a>(bytes: &'a [u8], visit: Visit<'_, 'a>) -> Result<()> {
    Walker { input: Input(bytes), len: bytes.len(), path: Vec::new(), visit }.item().map(drop)
}

struct Walker<'v, 'a> {
    input: Input<'a>,
    len: usize,
    path: Vec<Step<'a>>,
    visit: Visit<'v, 'a>,
}

impl<'a> Walker<'_, 'a> {
    /// Reports the last step, which began with `unread` bytes left, and removes it.
    fn leave(&mut self, unread: usize, is_alone: bool) {
        let path = &self.path[self.path.len().saturating_sub(STEPS_MAX)..];
        (self.visit)(path, self.len - unread..self.len - self.input.0.len(), is_alone);
        self.path.pop();
    }

    /// Returns the item if it is a [`Step::Variant`].
    fn item(&mut self) -> Result<Option<Step<'a>>> {
        let (unread, depth, head) = (self.input.0.len(), self.path.len(), self.input.head()?);
        match head.major() {
            BYTES | TEXT => _ = self.input.take(head.argument)?,
            TAG if head.argument == IDENTIFIER => {
                let variant = Step::Variant(
                    self.input.text().ok_or_else(|| Error::new("a name is malformed"))?,
                );
                self.path.push(variant);
                self.leave(unread, true);
                return Ok(Some(variant));
            }
            TAG => _ = self.item()?,
            _ => {}
        }
        let (mut remaining, mut position) = (head.length(), 0);
        while matches!(head.major(), ARRAY | MAP) && self.input.has_next(&mut remaining) {
            let unread = self.input.0.len();
            if head.major() == ARRAY {
                self.path.extend(remaining.is_none().then_some(Step::Position(position)));
                self.item()?;
                self.path.truncate(depth);
            } else if remaining.is_none()
                && let Some(name) = self.input.text()
            {
                self.path.push(Step::Field(name));
                let tag = self.item()?;
                self.leave(unread, position == 0 && self.input.0.starts_with(&[BREAK]));
                self.path.extend(tag.filter(|_| position == 0));
            } else {
                self.path.push(Step::Key);
                self.item()?;
                self.path.pop();
                self.item()?;
            }
            position = position.min(15) + 1;
        }
        self.path.truncate(depth);
        Ok(None)
    }
}
