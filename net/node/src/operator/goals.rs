//! Stores an operator's changes to the goals for partitions and members.

use crate::error::Error;
use crate::node::Node;
use crate::store::{propose, reading};
use bytes::Bytes;
use holdfast_controller::passes::Earlier;
use holdfast_controller::records::{Codec, InvalidGoals, MemberGoals, PartitionGoals};
use holdfast_env as env;
use holdfast_fsm::{Answer, Command};
use holdfast_host::clock;
use std::time::{Duration, Instant};

/// The maximum number of attempts if other writers keep changing the record.
const ATTEMPTS: usize = 20;
/// The pause between two checks of a running pass.
const POLL_EVERY: Duration = Duration::from_millis(50);

type Parse<R> = fn(Option<&[u8]>) -> Result<R, InvalidGoals>;

/// Applies `change` to the goals for partitions.
pub async fn change(node: &Node, change: impl Fn(&mut PartitionGoals)) -> Result<(), Error> {
    update(node, PartitionGoals::KEY, PartitionGoals::parse, change).await
}

/// Applies `change` to the goals for members.
pub async fn change_members(node: &Node, change: impl Fn(&mut MemberGoals)) -> Result<(), Error> {
    update(node, MemberGoals::KEY, MemberGoals::parse, change).await
}

/// Changes a record with a compare-and-set.
pub(super) async fn update<R: Codec + Clone + PartialEq>(
    node: &Node,
    key: &'static str,
    parse: Parse<R>,
    change: impl Fn(&mut R),
) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        let view = node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
        let stored = reading(view, move |view| view.kv_get(key.as_bytes())).await??.value;
        let expected = stored.map(|row| row.value);
        let before = parse(expected.as_deref()).map_err(|why| Error::conflict(why.to_string()))?;
        let mut goals = before.clone();
        change(&mut goals);
        if goals == before {
            return Ok(());
        }
        let command = Command::KvCas { key: key.into(), expected, value: goals.encode() };
        match propose(node, &command, None).await?.1 {
            Answer::KvStored => return Ok(()),
            Answer::CasMissed { .. } => {}
            other => return Err(Error::internal(format!("unexpected response {other:?}"))),
        }
    }
    Err(Error::busy())
}

/// Waits until no pass that this node has started so far can commit anything more. Returns false at the deadline.
pub async fn settle_passes(node: &Node, until: Instant) -> Result<bool, Error> {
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
