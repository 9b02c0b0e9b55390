//! The groups of embedding programs that the metadata group has on record, whether or not they run.

use crate::node::Node;
use holdfast_consensus::fault::StoreFault;
use holdfast_env as env;
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{Image, ReadError, View};
use holdfast_host::group::{has_joined, was_bootstrapped};
use std::fmt;
use std::ops::RangeInclusive;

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
    let streams = streams_groups(view.stream_group()?.value);
    let numbers = records.iter().filter_map(|(key, _)| number(key));
    Ok(numbers.filter(|group| !streams.contains(group)).collect())
}

fn number(key: &[u8]) -> Option<u64> {
    str::from_utf8(key.strip_prefix(RECORDS)?).ok()?.parse().ok()
}

/// The numbers of the current streams group and of the abandoned ones. The streams have skipped any that a program uses.
fn streams_groups(current: Option<u64>) -> RangeInclusive<u64> {
    FIRST_STREAMS_GROUP..=current.unwrap_or(0)
}

/// The groups that a program is running on this node.
pub fn running_custom_groups(node: &Node) -> Vec<u64> {
    let statuses = node.groups().statuses();
    let running = statuses.iter().filter(|status| status.stopped.is_none());
    let streams = node.streams().number();
    running.map(|status| status.group).filter(|group| Some(*group) != streams).collect()
}

/// The groups of embedding programs that may hold data. It displays why an export fails.
#[derive(Debug)]
pub struct CustomGroups(Vec<u64>);

impl CustomGroups {
    /// Finds them in an image of the metadata. `running` tells a program's groups from abandoned streams, whose records
    /// look the same.
    pub fn of(image: &Image, running: &[u64]) -> Result<Option<Self>, StoreFault> {
        let streams = streams_groups(image.stream_group()?);
        let is_custom = |group: &u64| !streams.contains(group) || running.contains(group);
        let records = image.keys_under(RECORDS)?;
        let with_data =
            records.iter().filter(|(_, it)| was_bootstrapped(Some(it), image.cluster()));
        let mut groups =
            Vec::from_iter(with_data.filter_map(|(key, _)| number(key)).filter(is_custom));
        groups.sort_unstable();
        Ok((!groups.is_empty()).then_some(Self(groups)))
    }
}

impl fmt::Display for CustomGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups = Vec::from_iter(self.0.iter().map(|group| format!("group {group}")));
        write!(
            f,
            "the image would lack the state of the program that embeds the node ({}). Back that up with the program, \
             and export the rest with `holdfast export --without-groups`, or with groups=false over HTTP",
            groups.join(", ")
        )
    }
}
