//! What an embedded seed does besides its workload. Each draws only a part, so that it stays cheap.

use super::divergence::Damage;
use super::steady::Steady;
use super::upgrade::Upgrade;
use super::{ACTOR, has_store, is_plain};
use crate::world::World;
use holdfast_sim::choices::{Choices, Stream};

/// The thousandths of the stores with each habit.
const OPAQUE_SHARE: u64 = 600;
const SYNCING_SHARE: u64 = 300;

/// The name of an option on a tape, its weights for an application in memory and for a store, and its value.
type Row<T> = (&'static str, [u64; 2], T);

const UPGRADES: &[Row<Option<Upgrade>>] = &[
    ("under-load", [5, 8], None),
    ("mixed-builds", [2, 2], Some(Upgrade::MixedBuilds)),
    ("faulty-trial", [1, 2], Some(Upgrade::FaultyTrial)),
    ("failing-migration", [2, 3], Some(Upgrade::FailingMigration)),
    ("failing-commit", [0, 3], Some(Upgrade::FailingCommit)),
];

const STEADY: &[Row<Option<Steady>>] = &[
    ("none", [1, 0], None),
    ("faulty-minority", [1, 3], Some(Steady::FaultyMinority)),
    ("slow-export", [0, 3], Some(Steady::SlowExport)),
    ("stop-in-export", [0, 2], Some(Steady::StopInExport)),
    ("failing-import", [0, 2], Some(Steady::FailingImport)),
];

const DAMAGES: &[Row<Damage>] = &[
    ("in-apply", [2, 1], Damage::InApply),
    ("with-restarts", [2, 3], Damage::WithRestarts),
    ("at-rest", [0, 2], Damage::AtRest),
    ("in-a-snapshot", [2, 3], Damage::InSnapshot),
];

#[derive(Copy, Clone, Debug, Default)]
pub(super) struct Scenario {
    /// The store's errors are mere text, even for a full disk.
    pub(super) has_opaque_errors: bool,
    pub(super) syncs_in_commit: bool,
    /// With this, every machine keeps the old build until the workload has ended.
    pub(super) upgrade: Option<Upgrade>,
    pub(super) steady: Option<Steady>,
    pub(super) damage: Damage,
}

impl Scenario {
    pub(super) fn draw(world: &World) -> Self {
        if is_plain(world) {
            return Self::default();
        }
        let has_store = has_store(world);
        let choices = &mut *world.choices.borrow_mut();
        choices.enter_at(Stream::Act, ACTOR, 0);
        let scenario = Self {
            has_opaque_errors: has_store && choices.chance("opaque-errors", OPAQUE_SHARE),
            syncs_in_commit: has_store && choices.chance("sync-in-commit", SYNCING_SHARE),
            upgrade: among(choices, "upgrade", UPGRADES, has_store),
            steady: among(choices, "steady", STEADY, has_store),
            damage: among(choices, "damage", DAMAGES, has_store),
        };
        choices.leave();
        tracing::info!("PLAN {scenario:?}");
        scenario
    }
}

fn among<T: Copy>(
    choices: &mut Choices,
    name: &'static str,
    rows: &[Row<T>],
    has_store: bool,
) -> T {
    let weights = Vec::from_iter(rows.iter().map(|row| (row.0, row.1[usize::from(has_store)])));
    rows[choices.among(name, &weights)].2
}
