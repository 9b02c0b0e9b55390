//! Runs the [`Takeover`] duty, and checks directories and queries owners for it.

use super::runner::Runner;
use crate::node::Node;
use crate::node::copy::{exists, wanted};
use crate::node::owners::listing;
use futures_util::future::join_all;
use holdfast_controller::takeover::{Request, Response, Takeover};
use holdfast_partitions::plane::Place;
use std::sync::Arc;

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
                let node = &*node;
                let listings = join_all(owners.into_iter().map(|owner| async move {
                    listing(node, &owner, "moving=true").await.map(|it| (owner, it))
                }));
                Response::Listings(listings.await.into_iter().flatten().collect())
            }
        };
        runner.respond(response);
    }
}
