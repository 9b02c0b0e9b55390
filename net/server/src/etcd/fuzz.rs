//! Fuzz target `etcd`: request bodies of gRPC and of the JSON gateway.
//!
//! An input is three bytes and a body. The bytes select the format and message type, the size of the chunks in which
//! the body arrives, and a limit. The message types have every type of field between them.

use super::format::{Format, Message, PREFIX};
use super::messages::{AuthenticateRequest, ProclaimRequest, TxnRequest, WatchRequest};
use super::receive::{Charge, SMALL_MAX, count_parts, many, one};
use axum::body::Body;
use futures_util::{StreamExt, stream};
use holdfast_service::mvcc::{DEPTH_MAX, PARTS_MAX, Rejection};
use prost::Message as _;
use std::convert::Infallible;
use std::fmt::Debug;
use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread().enable_time().build().expect("a runtime with a timer starts")
});

/// Runs one input.
///
/// # Panics
/// If a parser disagrees with prost, with `serde_json` or with its encoder.
pub fn check(data: &[u8]) {
    let &[kind, chunk, limit, ref body @ ..] = data else { return };
    let body = &body[..body.len().min(SMALL_MAX - 1)];
    let format = if kind & 1 == 0 { Format::Grpc } else { Format::Json };
    let chunked = || {
        // JSON is scanned again after each chunk, so a long body gets longer chunks.
        let chunks = body.chunks(usize::from(chunk) + 1 + body.len() / 16);
        let chunks: Vec<_> = chunks.map(|it| Ok::<_, Infallible>(it.to_vec())).collect();
        Body::from_stream(stream::iter(chunks))
    };
    let max = 16 * usize::from(limit);
    let expected = match format {
        Format::Grpc => split_frame(body).filter(|(_, rest)| rest.is_empty()).map(|it| it.0),
        Format::Json => Some(body),
    };
    let memory = std::sync::Arc::new(tokio::sync::Semaphore::new(body.len()));
    let unary = RUNTIME.block_on(one(format, chunked(), max, &memory, &mut Charge::default()));
    assert_eq!(unary.as_deref().ok(), expected.filter(|_| body.len() <= max));
    // Skipping the prefix lets the fuzzer change the length of a message.
    let payload = if format == Format::Grpc { body.get(PREFIX..).unwrap_or(&[]) } else { body };
    check_parts(payload, limit.into());
    let check_messages = match (kind >> 1) & 3 {
        0 => check_messages::<TxnRequest>,
        1 => check_messages::<WatchRequest>,
        2 => check_messages::<ProclaimRequest>,
        _ => check_messages::<AuthenticateRequest>,
    };
    check_messages(format, body, payload, chunked());
}

/// The first gRPC message, and the bytes after it.
fn split_frame(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = body.strip_prefix(&[0])?.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}

/// Decodes a complete stream. `None` stands for the error that ends it.
fn decode_all<M: Message>(format: Format, mut body: &[u8]) -> Vec<Option<M>> {
    let mut all = Vec::new();
    if format == Format::Json {
        let values = serde_json::Deserializer::from_slice(body).into_iter();
        all.extend(values.map(|value| M::read(value.ok()?, &[]).ok()));
    }
    while format == Format::Grpc && !body.is_empty() {
        let frame = split_frame(body);
        all.push(frame.and_then(|(message, _)| M::decode(message).ok()));
        body = frame.map_or(&[], |(_, rest)| rest);
    }
    all.truncate(all.iter().take_while(|it| it.is_some()).count() + 1);
    all
}

