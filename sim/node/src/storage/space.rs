//! Disk use follows the size of the state.

use crate::check::ensure;
use crate::check::finish::{self, WITHIN, eventually, members};
use crate::check::rights::{Level, Right};
use crate::clients::request::Request;
use crate::world::machine::Machine;
use crate::world::{SECOND, World, sleep};
use holdfast_service::keys::{Condition, Put};
use holdfast_service::{Context, Need, Service};
use std::rc::Rc;

/// The size of the cache, in the runs that check this. The state grows by half as much.
pub(crate) const CACHE_KIB: u64 = 2048;

/// The bytes of the store and of its temporary files.
fn store_bytes(machine: &Machine) -> Result<usize, String> {
    let files = machine.synced(0, &["store/"]).map_err(|why| why.to_string())?.files();
    Ok(files.iter().filter(|it| !it.0.contains("stale-")).map(|it| it.1.len()).sum())
}

/// Grows the state and shrinks it again. Every store must then return half of the difference.
pub(crate) async fn run(world: &Rc<World>) {
    let setup = &world.setup;
    let applies = setup.cache_kib == CACHE_KIB && !setup.has_history && !setup.is_large;
    let Some(first) = members(world).next().filter(|_| applies) else { return };
    let request = || Request::by_owner(world, first.number, Need::Recent);
    let put = async |number: u64, length: usize| {
        let (key, request) = (format!("~{number:02}"), request());
        let value = world
            .writes
            .borrow_mut()
            .begin(request.claim(Right::key(Level::Write, &key)), length + 6);
        let put = Put { key, value, condition: Condition::None, ttl_ms: None };
        let written =
            request.send(async |service: &Service, cx: Context| service.put(&cx, put).await);
        written.await.map(drop).map_err(|error| error.message)
    };
    for number in 0..32 {
        eventually(world, ("progress", WITHIN), async || put(number, 30_000).await).await;
    }
    sleep(6 * SECOND).await;
    let peaks = Vec::from_iter(members(world).map(store_bytes));
    // The last value keeps redb from truncating the file.
    for number in 0..31 {
        eventually(world, ("progress", WITHIN), async || put(number, 0).await).await;
    }
    // A failed compaction is retried only after minutes.
    for (machine, peak) in members(world).zip(peaks).filter(|it| it.0.excused_until.get() == 0) {
        let has_shrunk = async || {
            // Compaction advances with the checkpoints, which need new entries.
            finish::put(&request()).await?;
            sleep(SECOND).await;
            let (now, peak) = (store_bytes(machine)?, peak.clone()?);
            ensure!(
                now + (480 << 10) <= peak,
                "the store of {} still has {now} of {peak} bytes",
                machine.name
            );
            Ok(())
        };
        eventually(world, ("disk-space", 5 * WITHIN), has_shrunk).await;
        world.mark("space-returned");
    }
}
