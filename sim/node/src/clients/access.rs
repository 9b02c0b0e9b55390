//! Manages users, roles and tokens.

use super::request::{Request, body, number};
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::rights::{Caller, Right, record, token_record};
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World};
use holdfast_node::error::{Error, Kind};
use holdfast_service::users::NewUser;
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use serde_json::json;
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("add-user", 2),
    ("set-role", 5),
    ("set-roles", 4),
    ("add-token", 3),
    ("remove-token", 2),
    ("remove-user", 1),
    ("remove-role", 1),
];
pub(super) const USERS: &[&str] = &["ann", "bob", "cat"];
const ROLES: &[&str] = &["staff", "guest"];
const SUBJECTS: [&[&str]; 3] = [
    &["keys:*", "keys:*", "keys:a/*", "keys:b/1", "keys:a"],
    &["topics:*", "topics:*", "topics:data*", "topics:data-1", "topics:data"],
    &["streams:*", "streams:*", "streams:log", "streams:none", "streams:none/reader"],
];

/// What must be true of the records at some index during a request.
type Effect = Box<dyn Fn(&Log, u64) -> bool>;

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots = Slots::new(world, (Stream::Op, Actor::Client(client)), 60 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        let request = Request::draw(world, &slot, Need::Current);
        let (slot, request) = match prerequisite(&request, &slot) {
            _ if !world.setup.has_users && !slot.one_in("acts", 12) => continue,
            _ if !world.setup.has_users => (Slot { kind: "set-strangers", ..slot }, request),
            Some((kind, variant)) => {
                let leader = world
                    .machines
                    .iter()
                    .find(|it| it.leads())
                    .map_or(request.machine, |it| it.number);
                (Slot { kind, variant, ..slot }, Request::by_owner(world, leader, Need::Current))
            }
            None if !slot.one_in("acts", 3) => continue,
            None if slot.one_in("by the owner", 2) => {
                (slot, Request { caller: Caller::Owner, ..request })
            }
            None => (slot, request),
        };
        let token =
            world.tokens.borrow().iter().rev().nth(slot.variant % 3).cloned().unwrap_or_default();
        let mut right = Right::Users;
        if slot.kind == "remove-token" {
            world.intents.borrow_mut().revocations.insert(token_record(&token));
            let log = &world.ledger.borrow().metadata;
            right =
                Right::User(record(log, &token_record(&token), request.floor)["user_id"].clone());
        }
        let shown = token.clone();
        let result = request
            .send(async move |service: &Service, cx: Context| {
                change(service, &cx, &slot, &shown).await
            })
            .await;
        let log = &world.ledger.borrow().metadata;
        let effects = match result {
            Ok(issued) => {
                world.mark("access-changed");
                world.tokens.borrow_mut().extend(issued.clone());
                effects(&slot, &issued.unwrap_or(token))
            }
            // A user does not learn whether the token of another one exists.
            Err(error)
                if error.kind == Kind::NotFound
                    && slot.kind.starts_with("remove")
                    && request.caller == Caller::Owner =>
            {
                effects(&slot, &token)
            }
            Err(_) => continue,
        };
        world.check("authorization", request.claim(right).since(world, log, request.floor));
        let holds = |effect: &Effect| -> Result<(), String> {
            let indexes = request.floor..=log.end();
            ensure!(
                indexes.clone().any(|index| effect(log, index)),
                "{slot:?} succeeded, but had no effect at {indexes:?}"
            );
            Ok(())
        };
        world.check("honest-results", effects.iter().try_for_each(holds));
    }
}

/// The kind and variant of what has to be created first, so that most runs have callers with some of the rights.
fn prerequisite(request: &Request, slot: &Slot) -> Option<(&'static str, usize)> {
    let log = &request.world.ledger.borrow().metadata;
    let is_missing = |name: &str| record(log, name, request.floor).is_null();
    let has_tokens = log.records_in("access/tokens/", request.floor).len() >= 3;
    if is_missing(&format!("roles/{}", pick(ROLES, slot.caller))) {
        Some(("set-role", slot.variant))
    } else if is_missing(&format!("users/{}", pick(USERS, slot.target))) {
        // Only the first user is an administrator.
        let is_first = USERS.iter().all(|user| is_missing(&format!("users/{user}")));
        Some(("add-user", if is_first { 2 } else { 1 }))
    } else {
        (!has_tokens).then_some(("add-token", slot.variant))
    }
}

