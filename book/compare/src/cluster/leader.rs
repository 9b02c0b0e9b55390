//! Waits for a cluster to be ready, and finds its leader.

use super::etcd::Client;
use super::{Cluster, MEMBERS, Side, local_runtime};
use crate::error::CompareError;
use crate::{loopback, process};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long members may take to be ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long etcd's members may take to report their status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

impl Cluster {
    pub(super) fn wait_until_ready(&mut self) -> Result<(), CompareError> {
        if self.side() != Side::Bare {
            return self.leader().map(drop);
        }
        self.retry(|cluster| {
            (0..MEMBERS).try_for_each(|n| {
                let connected = TcpStream::connect(loopback::address(cluster.ports.client(n)));
                connected.map(drop).map_err(|e| CompareError::peer("bare hyper", "connect", e))
            })
        })
    }

    /// Waits until all members are healthy and one leads, and returns its number.
    pub(super) fn leader(&mut self) -> Result<u16, CompareError> {
        self.retry(|cluster| {
            let leader = match cluster.side() {
                Side::Holdfast => cluster.holdfast_leader()?,
                Side::Etcd => cluster.etcd_leader()?,
                Side::Bare => None,
            };
            leader.ok_or_else(|| cluster.no_leader("there is none"))
        })
    }

    pub(super) fn retry<T>(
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
                Err(_) => sleep(Duration::from_millis(100)),
            }
        }
    }

    fn etcd_leader(&self) -> Result<Option<u16>, CompareError> {
        let ask = async {
            let mut leader = None;
            for n in 0..MEMBERS {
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
        let mut command = process::command(&self.holdfast);
        let output = command.args(["status", "--json", "--endpoint", &self.url(0)]).output();
        let output = output.map_err(|e| CompareError::disk("run", &self.holdfast, &e))?;
        let status: serde_json::Value = serde_json::from_slice(&output.stdout).map_err(|e| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            self.no_leader(&format!("the status cannot be parsed: {e}; {stderr}"))
        })?;
        let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
        if members.len() != usize::from(MEMBERS) || members.iter().any(|m| m["healthy"] != true) {
            return Err(self.no_leader("not all members are healthy"));
        }
        let leads =
            |n: &u16| members.iter().any(|m| m["name"] == format!("m{n}") && m["role"] == "leader");
        Ok((0..MEMBERS).find(leads))
    }

    fn no_leader(&self, why: &str) -> CompareError {
        CompareError::peer(self.side().name(), "find the leader", why)
    }
}
