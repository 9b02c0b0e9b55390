//! Users, roles and tokens as clients see them. Fields are in alphabetical order, as in the JSON.

use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub(crate) struct Users {
    pub(crate) users: Vec<User>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct User {
    pub(crate) administrator: bool,
    pub(crate) created_ms: u64,
    pub(crate) name: String,
    /// True if the user has a password.
    pub(crate) password: bool,
    pub(crate) roles: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Roles {
    pub(crate) roles: Vec<Role>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Role {
    pub(crate) grants: Vec<String>,
    pub(crate) name: String,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Tokens {
    pub(crate) tokens: Vec<Token>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Token {
    pub(crate) created_ms: u64,
    /// Null if the token is valid until it is revoked.
    pub(crate) expires_ms: Option<u64>,
    pub(crate) id: String,
    pub(crate) note: String,
    pub(crate) user: String,
}

/// A new token. Its secret is returned only once.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Made {
    pub(crate) expires_ms: Option<u64>,
    pub(crate) id: String,
    pub(crate) token: String,
    pub(crate) user: String,
}
