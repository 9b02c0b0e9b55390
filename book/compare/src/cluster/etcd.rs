//! The part of etcd's protocol that the benchmarks need: five gRPC calls, with the field numbers of its
//! `rpc.proto`. Nothing is generated, so no protocol compiler is needed.

use super::grpc::{AnyError, Connection, Responses, frame};
use crate::error::CompareError;
use bytes::Bytes;
use h2::SendStream;
use prost::Message;
use std::ops::Range;

const RANGE: &str = "/etcdserverpb.KV/Range";

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(message, repeated, tag = "3")]
    responses: Vec<()>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    end: Bytes,
    #[prost(uint32, tag = "3")]
    limit: u32,
    #[prost(uint64, tag = "4")]
    revision: u64,
    #[prost(bool, tag = "7")]
    serializable: bool,
    #[prost(bool, tag = "9")]
    count_only: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Pair {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, required, tag = "1")]
    header: Header,
    #[prost(message, repeated, tag = "2")]
    pairs: Vec<Pair>,
    #[prost(bool, tag = "3")]
    more: bool,
    #[prost(uint32, tag = "4")]
    count: u32,
}

#[derive(Clone, PartialEq, Message)]
struct WatchCreate {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct WatchRequest {
    #[prost(message, required, tag = "1")]
    create: WatchCreate,
}

#[derive(Clone, PartialEq, Message)]
struct Event {
    #[prost(message, required, tag = "2")]
    pair: Pair,
}

#[derive(Clone, PartialEq, Message)]
struct WatchResponse {
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(string, tag = "6")]
    reason: String,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
    #[prost(uint64, tag = "3")]
    revision: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// A summary of one page of a range.
pub(super) struct Page {
    pub(super) keys: usize,
    /// The number of keys in the whole range.
    pub(super) count: u32,
    /// The revision at which it was read.
    pub(super) revision: u64,
    /// Where the next page starts, if there is one.
    pub(super) next: Option<Bytes>,
}

/// A stream of watchers.
pub(super) struct Watch {
    _requests: SendStream<Bytes>,
    responses: Responses,
}

impl Watch {
    async fn next(&mut self) -> Result<WatchResponse, AnyError> {
        Ok(self.responses.next().await?.ok_or("a watch ended")?)
    }

    /// The value in the next response, which must have exactly one event.
    pub(super) async fn next_value(&mut self) -> Result<Bytes, AnyError> {
        let response = self.next().await?;
        match &response.events[..] {
            [event] => Ok(event.pair.value.clone()),
            _ => Err(format!("expected one event: {response:?}").into()),
        }
    }
}

/// One connection to one member.
#[derive(Clone)]
pub(super) struct Client(Connection);

impl Client {
    /// Connects.
    ///
    /// # Errors
    /// [`CompareError::Peer`].
    pub(super) async fn connect(url: &str) -> Result<Self, CompareError> {
        let connection = Connection::open(url).await;
        connection.map(Self).map_err(|e| CompareError::peer("etcd's API", "connect", e))
    }

    async fn call<R: Message + Default>(
        &mut self,
        path: &'static str,
        request: impl Message,
    ) -> Result<R, CompareError> {
        self.0.unary(path, &request).await.map_err(|e| CompareError::peer("etcd's API", path, e))
    }

    /// Writes; the answer comes once a majority has synced it.
    pub(super) async fn put(&mut self, key: String, value: String) -> Result<(), CompareError> {
        let request = PutRequest { key: key.into(), value: value.into() };
        self.call("/etcdserverpb.KV/Put", request).await
    }

    /// Writes all pairs in one transaction.
    pub(super) async fn put_all(&mut self, pairs: &[(String, String)]) -> Result<(), CompareError> {
        let put = |(key, value): (String, String)| RequestOp {
            put: Some(PutRequest { key: key.into(), value: value.into() }),
        };
        let request = TxnRequest { success: pairs.iter().cloned().map(put).collect() };
        let answer: TxnResponse = self.call("/etcdserverpb.KV/Txn", request).await?;
        if answer.responses.len() != pairs.len() {
            let problem = format!("{} responses to {} puts", answer.responses.len(), pairs.len());
            return Err(CompareError::peer("etcd", "write a transaction", problem));
        }
        Ok(())
    }

    /// Reads a key that must exist.
    pub(super) async fn get(
        &mut self,
        key: String,
        serializable: bool,
    ) -> Result<(), CompareError> {
        let request = RangeRequest { key: key.into(), serializable, ..RangeRequest::default() };
        if self.call::<RangeResponse>(RANGE, request).await?.pairs.is_empty() {
            return Err(CompareError::peer("etcd's API", RANGE, "a key is missing"));
        }
        Ok(())
    }

    /// Reads keys and values linearizably. Revision 0 is the newest, and a limit of 0 only counts the keys.
    pub(super) async fn page(
        &mut self,
        Range { start: key, end }: Range<Bytes>,
        limit: u32,
        revision: u64,
    ) -> Result<Page, CompareError> {
        let count_only = limit == 0;
        let request = RangeRequest { key, end, limit, revision, serializable: false, count_only };
        let RangeResponse { header, pairs, more, count } = self.call(RANGE, request).await?;
        Ok(Page {
            keys: pairs.len(),
            count,
            revision: if revision == 0 { header.revision } else { revision },
            next: pairs.last().filter(|_| more).map(|it| [&it.key[..], &[0]].concat().into()),
        })
    }

    /// Opens a stream with this many watchers of one key, and waits until all are created.
    pub(super) async fn watch(
        &mut self,
        key: &'static str,
        watchers: usize,
    ) -> Result<Watch, AnyError> {
        let (response, mut requests) = self.0.start("/etcdserverpb.Watch/Watch").await?;
        let request = frame(&WatchRequest { create: WatchCreate { key: key.into() } })?;
        requests.send_data(request.repeat(watchers).into(), false)?;
        let mut watch = Watch { _requests: requests, responses: Responses::of(response).await? };
        for _ in 0..watchers {
            let response = watch.next().await?;
            if !response.created || response.canceled {
                return Err(format!("a watcher was not created: {response:?}").into());
            }
        }
        Ok(watch)
    }

    /// True if this member leads; an error if there is no leader.
    pub(super) async fn leads(&mut self) -> Result<bool, CompareError> {
        let status: StatusResponse = self.call("/etcdserverpb.Maintenance/Status", ()).await?;
        if status.leader == 0 {
            return Err(CompareError::peer("etcd", "find the leader", "there is none"));
        }
        Ok(status.header.is_some_and(|header| header.member == status.leader))
    }
}
