//! Manages users, roles and tokens.

use super::request::Request;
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
    ("set-role", 3),
    ("set-roles", 3),
    ("add-token", 3),
    ("remove-token", 1),
    ("remove-user", 1),
];
const USERS: &[&str] = &["ann", "bob"];
const ROLE: &str = "staff";
const GRANTS: &[&[&str]] = &[
    &["write:keys:*", "admin:topics:*", "write:streams:*"],
    &["read:keys:*", "read:topics:*", "read:streams:*"],
    &["write:keys:a/*", "write:topics:*"],
    &["read:keys:a/*", "write:keys:b/1", "write:streams:log"],
    &[],
];

/// What must be true of the records at some index during a request.
type Effect = Box<dyn Fn(&Log, u64) -> bool>;

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 100 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        let request = Request::draw(world, &slot, Need::Current);
        let (slot, request) = match prerequisite(&request, &slot) {
            Some((kind, variant)) => {
                (Slot { kind, variant, ..slot }, Request { caller: Caller::Owner, ..request })
            }
            None => (slot, request),
        };
        let token =
            world.tokens.borrow().iter().rev().nth(slot.variant % 2).cloned().unwrap_or_default();
        // A user may revoke its own tokens.
        let request = if slot.kind == "remove-token" {
            Request { caller: Caller::Owner, ..request }
        } else {
            request
        };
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
            Err(error) if error.kind == Kind::NotFound && slot.kind.starts_with("remove") => {
                effects(&slot, &token)
            }
            Err(_) => continue,
        };
        world.check("authorization", request.claim(Right::Users).since(world, log, request.floor));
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
    let has_token =
        request.world.tokens.borrow().last().is_some_and(|token| !is_missing(&token_record(token)));
    if is_missing(&format!("roles/{ROLE}")) {
        Some(("set-role", slot.variant))
    } else if is_missing(&format!("users/{}", pick(USERS, slot.target))) {
        // Only the first user is an administrator.
        let is_first = USERS.iter().all(|user| is_missing(&format!("users/{user}")));
        Some(("add-user", if is_first { 2 } else { 1 }))
    } else {
        (!has_token).then_some(("add-token", slot.variant))
    }
}

fn roles(slot: &Slot) -> Vec<String> {
    Vec::from_iter((!slot.variant.is_multiple_of(3)).then(|| ROLE.to_owned()))
}

fn is_administrator(slot: &Slot) -> bool {
    slot.variant % 4 == 2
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
            let grants: Vec<_> = pick(GRANTS, slot.variant)
                .iter()
                .map(|it| it.parse().expect("it is valid"))
                .collect();
            service.set_role(cx, ROLE, &grants, None).await?;
        }
        "set-roles" => drop(service.set_roles(cx, name, roles, administrator).await?),
        "add-token" => {
            let lasts_s = slot.variant.is_multiple_of(4).then_some(1);
            return Ok(Some(
                service.add_token(cx, Some(name.to_owned()), lasts_s, String::new()).await?.token,
            ));
        }
        "remove-token" => drop(service.remove_token(cx, token).await?),
        _ => drop(service.remove_user(cx, name).await?),
    }
    Ok(None)
}

fn effects(slot: &Slot, token: &str) -> Vec<Effect> {
    let name = pick(USERS, slot.target);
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
        "set-role" => {
            vec![field(format!("roles/{ROLE}"), "grants", json!(pick(GRANTS, slot.variant)))]
        }
        "add-token" => vec![field(token_record(token), "user", json!(name))],
        "remove-token" => vec![field(token_record(token), "user", json!(null))],
        _ => vec![field(format!("users/{name}"), "id", json!(null))],
    }
}
