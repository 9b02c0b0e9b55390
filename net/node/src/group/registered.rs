//! The groups that the metadata group has on record for this node, whether or not they run.

use crate::node::Node;
use holdfast_env as env;
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{ReadError, View};
use holdfast_host::group::has_joined;

/// The prefix of the keys that hold the records of groups.
const RECORDS: &[u8] = b"_holdfast/groups/";
/// The number of the first streams group. Each `stream abandon` moves the streams to a higher one.
const FIRST_STREAMS_GROUP: u64 = 1000;

/// The bootstrapped groups of embedding programs that this node has joined. This is a local read, for monitoring only.
pub async fn custom_groups(node: &Node) -> Result<Vec<u64>, String> {
    let Some(view) = node.view().cloned() else { return Ok(Vec::new()) };
    let numbers = env::blocking(move || numbers(&view)).await;
    let mut joined = Vec::new();
    for group in numbers.map_err(|e| e.to_string())?.map_err(|e| e.to_string())? {
        if has_joined(node.host(), group).await.ok_or("the store cannot be read")? {
            joined.push(group);
        }
    }
    Ok(joined)
}

/// Every group with a record, except the current streams group and the abandoned ones.
fn numbers(view: &View) -> Result<Vec<u64>, ReadError> {
    let records = view.kv_scan(RECORDS, None, LIST_MAX)?.value;
    let streams = FIRST_STREAMS_GROUP..=view.stream_group()?.value.unwrap_or(0);
    let number = |key: &[u8]| str::from_utf8(key.strip_prefix(RECORDS)?).ok()?.parse::<u64>().ok();
    let numbers = records.iter().filter_map(|(key, _)| number(key));
    Ok(numbers.filter(|group| !streams.contains(group)).collect())
}
