//! `/v1/users`, `/v1/roles`, `/v1/tokens`, `/v1/access` and `/v1/whoami`.

use super::guard::Authenticated;
use super::guard::Detail;
use super::intake::json_body;
use super::preconditions::preconditions;
use super::topics::ReadQuery;
use super::{ApiError, read_json};
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use holdfast_node::auth::grants::Grant;
use holdfast_node::auth::records::Strangers;
use holdfast_service::Service;
use holdfast_service::users::Identity;
use holdfast_service::users::responses::{self, TokenRevoked, UserRemoved};
use holdfast_service::users::{NewUser, unique};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The default lifetime of a token.
const DEFAULT_LIFETIME_S: u64 = 30 * 24 * 3600;

type Named = Result<Path<String>, PathRejection>;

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
    /// The token's user. By default the caller; only an administrator can name another.
    user: Option<String>,
    /// With `null`, the token is valid until it is revoked.
    #[serde(default = "lasts")]
    lasts_s: Option<u64>,
    #[serde(default)]
    note: String,
}

fn lasts() -> Option<u64> {
    Some(DEFAULT_LIFETIME_S)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AccessBody {
    #[schemars(with = "String")]
    strangers: Strangers,
}

/// Reads a body. Errors do not quote it, because it may contain a password.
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

/// A response with details for the audit log.
fn audited(status: StatusCode, detail: String, body: impl Serialize) -> Response {
    (status, Extension(Detail(detail)), Json(body)).into_response()
}

fn rights(roles: &[String], administrator: bool) -> String {
    format!("administrator={administrator} roles={}", roles.join(","))
}

pub(super) async fn whoami(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
) -> Result<Json<Identity>, ApiError> {
    Ok(Json(service.whoami(&cx)?))
}

pub(super) async fn list(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (cx, consistency) = query?.apply(cx);
    Ok(read_json(service.users(&cx, consistency).await?))
}

pub(super) async fn add(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    name: Named,
    body: Body,
) -> Result<Response, ApiError> {
    let Path(name) = name?;
    let body: UserBody = read(body, "{\"password\"?, \"roles\"?, \"administrator\"?}").await?;
    let (password, roles, administrator) = (body.password, unique(body.roles), body.administrator);
    let detail = rights(&roles, administrator);
    let new = NewUser { name, password, roles, administrator };
    let created = service.add_user(&cx, new).await?;
    Ok(audited(StatusCode::CREATED, detail, created))
}

pub(super) async fn remove(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    name: Named,
) -> Result<Json<UserRemoved>, ApiError> {
    Ok(Json(service.remove_user(&cx, &name?.0).await?))
}

pub(super) async fn password(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    name: Named,
    body: Body,
) -> Result<Json<responses::Named>, ApiError> {
    let Path(name) = name?;
    service.may_set_password(&cx, &name)?;
    let PasswordBody { password } = read(body, "{\"password\"}").await?;
    Ok(Json(service.set_password(&cx, &name, password).await?))
}

pub(super) async fn roles_of(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    name: Named,
    body: Body,
) -> Result<Response, ApiError> {
    let Path(name) = name?;
    let body: RolesBody = read(body, "{\"roles\"?, \"administrator\"?}").await?;
    let roles = unique(body.roles);
    let detail = rights(&roles, body.administrator);
    let changed = service.set_roles(&cx, &name, roles, body.administrator).await?;
    Ok(audited(StatusCode::OK, detail, changed))
}

pub(super) async fn roles(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (cx, consistency) = query?.apply(cx);
    Ok(read_json(service.roles(&cx, consistency).await?))
}

pub(super) async fn set_role(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    name: Named,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (Path(name), must_exist) = (name?, preconditions(&headers)?.existence()?);
    let RoleBody { grants } = read(body, "{\"grants\": [\"ACCESS:KIND:PATTERN\", ...]}").await?;
    let detail = grants.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let role = service.set_role(&cx, &name, &grants, must_exist).await?;
    Ok(audited(StatusCode::OK, detail, role))
}

pub(super) async fn remove_role(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    name: Named,
) -> Result<Json<responses::Named>, ApiError> {
    Ok(Json(service.remove_role(&cx, &name?.0).await?))
}

pub(super) async fn tokens(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (cx, consistency) = query?.apply(cx);
    Ok(read_json(service.tokens(&cx, consistency).await?))
}

pub(super) async fn add_token(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    body: Body,
) -> Result<Response, ApiError> {
    let body: TokenBody = read(body, "{\"user\"?, \"lasts_s\"?, \"note\"?}").await?;
    let token = service.add_token(&cx, body.user, body.lasts_s, body.note).await?;
    Ok(audited(StatusCode::CREATED, format!("user={} id={}", token.user, token.id), token))
}

pub(super) async fn remove_token(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    id: Named,
) -> Result<Json<TokenRevoked>, ApiError> {
    Ok(Json(service.remove_token(&cx, &id?.0).await?))
}

pub(super) async fn access(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    body: Body,
) -> Result<Response, ApiError> {
    let AccessBody { strangers } =
        read(body, "{\"strangers\": \"allowed\" or \"refused\"}").await?;
    let set = service.set_strangers(&cx, strangers).await?;
    Ok(audited(StatusCode::OK, format!("strangers={strangers:?}"), set))
}