fn check_messages<M: Message + PartialEq + Debug>(
    format: Format,
    body: &[u8],
    payload: &[u8],
    chunked: Body,
) {
    let streamed: Vec<_> = RUNTIME.block_on(many::<M>(format, chunked).map(Result::ok).collect());
    assert_eq!(streamed, decode_all(format, body));
    let message: [M; 1] = match format.decode(payload) {
        Ok(message) => [message],
        // The error may quote the input, and must still fit into a header.
        Err(why) => {
            return assert!(Format::Grpc.reject(&why).headers().contains_key("grpc-message"));
        }
    };
    match Format::Json.decode::<M>(&Format::Json.encode(&message, false)) {
        Ok(again) => assert_eq!(again, message[0]),
        Err(why) => {
            // Protobuf also carries unknown values of enums, and deeper nesting.
            let is_known =
                ["expected one of", "recursion limit"].iter().any(|it| why.message.contains(it));
            assert!(format == Format::Grpc && is_known, "{why:?}");
        }
    }
    assert_eq!(decode_all(Format::Grpc, &Format::Grpc.encode(&message, true)), message.map(Some));
}

/// The parts and the depth of a transaction.
fn measure(txn: &TxnRequest) -> (usize, usize) {
    let ops = txn.success.iter().chain(&txn.failure);
    let nested = ops.map(|op| op.request_txn.as_ref().map_or((0, 0), measure));
    nested.fold((txn.compare.len(), 1), |all, one| (all.0 + 1 + one.0, all.1.max(1 + one.1)))
}

/// Compares the count with what prost decodes. It starts `room` below the limit, which short inputs can then reach.
fn check_parts(bytes: &[u8], room: usize) {
    let count = |bytes: &[u8]| {
        let mut parts = PARTS_MAX - room;
        count_parts(bytes, 0, &mut parts).map(|()| parts + room - PARTS_MAX)
    };
    let counted = count(bytes);
    let Ok(txn) = TxnRequest::decode(bytes) else { return };
    let (parts, depth) = measure(&txn);
    match counted {
        // Unknown fields count too, and validation rejects the one additional level.
        Ok(counted) => assert!((parts..=room).contains(&counted) && depth <= DEPTH_MAX + 1),
        Err(why) => assert_eq!(why, Rejection::TooManyOps.into()),
    }
    if depth <= DEPTH_MAX {
        assert_eq!(count(&txn.encode_to_vec()).ok(), (parts <= room).then_some(parts));
    }
}

/// Valid requests in both formats, by file name.
#[must_use]
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    fn both<M: Message>(name: &str, kind: u8, json: &str, copies: usize) -> [(String, Vec<u8>); 2] {
        let message: M = Format::Json.decode(json.as_bytes()).expect("a seed is valid");
        let input = |kind, body: &[u8]| [vec![kind, 3, 200], body.repeat(copies)].concat();
        [
            (format!("{name}_grpc"), input(2 * kind, &Format::Grpc.encode(&[message], false))),
            (format!("{name}_json"), input(2 * kind + 1, json.as_bytes())),
        ]
    }
    let txn = concat!(
        r#"{"compare":[{"result":"LESS","target":2,"key":"YQ==","modRevision":"7","range_end":"_-8"}],"#,
        r#""success":[{"request_put":{"key":"YQ","value":"Y\ng==","lease":-1,"prev_kv":true}}],"#,
        r#""failure":[{"request_range":{"limit":null,"sort_order":1}},{"request_delete_range":{}}]}"#,
    );
    let deep = r#"{"success":[{"request_txn":"#.repeat(DEPTH_MAX) + "{}" + &"}]}".repeat(DEPTH_MAX);
    let watch = r#"{"create_request":{"key":"YQ==","filters":["NOPUT",1]},"progress_request":{}} "#;
    [
        both::<TxnRequest>("txn", 0, txn, 1),
        both::<TxnRequest>("deep", 0, &deep, 1),
        both::<WatchRequest>("watch", 1, watch, 2),
        both::<ProclaimRequest>("proclaim", 2, r#"{"leader":{"rev":18446744073709551615}}"#, 1),
        both::<AuthenticateRequest>("login", 3, r#"{"name":"\u00e9{","password":"\"\n"}"#, 1),
    ]
    .concat()
}
