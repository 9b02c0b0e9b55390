//! The request and response types of each route.

use super::Make;
use super::answers;
use crate::http::routes::Route;
use crate::http::{
    batch, cluster, confirm, export, kv, links, members, nodes, partitions, remotes, repair,
    schemas, status, streams, topics, txn, users, watch,
};
use holdfast_service as service;
use holdfast_service::remotes::registry::{FeedChange, NewFeed, NewRemote, RemoteChange};
use holdfast_service::users::responses;
use schemars::{JsonSchema, Schema, SchemaGenerator};

/// A body.
#[derive(Copy, Clone, Default)]
pub(super) enum Content {
    /// None.
    #[default]
    Nothing,
    /// JSON of this type.
    Json(Make),
    /// Raw bytes of this media type.
    Bytes(&'static str),
}

/// Name and meaning of a header.
type Header = (&'static str, &'static str);

/// The parts of a route's interface that the route table does not describe.
pub(super) struct Shape {
    /// An example for each parameter in the path.
    pub(super) path: &'static [(&'static str, &'static str)],
    /// The parameters in the query.
    pub(super) query: Option<Make>,
    /// The headers that affect the route, with their descriptions.
    pub(super) headers: &'static [Header],
    pub(super) body: Content,
    /// A valid example body.
    pub(super) example: &'static str,
    /// The status and body of a successful response.
    pub(super) status: u16,
    pub(super) answer: Content,
}

impl Default for Shape {
    fn default() -> Self {
        let (body, answer) = (Content::Nothing, Content::Nothing);
        Self { path: &[], query: None, headers: &[], body, example: "", status: 200, answer }
    }
}

impl Shape {
    fn at(self, path: &'static [(&'static str, &'static str)]) -> Self {
        Self { path, ..self }
    }

    fn query<T: JsonSchema>(self) -> Self {
        Self { query: Some(of::<T>), ..self }
    }

    fn headers(self, headers: &'static [Header]) -> Self {
        Self { headers, ..self }
    }

    fn takes<T: JsonSchema>(self, example: &'static str) -> Self {
        Self { body: Content::Json(of::<T>), example, ..self }
    }

