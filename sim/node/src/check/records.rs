//! Checks each committed change of the cluster's own keys.

use super::ensure;
use super::ledger::Log;
use super::rights::{has_administrator, is_login, record};
use crate::world::machine::{SKEW_MAX, WALL_ORIGIN};
use crate::world::{MILLISECOND, World};
use serde_json::Value;

/// `name` is the key without `_holdfast/`.
pub(super) fn on_commit(world: &World, log: &Log, name: &str) {
    let (old, new) = (log.record(name, log.end() - 1), log.record(name, log.end()));
    match name.strip_prefix("access/") {
        Some(name) => world.check("authorization", access(world, log, name, (old, new))),
        None if name == "partitions" => world.check("placement", goals(world, log, (old, new))),
        None if name.starts_with("brokers/") => {
            world.check("broker-leases", crate::clients::leases::are_honoured(world, log))
        }
        None if name.starts_with("remotes/remote/") => {
            let (old, new) = (&old["sealed"], &new["sealed"]);
            if old != new && old["nonce"] == new["nonce"] {
                world.fail("authorization", format!("{name} was encrypted twice with one nonce"));
            }
        }
        None => {}
    }
}

/// Concurrent changes of users never undo each other, and a token lasts until it is revoked or expires.
fn access(
    world: &World,
    log: &Log,
    name: &str,
    (old, new): (&Value, &Value),
) -> Result<(), String> {
    let intents = world.intents.borrow();
    if name == "state" {
        let is_open = !has_administrator(log, log.end()) && new["strangers"] == "allowed";
        let was_open = old["strangers"] == "allowed";
        ensure!(
            !is_open || was_open || intents.opens,
            "the cluster was opened to strangers unasked"
        );
        let is_kept = old["members"].is_null() || old["members"] == new["members"];
        ensure!(is_kept && (is_open || new["members"].is_string()), "members lack their secret");
        let (old, new) = (&old["administrators"], &new["administrators"]);
        let names = [old, new].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
        let mut changed = names.filter(|name| old[name] != new[name]);
        let first = changed.next();
        ensure!(changed.all(|it| Some(it) == first), "one entry changed {old} to {new}");
        if let Some(name) = first.filter(|name| !new[name].is_null()) {
            let mut versions = log.records(&format!("access/users/{name}"), 0);
            let is_user = versions.any(|user| user["id"] == new[name]);
            ensure!(is_user && intents.administrators.contains(name), "nobody asked for {new}");
        }
        ensure!(
            has_administrator(log, log.end()) || !has_administrator(log, log.end() - 1),
            "the last administrator was removed"
        );
    } else if name.starts_with("users/") && !new.is_null() {
        let versions = log.records(&format!("access/{name}"), 0);
        let is_new = versions.filter(|it| it["id"] == new["id"]).count() == 1;
        let is_valid = if old.is_null() { is_new } else { old["id"] == new["id"] };
        ensure!(is_valid, "{new} replaced {old} as {name}");
    } else if name.starts_with("tokens/") && new.is_null() {
        let user = old["user"].as_str().unwrap_or_default();
        let fastest_clock_ms = (WALL_ORIGIN + world.now() + SKEW_MAX) / MILLISECOND;
        ensure!(
            intents.revocations.contains(name)
                || is_login(old) && intents.revocations.contains(&format!("logins/{user}"))
                || old["expires_ms"].as_u64().is_some_and(|at| at <= fastest_clock_ms)
                || record(log, &format!("users/{user}"), log.end())["id"] != old["user_id"],
            "the valid token {old} was removed"
        );
    }
    Ok(())
}

fn goals(world: &World, log: &Log, (old, new): (&Value, &Value)) -> Result<(), String> {
    ensure!(
        old["rebalance"] == true
            || new["rebalance"] != true
            || world.intents.borrow().rebalance
            || log.records("members", 0).any(|rules| rules["rebalance_on_join"] == true),
        "a rebalance started unasked"
    );
    Ok(())
}
