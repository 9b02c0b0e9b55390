//! Hides the user's types behind trait objects.
//!
//! The world is thus compiled once, with this crate's optimisation level, instead of once for each
//! machine in the user's test build.

use super::{Harness, Random, Workload};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{Entries, Index, SnapshotMeta};
use holdfast_durable::internal::Examiner;
use holdfast_log::MemDisk;
use std::any::Any;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;

/// A state or a reply.
pub(super) trait Value: Any + Debug {
    fn equals(&self, other: &dyn Value) -> bool;
}

impl<T: Any + Debug + PartialEq> Value for T {
    fn equals(&self, other: &dyn Value) -> bool {
        (other as &dyn Any).downcast_ref() == Some(self)
    }
}

/// A command. Its type is the harness's.
pub(crate) trait Command: Any + Debug {}

impl<T: Any + Debug> Command for T {}

/// Returns a value as the type that it was erased from.
pub(super) fn restored<T: Any>(value: &dyn Any) -> &T {
    value.downcast_ref().expect("all values of a simulation come from one harness")
}

/// A [`Harness`] without its types.
pub(super) trait AnyHarness {
    fn open(&self, disk: MemDisk) -> Result<Machine, StoreFault>;
    fn state(&self, view: &View) -> Result<Box<dyn Value>, StoreFault>;
    fn encode(&self, command: &dyn Command, request_id: u128) -> Bytes;
    fn decode(&self, reply: &[u8]) -> Box<dyn Value>;
    fn is_command(&self, entry: &[u8]) -> bool;
    fn is_reply(&self, result: &[u8]) -> bool;
    fn examiner(&self, view: &View) -> Option<Examiner>;
}

impl<H: Harness> AnyHarness for H {
    fn open(&self, disk: MemDisk) -> Result<Machine, StoreFault> {
        Ok(Machine(Box::new(Harness::open(self, disk)?)))
    }

    fn state(&self, view: &View) -> Result<Box<dyn Value>, StoreFault> {
        Ok(Box::new(Harness::state(self, view.typed())?))
    }

    fn encode(&self, command: &dyn Command, request_id: u128) -> Bytes {
        Harness::encode(self, restored(command), request_id)
    }

    fn decode(&self, reply: &[u8]) -> Box<dyn Value> {
        Box::new(Harness::decode(self, reply))
    }

    fn is_command(&self, entry: &[u8]) -> bool {
        Harness::is_command(self, entry)
    }

    fn is_reply(&self, result: &[u8]) -> bool {
        Harness::is_reply(self, result)
    }

    fn examiner(&self, view: &View) -> Option<Examiner> {
        Harness::examiner(self, view.typed())
    }
}

/// A [`Workload`] without its types.
pub(super) trait AnyWorkload {
    fn cloned(&self) -> Box<dyn AnyWorkload>;
    fn command(&mut self, random: &mut Random) -> Rc<dyn Command>;
    fn on_reply(&mut self, command: &dyn Command, reply: &dyn Value);
}

impl<W: Workload<Command: Debug>> AnyWorkload for W {
    fn cloned(&self) -> Box<dyn AnyWorkload> {
        Box::new(self.clone())
    }

    fn command(&mut self, random: &mut Random) -> Rc<dyn Command> {
        Rc::new(Workload::command(self, random))
    }

    fn on_reply(&mut self, command: &dyn Command, reply: &dyn Value) {
        Workload::on_reply(self, restored(command), restored(reply));
    }
}

/// A workload that is only a function.
pub(super) struct Stateless<C>(pub(super) Rc<dyn Fn(&mut Random) -> C>);

impl<C: Command> AnyWorkload for Stateless<C> {
    fn cloned(&self) -> Box<dyn AnyWorkload> {
        Box::new(Self(Rc::clone(&self.0)))
    }

    fn command(&mut self, random: &mut Random) -> Rc<dyn Command> {
        Rc::new(self.0(random))
    }

    fn on_reply(&mut self, _: &dyn Command, _: &dyn Value) {}
}

/// Any state machine.
pub(crate) struct Machine(Box<dyn AnyMachine>);

/// The view of any state machine.
#[derive(Clone)]
pub(crate) struct View {
    typed: Arc<dyn Any + Send + Sync>,
    applies_in_memory: bool,
    wants_checkpoint: fn(&dyn Any) -> bool,
    replay_floor: fn(&dyn Any) -> Index,
}

impl View {
    pub(super) fn typed<T: Any>(&self) -> &T {
        restored(&*self.typed)
    }
}

/// The image of any state machine.
pub(crate) struct Image(Box<dyn SnapshotSource>);

/// A state of any state machine that is being restored.
pub(crate) struct Restore(Box<dyn AnySink>);

trait AnySink: SnapshotSink + Any {}

