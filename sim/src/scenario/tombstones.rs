//! Tombstones are removed, but never too early. Despite random faults, neither the data nor the
//! tombstone of a deleted topic remains at the end.

use super::driver::{SECOND, ScenarioDriver};
use super::storm;
use crate::broker::{Mode, layout, meta};
use crate::check::{Verdict, Violation};
use crate::world::World;
use holdfast_fsm::records::TableId;
use holdfast_log::Disk;
use holdfast_partitions::plane::DATA_DIR;

/// The name of this property.
const PROPERTY: &str = "nothing-left-behind";
/// The minimum age of a removed tombstone. It is shorter than a node's downtime, so only the nodes'
/// reports protect the tombstone.
const KEEP_MS: u64 = 100;

pub(super) fn tombstones(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.reap_tombstones(KEEP_MS);
    driver.open()?;
    if driver.world.draw(0, 2) == 0 {
        driver.no_more_checkpoints();
    }
    driver.create(1, "old", &[0])?;
    driver.until_current(0)?;
    driver.produce_all(0, "old", 5)?;
    driver.world.run_for(3 * SECOND)?;
    driver.lead(1)?;
    driver.power_cut(0);
    driver.delete(1, "old")?;
    driver.tell("the topic old is deleted while n1, which stores its records, is down");
    driver.world.run_for(5 * SECOND)?;
    driver.world.start(0)?;
    storm::random_steps(driver)?;
    for _ in 0..20 {
        driver.world.run_for(SECOND)?;
        if left_behind(&driver.world).is_none() {
            break;
        }
    }
    match left_behind(&driver.world) {
        Some(what) if driver.mode == Mode::On => Err(Violation::new(PROPERTY, what)),
        _ => driver.finish(8 * SECOND),
    }
}

/// Describes the first leftover of a deleted topic, if any.
fn left_behind(world: &World) -> Option<String> {
    (0..world.names().len()).find_map(|node| {
        let left = left_on(world, node).unwrap_or_else(|why| Some(format!("a fault: {why}")));
        Some(format!("{} still has {}", world.names()[node], left?))
    })
}

fn left_on(world: &World, node: usize) -> Result<Option<String>, Box<dyn std::error::Error>> {
    let (disk, view) = (world.disk(node), world.view(node).ok_or("it is down")?);
    for copy in layout::copies(&disk)? {
        if meta::topic(&view, &copy.place.topic)? != Some(copy.place.incarnation) {
            return Ok(Some(format!("{}, whose topic was deleted", copy.dir)));
        }
    }
    let trash = disk.list(&format!("{DATA_DIR}/trash"))?;
    let counts = [
        (trash.len() as u64, "entries in its trash"),
        (world.accepted_records(node) as u64, "accepted records"),
        (view.held()?.counts.of(TableId::Tombstones), "tombstones"),
    ];
    Ok(counts.iter().find(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")))
}
