//! A specification of access control. It reads the stored records, and shares no code with the node.

use super::ledger::Log;
use crate::world::machine::{SKEW_MAX, WALL_ORIGIN};
use crate::world::{MILLISECOND, World};
use holdfast_consensus::Micros;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::ops::RangeInclusive;

/// A revoked right may still authorize a write for three seconds. The rest allows for drift.
const WRITE_GRACE: Micros = 3_020 * MILLISECOND;

/// What a caller presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The secret in the node's data directory.
    Owner,
    Anonymous,
    Token(String),
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Read,
    Write,
    Admin,
}

/// What an operation requires.
#[derive(Clone, Debug)]
pub(crate) enum Right {
    /// For a name of the kind `keys`, `topics` or `streams`.
    Name(Level, &'static str, String),
    /// For all keys with a prefix.
    Prefix(Level, String),
    /// Changing members and placements.
    Operate,
    /// Managing users.
    Users,
}

impl Right {
    pub(crate) fn key(level: Level, key: &str) -> Self {
        Self::Name(level, "keys", key.to_owned())
    }

    fn is_granted_by(&self, grant: &str) -> bool {
        if grant == "admin:cluster" {
            return true;
        }
        let [level, kind, pattern] = grant.splitn(3, ':').collect::<Vec<_>>()[..] else {
            return false;
        };
        let level = match level {
            "admin" => Level::Admin,
            "write" => Level::Write,
            _ => Level::Read,
        };
        let covers =
            |name: &str| pattern.strip_suffix('*').is_some_and(|prefix| name.starts_with(prefix));
        match self {
            Self::Name(wanted, of, name) => {
                level >= *wanted && kind == *of && (pattern == name || covers(name))
            }
            Self::Prefix(wanted, prefix) => level >= *wanted && kind == "keys" && covers(prefix),
            Self::Operate | Self::Users => false,
        }
    }
}

/// The record under `_holdfast/access/` at an index, or null.
pub(crate) fn record(log: &Log, name: &str, index: u64) -> Value {
    let value = log.value(format!("_holdfast/access/{name}").as_bytes(), index);
    value.and_then(|(_, bytes)| serde_json::from_slice(bytes).ok()).unwrap_or_default()
}

/// The name of a token's record.
pub(crate) fn token_record(token: &str) -> String {
    Sha256::digest(token)
        .iter()
        .fold("tokens/".to_owned(), |name, byte| format!("{name}{byte:02x}"))
}

/// A right that a caller needs at some time.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) caller: Caller,
    pub(crate) right: Right,
    /// The earliest time at which a node may have checked the token's expiry.
    pub(crate) at: Micros,
}

impl Claim {
    /// True if the state at this index grants the right.
    pub(crate) fn holds_at(&self, world: &World, log: &Log, index: u64) -> bool {
        let state = record(log, "state", index);
        let has_administrator =
            state["administrators"].as_object().is_some_and(|all| !all.is_empty());
        let token = match &self.caller {
            Caller::Owner => return true,
            _ if !has_administrator => {
                let is_open = if state.is_null() {
                    !world.setup.has_peer_token
                } else {
                    state["strangers"] == "allowed"
                };
                return is_open && !matches!(self.right, Right::Users);
            }
            Caller::Anonymous => return false,
            Caller::Token(token) => record(log, &token_record(token), index),
        };
        let Some(name) = token["user"].as_str() else { return false };
        let user = record(log, &format!("users/{name}"), index);
        let slowest_clock_ms = (WALL_ORIGIN + self.at - SKEW_MAX) / MILLISECOND;
        if user["id"] != token["user_id"]
            || token["expires_ms"].as_u64().is_some_and(|at| at <= slowest_clock_ms)
        {
            return false;
        }
        let texts =
            |list: &Value| serde_json::from_value::<Vec<String>>(list.clone()).unwrap_or_default();
        let mut grants = texts(&user["roles"])
            .into_iter()
            .flat_map(|role| texts(&record(log, &format!("roles/{role}"), index)["grants"]));
        state["administrators"][name] == user["id"]
            || grants.any(|grant| self.right.is_granted_by(&grant))
    }

    /// Requires the right at one of these indexes.
    pub(crate) fn within(
        &self,
        world: &World,
        log: &Log,
        indexes: RangeInclusive<u64>,
    ) -> Result<(), String> {
        let first = *indexes.start();
        let is_new = |index: &u64| {
            *index == first
                || log.changes(*index).iter().any(|it| it.name().starts_with(b"_holdfast/access/"))
        };
        match indexes.clone().filter(is_new).any(|index| self.holds_at(world, log, index)) {
            true => Ok(()),
            false => Err(format!(
                "{:?} was allowed {:?}, but lacks that right at the indexes {indexes:?}",
                self.caller, self.right
            )),
        }
    }

    /// Requires the right in a state that may authorize a write.
    pub(crate) fn for_write(&self, world: &World, log: &Log) -> Result<(), String> {
        self.within(world, log, log.end_at(self.at.saturating_sub(WRITE_GRACE))..=log.end())
    }

    /// Requires the right in a state that is at least as new as this index.
    pub(crate) fn since(&self, world: &World, log: &Log, index: u64) -> Result<(), String> {
        self.within(world, log, index..=log.end())
    }
}
