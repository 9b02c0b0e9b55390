//! The calls of etcd's API that the benchmarks need.

use crate::error::CompareError;
use bytes::Bytes;
use holdfast_grpc::{AnyError, Connection, Pb, Responses};
use holdfast_grpc::{create, event, header, kv, op, put, range, response, status, txn, watch};
use std::ops::Range;
use std::time::Duration;

const RANGE: &str = "/etcdserverpb.KV/Range";
/// Large enough that flow control never delays a response.
const WINDOW: u32 = 16 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A summary of one page of a range.
pub(super) struct Page {
    pub(super) keys: usize,
    /// The number of keys in the whole range.
    pub(super) count: u32,
    /// The revision at which it was read.
    pub(super) revision: i64,
    /// Where the next page starts, if there is one.
    pub(super) next: Option<Bytes>,
}

/// A stream of watchers.
pub(super) struct Watch(Responses);

impl Watch {
    /// The value in the next response, which must have exactly one event.
    pub(super) async fn next_value(&mut self) -> Result<Bytes, AnyError> {
        let answer = self.0.message().await?;
        match watch::EVENTS.all(&answer)?[..] {
            [event] => Ok(answer.slice_ref(kv::VALUE.get(event::KV.get(event)?)?)),
            _ => Err(format!("expected one event: {answer:?}").into()),
        }
    }
}

/// One connection to one member. Clones share it until it fails; then each one reconnects.
#[derive(Clone)]
pub(super) struct Client(Connection);

async fn open(url: &str) -> Result<Connection, AnyError> {
    tokio::time::timeout(CONNECT_TIMEOUT, Connection::connect(url, [WINDOW; 2])).await?
}

fn put_request(key: &str, value: &str) -> Pb {
    let empty = Pb(Vec::with_capacity(key.len() + value.len() + 32));
    empty.with(put::KEY, key).with(put::VALUE, value)
}

impl Client {
    pub(super) async fn connect(url: &str) -> Result<Self, CompareError> {
        open(url).await.map(Self).map_err(|e| CompareError::peer("etcd's API", "connect", e))
    }

    async fn connection(&mut self) -> Result<&mut Connection, AnyError> {
        if !self.0.ready().await {
            self.0 = Box::pin(open(&self.0.origin.to_string())).await?;
        }
        Ok(&mut self.0)
    }

    async fn call<T>(
        &mut self,
        path: &'static str,
        request: Pb,
        read: impl FnOnce(&[u8]) -> Result<T, AnyError>,
    ) -> Result<T, CompareError> {
        let call = async { read(&self.connection().await?.unary(path, &request).await?) };
        call.await.map_err(|e| CompareError::peer("etcd's API", path, e))
    }

    /// Writes; the answer comes once a majority has synced it.
    pub(super) async fn put(&mut self, key: String, value: String) -> Result<(), CompareError> {
        let read = |answer: &[u8]| Ok(response::HEADER.get(answer).map(drop)?);
        self.call("/etcdserverpb.KV/Put", put_request(&key, &value), read).await
    }

    /// Writes all pairs in one transaction.
    pub(super) async fn put_all(&mut self, pairs: &[(String, String)]) -> Result<(), CompareError> {
        let puts = pairs.iter().map(|(key, value)| op::PUT.of(put_request(key, value)));
        let request = puts.fold(Pb::default(), |all, put| all.with(txn::SUCCESS, put));
        let read = |answer: &[u8]| match txn::RESPONSES.all(answer)?.len() {
            count if count == pairs.len() => Ok(()),
            count => Err(format!("{count} responses to {} puts", pairs.len()).into()),
        };
        self.call("/etcdserverpb.KV/Txn", request, read).await
    }

    /// Reads a key that must exist.
    pub(super) async fn get(&mut self, key: String, is_local: bool) -> Result<(), CompareError> {
        let request = range::KEY.of(key).with_int(range::SERIALIZABLE, is_local.into());
        let read = |answer: &[u8]| match range::KVS.get(answer)? {
            [] => Err("a key is missing".into()),
            _ => Ok(()),
        };
        self.call(RANGE, request, read).await
    }

    /// Reads keys and values linearizably. Revision 0 is the newest, and a limit of 0 only counts the keys.
    pub(super) async fn page(
        &mut self,
        Range { start, end }: Range<Bytes>,
        limit: u32,
        revision: i64,
    ) -> Result<Page, CompareError> {
        let request = range::KEY.of(start).with(range::END, end);
        let request = request.with_int(range::LIMIT, limit.into());
        let request = request.with_int(range::REVISION, revision);
        let read = |answer: &[u8]| {
            let (pairs, more) = (range::KVS.all(answer)?, range::MORE.int(answer)? != 0);
            let last = pairs.last().filter(|_| more).map(|it| kv::KEY.get(it)).transpose()?;
            let newest = header::REVISION.int(response::HEADER.get(answer)?)?;
            Ok(Page {
                keys: pairs.len(),
                count: range::COUNT.int(answer)?.try_into()?,
                revision: if revision == 0 { newest } else { revision },
                next: last.map(|key| [key, &[0]].concat().into()),
            })
        };
        self.call(RANGE, request.with_int(range::COUNT_ONLY, (limit == 0).into()), read).await
    }

    /// Opens a stream with this many watchers of one key, and waits until all are created.
    pub(super) async fn watch(&mut self, key: &str, watchers: usize) -> Result<Watch, AnyError> {
        let requests = watch::CREATE.of(create::KEY.of(key)).framed().repeat(watchers).into();
        let call = self.connection().await?.open("/etcdserverpb.Watch/Watch", requests, false);
        let (_, mut responses) = call.await?;
        for _ in 0..watchers {
            let answer = responses.message().await?;
            if watch::CREATED.int(&answer)? == 0 || watch::CANCELED.int(&answer)? != 0 {
                return Err(format!("a watcher was not created: {answer:?}").into());
            }
        }
        Ok(Watch(responses))
    }

    /// True if this member leads; an error if there is no leader.
    pub(super) async fn leads(&mut self) -> Result<bool, CompareError> {
        let read = |answer: &[u8]| match status::LEADER.int(answer)? {
            0 => Err("there is no leader".into()),
            leader => Ok(header::MEMBER_ID.int(response::HEADER.get(answer)?)? == leader),
        };
        self.call("/etcdserverpb.Maintenance/Status", Pb::default(), read).await
    }
}
