//! Generates writes of many numbered keys through one member.

use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, until_calm, write};
use crate::clients::calls::execute;
use crate::clients::export::Export;
use crate::clients::operator::voters;
use crate::clients::request::Request;
use crate::slots::{Slot, pick};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_node::error::Error;
use holdfast_service::{Context, Need, Service};
use std::rc::Rc;

pub(super) struct Filler<'a> {
    pub(super) world: &'a Rc<World>,
    pub(super) machine: &'a Machine,
    pub(super) slot: Slot,
    value_bytes: usize,
}

pub(super) fn key(number: u64) -> String {
    format!("~{number:04}")
}

impl<'a> Filler<'a> {
    pub(super) async fn new(world: &'a Rc<World>, slot: Slot) -> Self {
        until_calm(world).await;
        let machine = &world.machines[pick(&voters(world), slot.target)];
        let value_bytes = slot.pick("value", &[5_000, 7_500, 7_500]);
        tracing::info!("DRILL {} {} with values of {value_bytes} bytes", slot.kind, machine.name);
        Self { world, machine, slot, value_bytes }
    }

    pub(super) const fn keys_in(&self, bytes: u64) -> u64 {
        bytes / self.value_bytes as u64
    }

    pub(super) fn request(&self) -> Request {
        Request::by_owner(self.world, self.machine.number, Need::Recent)
    }

    pub(super) async fn put(&self, number: u64) -> Result<(), Error> {
        // The disks are scaled down, but the timers are not. This rate still reaches a quota within seconds.
        sleep(20 * MILLISECOND).await;
        write(&self.request(), &key(number), self.value_bytes, None).await.map(drop)
    }

    /// A step must succeed at once, unless a member is briefly out of space.
    async fn must(&self, step: impl AsyncFn() -> Result<(), String>) -> Result<(), String> {
        let (world, begun) = (self.world, self.world.now());
        let result = step().await;
        if result.is_ok() || !world.machines.iter().any(|it| it.is_excused(begun)) {
            return result;
        }
        eventually(world, ("disk-space", WITHIN), step).await;
        Ok(())
    }

    pub(super) async fn write(&self, numbers: impl Iterator<Item = u64>) -> Result<(), String> {
        for number in numbers {
            let failed = |it: Error| format!("a write of key {number} fails: {}", it.message);
            self.must(async || self.put(number).await.map_err(failed)).await?;
        }
        Ok(())
    }

    pub(super) async fn delete(&self, numbers: impl Iterator<Item = u64>) -> Result<(), String> {
        for key in numbers.map(key) {
            let delete =
                async |service: &Service, cx: Context| service.delete(&cx, key.into()).await;
            self.request()
                .send(delete)
                .await
                .map_err(|it| format!("a delete fails: {}", it.message))?;
        }
        Ok(())
    }

    /// Takes an export with this pause after each chunk, and compares it with the model.
    pub(super) async fn export(&self, pause_ms: u64) -> Result<(), String> {
        self.must(async || {
            let result = execute(self.request(), Export::with_pause(self.world, pause_ms)).await;
            ensure!(result.as_ref().is_ok_and(|it| !it.is_null()), "an export fails: {result:?}");
            Ok(())
        })
        .await
    }
}
