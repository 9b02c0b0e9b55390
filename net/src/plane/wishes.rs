//! Stores an operator's changes to the goals for partition placement.

use crate::error::Error;
use crate::node::Node;
use crate::store::{propose, reading};
use holdfast_controller::records::Codec;
pub(crate) use holdfast_controller::records::{Drain, PartitionGoals as Wishes};
use holdfast_fsm::{Answer, Command};

/// The maximum number of attempts if other writers keep changing the record.
const ATTEMPTS: usize = 20;

/// Applies `change` to the stored goals with a compare-and-set.
pub(crate) async fn change(node: &Node, change: impl Fn(&mut Wishes)) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        let view = node.view().ok_or_else(|| Error::not_ready("the store is not open"))?;
        let stored = reading(view, |view| view.kv_get(Wishes::KEY.as_bytes())).await??.value;
        let expected = stored.map(|row| row.value);
        let before = Wishes::parse(expected.as_deref());
        let mut goals = before.clone();
        change(&mut goals);
        if goals == before {
            return Ok(());
        }
        let command = Command::KvCas { key: Wishes::KEY.into(), expected, value: goals.encode() };
        match propose(node, &command, None).await?.1 {
            Answer::KvStored => return Ok(()),
            Answer::CasMissed { .. } => {}
            other => return Err(Error::internal(format!("unexpected response {other:?}"))),
        }
    }
    Err(Error::busy())
}
