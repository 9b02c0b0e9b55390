//! Hands a request to its handler.
//!
//! Reads and writes of a key are most of the traffic, and the router's layers cost more than their handlers. They
//! bypass the router, but pass through the same [`intake`], [`guard`] and handler as they would there.

use super::guard::guard;
use super::intake::intake;
use super::kv;
use super::routes::{KEY, ROUTES, Route};
use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use holdfast_service::Service;
use hyper::body::Body as _;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

/// What a listener serves.
pub(crate) struct Dispatch {
    router: TowerToHyperService<Router>,
    keys: Option<Keys>,
}

/// The routes that bypass the router.
struct Keys {
    service: Service,
    read: &'static Route,
    put: &'static Route,
}

impl Dispatch {
    /// Serves any router.
    pub(crate) fn of_router(router: Router) -> Self {
        Self { router: TowerToHyperService::new(router), keys: None }
    }

    /// Serves the API of a node. `router` must be the one of this service.
    pub(crate) fn of_node(router: Router, service: Service) -> Self {
        let [read, put] = [Method::GET, Method::PUT].map(|method| {
            let found = ROUTES.iter().find(|route| route.path == KEY && route.method == method);
            found.expect("the table has both routes of a key")
        });
        Self { keys: Some(Keys { service, read, put }), ..Self::of_router(router) }
    }

    pub(crate) async fn respond(&self, request: Request) -> Response {
        let key = request.uri().path().strip_prefix("/v1/kv/");
        let keys = self.keys.as_ref().filter(|_| key.is_some_and(|key| !key.is_empty()));
        match (keys, request.method()) {
            (Some(keys), &Method::GET | &Method::PUT) => {
                with_length(intake(request, |request| keys.respond(request)).await)
            }
            _ => self.router.call(request).await.unwrap_or_else(|never| match never {}),
        }
    }
}

impl Keys {
    async fn respond(&self, request: Request) -> Response {
        let is_read = request.method() == Method::GET;
        let handler = |request| match is_read {
            true => kv::read.call(request, self.service.clone()),
            false => kv::put.call(request, self.service.clone()),
        };
        let route = if is_read { self.read } else { self.put };
        with_length(guard(&self.service, route, request, handler).await)
    }
}

/// Adds `Content-Length`, as the router does both inside and outside of [`intake`].
fn with_length(mut response: Response) -> Response {
    if let Some(length) = response.body().size_hint().exact() {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcut_hides_no_other_route() {
        assert!(ROUTES.iter().all(|route| route.path == KEY || !route.path.starts_with("/v1/kv/")));
    }
}
