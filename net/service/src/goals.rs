//! Stores an operator's changes to the goals for partition placement.

use super::leader::POLL_EVERY;
use bytes::Bytes;
use holdfast_controller::passes::Earlier;
use holdfast_controller::records::Codec;
use holdfast_controller::records::PartitionGoals;
use holdfast_env as env;
use holdfast_fsm::{Answer, Command};
use holdfast_host::clock;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::store::{propose, reading};
use std::time::Instant;

/// The maximum number of attempts if other writers keep changing the record.
const ATTEMPTS: usize = 20;

/// Applies `change` to the stored goals with a compare-and-set.
pub(crate) async fn change(node: &Node, change: impl Fn(&mut PartitionGoals)) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        let view = node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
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

/// Waits until no pass that this node has started so far can commit anything more. Returns false at the deadline.
pub(crate) async fn settle_passes(node: &Node, until: Instant) -> Result<bool, Error> {
    let now = node.passes().mark();
    loop {
        let earlier = node.passes().before(now);
        match earlier {
            Earlier::Settled => return Ok(true),
            Earlier::Running if clock::instant() >= until => return Ok(false),
            Earlier::Running => env::sleep(POLL_EVERY).await,
            Earlier::InDoubt(mark) => {
                // A barrier does not wait for uncommitted entries. This write does, and it changes no value.
                let (key, value) = (PartitionGoals::KEY.into(), Bytes::new());
                let flush = Command::KvCas { key, expected: Some(Bytes::new()), value };
                propose(node, &flush, None).await?;
                node.passes().flushed(mark);
                return Ok(true);
            }
        }
    }
}
