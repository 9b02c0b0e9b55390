//! `holdfast link separate`: a replica of a topic is useless on the same disks as the original.

use crate::cli::ask::{Ask, ask, expect_success};
use crate::cli::cluster::{POLL_TIMEOUT, until_done};
use crate::cli::data::ReadArgs;
use crate::cli::listing::Listing;
use crate::cli::{ClientArgs, Failure, print_line};
use holdfast_node::client::escape;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// By partition, the node that has it, or that it moves to.
type Owners = BTreeMap<u64, String>;

async fn get(client: &ClientArgs, path: &str) -> Result<Value, Failure> {
    Ok(expect_success(ask(client, Ask::get(path)).await?)?.json())
}

async fn owners(client: &ClientArgs, topic: &str) -> Result<Owners, Failure> {
    let path = format!("/v1/partitions?topic={}", escape(topic));
    let mut listing = Listing::fetch(client, &ReadArgs::NEWEST, &path).await?;
    let rows = listing.rows()?.collect::<Result<Vec<_>, _>>()?;
    let owner = |row: &Value| {
        let node = row["moving"]["node"].as_str().or(row["node"].as_str())?;
        Some((row["partition"].as_u64()?, node.to_owned()))
    };
    Ok(rows.iter().filter_map(owner).collect())
}

/// The nodes that may get partitions, with how many each has.
async fn takers(client: &ClientArgs) -> Result<Vec<(u64, String)>, Failure> {
    let nodes = get(client, "/v1/nodes").await?;
    let takes =
        |it: &&Value| it["answers"] == true && it["draining"] != true && it["broker_dead"] != true;
    let load = |it: &Value| Some((it["partitions"].as_u64()?, it["name"].as_str()?.to_owned()));
    Ok(nodes["nodes"].as_array().into_iter().flatten().filter(takes).filter_map(load).collect())
}

/// Moves each partition that shares a node with its parent's to the least loaded other node. Ties
/// go to the next node by name, which keeps an even spread even. Returns `None` if there is no
/// other node.
fn plan(child: &Owners, parent: &Owners, mut takers: Vec<(u64, String)>) -> Option<Owners> {
    let beside = || child.iter().filter(|(partition, node)| parent.get(partition) == Some(node));
    for (count, name) in &mut takers {
        *count = count.saturating_sub(beside().filter(|(_, node)| *node == name).count() as u64);
    }
    let mut moves = Owners::new();
    for (partition, node) in beside() {
        let others = takers.iter_mut().filter(|(_, name)| name != node);
        let least = others.min_by_key(|(count, name)| (*count, *name < *node, name.clone()))?;
        least.0 += 1;
        moves.insert(*partition, least.1.clone());
    }
    Some(moves)
}

pub(super) async fn separate(client: &ClientArgs, child: &str, dry: bool) -> Result<(), Failure> {
    let link = get(client, &format!("/v1/links/{}?level=linearizable", escape(child))).await?;
    let parent = link["parent"].as_str().unwrap_or_default();
    let (of_child, of_parent) = (owners(client, child).await?, owners(client, parent).await?);
    let moves = plan(&of_child, &of_parent, takers(client).await?).ok_or_else(|| {
        Failure::check(
            "nothing was moved: no other node takes partitions; see `holdfast node list`",
        )
    })?;
    let mut said = Vec::new();
    for (partition, to) in &moves {
        let from = &of_child[partition];
        if !client.json {
            let moves = if dry { "would move" } else { "moves" };
            print_line(&format!("{child}/{partition} {moves} from {from} to {to}"));
        }
        if !dry {
            let (topic, node, look) = (escape(child), escape(to), POLL_TIMEOUT.as_millis());
            let path =
                format!("/v1/partitions/{topic}/{partition}/move?to={node}&timeout_ms={look}");
            until_done(client, &path).await?;
        }
        said.push(json!({ "partition": partition, "from": from, "to": to }));
    }
    if client.json {
        print_line(
            &json!({ "child": child, "parent": parent, "moves": said, "done": !dry }).to_string(),
        );
    } else if !dry || moves.is_empty() {
        print_line(&format!("no partition of {child} shares a node with that of {parent}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_colocated_partitions_move_and_spread_stays_even() {
        let owners = |nodes: &[&str]| (0..).zip(nodes.iter().map(|it| (*it).to_owned())).collect();
        let takers = |names: &[&str]| names.iter().map(|name| (2, (*name).to_owned())).collect();
        let (parent, child): (Owners, Owners) = (owners(&["a", "b"]), owners(&["a", "b", "c"]));
        assert_eq!(plan(&child, &parent, takers(&["a", "b", "c"])), Some(owners(&["b", "a"])));
        assert_eq!(plan(&child, &child, takers(&["a", "b", "c"])), Some(owners(&["b", "c", "a"])));
        assert_eq!(plan(&child, &parent, takers(&["a"])), None);
    }
}
