//! What a client and a node say to each other, on the port of the HTTP API.
//!
//! Both sides send frames of [`wire`](holdfast_consensus::wire). The first one of each is a greeting
//! ([`FrameKind::Hello`]); all others carry as many items as were ready:
//!
//! | offset | bytes | of a request | of a reply |
//! |---|---|---|---|
//! | 0 | 4 | its number, chosen by the client | the number of the request |
//! | 4 | 1 | what is asked ([`Ask`]) | what is said ([`Said`]) |
//! | 5 | 4 | how long the client waits, in milliseconds | of what was found: its age in milliseconds plus one; else zero |
//! | 9 | 4 | length of the rest | length of the rest |
//! | 13 | | the rest | the rest |
//!
//! All numbers are little-endian. Replies come in any order. A client may send on while it waits for replies:
//! a node that has enough to do reads no more until some are answered.

mod query;

pub use query::{Found, Level, Member, Partition, Query, Topic, Value};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use holdfast_consensus::codec;
use holdfast_consensus::wire::{
    FRAME_BODY_MAX, FRAME_HEADER, Frame, FrameError, FrameKind, body_len, decode_frame, seal_frame,
};
use holdfast_consensus::{ClusterId, MemberId, Term};
use serde::{Deserialize, Serialize};
use std::io;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Newest version of this protocol that this build speaks.
pub const NEWEST: u16 = 1;
/// Field of [`Greeting::Hello::more`] with the token of the client, as text.
pub const TOKEN_FIELD: u16 = 1;
/// Most requests in one frame.
pub const REQUESTS_MAX: usize = 4096;
/// Largest body of a frame of requests, in bytes.
pub const REQUESTS_BYTES: usize = 1 << 20;
/// Largest body of a greeting, in bytes.
pub const GREETING_MAX: usize = 4 << 10;
/// A frame that is this long takes no more items.
const FRAME_FULL: usize = 256 << 10;
const ITEM_HEADER: usize = 13;
/// The largest encoded transaction. It must fit into a request frame after other requests.
pub(crate) const ENCODED_MAX: usize = 750 << 10;

const _: () = assert!(FRAME_FULL + ITEM_HEADER + ENCODED_MAX <= REQUESTS_BYTES);

/// The first frame of each side. A node names its cluster, epoch and member in the header of the frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Greeting {
    /// Who speaks.
    Hello {
        /// Newest version that it speaks; the older one of both is spoken.
        speaks: u16,
        /// The node, or the program.
        name: String,
        /// Its build.
        build: String,
        /// For later versions: numbered fields. Whoever does not know one leaves it aside.
        more: Vec<(u16, Bytes)>,
    },
    /// The node takes no requests on this connection, and closes it.
    Refused {
        /// Why, for people.
        why: String,
    },
}

impl Greeting {
    /// The frame that holds it.
    ///
    /// # Errors
    /// [`FrameError`] if a text in it is too long.
    pub fn frame(&self, by: Identity) -> Result<BytesMut, FrameError> {
        let mut out = BytesMut::zeroed(FRAME_HEADER);
        out.put_slice(&codec::encode("greeting", self)?);
        seal_frame(&by.frame(FrameKind::Hello), &mut out)?;
        Ok(out)
    }

    /// Reads the body of a frame.
    ///
    /// # Errors
    /// [`FrameError`].
    pub fn decode(body: &[u8]) -> Result<Self, FrameError> {
        Ok(codec::decode("greeting", body)?)
    }
}

/// Who sends: a node names all three, a client the cluster that it means once it knows it.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its recovery epoch.
    pub epoch: u64,
    /// The node.
    pub member: MemberId,
}

impl Identity {
    const fn frame(self, kind: FrameKind) -> Frame {
        let Self { cluster, epoch, member: from } = self;
        Frame { kind, cluster, epoch, group: 0, from, to: MemberId(0) }
    }
}

