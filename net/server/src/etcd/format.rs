//! How messages and errors are encoded in gRPC and in the JSON gateway.

use super::api::Api;
use super::json::Json;
use super::revisions::Revisions;
use super::status::{Code, Result, Status};
use crate::sending::budget::Reservation;
use crate::sending::{over_budget, with_common_headers};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use bytes::{BufMut, Bytes};
use hyper::body::Frame;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use serde_json::{Value, json};

/// A gRPC message follows a compression flag and its length.
pub(super) const PREFIX: usize = 5;
/// Clients limit the size of trailers, so an error text is cut after this many bytes.
const TEXT_MAX: usize = 1024;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

pub(super) trait Message: prost::Message + Json + Revisions + Default + 'static {}
impl<T: prost::Message + Json + Revisions + Default + 'static> Message for T {}

#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Format {
    Grpc,
    Json,
}

pub(super) fn malformed(why: impl std::fmt::Display) -> Status {
    Code::InvalidArgument.with(format!("the request is malformed: {why}"))
}

impl Format {
    pub(super) fn decode<M: Message>(self, bytes: &[u8]) -> Result<M> {
        match self {
            Self::Grpc => M::decode(bytes).map_err(malformed),
            Self::Json if bytes.trim_ascii().is_empty() => Ok(M::default()),
            Self::Json => {
                M::read(serde_json::from_slice(bytes).map_err(malformed)?, &[]).map_err(malformed)
            }
        }
    }

    /// An upper bound on the encoding of records of this size, as a multiple of it.
    pub(super) const fn expansion(self) -> usize {
        match self {
            Self::Grpc => 1,
            Self::Json => 2,
        }
    }

    /// Waits for memory for a response with this many bytes of records. etcd's Go client retries a read only after
    /// `Unavailable`.
    pub(super) async fn reserve(self, api: &Api, bytes: usize) -> Result<Reservation> {
        let busy =
            || Status { may_commit: Some(false), ..Code::Unavailable.with(over_budget().message) };
        let bytes = bytes.saturating_mul(self.expansion());
        Box::pin(api.budget_for(bytes).reserve(bytes)).await.ok_or_else(busy)
    }

    /// Encodes the response of a unary call, or consecutive responses of a stream.
    pub(super) fn encode<M: Message>(self, messages: &[M], is_stream: bool) -> Vec<u8> {
        if self == Self::Json {
            let (before, after) = if is_stream { ("{\"result\":", "}\n") } else { ("", "") };
            let bytes: usize = messages.iter().map(M::encoded_len).sum();
            let mut out = String::with_capacity(bytes * self.expansion());
            for message in messages {
                out.push_str(before);
                message.write(&[], &mut out);
                out.push_str(after);
            }
            return out.into_bytes();
        }
        let mut out = Vec::new();
        for message in messages {
            let length = message.encoded_len();
            out.reserve(PREFIX + length);
            out.put_u8(0);
            out.put_u32(u32::try_from(length).expect("the store limits responses to far less"));
            message.encode(&mut out).expect("a vector grows");
        }
        out
    }

    pub(super) fn respond(self, body: Body) -> Response {
        let (mut response, kind) = match self {
            Self::Grpc => {
                (Response::new(body), const { HeaderValue::from_static("application/grpc") })
            }
            Self::Json => (
                with_common_headers(Response::new(body)),
                HeaderValue::from_static("application/json"),
            ),
        };
        response.headers_mut().insert(CONTENT_TYPE, kind);
        response
    }

    /// The response of a call that fails before its first message.
    pub(super) fn reject(self, why: &Status) -> Response {
        if self == Self::Grpc {
            let mut response = self.respond(Body::empty());
            response.headers_mut().extend(trailers(why));
            response
                .headers_mut()
                .insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
            return response;
        }
        let error = described(why, json!({ "error": why.message, "code": why.code as u16 }));
        let mut response = self.respond(error.to_string().into());
        *response.status_mut() = why.code.http();
        response
    }

    /// The last frame of a successful response.
    pub(super) fn success(self) -> Option<Frame<Bytes>> {
        let ok = || (GRPC_STATUS.clone(), HeaderValue::from_static("0"));
        (self == Self::Grpc).then(|| Frame::trailers(HeaderMap::from_iter([ok()])))
    }

    /// The last frame of a stream that fails.
    pub(super) fn failure(self, why: &Status) -> Frame<Bytes> {
        if self == Self::Grpc {
            return Frame::trailers(trailers(why));
        }
        let http = why.code.http();
        // The gateway of etcd 3.6 has only `code`, and that of 3.5 has only the others.
        let codes = json!({
            "code": why.code as u16,
            "grpc_code": why.code as u16,
            "http_code": http.as_u16(),
            "http_status": http.canonical_reason(),
        });
        Frame::data(format!("{}\n", json!({ "error": described(why, codes) })).into())
    }
}

fn described(why: &Status, mut error: Value) -> Value {
    error["message"] = json!(why.message);
    if let Some(detail) = &why.detail {
        error["detail"] = json!(detail);
    }
    if let Some(may_commit) = why.may_commit {
        error["may_commit"] = json!(may_commit);
    }
    error
}

fn trailers(why: &Status) -> HeaderMap {
    let escaped = |text: &str| {
        let text = text[..text.floor_char_boundary(TEXT_MAX)].trim().as_bytes();
        HeaderValue::try_from(percent_encode(text, ESCAPED).to_string()).expect("printable ASCII")
    };
    let mut trailers = HeaderMap::new();
    trailers.insert(&GRPC_STATUS, (why.code as u16).into());
    trailers.insert("grpc-message", escaped(&why.message));
    if let Some(detail) = &why.detail {
        trailers.insert("holdfast-detail", escaped(detail));
    }
    trailers
}
