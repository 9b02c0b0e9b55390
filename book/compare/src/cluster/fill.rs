//! Writes every key of a load once, in batches, so that the load overwrites keys instead of creating them.

use super::grpc::AnyError;
use super::workload::{Random, VALUE_BYTES, key};
use super::{Cluster, Side, etcd, local_runtime};
use crate::error::CompareError;
use crate::loopback;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::json;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Puts in one request: the most that etcd accepts in a transaction.
const PUTS: u64 = 128;
const WRITERS: u64 = 8;
/// Attempts for one request. A put is idempotent, so it is safe to repeat.
const ATTEMPTS: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct BatchResponse {
    outcomes: Vec<Outcome>,
}

#[derive(Deserialize)]
struct Outcome {
    status: u16,
    message: Option<String>,
}

enum Connection {
    Holdfast(SendRequest<Full<Bytes>>, SocketAddr),
    Etcd(etcd::Client),
}

impl Connection {
    async fn open(side: Side, address: SocketAddr) -> Result<Self, AnyError> {
        if side == Side::Etcd {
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
        let body = json!({"writes": pairs.iter().map(put).collect::<Vec<_>>()}).to_string();
        let request = hyper::Request::post("/v1/batch").header("host", address.to_string());
        let request = request.header("content-type", "application/json").body(Full::from(body))?;
        sender.ready().await?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        if !head.status.is_success() {
            return Err(format!("{}: {}", head.status, String::from_utf8_lossy(&body)).into());
        }
        let BatchResponse { outcomes } = serde_json::from_slice(&body)?;
        if outcomes.len() != pairs.len() {
            return Err(format!("{} outcomes for {} puts", outcomes.len(), pairs.len()).into());
        }
        match outcomes.into_iter().find(|outcome| outcome.status != 200) {
            Some(it) => Err(format!("{}: {}", it.status, it.message.unwrap_or_default()).into()),
            None => Ok(()),
        }
    }
}

/// Writes every [`WRITERS`]th batch, starting with batch number `writer`.
async fn write(side: Side, address: SocketAddr, writer: u64, keys: u64) -> Result<(), AnyError> {
    let (mut random, mut idle) = (Random(writer << 32), None);
    for first in (writer * PUTS..keys).step_by((WRITERS * PUTS) as usize) {
        let numbers = first..keys.min(first + PUTS);
        let pairs: Vec<_> = numbers.map(|n| (key(n), random.text(VALUE_BYTES))).collect();
        for attempt in 1.. {
            let request = async {
                let mut connection = match idle.take() {
                    Some(connection) => connection,
                    None => Connection::open(side, address).await?,
                };
                connection.put_all(&pairs).await?;
                idle = Some(connection);
                Ok::<_, AnyError>(())
            };
            match tokio::time::timeout(TIMEOUT, request).await.unwrap_or_else(|e| Err(e.into())) {
                Ok(()) => break,
                Err(e) if attempt == ATTEMPTS => return Err(e),
                Err(e) => eprintln!("warning: retrying a batch on {}: {e}", side.name()),
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

impl Cluster {
    /// Writes the first `keys` keys through the leader.
    pub(crate) fn fill(&mut self, keys: u32) -> Result<(), CompareError> {
        let leader = self.leader()?;
        let (side, address) = (self.side(), loopback::address(self.ports.client(leader)));
        let began = Instant::now();
        let filled = local_runtime()?.block_on(async {
            let mut writers: JoinSet<_> =
                (0..WRITERS).map(|writer| write(side, address, writer, keys.into())).collect();
            while let Some(result) = writers.join_next().await {
                result??;
            }
            Ok::<_, AnyError>(())
        });
        self.check_running()?;
        filled.map_err(|e| CompareError::peer(side.name(), "fill the store", e))?;
        eprintln!("filled {} with {keys} keys in {:.1?}", side.name(), began.elapsed());
        Ok(())
    }
}
