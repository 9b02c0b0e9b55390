//! Writes every key of a load once, in batches, so that the load overwrites keys instead of creating them.

use super::workload::{Random, key};
use super::{Cluster, etcd, local_runtime};
use crate::error::CompareError;
use bytes::Bytes;
use holdfast_grpc::AnyError;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Puts in one request: the most that etcd accepts in a transaction.
const PUTS: usize = 128;
const WRITERS: usize = 8;
/// Attempts for one request. A put is idempotent, so it is safe to repeat.
const ATTEMPTS: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Copy, Clone)]
struct Fill {
    address: SocketAddr,
    /// The cluster serves etcd's API.
    has_history: bool,
    value_bytes: usize,
}

enum Connection {
    Holdfast(SendRequest<Full<Bytes>>, SocketAddr),
    Etcd(etcd::Client),
}

impl Connection {
    async fn open(Fill { address, has_history, .. }: Fill) -> Result<Self, AnyError> {
        if has_history {
            return Ok(Self::Etcd(etcd::Client::connect(&format!("http://{address}")).await?));
        }
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // A failure of the connection surfaces in the request that uses it.
        tokio::spawn(connection);
        Ok(Self::Holdfast(sender, address))
    }

    async fn put_all(&mut self, pairs: &[(String, String)]) -> Result<(), AnyError> {
        let (sender, address) = match self {
            Self::Etcd(client) => return Ok(client.put_all(pairs).await?),
            Self::Holdfast(sender, address) => (sender, address),
        };
        let put = |(key, value): &(String, String)| json!({"put": {"key": key, "value": value}});
        let body = json!({"then": pairs.iter().map(put).collect::<Vec<_>>()}).to_string();
        let request = hyper::Request::post("/v1/txn").header("host", address.to_string());
        let request = request.header("content-type", "application/json").body(Full::from(body))?;
        sender.ready().await?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        if !head.status.is_success() {
            return Err(format!("{}: {}", head.status, String::from_utf8_lossy(&body)).into());
        }
        Ok(())
    }
}

/// Writes every [`WRITERS`]th batch, starting with batch number `writer`.
async fn write(fill: Fill, numbers: Arc<[u32]>, writer: usize) -> Result<(), AnyError> {
    let (mut random, mut idle) = (Random((writer as u64) << 32), None);
    for batch in numbers.chunks(PUTS).skip(writer).step_by(WRITERS) {
        let pair = |n: &u32| (key((*n).into()), random.text(fill.value_bytes));
        let pairs: Vec<_> = batch.iter().map(pair).collect();
        for attempt in 1.. {
            let request = async {
                let mut connection = match idle.take() {
                    Some(connection) => connection,
                    None => Connection::open(fill).await?,
                };
                connection.put_all(&pairs).await?;
                idle = Some(connection);
                Ok::<_, AnyError>(())
            };
            match tokio::time::timeout(TIMEOUT, request).await.unwrap_or_else(|e| Err(e.into())) {
                Ok(()) => break,
                Err(e) if attempt == ATTEMPTS => return Err(e),
                Err(e) => eprintln!("warning: retrying a batch: {e}"),
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

impl Cluster {
    /// Writes the first `keys` keys through the leader.
    pub(crate) fn fill(&mut self, keys: u32, value_bytes: usize) -> Result<(), CompareError> {
        self.write_keys((0..keys).collect(), value_bytes)
    }

    /// The same in the order of the keys, which is faster and fills the store's pages as a restore does.
    pub(crate) fn fill_in_order(
        &mut self,
        keys: u32,
        value_bytes: usize,
    ) -> Result<(), CompareError> {
        let mut numbers: Vec<_> = (0..keys).collect();
        numbers.sort_by_cached_key(|n| key((*n).into()));
        self.write_keys(numbers.into(), value_bytes)
    }

    fn write_keys(&mut self, numbers: Arc<[u32]>, value_bytes: usize) -> Result<(), CompareError> {
        let leader = self.leader()?;
        let (address, has_history) = (self.client_address(leader), self.has_history);
        let fill = Fill { address, has_history, value_bytes };
        let filled = local_runtime()?.block_on(async {
            let mut writers: JoinSet<_> =
                (0..WRITERS).map(|writer| write(fill, Arc::clone(&numbers), writer)).collect();
            while let Some(result) = writers.join_next().await {
                result??;
            }
            Ok::<_, AnyError>(())
        });
        self.check_running()?;
        filled.map_err(|e| CompareError::peer(self.side.name(), "fill the store", e))
    }
}
