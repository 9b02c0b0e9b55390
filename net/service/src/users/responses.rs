//! Users, roles and tokens as clients see them. Fields are in alphabetical order, as in the JSON.

use holdfast_node::auth::records::Strangers;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub struct Users {
    pub users: Vec<User>,
}

#[derive(Serialize, JsonSchema)]
pub struct User {
    pub administrator: bool,
    pub(crate) created_ms: u64,
    pub name: String,
    /// True if the user has a password.
    pub password: bool,
    pub roles: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Roles {
    pub roles: Vec<Role>,
}

#[derive(Serialize, JsonSchema)]
pub struct Role {
    pub grants: Vec<String>,
    pub name: String,
}

#[derive(Serialize, JsonSchema)]
pub struct Tokens {
    pub tokens: Vec<Token>,
}

#[derive(Serialize, JsonSchema)]
pub struct Token {
    pub(crate) created_ms: u64,
    /// Null if the token is valid until it is revoked.
    pub expires_ms: Option<u64>,
    pub id: String,
    pub note: String,
    pub user: String,
}

/// A new token. Its secret is returned only once.
#[derive(Serialize, JsonSchema)]
pub struct Made {
    pub expires_ms: Option<u64>,
    pub id: String,
    pub token: String,
    pub user: String,
}

#[derive(Serialize, JsonSchema)]
pub struct UserRights {
    pub administrator: bool,
    pub name: String,
    /// Present only for a new administrator, and always empty: every member enforces access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_members: Option<Vec<String>>,
    pub roles: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct UserRemoved {
    pub name: String,
    pub(crate) tokens_revoked: u64,
}

/// The name of what was changed or removed.
#[derive(Serialize, JsonSchema)]
pub struct Named {
    pub name: String,
}

#[derive(Serialize, JsonSchema)]
pub struct TokenRevoked {
    pub id: String,
    pub user: String,
}

#[derive(Serialize, JsonSchema)]
pub struct AccessPolicy {
    /// `allowed` or `refused`.
    #[schemars(with = "String")]
    pub strangers: Strangers,
}
