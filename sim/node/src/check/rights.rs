//! A specification of access control. It reads the stored records, and shares no code with the node.

use super::ledger::Log;
use crate::world::machine::{SKEW_MAX, WALL_ORIGIN};
use crate::world::{MILLISECOND, World};
use argon2::{Argon2, PasswordVerifier};
use holdfast_consensus::Micros;
use holdfast_fsm::topics::Visibility;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::ops::RangeInclusive;

/// A revoked right may still authorize a write for three seconds. The rest allows for drift.
pub(crate) const WRITE_GRACE: Micros = 3_020 * MILLISECOND;

/// The note on the tokens that logins return.
pub(crate) const LOGIN_NOTE: &str = "etcd Authenticate";

/// What a caller presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The secret in the node's data directory.
    Owner,
    Anonymous,
    Token(String),
    /// A name and a password.
    Password(String, String),
    /// The name in a verified certificate, and whether that is still valid.
    Certificate(&'static str, bool),
    /// The proof with which members call each other.
    Member,
    /// A member's proof for another request.
    Forger,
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
    /// For at least one name of a kind that has this prefix.
    SomeName(Level, &'static str, String),
    /// For all keys with a prefix.
    Prefix(Level, String),
    /// Owning the topic at one of these indexes. To read it, it may also be public.
    OwnTopic(Level, String, RangeInclusive<u64>),
    /// Reading the members and the status.
    Cluster,
    /// Taking backups.
    Export,
    /// Changing members and placements.
    Operate,
    /// Managing users.
    Users,
    /// Being the user with this id.
    User(Value),
    /// Being any user.
    AnyUser,
    /// Being another member. Members have no other right.
    Member,
    /// All of these. Every client has `All(vec![])`.
    All(Vec<Right>),
    /// One of these. No caller satisfies `Any(vec![])`.
    Any(Vec<Right>),
}

/// Who a caller is in one state.
enum Identity<'a> {
    Owner,
    Member,
    /// The cluster asks for no credentials.
    Anybody,
    User {
        name: &'a str,
        id: &'a Value,
        grants: Vec<&'a str>,
    },
}

pub(crate) fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Right {
    pub(crate) const NOBODY: Self = Self::Any(Vec::new());

    pub(crate) fn key(level: Level, key: &str) -> Self {
        Self::Name(level, "keys", key.to_owned())
    }

    pub(crate) fn stream(level: Level, name: &str) -> Self {
        Self::Name(level, "streams", name.to_owned())
    }

    /// The right to a topic's name, which only a role grants.
    pub(crate) fn topic(level: Level, name: &str) -> Self {
        Self::Name(level, "topics", name.to_owned())
    }

    /// The right to a topic by a role, or by what the topic itself grants at one of these indexes.
    pub(crate) fn whole_topic(level: Level, name: &str, at: RangeInclusive<u64>) -> Self {
        Self::topic(level, name).or(Self::OwnTopic(level, name.to_owned(), at))
    }

    /// The same right, except that a topic must grant it at all of its indexes.
    fn throughout(&self) -> Self {
        match self {
            Self::OwnTopic(level, name, indexes) => Self::All(
                indexes.clone().map(|at| Self::OwnTopic(*level, name.clone(), at..=at)).collect(),
            ),
            Self::All(rights) => Self::All(rights.iter().map(Self::throughout).collect()),
            Self::Any(rights) => Self::Any(rights.iter().map(Self::throughout).collect()),
            other => other.clone(),
        }
    }

    pub(crate) fn or(self, other: Self) -> Self {
        Self::Any(vec![self, other])
    }

    fn is_held_by(&self, who: &Identity<'_>, log: &Log) -> bool {
        match (self, who) {
            (Self::Any(rights), _) => rights.iter().any(|it| it.is_held_by(who, log)),
            (Self::Member, Identity::Member) => true,
            (Self::Member, _) | (_, Identity::Member) => false,
            (Self::All(rights), _) => rights.iter().all(|it| it.is_held_by(who, log)),
            (Self::Users | Self::User(_) | Self::AnyUser, Identity::Anybody) => false,
            (_, Identity::Owner | Identity::Anybody) | (Self::AnyUser, _) => true,
            (_, Identity::User { grants, .. }) if grants.contains(&"admin:cluster") => true,
            (Self::User(wanted), Identity::User { id, .. }) => wanted == *id,
            (Self::OwnTopic(level, name, indexes), Identity::User { id, .. }) => {
                indexes.clone().filter_map(|index| log.model(index).topic(name)).any(|topic| {
                    topic.details.owner.is_some_and(|owner| **id == owner.id)
                        || *level == Level::Read && topic.details.visibility == Visibility::Public
                })
            }
            (_, Identity::User { grants, .. }) => grants.iter().any(|it| self.is_granted_by(it)),
        }
    }

    fn is_granted_by(&self, grant: &str) -> bool {
        let [level, kind, pattern] = grant.splitn(3, ':').collect::<Vec<_>>()[..] else {
            return matches!(
                (grant, self),
                ("read:cluster", Self::Cluster) | ("read:export", Self::Export)
            );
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
            Self::SomeName(wanted, of, prefix) => {
                level >= *wanted && kind == *of && (pattern.starts_with(prefix) || covers(prefix))
            }
            Self::Prefix(wanted, prefix) => level >= *wanted && kind == "keys" && covers(prefix),
            _ => false,
        }
    }
}