/// What a client wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// To write: the bytes of a [`Command`](holdfast_command::Command), with its session if it has one,
    /// or of a [`Transaction`](crate::Transaction).
    Write(Bytes),
    /// To read.
    Read(Level, Query),
    /// Something that only a later version knows: it is refused, and everything else is answered.
    Unknown,
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Its number; no other request under way on the connection has it.
    pub id: u32,
    /// How long the client waits, in milliseconds; zero as long as the node does.
    pub within_ms: u32,
    /// What it wants.
    pub ask: Ask,
}

/// What a node says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Said {
    /// The write was applied.
    Written {
        /// Index of its entry.
        index: u64,
        /// The bytes of an [`Answer`](holdfast_command::Answer), or for a transaction of an
        /// [`OnceAnswer`](holdfast_command::OnceAnswer).
        answer: Bytes,
    },
    /// This was read.
    Found {
        /// The last entry applied in the state that it was read from.
        applied: u64,
        /// That state holds all that was committed so many milliseconds before the read came, if the node can tell.
        age_ms: Option<u32>,
        /// What was found.
        found: Found,
    },
    /// The request was not answered.
    Refused(Refused),
    /// Not of one request: this member leads in this term, and writes go there without a detour. Zero if the
    /// node knows of none. Repeated every second while requests wait: a node that is silent is lost.
    Leader(Term, MemberId),
    /// Not of one request: the client is to ask others, and to close the connection once it has all its
    /// answers.
    Leaving,
}

/// Why a request was not answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// True if a write may take effect all the same, now or later.
    pub may_commit: bool,
    /// The stable code of the HTTP API.
    pub code: String,
    /// For people.
    pub message: String,
}

/// What a node says to the request of this number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The number.
    pub id: u32,
    /// What it says.
    pub said: Said,
}

mod kind {
    pub(super) const WRITE: u8 = 1;
    pub(super) const READ_LOCAL: u8 = 2;
    pub(super) const READ_LINEARIZABLE: u8 = 3;
    pub(super) const READ_MAX_AGE: u8 = 4;
    pub(super) const WRITTEN: u8 = 1;
    pub(super) const FOUND: u8 = 2;
    pub(super) const REFUSED: u8 = 3;
    pub(super) const LEADER: u8 = 4;
    pub(super) const LEAVING: u8 = 5;
}

/// Frames that are written where they are sent from.
#[derive(Debug)]
pub struct Outgoing {
    by: Identity,
    buffer: BytesMut,
    /// Where the frame begins that still takes items, and how many it has.
    open: Option<(usize, usize)>,
}

impl Outgoing {
    /// Nothing to send yet.
    #[must_use]
    pub fn new(by: Identity) -> Self {
        Self { by, buffer: BytesMut::new(), open: None }
    }

    /// True if there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Bytes that wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    /// All frames, to be written; the next ones go to `spare`, whose bytes are forgotten.
    pub fn take(&mut self, mut spare: BytesMut) -> BytesMut {
        self.seal();
        spare.clear();
        std::mem::replace(&mut self.buffer, spare)
    }

    /// Adds a request.
    ///
    /// # Errors
    /// [`FrameError`] if it is larger than any node takes.
    pub fn request(&mut self, request: &Request) -> Result<(), FrameError> {
        let Request { id, within_ms, ask } = request;
        match ask {
            Ask::Write(command) => self.item(*id, kind::WRITE, *within_ms, &[command])?,
            Ask::Read(level, query) => {
                let (kind, most): (u8, &[u8]) = match level {
                    Level::Local => (kind::READ_LOCAL, &[]),
                    Level::Linearizable => (kind::READ_LINEARIZABLE, &[]),
                    Level::MaxAgeMs(most) => (kind::READ_MAX_AGE, &most.to_le_bytes()),
                };
                self.item(*id, kind, *within_ms, &[most, &codec::encode("query", query)?])?;
            }
            Ask::Unknown => return Err(FrameError::Malformed("an empty request")),
        }
        Ok(())
    }

