//! Ends a seed with mistakes: more partitions move while their old owners come and go, and then a day passes.

use super::Drill;
use crate::check::acknowledged::partition_of_row;
use crate::check::finish::{self, is_placed};
use crate::clients::arguments::part;
use crate::clients::broker::{Activity, machine_of, mistakes};
use crate::clients::operator::{Command, drain, misplace, resume, voters};
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, sleep};
use holdfast_consensus::Micros;
use holdfast_fsm::records::Assignment;
use holdfast_node::node::copy::wanted;
use holdfast_partitions::plane::Place;

const TOPIC: &str = "data-sloppy";
const ROUNDS: usize = 3;
/// How long the operator waits for a move, in milliseconds.
const MOVE_TIMEOUT_MS: u64 = 1_000;

impl Drill<'_> {
    pub(super) async fn provoke_mistakes(&self) {
        let world = self.world;
        finish::until_calm(world).await;
        self.create(TOPIC).await;
        for round in 0..ROUNDS {
            self.round(round, &part(&self.slot, round)).await;
        }
        if self.slot.one_in("drains", 2) {
            drain(world, self.machine.number, false).await;
            resume(world, self.machine.number).await;
        }
        sleep(SECOND).await;
        world.brokers.set(Activity::Copying);
        self.pass_a_day(|| mistakes::lose_trashed_records(world, &self.slot)).await;
        finish::run(world).await;
    }

    fn row(&self, partition: usize) -> Option<Assignment> {
        let rows = self.world.ledger.borrow().metadata.latest().assignments();
        rows.into_iter().filter(|it| it.topic.name == TOPIC).nth(partition)
    }

    /// Moves a partition. Its old owner may be down until the next move has ended, or until the operator has misplaced the
    /// new copy.
    async fn round(&self, partition: usize, slot: &Slot) {
        let world = self.world;
        let Some(row) = self.row(partition) else { return };
        let Some(source) = machine_of(world, &row.owner) else { return };
        let others = voters(world).into_iter().filter(|it| *it != source.number);
        let others = Vec::from_iter(others.map(|it| &world.machines[it]));
        let has_moved = self.move_to(&row, others[0]).await;
        if !has_moved || slot.one_in("source stays", 2) {
            return;
        }
        self.kill_for(source, Micros::MAX);
        sleep(3 * SECOND / 2).await;
        match self.row(partition) {
            Some(row) if world.setup.mistakes.all() && slot.one_in("misplaces", 2) => {
                world.records.borrow_mut().note_mistake(partition_of_row(&row));
                for copy in wanted(&row, &row.owner).take(1) {
                    misplace(world, others[0], &Place::of(&copy));
                }
                world.mark("live-copy-misplaced");
            }
            Some(row) => drop(self.move_to(&row, others[1]).await),
            None => {}
        }
        source.down_until.set(0);
        finish::settle(world).await;
        self.retry(async || is_placed(world)).await;
    }

    /// Starts a move, and returns true as soon as it is complete.
    async fn move_to(&self, row: &Assignment, to: &Machine) -> bool {
        let world = self.world;
        let partition = (row.topic.name.clone(), row.partition);
        let command = Command::Move { partition, to: to.name.clone(), lost: false };
        command.intend(world);
        let has_moved = || self.row(row.partition as usize).is_some_and(|it| it.stamp != row.stamp);
        let moved = async {
            while !has_moved() {
                sleep(5 * MILLISECOND).await;
            }
        };
        tokio::select! {
            biased;
            () = moved => {}
            _ = command.attempt(world, 1, MOVE_TIMEOUT_MS) => {}
        }
        has_moved()
    }
}
