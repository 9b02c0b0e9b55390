//! The binary client protocol, in both directions.

use bytes::{Bytes, BytesMut};
use holdfast_client::protocol::{
    self, Found, Greeting, Identity, Level, Member, Outgoing, Partition, Query, REQUESTS_MAX,
    Refused, Reply, Request, RequestBody, ResponseBody, TOKEN_FIELD, Topic, Value,
};
use holdfast_consensus::wire::{self, FRAME_HEADER, FrameError};
use holdfast_consensus::{MemberId, Term};

/// Splits a body into items, as the protocol's documentation describes them.
fn items(mut body: &[u8]) -> Option<Vec<&[u8]>> {
    let mut items = Vec::new();
    while !body.is_empty() {
        let length = u32::from_le_bytes(*body.get(9..)?.first_chunk()?);
        items.push(body.split_off(..13 + length as usize)?);
    }
    Some(items)
}

fn encoded(add: impl FnOnce(&mut Outgoing) -> Result<(), FrameError>) -> Bytes {
    let mut out = Outgoing::new(Identity::default());
    add(&mut out).expect("the items fit into a frame");
    let frame = out.take(BytesMut::new()).freeze();
    let (header, body) = frame.split_first_chunk().expect("a frame has a header");
    wire::decode_frame(header, body).expect("the frame is sealed");
    frame
}

pub(super) fn check(body: &[u8]) {
    if let Ok(greeting) = Greeting::decode(body) {
        let again = greeting.frame(Identity::default()).expect("a decoded value fits the limits");
        assert_eq!(again[FRAME_HEADER..], *body);
    }
    let bytes = Bytes::copy_from_slice(body);
    let (requests, replies) = (protocol::requests(bytes.clone()), protocol::replies(bytes));
    let Some(items) = items(body) else { return assert!(requests.is_err() && replies.is_err()) };
    let count = Some(items.len()).filter(|count| *count <= REQUESTS_MAX);
    assert_eq!(requests.as_ref().ok().map(Vec::len), count);
    for (request, item) in requests.iter().flatten().zip(&items) {
        assert!(item.starts_with(&request.id.to_le_bytes()));
        if request.request != RequestBody::Unknown {
            assert_eq!(encoded(|out| out.request(request))[FRAME_HEADER..], **item);
        }
    }
    let Ok(replies) = replies else { return };
    let known: Vec<_> = items.iter().filter(|item| (1..=5).contains(&item[4])).collect();
    assert_eq!(replies.len(), known.len());
    for (Reply { id, response }, item) in replies.into_iter().zip(known) {
        let again = encoded(|out| out.reply(id, &response)).slice(FRAME_HEADER..);
        // A later version may append to a notification.
        assert!(item[..5] == again[..5] && item[13..].starts_with(&again[13..]));
        assert_eq!(protocol::replies(again), Ok(vec![Reply { id, response }]));
    }
}

pub(super) fn seeds() -> [(String, Vec<u8>); 3] {
    let (key, name) = (|| Bytes::from_static(b"k"), || "n".to_owned());
    let more = vec![(TOKEN_FIELD, key())];
    let greeting = Greeting::Hello { speaks: 1, name: name(), build: name(), more };
    let requests = [
        RequestBody::Write(key()),
        RequestBody::Read(Level::Local, Query::Keys { prefix: key(), after: None, limit: 2 }),
        RequestBody::Read(Level::Linearizable, Query::Topics { after: Some(name()), limit: 2 }),
        RequestBody::Read(Level::MaxAgeMs(9), Query::Key(key())),
    ];
    let requests = requests.map(|request| Request { id: 1, within_ms: 50, request });
    let found = |found| ResponseBody::Found { applied: 8, age_ms: Some(3), found };
    let topic =
        Topic { name: name(), incarnation: 1, partitions: 1, retention_ms: None, created_at_ms: 1 };
    let partition = Partition { partition: 0, node: name(), placed: 2, moving_to: Some(name()) };
    let replies = [
        ResponseBody::Written { index: 7, answer: key() },
        found(Found::Keys(vec![(key(), Value { bytes: key(), modified: 7 })])),
        found(Found::Topic(Some((topic, vec![partition])))),
        found(Found::Members(vec![Member { member: MemberId(1), name: name(), endpoint: name() }])),
        ResponseBody::Refused(Refused { may_commit: true, code: name(), message: name() }),
        ResponseBody::Leader(Term(2), MemberId(1)),
        ResponseBody::Leaving,
    ];
    [
        ("greeting", greeting.frame(Identity::default()).expect("a small value").freeze()),
        ("requests", encoded(|out| requests.iter().try_for_each(|it| out.request(it)))),
        ("replies", encoded(|out| replies.iter().try_for_each(|it| out.reply(1, it)))),
    ]
    .map(|(name, frame)| (format!("client_{name}"), frame.to_vec()))
}
