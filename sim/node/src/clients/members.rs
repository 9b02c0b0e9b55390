//! Checks the requests that members send to each other's HTTP API. The production listener and router serve them.

use super::cluster::Query;
use super::request::internal_error;
use crate::check::elections;
use crate::world::world;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use holdfast_host::internal::Listener;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_server::Server;
use holdfast_server::http::router;
use holdfast_service::leader::Routed;
use hyper::{Method, StatusCode};
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::oneshot;

/// More than the other members open.
const CONNECTIONS: usize = 512;

/// Serves the HTTP API until the process ends.
pub(crate) fn serve(listener: Listener, node: &Arc<Node>) {
    let app = router(Arc::clone(node)).layer(from_fn(checked));
    let server = Server::router_on(listener, app, Arc::clone(node.metrics()), CONNECTIONS);
    holdfast_env::spawn(async {
        let (_running, stop) = oneshot::channel();
        server.run(stop).await;
    });
}

async fn checked(request: Request, next: Next) -> Response {
    let begun = world().now();
    let uri = request.uri().clone();
    let is_relayed = uri.query().is_some_and(|query| query.contains("passed=true"));
    let query = (is_relayed && request.method() == Method::GET)
        .then(|| Query::relayed_as(&uri).expect("a query has this path"));
    let heir = uri.path().strip_circumfix("/v1/members/", "/lead");
    let (response, states) = match (&query, heir) {
        (Some(query), _) => query.observe(next.run(request)).await,
        (None, Some(heir)) => (elections::requested(heir, next.run(request)).await, Vec::new()),
        (None, None) => (next.run(request).await, Vec::new()),
    };
    let (head, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.expect("members request no streams");
    let world = world();
    if head.status == StatusCode::INTERNAL_SERVER_ERROR {
        let machine = world.current_machine().expect("a node serves the request");
        internal_error(&world, machine, begun, &String::from_utf8_lossy(&body));
    }
    if let Some(query) = query
        && let Ok(Value::String(why)) = query.judge(begun, &states, decode(head.status, &body))
    {
        world.fail("reads", why);
    }
    Response::from_parts(head, body.into())
}

/// The result that the service has returned to the router.
fn decode(status: StatusCode, body: &[u8]) -> Result<Routed<Value>, Error> {
    let json: Value = serde_json::from_slice(body).expect("every response is JSON");
    Err(match status {
        StatusCode::OK => return Ok(Routed::Local(json)),
        // No query may get one of these verdicts.
        StatusCode::BAD_REQUEST
        | StatusCode::GONE
        | StatusCode::PRECONDITION_FAILED
        | StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::UNPROCESSABLE_ENTITY => Error::invalid(json.to_string()),
        StatusCode::NOT_FOUND => Error::new(Kind::NotFound, "not_found", json.to_string()),
        StatusCode::CONFLICT => Error::new(Kind::Conflict, "conflict", json.to_string()),
        _ => Error::unavailable(json.to_string()),
    })
}
