//! The part of etcd's protocol that the benchmarks need: four gRPC calls, with the field numbers of its
//! `rpc.proto`. Nothing is generated, so no protocol compiler is needed.

use crate::error::CompareError;
use prost::Message;
use prost::bytes::Bytes;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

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
    #[prost(bool, tag = "7")]
    serializable: bool,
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
    #[prost(message, repeated, tag = "2")]
    pairs: Vec<Pair>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// One connection to one member.
#[derive(Clone)]
pub(super) struct Client(Grpc<Channel>);

impl Client {
    /// Connects.
    ///
    /// # Errors
    /// [`CompareError::Peer`].
    pub(super) async fn connect(url: &str) -> Result<Self, CompareError> {
        let failed = |e: tonic::transport::Error| CompareError::peer("etcd", "connect", e);
        let endpoint = Endpoint::from_shared(url.to_owned()).map_err(failed)?;
        let endpoint = endpoint.connect_timeout(Duration::from_secs(2)).tcp_nodelay(true);
        Ok(Self(Grpc::new(endpoint.connect().await.map_err(failed)?)))
    }

    async fn call<Q, A>(&mut self, path: &'static str, request: Q) -> Result<A, CompareError>
    where
        Q: Message + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let failed = |e: String| CompareError::peer("etcd", path, e);
        self.0.ready().await.map_err(|e| failed(e.to_string()))?;
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
        let answer = self.0.unary(tonic::Request::new(request), path, codec).await;
        answer.map(tonic::Response::into_inner).map_err(|e| failed(e.to_string()))
    }

    /// Writes; the answer comes once a majority has synced it.
    pub(super) async fn put(&mut self, key: String, value: String) -> Result<(), CompareError> {
        let request = PutRequest { key: key.into(), value: value.into() };
        self.call::<_, ()>("/etcdserverpb.KV/Put", request).await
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

    /// Reads; true if the key was there.
    pub(super) async fn get(
        &mut self,
        key: String,
        serializable: bool,
    ) -> Result<bool, CompareError> {
        let request = RangeRequest { key: key.into(), serializable };
        let answer: RangeResponse = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(!answer.pairs.is_empty())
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
