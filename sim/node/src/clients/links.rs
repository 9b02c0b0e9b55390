//! Attaches and detaches links, and asks the cluster whether a topic is gone.

use super::request::{Request, body, json, number};
use super::topics::NAMES;
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::slots::{Slot, Slots};
use crate::world::{MILLISECOND, World};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::Change;
use serde_json::json;
use std::rc::Rc;

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let kinds = [("attach", 2), ("detach", 1), ("confirm", 3)];
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 90 * MILLISECOND, &kinds);
    while let Some(slot) = slots.next().await {
        let (request, topic) =
            (Request::draw(world, &slot, Need::Current).with_key(&slot), slot.pick("topic", NAMES));
        match slot.kind {
            "attach" => world.check("honest-results", attach(&request, &slot, topic).await),
            "detach" => world.check("honest-results", detach(&request, &slot, topic).await),
            _ => world.check(
                "guard",
                confirm(&Request { need: Need::Read, ..request }, &slot, topic).await,
            ),
        }
    }
}

/// An index at which the client has read, perhaps long ago.
pub(super) fn remembered(request: &Request, slot: &Slot) -> u64 {
    request.floor.saturating_sub(slot.pick("age", &[0, 0, 20, 80]))
}

fn incarnation(request: &Request, name: &str, index: u64) -> Option<u64> {
    let topic = request.world.ledger.borrow().metadata.model(index).topic(name);
    topic.map(|it| it.topic.stamp.incarnation)
}

async fn attach(request: &Request, slot: &Slot, child: &'static str) -> Result<(), String> {
    let (parent, delay_ms) = (slot.pick("parent", NAMES), slot.pick("delay", &[0, 5]));
    let pinned = [child, parent].map(|name| {
        incarnation(request, name, remembered(request, slot)).filter(|_| slot.one_in(name, 2))
    });
    let new = json!({ "parent": parent, "delay_ms": delay_ms, "child_incarnation": pinned[0], "parent_incarnation": pinned[1] });
    let attach = async move |service: &Service, cx: Context| {
        Ok(json(&service.attach(&cx, child.to_owned(), body(new)).await?.1))
    };
    let result = request.send(attach).await;
    request.check_right(Right::Operate, request.floor, &result);
    let Ok(attached) = result else { return Ok(()) };
    request.world.mark("link-attached");
    let log = &request.world.ledger.borrow().metadata;
    let mut links = (request.floor..=log.end()).flat_map(|index| log.model(index).links());
    let is_asked = links.any(|it| {
        let ends = [(&it.child, child), (&it.parent, parent)].into_iter().zip(pinned);
        (it.stamp.incarnation, it.delay_ms) == (number(&attached, "attachment"), delay_ms) && {
            ends
        }
        .all(|((end, name), pinned)| {
            end.name == name && pinned.is_none_or(|it| it == end.incarnation)
        })
    });
    ensure!(is_asked, "{attached} is not the link that was requested");
    Ok(())
}

async fn detach(request: &Request, slot: &Slot, child: &'static str) -> Result<(), String> {
    let attachment = |index| {
        let links = request.world.ledger.borrow().metadata.model(index).links();
        links.into_iter().find(|it| it.child.name == child).map(|it| it.stamp.incarnation)
    };
    let pinned = attachment(remembered(request, slot)).filter(|_| !slot.one_in("any", 3));
    let detach = async move |service: &Service, cx: Context| {
        Ok(json(&service.detach(&cx, child.to_owned(), pinned).await?))
    };
    let Ok(detached) = request.send(detach).await else { return Ok(()) };
    let (index, ended) = (number(&detached, "index"), Some(number(&detached, "attachment")));
    ensure!(
        attachment(index - 1) == ended && attachment(index).is_none() && pinned.or(ended) == ended,
        "{detached} does not describe the end of the link {pinned:?}"
    );
    Ok(())
}

/// Asks about an incarnation that exists, has existed or never will, or about one of another history.
async fn confirm(request: &Request, slot: &Slot, name: &'static str) -> Result<(), String> {
    let known = incarnation(request, name, remembered(request, slot));
    let asked = known.filter(|_| !slot.one_in("unknown", 5)).unwrap_or(request.floor);
    let foreign = slot.pick("foreign", &[None, None, None, None, Some("cluster"), Some("epoch")]);
    let mut question = json!({ "kind": "topic", "name": name, "incarnation": asked });
    foreign.into_iter().for_each(|field| question[field] = json!("abc"));
    let confirm = async move |service: &Service, cx: Context| {
        Ok(json(&service.confirm(&cx, body(question)).await?))
    };
    let Ok(confirmed) = request.send(confirm).await else { return Ok(()) };
    request.check_right(Right::topic(Level::Read, name), request.applied, &Ok(()));
    let log = &request.world.ledger.borrow().metadata;
    let is_true = if confirmed["verdict"] == "gone" {
        request.world.mark("confirmed-gone");
        let deletion = Change::DeleteTopic { name: name.to_owned(), incarnation: asked };
        log.changes(number(&confirmed, "deleted_at")).contains(&deletion)
    } else {
        (request.floor..=log.end()).any(|index| incarnation(request, name, index) == Some(asked))
    };
    ensure!(is_true && foreign.is_none(), "{confirmed} is not true (foreign: {foreign:?})");
    Ok(())
}