    /// Adds a reply.
    ///
    /// # Errors
    /// [`FrameError`] if it is larger than a value can be.
    pub fn reply(&mut self, id: u32, said: &Said) -> Result<(), FrameError> {
        match said {
            Said::Written { index, answer } => {
                self.item(id, kind::WRITTEN, 0, &[&index.to_le_bytes(), answer])
            }
            Said::Found { applied, age_ms, found } => {
                let found = codec::encode("found", found)?;
                // Older nodes send zero here, and older clients do not look.
                let age = age_ms.and_then(|age| age.checked_add(1)).unwrap_or(0);
                self.item(id, kind::FOUND, age, &[&applied.to_le_bytes(), &found])
            }
            Said::Refused(refused) => {
                self.item(id, kind::REFUSED, 0, &[&codec::encode("refusal", refused)?])
            }
            Said::Leader(term, leader) => {
                self.item(id, kind::LEADER, 0, &[&term.0.to_le_bytes(), &leader.0.to_le_bytes()])
            }
            Said::Leaving => self.item(id, kind::LEAVING, 0, &[]),
        }
    }

    fn item(&mut self, id: u32, kind: u8, time_ms: u32, parts: &[&[u8]]) -> Result<(), FrameError> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        // Together with what a frame may hold before it is full.
        if len > FRAME_BODY_MAX - 2 * FRAME_FULL {
            return Err(FrameError::TooLong { len });
        }
        let full =
            |(begin, items)| self.buffer.len() - begin >= FRAME_FULL || items == REQUESTS_MAX;
        if self.open.is_some_and(full) {
            self.seal();
        }
        let (_, items) = self.open.get_or_insert_with(|| {
            let begin = self.buffer.len();
            self.buffer.put_bytes(0, FRAME_HEADER);
            (begin, 0)
        });
        *items += 1;
        self.buffer.reserve(ITEM_HEADER + len);
        self.buffer.put_u32_le(id);
        self.buffer.put_u8(kind);
        self.buffer.put_u32_le(time_ms);
        self.buffer.put_u32_le(u32::try_from(len).expect("below the length of a frame"));
        parts.iter().for_each(|part| self.buffer.put_slice(part));
        Ok(())
    }

    fn seal(&mut self) {
        if let Some((begin, _)) = self.open.take() {
            let frame = self.by.frame(FrameKind::Message);
            seal_frame(&frame, &mut self.buffer[begin..])
                .expect("a frame is full long before it is too long");
        }
    }
}

/// Takes the next item off a body: number, kind, time and rest.
fn next(body: &mut Bytes) -> Result<Option<(u32, u8, u32, Bytes)>, FrameError> {
    const SHORT: FrameError = FrameError::Malformed("an item is shorter than its declared length");
    if body.is_empty() {
        return Ok(None);
    }
    if body.len() < ITEM_HEADER {
        return Err(SHORT);
    }
    let (id, kind) = (body.get_u32_le(), body.get_u8());
    let (within_ms, len) = (body.get_u32_le(), body.get_u32_le() as usize);
    if body.len() < len {
        return Err(SHORT);
    }
    Ok(Some((id, kind, within_ms, body.split_to(len))))
}

/// The requests in the body of a frame.
///
/// # Errors
/// [`FrameError`]; the connection must then be closed.
pub fn requests(mut body: Bytes) -> Result<Vec<Request>, FrameError> {
    let mut requests = Vec::new();
    while let Some((id, kind, within_ms, rest)) = next(&mut body)? {
        let read = |level, query: &[u8]| match codec::decode("query", query) {
            Ok(query) => Ask::Read(level, query),
            Err(_) => Ask::Unknown,
        };
        let ask = match kind {
            kind::READ_LOCAL => read(Level::Local, &rest),
            kind::READ_LINEARIZABLE => read(Level::Linearizable, &rest),
            kind::READ_MAX_AGE => match rest.split_first_chunk() {
                Some((most, query)) => read(Level::MaxAgeMs(u64::from_le_bytes(*most)), query),
                None => Ask::Unknown,
            },
            kind::WRITE => Ask::Write(rest),
            _ => Ask::Unknown,
        };
        if requests.len() == REQUESTS_MAX {
            return Err(FrameError::Malformed("more than 4096 requests in a frame"));
        }
        requests.push(Request { id, within_ms, ask });
    }
    Ok(requests)
}

