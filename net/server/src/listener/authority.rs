//! Accepts the invalid `:authority` of some of etcd's Go clients, for which h2 would reset the stream.
//!
//! Version 3.4 sends a whole URL with maintenance calls, and 3.5.0 sends `#initially=[...]` with all calls. Changing one
//! byte of the header block renames such a field to `host`, which h2 does not parse. That name is shorter, so the HPACK
//! table here keeps every entry that the client's table has, at the same index.
//!
//! Invariant: a request with a valid authority is never changed.

use bytes::{Buf, BytesMut};
use tokio::io::ReadBuf;

const PREFACE: usize = 24;
const FRAME_HEADER: usize = 9;
const HEADERS: u8 = 0x01;
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The authority starts within this many bytes of a frame.
const LOOKAHEAD: usize = 160;

/// Fields of the static table, and the first bytes of literals that take their name from it (RFC 7541).
const POST: u8 = 0x83;
const HTTP: u8 = 0x86;
const HTTPS: u8 = 0x87;
const AUTHORITY: u8 = 0x41;
const HOST: u8 = 0x66;

const INVALID: [&[u8]; 3] = [b"http://", b"https://", b"#"];
const INVALID_HUFFMAN: [&[u8]; 3] = [b"\x9d\x29\xae\xe3\x0c", b"\x9d\x29\xad\x17\x18", b"\xff\xa3"];

/// The bytes that a client has sent and h2 has not read yet.
pub(super) struct Inbound {
    pub(super) bytes: BytesMut,
    /// The offset of the first frame that has not been examined. It can lie beyond the bytes.
    next_frame: usize,
}

impl Inbound {
    pub(super) fn new() -> Self {
        Self { bytes: BytesMut::new(), next_frame: PREFACE }
    }

    /// Moves examined bytes to `out`, and returns their number.
    pub(super) fn take(&mut self, out: &mut ReadBuf<'_>) -> usize {
        while let Some(&[a, b, c, kind, flags, ..]) = self.bytes.get(self.next_frame..) {
            let length = FRAME_HEADER + u32::from_be_bytes([0, a, b, c]) as usize;
            if kind == HEADERS && flags & PADDED_OR_PRIORITY == 0 {
                let frame = &mut self.bytes[self.next_frame..];
                let Some(block) = frame.get_mut(FRAME_HEADER..length.min(LOOKAHEAD)) else { break };
                if let Some(name) = invalid_authority(block) {
                    *name = HOST;
                }
            }
            self.next_frame += length;
        }
        let taken = self.next_frame.min(self.bytes.len()).min(out.remaining());
        out.put_slice(&self.bytes[..taken]);
        self.bytes.advance(taken);
        self.next_frame -= taken;
        taken
    }
}

/// The byte that names it. Go sends the method, the scheme, the path and the authority in this order.
fn invalid_authority(block: &mut [u8]) -> Option<&mut u8> {
    let [POST, HTTP | HTTPS, rest @ ..] = block else { return None };
    let path = match *rest {
        // An index of one or two bytes, or a short literal.
        [0x80..=0xfe, ..] => 1,
        [0xff, 0..=0x7f, ..] => 2,
        [0x44 | 0x45, length, ..] if length & 0x7f < 0x7f => 2 + usize::from(length & 0x7f),
        _ => return None,
    };
    let [name @ AUTHORITY, length, rest @ ..] = rest.get_mut(path..)? else { return None };
    let value = match usize::from(*length & 0x7f) {
        0x7f => &rest[rest.iter().position(|byte| *byte < 0x80)? + 1..],
        short => &rest[..short.min(rest.len())],
    };
    let starts = if *length < 0x80 { INVALID } else { INVALID_HUFFMAN };
    starts.iter().any(|start| value.starts_with(start)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, path: &[u8], name: u8, value: &[u8]) -> Vec<u8> {
        let block = [&[POST, HTTP], path, &[name], value].concat();
        let length = u8::try_from(block.len()).expect("short");
        [&[0, 0, length, kind, 4, 0, 0, 0, 1][..], &block].concat()
    }

    #[test]
    fn only_invalid_authorities_are_renamed_however_the_bytes_are_split() {
        let long = [&b"\x7f\x49"[..], &[b'#'; 200]].concat();
        let [sent, expected] = [AUTHORITY, HOST].map(|name| {
            let frames = [
                vec![0; PREFACE],
                frame(HEADERS, b"\x45\x02/a", name, b"\x08http://a"),
                frame(0, b"\xbe", AUTHORITY, b"\x08http://a"),
                frame(HEADERS, b"\xff\x01", name, &long),
                frame(HEADERS, b"\xbe", AUTHORITY, b"\x07http:80"),
                frame(HEADERS, b"\xbe", name, b"\x86\x9d\x29\xad\x17\x18\x63"),
                frame(HEADERS, b"\x45\x70", AUTHORITY, b""),
            ];
            frames.concat()
        });
        for size in 1..=sent.len() {
            let (mut inbound, mut space) = (Inbound::new(), vec![0; sent.len()]);
            let mut out = ReadBuf::new(&mut space);
            for chunk in sent.chunks(size) {
                inbound.bytes.extend_from_slice(chunk);
                inbound.take(&mut out);
            }
            assert_eq!(out.filled(), expected, "chunks of {size}");
        }
    }
}