/// The record under `_holdfast/access/` at an index, or null.
pub(crate) fn record<'a>(log: &'a Log, name: &str, index: u64) -> &'a Value {
    log.record(&format!("access/{name}"), index)
}

/// The name of a token's record.
pub(crate) fn token_record(token: &str) -> String {
    format!("tokens/{}", sha256(token))
}

fn sha256(text: &str) -> String {
    let digest = Sha256::digest(text);
    let (halves, _) = digest.as_chunks();
    let [high, low] = [halves[0], halves[1]].map(u128::from_be_bytes);
    format!("{high:032x}{low:032x}")
}

pub(crate) fn has_administrator(log: &Log, index: u64) -> bool {
    record(log, "state", index)["administrators"].as_object().is_some_and(|all| !all.is_empty())
}

/// True for a token that a new password must end.
pub(crate) fn is_login(token: &Value) -> bool {
    token["note"] == LOGIN_NOTE || !token["password_id"].is_null()
}

/// What a login records of the password in a user's record.
pub(crate) fn password_id(user: &Value) -> Value {
    user["password"].as_str().map(sha256).into()
}

/// True if this is the password in a user's record.
pub(crate) fn has_password(world: &World, user: &Value, password: &str) -> bool {
    user["password"].as_str().is_some_and(|hash| {
        let verify = || Argon2::default().verify_password(password.as_bytes(), hash).is_ok();
        *world.passwords.borrow_mut().entry((password.into(), hash.into())).or_insert_with(verify)
    })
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
    fn identify<'a>(&'a self, world: &World, log: &'a Log, index: u64) -> Option<Identity<'a>> {
        let state = record(log, "state", index);
        let (name, token) = match &self.caller {
            Caller::Owner => return Some(Identity::Owner),
            Caller::Member => return Some(Identity::Member),
            Caller::Forger => return None,
            _ if !has_administrator(log, index) => {
                return (state["strangers"] == "allowed").then_some(Identity::Anybody);
            }
            Caller::Anonymous | Caller::Certificate(_, false) => return None,
            Caller::Certificate(name, true) => (*name, &Value::Null),
            Caller::Token(token) => {
                let token = record(log, &token_record(token), index);
                (token["user"].as_str()?, token)
            }
            Caller::Password(name, _) => (name.as_str(), &Value::Null),
        };
        let user = record(log, &format!("users/{name}"), index);
        let slowest_clock_ms = (WALL_ORIGIN + self.at - SKEW_MAX) / MILLISECOND;
        let has_expired = token["expires_ms"].as_u64().is_some_and(|at| at <= slowest_clock_ms);
        let is_valid = match &self.caller {
            Caller::Password(_, password) => has_password(world, user, password),
            Caller::Certificate(..) => !user.is_null(),
            _ => {
                let password = &token["password_id"];
                let has_ended = !password.is_null() && *password != password_id(user);
                user["id"] == token["user_id"] && !has_expired && !has_ended
            }
        };
        let roles = texts(&user["roles"]).map(|role| record(log, &format!("roles/{role}"), index));
        let grants = match state["administrators"][name] == user["id"] {
            true => vec!["admin:cluster"],
            false => roles.flat_map(|role| texts(&role["grants"])).collect(),
        };
        is_valid.then_some(Identity::User { name, id: &user["id"], grants })
    }

    /// What a client is told about itself at this index.
    pub(crate) fn identity(&self, world: &World, log: &Log, index: u64) -> Option<Value> {
        let who = self.identify(world, log, index)?;
        let administrator = Right::Users.is_held_by(&who, log);
        let (user, grants) = match who {
            Identity::User { name, grants, .. } => (Some(name), grants),
            Identity::Owner => (Some("owner of the data directory"), vec!["admin:cluster"]),
            Identity::Anybody | Identity::Member => (None, vec!["admin:cluster"]),
        };
        Some(json!({ "user": user, "administrator": administrator, "grants": grants }))
    }

    /// True if the state at this index grants the right.
    pub(crate) fn holds_at(&self, world: &World, log: &Log, index: u64) -> bool {
        self.identify(world, log, index).is_some_and(|who| self.right.is_held_by(&who, log))
    }

    /// Requires the right in a state that is at least as new as this index.
    pub(crate) fn since(&self, world: &World, log: &Log, first: u64) -> Result<(), String> {
        match log.access_states(first).any(|index| self.holds_at(world, log, index)) {
            true => Ok(()),
            false => Err(format!(
                "{:?} was allowed {:?}, but lacks that right since index {first}",
                self.caller, self.right
            )),
        }
    }

    /// Requires the right in a state that may authorize a write.
    pub(crate) fn for_write(&self, world: &World, log: &Log) -> Result<(), String> {
        self.since(world, log, log.end_at(self.at.saturating_sub(WRITE_GRACE)))
    }

    /// True if no node whose state is at least as new as this index can deny the right by now.
    pub(crate) fn is_certain(&self, world: &World, log: &Log, first: u64) -> bool {
        // By the fastest clock.
        let latest =
            Self { at: world.now() + 2 * SKEW_MAX, right: self.right.throughout(), ..self.clone() };
        let holds = |index| has_administrator(log, index) && latest.holds_at(world, log, index);
        self.caller == Caller::Owner && latest.holds_at(world, log, first)
            || log.access_states(first).all(holds)
    }
}
