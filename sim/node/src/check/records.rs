//! Checks each committed change of the cluster's own keys.

use super::ensure;
use super::ledger::Log;
use super::rights::{has_administrator, record};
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
    if name == "state" {
        let (old, new) = (&old["administrators"], &new["administrators"]);
        let names = [old, new].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
        let mut changed = names.filter(|name| old[name] != new[name]);
        let first = changed.next();
        ensure!(changed.all(|it| Some(it) == first), "one entry changed {old} to {new}");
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
        let user = format!("users/{}", old["user"].as_str().unwrap_or_default());
        let fastest_clock_ms = (WALL_ORIGIN + world.now() + SKEW_MAX) / MILLISECOND;
        ensure!(
            world.intents.borrow().revocations.contains(name)
                || old["expires_ms"].as_u64().is_some_and(|at| at <= fastest_clock_ms)
                || record(log, &user, log.end())["id"] != old["user_id"],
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
