//! `/v1/users`, `/v1/roles`, `/v1/tokens` and `/v1/access`.

use super::ApiError;
use super::guard::{Detail, caller};
use super::intake::json_body;
use super::preconditions::Preconditions;
use super::status::PEER_WITHIN;
use crate::auth::caller::{Caller, Who};
use crate::auth::change::{self, NewUser};
use crate::auth::grants::{Access, Grant};
use crate::auth::records::Strangers;
use crate::client::once_as;
use crate::node::Node;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;

/// How long a token holds unless its maker says otherwise.
const LASTS_S: u64 = 30 * 24 * 3600;
/// Longest note on a token, in bytes.
const NOTE_MAX: usize = 200;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UserBody {
    password: Option<String>,
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    administrator: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PasswordBody {
    password: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RolesBody {
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    administrator: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RoleBody {
    #[schemars(with = "Vec<String>")]
    grants: Vec<Grant>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TokenBody {
    /// The caller's own unless an administrator asks for another one.
    user: Option<String>,
    /// `null` until it is revoked.
    #[serde(default = "lasts")]
    lasts_s: Option<u64>,
    #[serde(default)]
    note: String,
}

fn lasts() -> Option<u64> {
    Some(LASTS_S)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AccessBody {
    #[schemars(with = "String")]
    strangers: Strangers,
}

/// Reads a body. What is wrong with it is said without quoting it: it may be a password.
async fn read<T: DeserializeOwned>(body: Body, shape: &str) -> Result<T, ApiError> {
    let bytes = json_body(body).await?;
    let bytes = if bytes.is_empty() { b"{}".as_slice().into() } else { bytes };
    serde_json::from_slice(&bytes).map_err(|e| match e.classify() {
        serde_json::error::Category::Data if !shape.contains("password") => {
            ApiError::invalid(format!("the body must be {shape}: {e}"))
        }
        _ => ApiError::invalid(format!(
            "the body must be {shape}; invalid at line {}, column {}",
            e.line(),
            e.column()
        )),
    })
}

fn said(status: StatusCode, detail: String, body: Value) -> Response {
    (status, Extension(Detail(detail)), Json(body)).into_response()
}

fn rights(roles: &[String], administrator: bool) -> String {
    format!("administrator={administrator} roles={}", roles.join(","))
}

pub(super) async fn list(State(node): State<Arc<Node>>) -> Result<Json<Value>, ApiError> {
    change::users(&node).await.map(Json)
}

pub(super) async fn add(
    State(node): State<Arc<Node>>,
    name: Result<Path<String>, PathRejection>,
    body: Body,
) -> Result<Response, ApiError> {
    let Path(name) = name?;
    let body: UserBody = read(body, "{\"password\"?, \"roles\"?, \"administrator\"?}").await?;
    let (password, roles, administrator) =
        (body.password, change::unique(body.roles), body.administrator);
    let detail = rights(&roles, administrator);
    let new = NewUser { name, password, roles, administrator };
    let mut made = change::add_user(&node, new).await?;
    if administrator {
        made["open_members"] = open_members(&node).await.into();
    }
    Ok(said(StatusCode::CREATED, detail, made))
}

/// Members that go on answering everybody: older builds know no users, and no such route.
async fn open_members(node: &Node) -> Vec<String> {
    let asked = node.peers().seen().into_iter().map(|(name, seen)| async move {
        let asked = once_as(None, &seen.hello.http, Method::GET, "/v1/roles", PEER_WITHIN);
        let is_open = asked.await.is_ok_and(|answer| answer.status == StatusCode::NOT_FOUND);
        is_open.then_some(name)
    });
    join_all(asked).await.into_iter().flatten().collect()
}

pub(super) async fn remove(
    State(node): State<Arc<Node>>,
    name: Result<Path<String>, PathRejection>,
) -> Result<Json<Value>, ApiError> {
    change::remove_user(&node, &name?.0).await.map(Json)
}

/// True if the caller is this user, and has just proved it: a token that was stolen must not become more.
fn is_self(caller: &Caller, wanted: &str) -> bool {
    matches!(&caller.who, Who::User { name, by_password: true, .. } if name == wanted)
}

fn only_by_password(caller: &Caller, wanted: &str) -> Result<(), ApiError> {
    match caller.is_administrator() || is_self(caller, wanted) {
        true => Ok(()),
        false if caller.name() == wanted => {
            let why = "this request requires your password, not a token";
            Err(ApiError::new(StatusCode::FORBIDDEN, "forbidden", why))
        }
        false => Err(caller.forbidden(Access::Admin, "other users")),
    }
}

pub(super) async fn password(
    State(node): State<Arc<Node>>,
    name: Result<Path<String>, PathRejection>,
    body: Body,
) -> Result<Json<Value>, ApiError> {
    let Path(name) = name?;
    let caller = caller()?;
    only_by_password(&caller, &name)?;
    let body: PasswordBody = read(body, "{\"password\"}").await?;
    change::set_password(&node, &name, body.password).await.map(Json)
}

pub(super) async fn roles_of(
    State(node): State<Arc<Node>>,
    name: Result<Path<String>, PathRejection>,
    body: Body,
) -> Result<Response, ApiError> {
    let Path(name) = name?;
    let body: RolesBody = read(body, "{\"roles\"?, \"administrator\"?}").await?;
    let roles = change::unique(body.roles);
    let detail = rights(&roles, body.administrator);
    let changed = change::set_roles(&node, &name, roles, body.administrator).await?;
    Ok(said(StatusCode::OK, detail, changed))
}

pub(super) async fn roles(State(node): State<Arc<Node>>) -> Result<Json<Value>, ApiError> {
    change::roles(&node).await.map(Json)
}

pub(super) async fn set_role(
    State(node): State<Arc<Node>>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (Path(name), must_exist) = (name?, Preconditions::of(&headers)?.existence()?);
    let RoleBody { grants } = read(body, "{\"grants\": [\"ACCESS:KIND:PATTERN\", ...]}").await?;
    let detail = grants.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    if grants.iter().any(Grant::is_of_streams) {
        super::streams::shut_older_builds_out(&node).await?;
    }
    let set = change::set_role(&node, &name, &grants, must_exist).await?;
    Ok(said(StatusCode::OK, detail, set))
}

pub(super) async fn remove_role(
    State(node): State<Arc<Node>>,
    name: Result<Path<String>, PathRejection>,
) -> Result<Json<Value>, ApiError> {
    change::remove_role(&node, &name?.0).await.map(Json)
}

pub(super) async fn tokens(State(node): State<Arc<Node>>) -> Result<Json<Value>, ApiError> {
    let caller = caller()?;
    let name = caller.name();
    change::tokens(&node, (!caller.is_administrator()).then_some(&name)).await.map(Json)
}

pub(super) async fn add_token(
    State(node): State<Arc<Node>>,
    body: Body,
) -> Result<Response, ApiError> {
    let caller = caller()?;
    let body: TokenBody = read(body, "{\"user\"?, \"lasts_s\"?, \"note\"?}").await?;
    let name = body.user.unwrap_or_else(|| caller.name());
    only_by_password(&caller, &name)?;
    if body.note.len() > NOTE_MAX || body.note.chars().any(char::is_control) {
        let why = format!("a note has at most {NOTE_MAX} bytes, and no control characters");
        return Err(ApiError::invalid(why));
    }
    let lasts_ms = body.lasts_s.map(|lasts| lasts.saturating_mul(1000));
    let made = change::add_token(&node, &name, lasts_ms, body.note).await?;
    let detail = format!("user={name} id={}", made["id"].as_str().unwrap_or_default());
    Ok(said(StatusCode::CREATED, detail, made))
}

pub(super) async fn remove_token(
    State(node): State<Arc<Node>>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<Value>, ApiError> {
    let (Path(id), caller) = (id?, caller()?);
    change::remove_token(&node, &caller, &id).await.map(Json)
}

pub(super) async fn access(
    State(node): State<Arc<Node>>,
    body: Body,
) -> Result<Response, ApiError> {
    let AccessBody { strangers } =
        read(body, "{\"strangers\": \"allowed\" or \"refused\"}").await?;
    let set = change::set_strangers(&node, strangers).await?;
    Ok(said(StatusCode::OK, format!("strangers={strangers:?}"), set))
}
