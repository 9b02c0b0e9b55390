//! Runs the [`Takeover`] duty, and checks directories and queries owners for it.

use super::runner::Runner;
use crate::node::Node;
use crate::node::copy::{exists, wanted};
use futures_util::future::join_all;
use holdfast_controller::takeover::{Request, Response, Takeover};
use holdfast_partitions::plane::Place;
use hyper::Method;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// How long an owner may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Lists the moving partitions that a node stores.
const LISTING: &str = "/v1/partitions?moving=true&here=true";

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let mut runner = Runner::new(&node, Takeover::default());
    while let Some(request) = runner.run().await {
        let response = match request {
            Request::FindDirectories(mut rows) => {
                let (me, dir) = (node.owner(), &node.config().data_dir);
                rows.retain(|row| wanted(row, &me).all(|copy| exists(dir, &Place::of(&copy))));
                Response::Directories(rows)
            }
            Request::AskOwners(owners) => {
                let listings = join_all(owners.into_iter().map(|owner| listing(&node, owner)));
                Response::Listings(listings.await.into_iter().flatten().collect())
            }
        };
        runner.respond(response);
    }
}

async fn listing(node: &Node, owner: String) -> Option<(String, Value)> {
    let http = node.peers().seen().remove(&owner)?.hello.http;
    if http.is_empty() {
        return None;
    }
    let credential = node.sign_request(&Method::GET, LISTING).await;
    let why = match node.http.once_as(credential, &http, Method::GET, LISTING, TIMEOUT).await {
        Ok(response) if response.status.is_success() => return Some((owner, response.json())),
        Ok(response) => response.status.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::debug!("{owner} did not report its partition copies: {why}");
    None
}
