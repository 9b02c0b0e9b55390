//! The cluster rules, and the compare-and-set with which the node writes reserved keys.

use super::Node;
use bytes::Bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
pub use holdfast_controller::records::{Joining, Kept, Rules, SILENCE_MIN};
use holdfast_fsm::{Answer, Command};
use std::time::Duration;

/// The key of the rules.
pub const MEMBERS_KEY: &str = Rules::KEY;
/// The timeout of a compare-and-set.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Writes a key if its value is `expected`. Returns false if it is not, or if the outcome is unknown.
pub(crate) async fn replace_key(
    node: &Node,
    key: String,
    expected: Option<Bytes>,
    value: Vec<u8>,
) -> bool {
    let command = Command::KvCas { key: key.into(), expected, value: value.into() };
    let Ok(command) = command.encode_unique(None, node.request_id()) else { return false };
    // The record of a group changes with the members, and so also during a dispute.
    match node.host.primary.background_call(Call::ProposeUnique { command }, TIMEOUT).await {
        Outcome::Committed { result, .. } => {
            Answer::decode(&result).is_ok_and(|answer| answer == Answer::KvStored)
        }
        _ => false,
    }
}
