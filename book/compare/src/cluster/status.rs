//! Observes a cluster: its leader, its metrics, and whether it is ready or idle.

use super::etcd::Client;
use super::{Cluster, Side, local_runtime};
use crate::error::CompareError;
use crate::{process, usage};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long members may take to become ready, or idle.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a member may take to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// A cluster is idle if its members together use at most `IDLE_CPU` in `IDLE_WINDOW`.
const IDLE_WINDOW: Duration = Duration::from_millis(400);
const IDLE_CPU: Duration = Duration::from_millis(40);

impl Cluster {
    /// Waits until all members are healthy and one leads, and returns its number.
    pub(super) fn leader(&mut self) -> Result<u16, CompareError> {
        self.retry(|it| {
            let leader =
                if it.side == Side::Etcd { it.etcd_leader() } else { it.holdfast_leader() };
            leader?.ok_or_else(|| it.no_leader("there is none"))
        })
    }

    /// Waits until the members are idle.
    pub(crate) fn settle(&self) -> Result<(), CompareError> {
        let (began, mut before) = (Instant::now(), usage::cpu(&self.pids())?);
        while began.elapsed() < READY_TIMEOUT {
            sleep(IDLE_WINDOW);
            let after = usage::cpu(&self.pids())?;
            if after - before <= IDLE_CPU {
                return Ok(());
            }
            before = after;
        }
        Err(CompareError::peer(self.side.name(), "wait until it is idle", "it stays busy"))
    }

    /// The body of a successful HTTP response of a member.
    pub(crate) fn get(&self, n: u16, path: &str) -> Result<String, CompareError> {
        let (address, mut response) = (self.client_address(n), String::new());
        let failed = |why: String| CompareError::peer(self.side.name(), "GET", why);
        let exchange = TcpStream::connect(address).and_then(|mut stream| {
            stream.set_read_timeout(Some(STATUS_TIMEOUT))?;
            stream
                .write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
            stream.read_to_string(&mut response)
        });
        exchange.map_err(|e| failed(format!("{path}: {e}")))?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
            _ => Err(failed(format!("{path}: {response}"))),
        }
    }

    pub(crate) fn metric(&self, n: u16, name: &str) -> Result<f64, CompareError> {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
        let value = self.get(n, "/metrics")?.lines().find_map(value);
        value.ok_or_else(|| CompareError::peer(self.side.name(), "find a metric", name))
    }

    /// The applied index and the digest of a member of Holdfast.
    pub(crate) fn state(&self, n: u16) -> Result<(u64, String), CompareError> {
        let text = self.get(n, "/v1/status?scope=local")?;
        let status: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        let member = status.pointer("/members/0").unwrap_or(&status);
        let state = member["applied"].as_u64().zip(member["digest"].as_str().map(str::to_owned));
        state.ok_or_else(|| CompareError::peer(self.side.name(), "read the status", text))
    }

    pub(crate) fn retry<T>(
        &mut self,
        attempt: impl Fn(&Self) -> Result<T, CompareError>,
    ) -> Result<T, CompareError> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            self.check_running()?;
            match attempt(self) {
                Ok(found) => return Ok(found),
                Err(e) if Instant::now() > deadline => {
                    return Err(self.members[0].error(&format!("is not ready ({e})")));
                }
                Err(_) => sleep(Duration::from_millis(50)),
            }
        }
    }

    fn etcd_leader(&self) -> Result<Option<u16>, CompareError> {
        let ask = async {
            let mut leader = None;
            for n in 0..self.size() {
                if Client::connect(&self.url(n)).await?.leads().await? {
                    leader = Some(n);
                }
            }
            Ok(leader)
        };
        let answer =
            local_runtime()?.block_on(async { tokio::time::timeout(STATUS_TIMEOUT, ask).await });
        answer.map_err(|e| self.no_leader(&e.to_string()))?
    }

    fn holdfast_leader(&self) -> Result<Option<u16>, CompareError> {
        let output = process::output(&mut self.cli(&["status", "--json"]), "read the status")?;
        let status: serde_json::Value = serde_json::from_str(&output)
            .map_err(|e| self.no_leader(&format!("the status cannot be parsed: {e}")))?;
        let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
        if members.len() != self.members.len() || members.iter().any(|m| m["healthy"] != true) {
            return Err(self.no_leader("not all members are healthy"));
        }
        let leads =
            |n: &u16| members.iter().any(|m| m["name"] == format!("m{n}") && m["role"] == "leader");
        Ok((0..self.size()).find(leads))
    }

    fn no_leader(&self, why: &str) -> CompareError {
        CompareError::peer(self.side().name(), "find the leader", why)
    }
}
