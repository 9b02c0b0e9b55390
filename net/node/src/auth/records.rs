//! The stored form of users, roles and tokens: JSON under reserved keys, which older builds
//! replicate like any other key. Fields that a newer build has added are preserved.

use super::access_file::Policy;
use super::grants::Grant;
use super::token;
use holdfast_fsm::{ReadError, View};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The prefix of the access records. Only the user management routes can change them.
pub(crate) const PREFIX: &str = "_holdfast/access/";
/// The key of [`State`].
pub const STATE_KEY: &str = "_holdfast/access/state";
/// Longest name of a user or role.
const NAME_MAX: usize = 64;

pub fn user_key(name: &str) -> String {
    format!("{PREFIX}users/{name}")
}

pub fn role_key(name: &str) -> String {
    format!("{PREFIX}roles/{name}")
}

/// Returns a token's key from its hexadecimal hash, or a key prefix from a prefix of the hash.
pub fn token_key(hash: &str) -> String {
    format!("{PREFIX}tokens/{hash}")
}

/// Checks the name of a user or role.
pub fn check_name(name: &str) -> Result<(), String> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '@');
    if name.is_empty() || name.len() > NAME_MAX || !name.chars().all(good) {
        return Err(format!(
            "{name:?} is not a valid user or role name; use 1 to {NAME_MAX} letters, digits, dots, -, _ and @"
        ));
    }
    Ok(())
}

/// Whether callers from other hosts need credentials while there is no administrator.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Strangers {
    /// They have full access.
    Allowed,
    /// They need credentials.
    Refused,
}

/// The cluster's access policy. All administrators are in this one record, so compare-and-set
/// ensures that the first is created once, and that two cannot remove each other and leave none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// User ids by name. A new user with the same name has another id, and is not an administrator.
    pub administrators: BTreeMap<String, String>,
    /// `None` if nobody has decided. The cluster is then closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strangers: Option<Strangers>,
    /// The secret with which members authenticate each other if there is no peer token. It is
    /// created when credentials are first required, or when a member first compares a copy.
    pub members: Option<String>,
    #[serde(flatten)]
    unknown_fields: Map<String, Value>,
}

impl State {
    /// Returns the record of a cluster that was bootstrapped closed.
    pub fn closed() -> Self {
        Self { strangers: Some(Strangers::Refused), ..Self::default() }
    }

    /// True if every caller has full access.
    pub fn is_open(&self) -> bool {
        self.policy() == Policy::Nobody
    }

    pub(crate) fn policy(&self) -> Policy {
        match self.strangers {
            _ if !self.administrators.is_empty() => Policy::Everybody,
            Some(Strangers::Allowed) => Policy::Nobody,
            Some(Strangers::Refused) | None => Policy::Strangers,
        }
    }
}

/// A user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// A random id, so that a new user with the same name does not inherit the tokens.
    pub id: String,
    /// The hash of the password, if the user has one.
    #[serde(default)]
    pub password: Option<String>,
    #[serde(default)]
    pub roles: Vec<String>,
    #[serde(default)]
    pub created_ms: u64,
    #[serde(flatten)]
    unknown_fields: Map<String, Value>,
}

impl User {
    pub fn new(id: String, password: Option<String>, roles: Vec<String>, created_ms: u64) -> Self {
        Self { id, password, roles, created_ms, unknown_fields: Map::new() }
    }

    /// Identifies the current password. Its hash has a random salt, so every change gives another id.
    pub fn password_id(&self) -> Option<String> {
        self.password.as_deref().map(|hash| token::hex(&token::digest(hash)))
    }
}

/// A role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// As text, since a later build may know grants that this one does not.
    #[serde(default)]
    pub grants: Vec<String>,
    #[serde(flatten)]
    unknown_fields: Map<String, Value>,
}

impl Role {
    pub fn new(grants: &[Grant]) -> Self {
        Self {
            grants: grants.iter().map(ToString::to_string).collect(),
            unknown_fields: Map::new(),
        }
    }

    /// The grants that this build knows.
    pub(super) fn known(&self) -> impl Iterator<Item = Grant> {
        self.grants.iter().filter_map(|text| text.parse().ok())
    }
}

