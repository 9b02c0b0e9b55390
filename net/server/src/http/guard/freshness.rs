//! How fresh the local replica must be before it authorizes the request of each route. The service rejects an
//! operation whose caller was authenticated with a weaker [`Need`] than the operation requires.

use crate::http::routes::{Right, Route};
use holdfast_node::auth::grants::Access;
use holdfast_service::{BARRIER_TIMEOUT, Need, RENEWAL_CONTACT_TIMEOUT, Service};
use std::time::Duration;

const WITHOUT_LEVEL: [&str; 7] = [
    "/v1/watch",
    "/v1/whoami",
    "/v1/nodes",
    "/v1/nodes/{name}/drain",
    "/v1/rebalance",
    "/v1/repair",
    "/v1/repair/copies",
];

/// The need of an HTTP request. A route that is not named here is classified by its method and its right.
pub(super) fn need_of(route: &Route, query: &str) -> Need {
    let has = |wanted: &str| query.split('&').any(|part| part.starts_with(wanted));
    let is_local = has("level=local") && !has("max_age_ms=");
    match (route.path, route.right) {
        ("/" | "/v1/status" | "/v1/next-step" | "/v1/members", _) if route.method.is_safe() => {
            Need::LastKnown
        }
        // These use POST but change nothing.
        ("/v1/confirm" | "/v1/topics/{name}/schemas/{version}/check", _) => Need::Read,
        // A comparison is about the disk, so it needs no leader.
        (_, Right::Member) => Need::LocalRead,
        // A barrier in the streams group says nothing about the group that stores the users.
        (path, _) if route.method.is_safe() && path.starts_with("/v1/streams") => {
            if is_local {
                Need::LocalRead
            } else {
                Need::Recent
            }
        }
        // These take no level, so they do not wait for a node that has yet to catch up.
        (path, _) if route.method.is_safe() && WITHOUT_LEVEL.contains(&path) => Need::LocalRead,
        _ if route.method.is_safe() && is_local => Need::LocalRead,
        _ if route.method.is_safe() => Need::Read,
        // A member that has just removed itself can pass no barrier, and must still report the result.
        ("/v1/members/{name}/{verb}", _) => Need::Recent,
        (_, Right::Administrator | Right::User | Right::Cluster(Access::Admin)) => Need::Current,
        _ => Need::Recent,
    }
}

/// How long an HTTP request waits for a barrier.
pub(super) fn timeout(service: &Service, route: &Route, query: &str) -> Duration {
    let given = query.split('&').find_map(|part| part.strip_prefix("timeout_ms="));
    let is_renewal = route.path == "/v1/brokers/{name}/heartbeat"
        || query.split('&').any(|part| part.starts_with("renew="));
    if is_renewal && given.is_none() {
        // This node has had no contact for seconds, and the client needs time to renew at another one.
        return RENEWAL_CONTACT_TIMEOUT;
    }
    let within = service.timeout(given.and_then(|ms| ms.parse().ok()));
    // On these routes a short timeout means "start the change and do not wait for its end".
    match route.right {
        Right::Cluster(Access::Admin) | Right::Export => within.max(BARRIER_TIMEOUT),
        _ => within,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::routes::ROUTES;

    #[test]
    fn a_node_that_has_not_caught_up_authorizes_only_status_requests() {
        let proceeds =
            |route: &&Route| route.right != Right::Open && need_of(route, "") == Need::LastKnown;
        let paths: Vec<_> = ROUTES.iter().filter(proceeds).map(|route| route.path).collect();
        assert_eq!(paths, ["/v1/status", "/v1/next-step", "/v1/members", "/"]);
    }

    #[test]
    fn every_change_of_users_roles_and_tokens_follows_a_barrier() {
        let of_access = |route: &&Route| matches!(route.right, Right::Administrator | Right::User);
        for route in ROUTES.iter().filter(of_access).filter(|route| !route.method.is_safe()) {
            assert_eq!(need_of(route, ""), Need::Current, "{} {}", route.method, route.path);
        }
    }
}
