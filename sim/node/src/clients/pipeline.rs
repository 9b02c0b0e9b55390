//! Sends several requests at once, as the binary protocol does.

use super::keys::{new_value, settle};
use super::request::{Request, credentials, inside};
use super::{KEYS, reads};
use crate::check::rights::{Level, Right};
use crate::slots::{Slots, pick};
use crate::world::{MILLISECOND, World};
use holdfast_client::protocol::{self, Ask, Found, Query, Said};
use holdfast_fsm::Command;
use holdfast_host::clock;
use holdfast_node::error::Error;
use holdfast_service::pipeline::{Completions, Pipeline};
use holdfast_service::{Age, Need, Read, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("write-and-read", 1), ("read", 1)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 150 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        let (request, level) =
            (Request::draw(world, &slot, Need::Recent), pick(reads::LEVELS, slot.variant));
        let (machine, key) = (&world.machines[request.machine], pick(KEYS, slot.target));
        let value = (slot.kind != "read").then(|| new_value(&request, key, None));
        let write = value.clone().map(|value| {
            Command::KvPut { key: key.into(), value }.encode(None).expect("it is small")
        });
        let asks = [Ask::Read(level, Query::Key(key.into()))]
            .into_iter()
            .chain(write.map(Ask::Write))
            .collect();
        let (caller, oldest) = (request.caller.clone(), machine.applied());
        let exchange = inside(world, machine, async move |node| {
            let credentials = credentials(&node, &caller);
            exchange(&Service::new(node).pipeline(credentials), asks).await
        });
        let Ok(Some(mut responses)) = holdfast_env::timeout(Duration::from_secs(2), exchange).await
        else {
            continue;
        };
        world.mark("pipelined");
        if let Some(Said::Found { applied, age_ms, found: Found::Key(found) }) =
            responses.remove(&0)
        {
            let (value, age) = (
                Vec::from_iter(found.map(|it| (key.into(), it.bytes))),
                Age(age_ms.map(u64::from)),
            );
            world.check(
                "reads",
                reads::check(&request, (key, level), request.begun, &Read { value, applied, age }),
            );
            let claim = request.claim(Right::key(Level::Read, key));
            world.check(
                "authorization",
                claim.since(world, &world.ledger.borrow().metadata, oldest.min(applied)),
            );
        }
        match (value, responses.remove(&1)) {
            (Some(value), Some(Said::Written { index, .. })) => {
                world.check("honest-results", settle(world, &value, Ok(index)))
            }
            (Some(value), Some(Said::Refused(why))) if !why.may_commit => {
                world.check(
                    "honest-results",
                    settle(world, &value, Err(&Error::unavailable(why.message))),
                );
            }
            _ => {}
        }
    }
}

/// Returns the responses by the positions of their requests.
async fn exchange(pipeline: &Pipeline, asks: Vec<Ask>) -> BTreeMap<u32, Said> {
    let (count, mut responses, mut completions) =
        (asks.len(), BTreeMap::new(), Completions::default());
    pipeline
        .submit(
            clock::now(),
            (0..)
                .zip(asks)
                .map(|(id, ask)| protocol::Request { id, within_ms: 500, ask })
                .collect(),
        )
        .await;
    loop {
        let respond = |id, said: &Said| {
            responses.insert(id, said.clone());
            Ok::<_, Infallible>(())
        };
        let Ok(()) = pipeline.finish_writes(&mut completions, respond);
        let (rejected, found) = pipeline.finish_reads().await;
        responses.extend(rejected.into_iter().chain(found));
        if responses.len() == count {
            return responses;
        }
        completions = pipeline.wait(completions).await;
    }
}