    fn created(self) -> Self {
        Self { status: 201, ..self }
    }
}

fn of<T: JsonSchema>(schemas: &mut SchemaGenerator) -> Schema {
    schemas.subschema_for::<T>()
}

fn json<T: JsonSchema>() -> Shape {
    Shape { answer: Content::Json(of::<T>), ..Shape::default() }
}

fn bytes(kind: &'static str) -> Shape {
    Shape { answer: Content::Bytes(kind), ..Shape::default() }
}

const TOPIC: &[(&str, &str)] = &[("name", "orders")];
const KEY: &[(&str, &str)] = &[("key", "colour")];
const MEMBER: &[(&str, &str)] = &[("name", "n1"), ("verb", "promote")];

const PARTITION: &[(&str, &str)] = &[("name", "orders"), ("partition", "0")];
const NODE: &[(&str, &str)] = &[("name", "n1")];
const USER: &[(&str, &str)] = &[("name", "alice")];
const ROLE: &[(&str, &str)] = &[("name", "reader")];

const ONCE: Header = ("Idempotency-Key", "Retries with the same key are applied only once");
const IF_MATCH: Header = ("If-Match", "Apply only if the resource still has this `ETag`");
const IF_NONE_MATCH: Header = ("If-None-Match", "`*`: apply only if the resource does not exist");
const IF_LATEST: Header =
    ("If-Match", "Add only if the latest version has this `ETag`; `\"0\"` if there is none");
const IF_EXISTS: Header = ("If-Match", "`*`: apply only if the resource exists");

/// The shape of a route.
pub(super) fn shape(route: &Route) -> Option<Shape> {
    match route.path.split('/').nth(2) {
        Some("links") => of_links(route),
        Some("whoami") => Some(json::<service::users::Identity>()),
        Some("kv") if route.path == "/v1/kv" && route.method == "DELETE" => {
            Some(json::<service::keys::PrefixDeleted>().query::<kv::PrefixQuery>().headers(&[ONCE]))
        }
        Some("cluster") => Some(json::<cluster::EtcdEnabled>().query::<cluster::EtcdQuery>()),
        Some("streams") => of_streams(route),
        Some("brokers") => of_brokers(route),
        Some("remotes" | "reseal") => of_remotes(route),
        _ => of_others(route),
    }
}

fn of_others(route: &Route) -> Option<Shape> {
    Some(match (route.method.as_str(), route.path) {
        ("GET", "/v1/topics") => json::<service::topics::Topics>().query::<topics::ListQuery>(),
        ("POST", "/v1/topics") => json::<service::topics::TopicCreated>()
            .created()
            .headers(&[ONCE])
            .query::<topics::CreateQuery>()
            .takes::<service::topics::NewTopic>(r#"{"name": "orders", "partitions": 3}"#),
        ("GET", "/v1/topics/{name}") => {
            json::<service::topics::Topic>().at(TOPIC).query::<topics::ReadQuery>()
        }
        ("PATCH", "/v1/topics/{name}") => json::<service::topics::TopicAltered>()
            .at(TOPIC)
            .query::<kv::DeleteQuery>()
            .headers(&[ONCE, IF_MATCH])
            .takes::<service::topics::AlterBody>(r#"{"partitions": 12}"#),
        ("DELETE", "/v1/topics/{name}") => {
            let shape = json::<service::topics::TopicDeleted>().at(TOPIC).query::<kv::DeleteQuery>();
            shape.headers(&[ONCE, IF_MATCH])
        }
        (_, path) if path.contains("/schemas") => return of_schemas(route),
        ("GET", "/v1/kv") => json::<kv::Keys>().query::<kv::ListQuery>(),
        ("GET", "/v1/kv/{*key}") => {
            bytes("application/octet-stream").at(KEY).query::<topics::ReadQuery>()
        }
        ("PUT", "/v1/kv/{*key}") => Shape {
            body: Content::Bytes("application/octet-stream"),
            example: "blue",
            headers: &[ONCE, IF_MATCH, IF_NONE_MATCH],
            ..json::<service::keys::Written>().at(KEY).query::<kv::PutQuery>()
        },
        ("DELETE", "/v1/kv/{*key}") => {
            json::<service::keys::Written>().at(KEY).query::<kv::DeleteQuery>().headers(&[ONCE])
        }
        ("POST", "/v1/batch") => json::<answers::Outcomes>()
            .headers(&[ONCE])
            .query::<kv::DeleteQuery>()
            .takes::<batch::Batch>(r#"{"writes": [{"put": {"key": "colour", "value": "red"}}]}"#),
        ("POST", "/v1/txn") => json::<txn::Transacted>()
            .headers(&[ONCE])
            .query::<kv::DeleteQuery>()
            .takes::<txn::Txn>(r#"{"compare": [{"key": "colour", "absent": true}], "then": [{"put": {"key": "colour", "value": "red"}}]}"#),
        ("POST", "/v1/confirm") => json::<service::confirm::Confirmed>()
            .query::<confirm::ConfirmQuery>()
            .takes::<service::confirm::ConfirmBody>(
            r#"{"kind": "topic", "name": "orders", "incarnation": 3}"#,
        ),
        ("GET", "/v1/watch") => bytes("text/event-stream").query::<watch::WatchQuery>(),
        ("GET", "/v1/export") => bytes("application/octet-stream").query::<export::ExportQuery>(),
        ("GET", "/v1/status") => json::<service::status::Status>().query::<status::StatusQuery>(),
        ("GET", "/v1/next-step") => json::<service::next_step::Steps>(),
        ("GET", "/v1/members") => json::<service::members::Members>().query::<members::MembersQuery>(),
        ("POST", "/v1/members/{name}/{verb}") => {
            json::<service::members::MembersChanged>().at(MEMBER).query::<members::MembersQuery>()
        }
        (_, path) if moves(path) => return placement(route),
        ("GET", "/v1/users") => json::<responses::Users>().query::<topics::ReadQuery>(),
        ("GET", "/v1/roles") => json::<responses::Roles>().query::<topics::ReadQuery>(),
        ("GET", "/v1/tokens") => json::<responses::Tokens>().query::<topics::ReadQuery>(),
        (_, "/v1/users/{name}" | "/v1/users/{name}/password" | "/v1/users/{name}/roles")
        | (_, "/v1/roles/{name}" | "/v1/tokens" | "/v1/tokens/{id}" | "/v1/access") => {
            return access(route);
        }
        ("GET", "/v1/openapi.json") => json::<answers::Anything>(),
        ("GET", "/metrics" | "/livez" | "/readyz") => bytes("text/plain"),
        ("GET", "/") => bytes("text/html"),
        ("GET", "/status.css") => bytes("text/css"),
        ("GET", "/status.js") => bytes("text/javascript"),
        _ => return None,
    })
}

fn moves(path: &str) -> bool {
    ["/v1/partitions", "/v1/nodes", "/v1/rebalance", "/v1/repair"]
        .iter()
        .any(|begin| path.starts_with(begin))
}

/// The shape of a route about the owners of partitions.
fn placement(route: &Route) -> Option<Shape> {
    let done = json::<service::nodes::Finished>;
    Some(match (route.method.as_str(), route.path) {
        ("GET", "/v1/partitions") => {
            json::<service::partitions::Partitions>().query::<partitions::ListQuery>()
        }
        (_, "/v1/partitions/{name}/{partition}/move") => {
            json::<service::moves::Moved>().at(PARTITION).query::<partitions::MoveQuery>()
        }
        (_, "/v1/partitions/{name}/{partition}/complete") => {
            json::<service::moves::MoveCompleted>()
                .at(PARTITION)
                .query::<partitions::CompleteQuery>()
        }
        (_, "/v1/partitions/{name}/{partition}/abort") => {
            json::<service::moves::MoveAborted>().at(PARTITION).query::<partitions::AbortQuery>()
        }
        (_, "/v1/nodes") => json::<service::nodes::Nodes>().query::<nodes::NodesQuery>(),
        ("GET", "/v1/nodes/{name}/drain") => {
            json::<service::nodes::DrainPlan>().at(NODE).query::<nodes::DrainQuery>()
        }
        (_, "/v1/nodes/{name}/drain") => done().at(NODE).query::<nodes::DrainQuery>(),
        (_, "/v1/nodes/{name}/resume") => done().at(NODE).query::<nodes::NodesQuery>(),
        ("GET", "/v1/repair") => {
            json::<service::repair::RepairPlan>().query::<repair::RepairQuery>()
        }
        (_, "/v1/repair") => json::<service::repair::Repaired>().query::<repair::RepairQuery>(),
        (_, "/v1/repair/compare") => Shape {
            body: Content::Bytes("application/octet-stream"),
            example: "question",
            ..bytes("application/octet-stream").query::<repair::CompareQuery>()
        },
        (_, "/v1/repair/uncovered") => {
            json::<service::comparison::Uncovered>().query::<repair::UncoveredQuery>()
        }
        (_, "/v1/repair/copies") => {
            json::<service::repair::Copies>().query::<repair::CopiesQuery>()
        }
        ("GET", "/v1/rebalance") => json::<service::nodes::Plan>().query::<nodes::NodesQuery>(),
        (_, "/v1/rebalance") => done().query::<nodes::NodesQuery>(),
        _ => return None,
    })
}

/// The shape of a route of links.
fn of_links(route: &Route) -> Option<Shape> {
    const CHILD: &[(&str, &str)] = &[("name", "retries")];
    Some(match (route.method.as_str(), route.path) {
        ("GET", "/v1/links") => json::<service::links::Links>().query::<links::LinksQuery>(),
        ("GET", _) => json::<service::links::Link>().at(CHILD).query::<topics::ReadQuery>(),
        ("PUT", _) => json::<service::links::Attached>()
            .created()
            .at(CHILD)
            .headers(&[IF_NONE_MATCH])
            .query::<kv::DeleteQuery>()
            .takes::<service::links::NewLink>(r#"{"parent": "payments", "delay_ms": 30000}"#),
        ("DELETE", _) => json::<service::links::Detached>().at(CHILD).query::<links::DetachQuery>(),
        _ => return None,
    })
}

/// The shape of a route of streams.
fn of_streams(route: &Route) -> Option<Shape> {
    use service::streams::Written;
    use streams::events;
    const SETTINGS: &str = r#"{"retention_ms": 604800000}"#;
    let write = |shape: Shape| shape.headers(&[ONCE]).query::<streams::WriteQuery>();
    let shape = match (route.method.as_str(), route.path.rsplit('/').next()?) {
        ("GET", "streams") => json::<service::streams::Streams>().query::<streams::ListQuery>(),
        ("DELETE", "streams") => {
            json::<service::streams::Abandoned>().query::<streams::AbandonQuery>()
        }
        ("GET", "{name}") => json::<service::streams::Described>().query::<streams::ReadQuery>(),
        ("PUT", _) => (write(json::<Written>()).query::<kv::DeleteQuery>().created())
            .takes::<streams::StreamSettings>(SETTINGS),
        ("PATCH", _) => write(json::<Written>()).takes::<streams::StreamSettings>(SETTINGS),
        ("DELETE", _) => write(json::<Written>()),
        ("GET", "events") => {
            json::<service::streams::events::Page>().query::<events::EventsQuery>()
        }
        ("POST", "events") => write(json::<service::streams::events::Appended>())
            .takes::<events::NewEvents>(
                r#"{"events": [{"value": "opened"}], "expected_version": 0}"#,
            ),
        ("POST", _) => write(json::<service::streams::events::Cursor>())
            .takes::<events::Acknowledgement>(r#"{"through": 0}"#),
        _ => return None,
    };
    Some(shape.at(&[("name", "account-7"), ("consumer", "billing")]))
}

/// The shape of a route of brokers.
fn of_brokers(route: &Route) -> Option<Shape> {
    const FENCED: &str = r#"{"fence": 12, "instance": "f3a9c1"}"#;
    let shape = match (route.method.as_str(), route.path) {
        ("GET", _) => {
            return Some(json::<service::brokers::Brokers>().query::<topics::ReadQuery>());
        }
        ("PUT", _) => {
            json::<service::brokers::Lease>().created().takes::<service::brokers::Registration>(
                r#"{"instance": "f3a9c1", "address": "10.0.0.1:9092"}"#,
            )
        }
        ("POST", "/v1/brokers/{name}/heartbeat") => {
            json::<service::brokers::Lease>().takes::<service::brokers::Fenced>(FENCED)
        }
        ("POST", _) => json::<service::brokers::Ended>().takes::<service::brokers::Fenced>(FENCED),
        ("DELETE", _) => json::<service::brokers::Ended>(),
        _ => return None,
    };
    Some(shape.at(NODE).query::<kv::DeleteQuery>())
}

/// The shape of a route of remotes.
fn of_remotes(route: &Route) -> Option<Shape> {
    const NEW: &str =
        r#"{"url": "https://far.example:7600", "user": "feeder", "credential": "secret"}"#;
    let at = |shape: Shape| shape.at(&[("name", "far"), ("topic", "payments")]);
    let written = |shape: Shape| at(shape).query::<kv::DeleteQuery>();
    Some(match (route.method.as_str(), route.path.rsplit('/').next()?) {
        ("GET", "remotes") => json::<service::remotes::Remotes>().query::<topics::ReadQuery>(),
        ("GET", "credential") => {
            at(json::<service::remotes::Credential>()).query::<topics::ReadQuery>()
        }
        ("POST", "reseal") => written(json::<service::remotes::Resealed>()),
        ("PUT", "{name}") => written(json::<service::remotes::Changed>())
            .created()
            .headers(&[IF_NONE_MATCH])
            .takes::<NewRemote>(NEW),
        ("PATCH", "{name}") => written(json::<service::remotes::Changed>())
            .takes::<RemoteChange>(r#"{"credential": "another"}"#),
        ("DELETE", "{name}") => {
            at(json::<service::remotes::Changed>()).query::<remotes::RemoveQuery>()
        }
        ("PUT", "{topic}") => written(json::<service::remotes::Attached>())
            .created()
            .headers(&[IF_NONE_MATCH])
            .takes::<NewFeed>(r#"{"parent": "payments"}"#),
        ("PATCH", "{topic}") => written(json::<service::remotes::Fed>())
            .takes::<FeedChange>(r#"{"attachment": 14, "paused": true}"#),
        ("DELETE", "{topic}") => at(json::<service::remotes::Fed>()).query::<links::DetachQuery>(),
        _ => return None,
    })
}

/// The shape of a route of schemas.
fn of_schemas(route: &Route) -> Option<Shape> {
    const SCHEMA: &[(&str, &str)] = &[("name", "orders"), ("version", "latest")];
    Some(match (route.method.as_str(), route.path) {
        ("GET", "/v1/topics/{name}/schemas") => {
            json::<service::schemas::Schemas>().at(TOPIC).query::<schemas::SchemasQuery>()
        }
        ("POST", "/v1/topics/{name}/schemas") => json::<service::schemas::SchemaAdded>()
            .created()
            .at(TOPIC)
            .headers(&[ONCE, IF_LATEST])
            .query::<kv::DeleteQuery>()
            .takes::<answers::Anything>(r#"{"type": "object", "required": ["id"]}"#),
        ("GET", "/v1/topics/{name}/schemas/{version}") => {
            bytes("application/schema+json").at(SCHEMA).query::<topics::ReadQuery>()
        }
        ("POST", "/v1/topics/{name}/schemas/{version}/check") => {
            json::<service::schemas::Checked>()
                .at(SCHEMA)
                .query::<topics::ReadQuery>()
                .takes::<answers::Anything>(r#"{"id": 1}"#)
        }
        _ => return None,
    })
}

/// The shape of an access control route.
fn access(route: &Route) -> Option<Shape> {
    Some(match (route.method.as_str(), route.path) {
        ("PUT", "/v1/users/{name}") => json::<responses::UserRights>()
            .created()
            .at(USER)
            .headers(&[IF_NONE_MATCH])
            .takes::<users::UserBody>(r#"{"password": "correct horse", "administrator": true}"#),
        ("PUT", "/v1/users/{name}/password") => {
            json::<responses::Named>()
                .at(USER)
                .takes::<users::PasswordBody>(r#"{"password": "correct horse"}"#)
        }
        ("PUT", "/v1/users/{name}/roles") => {
            json::<responses::UserRights>()
                .at(USER)
                .takes::<users::RolesBody>(r#"{"roles": [], "administrator": true}"#)
        }
        ("PUT", "/v1/roles/{name}") => json::<responses::Role>()
            .at(ROLE)
            .headers(&[IF_EXISTS, IF_NONE_MATCH])
            .takes::<users::RoleBody>(r#"{"grants": ["read:keys:app/*"]}"#),
        ("POST", "/v1/tokens") => {
            json::<responses::Made>().created().takes::<users::TokenBody>(r#"{"lasts_s": 3600}"#)
        }
        ("PUT", "/v1/access") => json::<responses::AccessPolicy>()
            .takes::<users::AccessBody>(r#"{"strangers": "refused"}"#),
        ("DELETE", "/v1/users/{name}") => json::<responses::UserRemoved>().at(USER),
        ("DELETE", "/v1/roles/{name}") => json::<responses::Named>().at(ROLE),
        ("DELETE", "/v1/tokens/{id}") => {
            json::<responses::TokenRevoked>().at(&[("id", "0123456789abcdef")])
        }
        _ => return None,
    })
}

/// Describes the parameters that many routes share.
pub(super) fn common(parameter: &str) -> &'static str {
    match parameter {
        "level" => {
            "`linearizable`, the default, includes every write acknowledged earlier. `local` needs no quorum, and may be stale"
        }
        "max_age_ms" => "Accept a state that is at most this many milliseconds stale",
        "timeout_ms" => "Timeout in milliseconds: 10,000 by default, capped at 300,000",
        "after" => "Start after this name: the `next` field of the previous page",
        "limit" => {
            "Return one page of at most this many items, capped at 1,000. Without it, a listing is whole and shows one state"
        }
        "scope" => "`cluster` reports every member, `local` only the responding node",
        _ => "",
    }
}
