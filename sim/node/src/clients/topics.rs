//! Creates, grows and deletes topics.

use super::request::{Request, json};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World};
use holdfast_fsm::DeleteTopic;
use holdfast_node::error::Error;
use holdfast_service::preconditions::Preconditions;
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::Change;
use serde_json::{Value, from_value, json};
use std::rc::Rc;

/// Brokers write records only to the topics that start with `data`.
pub(super) const NAMES: &[&str] = &["data-1", "data-2", "empty"];

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("create-topic", 4), ("alter-topic", 1), ("delete-topic", 1)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 400 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        let mut request = Request::draw(world, &slot, Need::Recent);
        request.key = Some(format!("c{client}-{}", slot.number));
        let name = pick(NAMES, slot.target);
        let level = if slot.kind == "create-topic" { Level::Write } else { Level::Admin };
        let (floor, claim) =
            (request.floor, request.claim(Right::Name(level, "topics", name.to_owned())));
        let operation =
            async move |service: &Service, cx: Context| change(service, &cx, &slot, name).await;
        let Ok(response) = request.retry(operation).await else { continue };
        world.check("authorization", claim.for_write(world, &world.ledger.borrow().metadata));
        world.check("honest-results", check(world, &slot, floor, &response));
    }
}

async fn change(service: &Service, cx: &Context, slot: &Slot, name: &str) -> Result<Value, Error> {
    let (partitions, request) = (1 + slot.variant % 4, slot.number.to_le_bytes());
    let invalid = |e: serde_json::Error| Error::internal(e.to_string());
    Ok(match slot.kind {
        "create-topic" => {
            let link = (name == NAMES[1] && slot.machine.is_multiple_of(2))
                .then(|| json!({ "parent": NAMES[0] }));
            let new = from_value(json!({ "name": name, "partitions": partitions, "link": link }))
                .map_err(invalid)?;
            json(&service.create_topic(cx, new, &request, None).await?)
        }
        "alter-topic" => {
            let body = json!({ "partitions": partitions + 1, "labels": { "slot": slot.number.to_string() } });
            let any = Preconditions { matches: None, none_match: None };
            json(
                &service
                    .alter_topic(
                        cx,
                        name.to_owned(),
                        &any,
                        from_value(body).map_err(invalid),
                        &request,
                    )
                    .await?,
            )
        }
        _ => json(
            &service
                .delete_topic(cx, DeleteTopic { name: name.to_owned(), incarnation: None })
                .await?,
        ),
    })
}

fn check(world: &World, slot: &Slot, floor: u64, response: &Value) -> Result<(), String> {
    let number =
        |field| response[field].as_u64().ok_or_else(|| format!("{response} has no {field}"));
    let (name, index, incarnation) =
        (pick(NAMES, slot.target).to_owned(), number("index")?, number("incarnation")?);
    let expected = match slot.kind {
        "create-topic" => Change::CreateTopic { name, incarnation },
        "alter-topic" => Change::AlterTopic { name },
        _ => Change::DeleteTopic { name, incarnation },
    };
    let ledger = world.ledger.borrow();
    let actual = ledger.metadata.changes(index);
    ensure!(
        index > floor && actual == [expected.clone()],
        "{expected:?} was acknowledged at {index}, which has {actual:?}"
    );
    world.mark("topic-changed");
    Ok(())
}