/// The replies in the body of a frame.
///
/// # Errors
/// [`FrameError`]; the connection must then be closed.
pub fn replies(mut body: Bytes) -> Result<Vec<Reply>, FrameError> {
    let mut replies = Vec::new();
    while let Some((id, kind, time_ms, mut rest)) = next(&mut body)? {
        let number = |rest: &mut Bytes| match rest.len() {
            8.. => Ok(rest.get_u64_le()),
            _ => Err(FrameError::Malformed("a reply without its index")),
        };
        let said = match kind {
            kind::WRITTEN => Said::Written { index: number(&mut rest)?, answer: rest },
            kind::FOUND => {
                let applied = number(&mut rest)?;
                let age_ms = time_ms.checked_sub(1);
                Said::Found { applied, age_ms, found: codec::decode("found", &rest)? }
            }
            kind::REFUSED => Said::Refused(codec::decode("refusal", &rest)?),
            kind::LEADER => Said::Leader(Term(number(&mut rest)?), MemberId(number(&mut rest)?)),
            kind::LEAVING => Said::Leaving,
            // News of a later version. No request of this one is answered so.
            _ => continue,
        };
        replies.push(Reply { id, said });
    }
    Ok(replies)
}

/// Why no frame was read.
#[derive(Debug, Error)]
pub enum FrameFault {
    /// The connection ended, or failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// What came is no frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
}