fn roles(slot: &Slot) -> Vec<String> {
    let roles = slot
        .pick("roles", &[&[pick(ROLES, slot.caller)][..], &[pick(ROLES, slot.caller)], ROLES, &[]])
        .to_vec();
    roles.into_iter().map(str::to_owned).collect()
}

/// At most one grant for each kind of name, and perhaps one for the cluster.
fn grants(slot: &Slot) -> Vec<String> {
    let grant = |subjects: &[&str]| {
        let level = slot.pick(subjects[0], &["read", "read", "write", "write", "admin", ""]);
        (!level.is_empty()).then(|| format!("{level}:{}", slot.pick(subjects[2], subjects)))
    };
    let cluster = slot.one_in("cluster", 3).then(|| "read:cluster".to_owned());
    SUBJECTS.into_iter().filter_map(grant).chain(cluster).collect()
}

fn is_administrator(slot: &Slot) -> bool {
    slot.variant % 5 == 2
}

fn lasts_s(slot: &Slot) -> Option<u64> {
    slot.pick("lasts", &[None, None, None, Some(1), Some(3)])
}

fn strangers(slot: &Slot) -> &'static str {
    slot.pick("strangers", &["allowed", "allowed", "refused"])
}

/// Returns the token that was issued, if any.
async fn change(
    service: &Service,
    cx: &Context,
    slot: &Slot,
    token: &str,
) -> Result<Option<String>, Error> {
    let (name, roles, administrator) =
        (pick(USERS, slot.target), roles(slot), is_administrator(slot));
    match slot.kind {
        "add-user" => drop(
            service
                .add_user(
                    cx,
                    NewUser { name: name.to_owned(), password: None, roles, administrator },
                )
                .await?,
        ),
        "set-role" => {
            let grants: Vec<_> =
                grants(slot).iter().map(|it| it.parse().expect("it is valid")).collect();
            service.set_role(cx, pick(ROLES, slot.caller), &grants, None).await?;
        }
        "remove-role" => drop(service.remove_role(cx, pick(ROLES, slot.caller)).await?),
        "set-strangers" => {
            service.set_strangers(cx, body(json!(strangers(slot)))).await?;
        }
        "set-roles" => drop(service.set_roles(cx, name, roles, administrator).await?),
        "add-token" => {
            return Ok(Some(
                service
                    .add_token(cx, Some(name.to_owned()), lasts_s(slot), String::new())
                    .await?
                    .token,
            ));
        }
        "remove-token" => drop(service.remove_token(cx, token).await?),
        _ => drop(service.remove_user(cx, name).await?),
    }
    Ok(None)
}

fn effects(slot: &Slot, token: &str) -> Vec<Effect> {
    let (name, role) = (pick(USERS, slot.target), format!("roles/{}", pick(ROLES, slot.caller)));
    let field = |of: String, field: &'static str, value: serde_json::Value| -> Effect {
        Box::new(move |log, index| record(log, &of, index)[field] == value)
    };
    let administers = |wanted: bool| -> Effect {
        Box::new(move |log, index| {
            record(log, "state", index)["administrators"][name].is_string() == wanted
        })
    };
    match slot.kind {
        "add-user" if !is_administrator(slot) => {
            vec![field(format!("users/{name}"), "roles", json!(roles(slot)))]
        }
        "add-user" | "set-roles" => {
            vec![
                field(format!("users/{name}"), "roles", json!(roles(slot))),
                administers(is_administrator(slot)),
            ]
        }
        "set-role" => vec![field(role, "grants", json!(grants(slot)))],
        "remove-role" => vec![Box::new(move |log, index| record(log, &role, index).is_null())],
        "set-strangers" => vec![field("state".to_owned(), "strangers", json!(strangers(slot)))],
        "add-token" => {
            let (token, lasts_ms) = (token_record(token), lasts_s(slot).map(|it| it * 1000));
            vec![Box::new(move |log, index| {
                let token = record(log, &token, index);
                let expires_ms = lasts_ms.map(|it| it + number(token, "created_ms"));
                token["user"] == name && token["expires_ms"] == json!(expires_ms)
            })]
        }
        "remove-token" => vec![field(token_record(token), "user", json!(null))],
        _ => vec![field(format!("users/{name}"), "id", json!(null))],
    }
}