impl<T: SnapshotSink> AnySink for T {}

/// The methods of [`StateMachine`] that report the machine's progress and take no argument.
enum Upkeep {
    Checkpoint,
    BeginCheckpoint,
    Reopen,
}

trait AnyMachine: Send {
    fn progress(&self) -> Applied;
    fn any_view(&self) -> View;
    fn apply_all(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault>;
    fn upkeep(&mut self, what: Upkeep) -> Result<Applied, StoreFault>;
    fn any_pin(&mut self) -> Result<(SnapshotMeta, Image), StoreFault>;
    fn any_restore(&mut self, meta: &SnapshotMeta) -> Result<Restore, StoreFault>;
    fn any_adopt(&mut self, restored: Restore) -> Result<Applied, StoreFault>;
    /// Returns `low` and `lacks`.
    fn space(&self) -> (bool, Option<String>);
    /// Calls `make_room` or `give_room`.
    fn reserve(&mut self, is_wanted: bool);
}

impl<M: StateMachine> AnyMachine for M {
    fn progress(&self) -> Applied {
        self.applied()
    }

    fn any_view(&self) -> View {
        let wants_checkpoint = |view: &dyn Any| M::wants_checkpoint(restored(view));
        let replay_floor = |view: &dyn Any| M::replay_floor(restored(view));
        let view = self.view();
        let applies_in_memory = M::applies_in_memory(&view);
        View { typed: Arc::new(view), applies_in_memory, wants_checkpoint, replay_floor }
    }

    fn apply_all(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault> {
        self.apply(entries, replies)
    }

    fn upkeep(&mut self, what: Upkeep) -> Result<Applied, StoreFault> {
        match what {
            Upkeep::Checkpoint => self.checkpoint(),
            Upkeep::BeginCheckpoint => self.begin_checkpoint(),
            Upkeep::Reopen => self.reopen(),
        }
    }

    fn any_pin(&mut self) -> Result<(SnapshotMeta, Image), StoreFault> {
        self.pin().map(|(meta, image)| (meta, Image(Box::new(image))))
    }

    fn any_restore(&mut self, meta: &SnapshotMeta) -> Result<Restore, StoreFault> {
        Ok(Restore(Box::new(self.restore(meta)?)))
    }

    fn any_adopt(&mut self, restored: Restore) -> Result<Applied, StoreFault> {
        let restored = (restored.0 as Box<dyn Any>).downcast();
        self.adopt(*restored.expect("a machine adopts only what it has restored"))
    }

    fn space(&self) -> (bool, Option<String>) {
        (self.low(), self.lacks())
    }

    fn reserve(&mut self, is_wanted: bool) {
        if is_wanted { self.make_room() } else { self.give_room() }
    }
}

impl Machine {
    /// Calls the machine's own `begin_checkpoint`, which may start a thread.
    pub(super) fn begin_background_checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.0.upkeep(Upkeep::BeginCheckpoint)
    }
}

/// `begin_checkpoint` keeps its blocking default, so that a run stays on one thread.
impl StateMachine for Machine {
    type View = View;
    type Image = Image;
    type Restore = Restore;

    fn applied(&self) -> Applied {
        self.0.progress()
    }

    fn view(&self) -> View {
        self.0.any_view()
    }

    fn apply(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault> {
        self.0.apply_all(entries, replies)
    }

    fn checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.0.upkeep(Upkeep::Checkpoint)
    }

    fn applies_in_memory(view: &View) -> bool {
        view.applies_in_memory
    }

    fn wants_checkpoint(view: &View) -> bool {
        (view.wants_checkpoint)(&*view.typed)
    }

    fn replay_floor(view: &View) -> Index {
        (view.replay_floor)(&*view.typed)
    }

    fn pin(&mut self) -> Result<(SnapshotMeta, Image), StoreFault> {
        self.0.any_pin()
    }

    fn restore(&mut self, meta: &SnapshotMeta) -> Result<Restore, StoreFault> {
        self.0.any_restore(meta)
    }

    fn adopt(&mut self, restored: Restore) -> Result<Applied, StoreFault> {
        self.0.any_adopt(restored)
    }

    fn low(&self) -> bool {
        self.0.space().0
    }

    fn lacks(&self) -> Option<String> {
        self.0.space().1
    }

    fn make_room(&mut self) {
        self.0.reserve(true);
    }

    fn give_room(&mut self) {
        self.0.reserve(false);
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        self.0.upkeep(Upkeep::Reopen)
    }
}

impl SnapshotSource for Image {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        self.0.next_chunk()
    }
}

impl SnapshotSink for Restore {
    fn offset(&self) -> u64 {
        self.0.offset()
    }

    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        self.0.put_chunk(offset, chunk)
    }
}
