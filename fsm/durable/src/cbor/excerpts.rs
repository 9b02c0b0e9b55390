//! Splits a large value into small values of the same type, which together have all of its elements.
//!
//! The collections of an excerpt have their first elements, and those that overlap a window of the bytes.

use super::{ARRAY, BREAK, BYTES, Head, MAP, TAG, TEXT};
use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};
use std::ops::Range;

/// An excerpt keeps this much of every collection, so a small one stays whole.
const KEPT_BYTES: u64 = 1024;

/// What earlier excerpts have shown of a large collection.
#[derive(Copy, Clone)]
struct Extent {
    end: u64,
    /// The position and the offset of an element that does not start after the next window.
    resume: (u64, u64),
}

pub(crate) struct Excerpts<'a, R> {
    open: &'a dyn Fn(u64) -> R,
    len: u64,
    input: R,
    offset: u64,
    step: u64,
    window: Range<u64>,
    extents: BTreeMap<u64, Extent>,
    output: Vec<u8>,
}

impl<R: BufRead> Iterator for Excerpts<'_, R> {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        let Range { start, end } = Some(self.window.clone()).filter(|it| it.start < self.len)?;
        self.seek(0);
        let copied = self.item(true);
        // The window grows with the part that excerpts repeat, so the total work stays linear.
        let repeated = (self.output.len() as u64).saturating_sub(end - start);
        self.window = end..end + self.step.max(repeated);
        Some(copied.map(|_| std::mem::take(&mut self.output)))
    }
}

impl<'a, R: BufRead> Excerpts<'a, R> {
    /// `open` reads the `len` bytes of the value from an offset. A window has at least `step` bytes.
    pub(crate) fn new(open: &'a dyn Fn(u64) -> R, len: u64, step: u64) -> Self {
        let (offset, extents, output) = Default::default();
        Self { open, len, input: open(0), offset, step, window: 0..step, extents, output }
    }

    fn seek(&mut self, offset: u64) {
        (self.input, self.offset) = ((self.open)(offset), offset);
    }

    /// Copies or skips an item. Returns false at the end of an indefinite array or map.
    fn item(&mut self, copies: bool) -> io::Result<bool> {
        let head = Head::read(&mut self.input)?;
        self.offset += 1 + head.width() as u64;
        if let (ARRAY | MAP, Some(len)) = (head.major(), head.length()) {
            return self.collection(head.major(), len, copies).map(|()| true);
        }
        if copies {
            head.write(&mut self.output);
        }
        match head.major() {
            ARRAY | MAP => while self.item(copies)? {},
            TAG => _ = self.item(copies)?,
            BYTES | TEXT => {
                let mut content = (&mut self.input).take(head.argument);
                while let part @ [_, ..] = content.fill_buf()? {
                    let len = part.len();
                    if copies {
                        self.output.extend_from_slice(part);
                    }
                    content.consume(len);
                }
                self.offset += head.argument;
            }
            _ => {}
        }
        Ok(head.first != BREAK)
    }

    fn collection(&mut self, major: u8, len: u64, copies: bool) -> io::Result<()> {
        let (first, start, known) =
            (self.offset, self.output.len(), self.extents.get(&self.offset).copied());
        let (mut position, mut kept, mut resume) = (0, 0, (0, first));
        while position < len {
            let (is_early, before) = (self.offset < first + KEPT_BYTES, self.output.len());
            match known.filter(|_| !is_early) {
                Some(it) if self.offset > self.window.end || it.end <= self.window.start => {
                    self.seek(it.end);
                    break;
                }
                Some(Extent { resume: (next, offset), .. }) if next > position => {
                    position = next;
                    self.seek(offset);
                }
                _ => {}
            }
            if self.offset <= self.window.end {
                resume = (position, self.offset);
            }
            let copies = copies && (is_early || self.offset < self.window.end);
            self.item(copies)?;
            if major == MAP {
                self.item(copies)?;
            }
            match copies && (is_early || self.offset > self.window.start) {
                true => kept += 1,
                false => self.output.truncate(before),
            }
            position += 1;
        }
        if self.offset - first > self.step / 8 {
            self.extents.insert(first, Extent { end: self.offset, resume });
        }
        if copies {
            let head = Head::new(major, kept);
            head.write(&mut self.output);
            self.output[start..].rotate_right(1 + head.width());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::cbor::{Excerpts, decode, encode};
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn excerpts_are_small_and_together_have_every_element() {
        type Value = (BTreeMap<u32, Vec<u32>>, Vec<u32>);
        let row = |n: u32| (n, Vec::from_iter((n << 16..).take(1 << (n % 13))));
        let value: Value = ((1..40).map(row).collect(), (0..9000).collect());
        let elements = |(map, list): Value| map.into_values().flatten().chain(list);
        let bytes = encode(&value).unwrap().bytes;
        for step in [700, 4096, 5001] {
            let open = |offset| &bytes[usize::try_from(offset).unwrap()..];
            let parts = Excerpts::new(&open, bytes.len() as u64, step).map(Result::unwrap);
            let parts = parts.inspect(|part| assert!(part.len() < 12_000, "{}", part.len()));
            let found =
                BTreeSet::from_iter(parts.flat_map(|part| elements(decode(&part).unwrap().0)));
            assert!(found == elements(value.clone()).collect());
        }
    }
}
