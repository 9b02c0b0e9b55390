//! Stores an operator's changes to the goals for partition placement.

use holdfast_controller::records::Codec;
use holdfast_controller::records::PartitionGoals;
use holdfast_fsm::{Answer, Command};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::store::{propose, reading};

/// The maximum number of attempts if other writers keep changing the record.
const ATTEMPTS: usize = 20;

/// Applies `change` to the stored goals with a compare-and-set.
pub(crate) async fn change(node: &Node, change: impl Fn(&mut PartitionGoals)) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        let view = node.view().ok_or_else(|| Error::not_ready("the store is not open"))?;
        let stored =
            reading(view, |view| view.kv_get(PartitionGoals::KEY.as_bytes())).await??.value;
        let expected = stored.map(|row| row.value);
        let before = PartitionGoals::parse(expected.as_deref());
        let mut goals = before.clone();
        change(&mut goals);
        if goals == before {
            return Ok(());
        }
        let command =
            Command::KvCas { key: PartitionGoals::KEY.into(), expected, value: goals.encode() };
        match propose(node, &command, None).await?.1 {
            Answer::KvStored => return Ok(()),
            Answer::CasMissed { .. } => {}
            other => return Err(Error::internal(format!("unexpected response {other:?}"))),
        }
    }
    Err(Error::busy())
}