/// A token's record, stored under the token's hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub user: String,
    /// The id of the token's user.
    pub user_id: String,
    pub created_ms: u64,
    /// The expiry by the members' clocks. With `None` the token is valid until it is revoked.
    pub expires_ms: Option<u64>,
    #[serde(default)]
    pub note: String,
    /// The [id](User::password_id) of the password that was exchanged for this token, if it is a login. A login from
    /// before release 0.2.0 lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_id: Option<String>,
}

impl Token {
    /// True if the token authenticates this user until it expires. A login ends with its password.
    pub fn belongs_to(&self, user: &User) -> bool {
        let has_password = self.password_id.is_none() || self.password_id == user.password_id();
        self.user_id == user.id && has_password
    }
}

/// A record with its stored bytes, which are the expected value for a compare-and-set.
#[derive(Clone)]
pub struct Stored<T> {
    pub record: T,
    pub bytes: bytes::Bytes,
}

/// Why a record cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    State(#[from] ReadError),
    #[error("the record {key} cannot be read: {why}")]
    Broken { key: String, why: String },
}

/// Reads a record, if there is one.
pub fn read<T: DeserializeOwned>(view: &View, key: &str) -> Result<Option<Stored<T>>, RecordError> {
    let Some(stored) = view.kv_get(key.as_bytes())?.value else { return Ok(None) };
    parse(key, stored.value).map(Some)
}

pub fn parse<T: DeserializeOwned>(
    key: &str,
    bytes: bytes::Bytes,
) -> Result<Stored<T>, RecordError> {
    let broken =
        |e: serde_json::Error| RecordError::Broken { key: key.to_owned(), why: e.to_string() };
    let record = serde_json::from_slice(&bytes).map_err(broken)?;
    Ok(Stored { record, bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        let user = r#"{"id":"1f","password":"$argon2id$x","roles":["reader"],"created_ms":5}"#;
        let parsed: User = serde_json::from_str(user).expect("a user");
        assert_eq!(serde_json::to_string(&parsed).expect("JSON"), user);
        let token =
            r#"{"user":"alice","user_id":"1f","created_ms":5,"expires_ms":null,"note":"ci"}"#;
        let parsed: Token = serde_json::from_str(token).expect("a token");
        assert_eq!(serde_json::to_string(&parsed).expect("JSON"), token);
        let role = Role::new(&["read:keys:app/*".parse().expect("a grant")]);
        assert_eq!(
            serde_json::to_string(&role).expect("JSON"),
            r#"{"grants":["read:keys:app/*"]}"#
        );
        let keys = [user_key("alice"), role_key("reader"), token_key("ab")];
        assert_eq!(
            keys,
            ["users/alice", "roles/reader", "tokens/ab"]
                .map(|key| format!("_holdfast/access/{key}"))
        );
    }

    #[test]
    fn unknown_fields_and_grants_are_preserved() {
        let text =
            r#"{"administrators":{"a":"1"},"strangers":"refused","members":null,"moon":"full"}"#;
        let state: State = serde_json::from_str(text).expect("a state");
        assert_eq!(state.strangers, Some(Strangers::Refused));
        assert_eq!(serde_json::to_string(&state).expect("JSON"), text);
        let role: Role =
            serde_json::from_str(r#"{"grants":["read:cluster","fly:moon"]}"#).expect("a role");
        assert_eq!((role.grants.len(), role.known().count()), (2, 1));
    }

    #[test]
    fn an_undecided_record_is_closed_and_names_no_policy() {
        let state = State { members: Some("s".into()), ..State::default() };
        let text = serde_json::to_string(&state).expect("JSON");
        assert_eq!(text, r#"{"administrators":{},"members":"s"}"#);
        assert_eq!(state.policy(), Policy::Strangers);
    }

    #[test]
    fn a_name_is_safe_in_paths_keys_and_logs() {
        for good in ["alice", "a.b-c_d@example.org"] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", "a/b", "a b", "a:b", "\u{e4}", "a\n", &"a".repeat(65)] {
            assert!(check_name(bad).is_err(), "{bad:?}");
        }
    }
}
