//! Who there is, as it stands in the replicated state: JSON under reserved keys, which members of older builds
//! carry along like any other key. What a later build has added to a record is kept.

use super::grants::Grant;
use holdfast_fsm::{ReadError, View};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Keys that nobody reads or writes but through the routes for users.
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

/// The key of a token, by its hash in hexadecimal or the beginning of it.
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
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Strangers {
    /// They may do everything
    #[default]
    Allowed,
    /// They need credentials
    Refused,
}

/// Whom the cluster asks for credentials. The administrators stand in one record, so that the first one is
/// created once, and the last one cannot be removed by two who remove each other.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Names with the ids of the users that they are: another user of the same name is none.
    pub administrators: BTreeMap<String, String>,
    pub strangers: Strangers,
    /// By this members that share no token recognise each other; made when somebody is refused first.
    pub members: Option<String>,
    #[serde(flatten)]
    later: Map<String, Value>,
}

impl State {
    /// Of a new cluster: it refuses strangers, and its members know each other by this secret.
    pub fn refusing(secret: String) -> Self {
        let (strangers, members) = (Strangers::Refused, Some(secret));
        Self { strangers, members, ..Self::default() }
    }
}

/// A user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Random: a new user of the same name has none of its tokens.
    pub id: String,
    /// The hash of the password; a user without one has tokens alone.
    #[serde(default)]
    pub password: Option<String>,
    #[serde(default)]
    pub roles: Vec<String>,
    #[serde(default)]
    pub created_ms: u64,
    #[serde(flatten)]
    later: Map<String, Value>,
}

impl User {
    pub fn new(id: String, password: Option<String>, roles: Vec<String>, created_ms: u64) -> Self {
        Self { id, password, roles, created_ms, later: Map::new() }
    }
}

/// A role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// As text, since a later build may know grants that this one does not.
    #[serde(default)]
    pub grants: Vec<String>,
    #[serde(flatten)]
    later: Map<String, Value>,
}

impl Role {
    pub fn new(grants: &[Grant]) -> Self {
        Self { grants: grants.iter().map(ToString::to_string).collect(), later: Map::new() }
    }

    /// The grants that this build knows.
    pub(super) fn known(&self) -> impl Iterator<Item = Grant> {
        self.grants.iter().filter_map(|text| text.parse().ok())
    }
}

/// A token, under the hash of what its holder shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub user: String,
    /// The id of the user whose it is.
    pub user_id: String,
    pub created_ms: u64,
    /// By the clocks of the members; `None` holds until it is revoked.
    pub expires_ms: Option<u64>,
    #[serde(default)]
    pub note: String,
}

/// A record with its bytes, which the next write of it must find.
#[derive(Clone)]
pub struct Held<T> {
    pub record: T,
    pub bytes: bytes::Bytes,
}

/// Why a record is not known.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unread {
    #[error(transparent)]
    State(#[from] ReadError),
    #[error("the record {key} cannot be read: {why}")]
    Broken { key: String, why: String },
}

/// Reads a record, if there is one.
pub fn read<T: DeserializeOwned>(view: &View, key: &str) -> Result<Option<Held<T>>, Unread> {
    let Some(held) = view.kv_get(key.as_bytes())?.value else { return Ok(None) };
    parse(key, held.value).map(Some)
}

pub fn parse<T: DeserializeOwned>(key: &str, bytes: bytes::Bytes) -> Result<Held<T>, Unread> {
    let broken = |e: serde_json::Error| Unread::Broken { key: key.to_owned(), why: e.to_string() };
    let record = serde_json::from_slice(&bytes).map_err(broken)?;
    Ok(Held { record, bytes })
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
    fn what_a_later_build_has_written_is_kept() {
        let text =
            r#"{"administrators":{"a":"1"},"strangers":"refused","members":null,"moon":"full"}"#;
        let state: State = serde_json::from_str(text).expect("a state");
        assert_eq!(state.strangers, Strangers::Refused);
        assert_eq!(serde_json::to_string(&state).expect("JSON"), text);
        let role: Role =
            serde_json::from_str(r#"{"grants":["read:cluster","fly:moon"]}"#).expect("a role");
        assert_eq!((role.grants.len(), role.known().count()), (2, 1));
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