/// Reads one frame of at most `max` bytes; its length is checked before anything is allocated.
///
/// # Errors
/// [`FrameFault`]; the connection must then be closed.
pub async fn read_frame<R: AsyncRead + Unpin>(
    from: &mut R,
    max: usize,
) -> Result<(Frame, Bytes), FrameFault> {
    let mut header = [0; FRAME_HEADER];
    from.read_exact(&mut header).await?;
    let len = body_len(&header)?;
    if len > max {
        return Err(FrameError::TooLong { len }.into());
    }
    let mut body = BytesMut::zeroed(len);
    from.read_exact(&mut body).await?;
    let body = body.freeze();
    Ok((decode_frame(&header, &body)?, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(frames: &BytesMut) -> Bytes {
        let header = frames.first_chunk().expect("a header");
        let body = &frames[FRAME_HEADER..FRAME_HEADER + body_len(header).expect("a length")];
        decode_frame(header, body).expect("a frame");
        Bytes::copy_from_slice(body)
    }

    #[test]
    fn requests_and_replies_survive_the_wire() {
        let asks = [
            Ask::Write("command".into()),
            Ask::Read(Level::Local, Query::Key("k".into())),
            Ask::Read(Level::Linearizable, Query::Topics { after: Some("t".into()), limit: 9 }),
            Ask::Read(Level::MaxAgeMs(500), Query::Key("k".into())),
        ];
        let sent: Vec<_> =
            (1..).zip(asks).map(|(id, ask)| Request { id, within_ms: id * 10, ask }).collect();
        let mut out = Outgoing::new(Identity::default());
        sent.iter().for_each(|request| out.request(request).expect("small"));
        assert_eq!(requests(body(&out.take(BytesMut::new()))), Ok(sent));

        let refused = Refused { may_commit: true, code: "busy".into(), message: "later".into() };
        let said = [
            Said::Written { index: 7, answer: "answer".into() },
            Said::Found { applied: 8, age_ms: None, found: Found::Key(None) },
            Said::Found { applied: 8, age_ms: Some(0), found: Found::Key(None) },
            Said::Refused(refused),
            Said::Leader(Term(2), MemberId(3)),
            Said::Leaving,
        ];
        let sent: Vec<_> = (0..).zip(said).map(|(id, said)| Reply { id, said }).collect();
        sent.iter().for_each(|Reply { id, said }| out.reply(*id, said).expect("small"));
        assert_eq!(replies(body(&out.take(BytesMut::new()))), Ok(sent));
        assert!(out.is_empty());
    }

    /// What is written here is spoken by released clients and nodes.
    #[test]
    fn the_bytes_are_those_of_version_one() {
        let hex = |bytes: &[u8]| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
        let mut out = Outgoing::new(Identity::default());
        for (id, ask) in [
            (1, Ask::Write("ab".into())),
            (2, Ask::Read(Level::Local, Query::Key("k".into()))),
            (3, Ask::Read(Level::Linearizable, Query::Topics { after: None, limit: 5 })),
        ] {
            out.request(&Request { id, within_ms: 258, ask }).expect("small");
        }
        let requests = hex(&body(&out.take(BytesMut::new())));
        assert_eq!(
            requests,
            "0100000001020100000200000061620200000002020100000d0000000000000001000000000000006b0300000003020100000900\
             0000030000000005000000"
        );
        let value = Value { bytes: "v".into(), modified: 6 };
        let refused = Refused { may_commit: true, code: "busy".into(), message: "m".into() };
        for (id, said) in [
            (1, Said::Written { index: 7, answer: "ab".into() }),
            (2, Said::Found { applied: 8, age_ms: None, found: Found::Key(Some(value)) }),
            (3, Said::Refused(refused)),
            (0, Said::Leader(Term(2), MemberId(3))),
            (0, Said::Leaving),
        ] {
            out.reply(id, &said).expect("small");
        }
        let replies = hex(&body(&out.take(BytesMut::new())));
        assert_eq!(
            replies,
            "0100000001000000000a000000070000000000000061620200000002000000001e0000000800000000000000\
             0000000001010000000000000076060000000000000003000000030000000016000000010400000000000000\
             6275737901000000000000006d00000000040000000010000000020000000000000003000000000000000000\
             0000050000000000000000"
        );
    }

    /// An older node refuses a kind that it does not know, and an older client skips the field with the age.
    #[test]
    fn a_bound_is_a_kind_of_its_own_and_an_age_moves_no_byte() {
        let mut out = Outgoing::new(Identity::default());
        let ask = Ask::Read(Level::MaxAgeMs(258), Query::Members);
        out.request(&Request { id: 1, within_ms: 0, ask }).expect("small");
        let bounded = body(&out.take(BytesMut::new()));
        assert_eq!((bounded[4], &bounded[13..]), (4, &[2, 1, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0][..]));
        let short = Bytes::from_static(&[1, 0, 0, 0, 4, 0, 0, 0, 0, 1, 0, 0, 0, 9]);
        assert_eq!(requests(short), Ok(vec![Request { id: 1, within_ms: 0, ask: Ask::Unknown }]));

        let mut found = |age_ms| {
            let said = Said::Found { applied: 8, age_ms, found: Found::Key(None) };
            out.reply(1, &said).expect("small");
            body(&out.take(BytesMut::new())).to_vec()
        };
        let mut without = found(None);
        assert_eq!(found(Some(u32::MAX)), without, "too old to be told");
        without[5] = 21;
        assert_eq!(found(Some(20)), without);
    }

    #[test]
    fn a_burst_is_cut_into_frames_that_a_node_takes() {
        let mut out = Outgoing::new(Identity::default());
        let ask = Ask::Write(Bytes::from_static(b"x"));
        for id in 0..10_000 {
            out.request(&Request { id, within_ms: 0, ask: ask.clone() }).expect("small");
        }
        let mut frames = out.take(BytesMut::new());
        let mut seen = Vec::new();
        while !frames.is_empty() {
            let body = body(&frames);
            drop(frames.split_to(FRAME_HEADER + body.len()));
            seen.push(requests(body).expect("few enough").len());
        }
        assert_eq!(seen, [4096, 4096, 1808]);
    }

    #[test]
    fn what_is_cut_short_is_refused_and_what_is_unknown_hurts_nobody_else() {
        let mut out = Outgoing::new(Identity::default());
        out.request(&Request { id: 1, within_ms: 0, ask: Ask::Write("abc".into()) })
            .expect("small");
        let whole = body(&out.take(BytesMut::new()));
        for end in 1..whole.len() {
            assert!(requests(whole.slice(..end)).is_err(), "{end}");
        }
        let mut later = whole.to_vec();
        later[4] = 99;
        let asked = requests(later.into()).expect("only this request is not understood");
        assert_eq!(asked, [Request { id: 1, within_ms: 0, ask: Ask::Unknown }]);
        assert!(replies(Bytes::from_static(&[0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0])).is_err());
    }
}
