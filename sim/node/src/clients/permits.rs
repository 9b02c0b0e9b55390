//! Generates a broker's calls to the deletion guard and to the partition storage of its node. Its claims come from
//! current and outdated states, and it uses permits for the right and the wrong purpose.

use super::broker::copy_in;
use super::calls::Family;
use super::operator::misplace;
use super::request::{Request, inside};
use crate::check::copies::{holds, live, names};
use crate::check::ensure;
use crate::slots::Slot;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, World, sleep, world};
use holdfast_fsm::View;
use holdfast_fsm::records::{ResourceKind, Stamp};
use holdfast_log::Disk;
use holdfast_node::node::Partitions;
use holdfast_partitions::guard::{Claim, Keep, Permit};
use holdfast_partitions::plane::{Cursor, Place};
use holdfast_partitions::stamp::CopyStamp;
use holdfast_service::Need;
use std::rc::Rc;

methods! {
    ReplaceCursor "replace_cursor" 16,
    AdvanceCursor "advance_cursor" 8,
    DropCursor "drop_cursor" 10,
    Discard "discard" 4,
    Trash "trash" 12,
    Create "create" 2,
    Lease "lease" 3,
    Misplace "misplace" 1,
}

pub(crate) const FAMILY: Family = Family {
    methods: Method::ALL,
    period: 40 * MILLISECOND,
    call: |world, slot| Box::pin(call(world, slot)),
};

/// A job that waits for a permit stays on the stack of the simulator.
const NESTED_MAX: usize = 8;

impl Method {
    const fn uses_cursor(self) -> bool {
        matches!(self, Self::ReplaceCursor | Self::AdvanceCursor | Self::DropCursor)
    }
}

/// The arguments of all methods. Each uses some of them.
struct Use {
    slot: Slot,
    partitions: Partitions,
    view: View,
    copy: CopyStamp,
    topic: Stamp,
    child: Stamp,
    to: Cursor,
}

async fn call(outer: Rc<World>, slot: Slot) {
    let number = Request::draw(&outer, &slot, Need::Recent).machine;
    let verdict = inside(&outer, &outer.machines[number], async move |node| {
        let it = Use::draw(slot, node.partitions()?, node.view()?.clone())?;
        match Method::of(&slot) {
            Method::Lease => Some(it.write(&world().machines[number]).await),
            _ => holdfast_env::blocking(move || it.run(&world().machines[number])).await.ok(),
        }
    });
    if let Some(Some(Err(why))) = verdict.await {
        outer.fail("no-data-loss", format!("{} at n{}: {why}", slot.kind, number + 1));
    }
}

impl Use {
    fn draw(slot: Slot, partitions: Partitions, view: View) -> Option<Self> {
        let (world, plane) = (world(), partitions.plane());
        let log = &world.ledger.borrow().metadata;
        let copies = Vec::from_iter(plane.list().ok()?.into_iter().filter_map(|it| it.stamp.ok()));
        // Most cursors are in one copy, so that their calls meet.
        let copy = copies.iter().find(|it| it.topic.name.starts_with("data"));
        let copy = copy.filter(|_| Method::of(&slot).uses_cursor() && !slot.one_in("any", 5));
        let copy = copy.or(copies.get(slot.draw("copy") % copies.len().max(1)))?.clone();
        let known = live(log.model(log.end().saturating_sub(slot.pick("age", &[0, 0, 6, 25, 90]))));
        let stamp = |kind| {
            let all = Vec::from_iter(known.iter().filter(|it| it.kind == kind));
            let it = *all.get(slot.draw("stamp") % all.len().max(1))?;
            Some(Stamp { cluster: copy.cluster(), ..it.clone() })
        };
        let (topic, stored) = (stamp(ResourceKind::Topic)?, plane.cursors(&copy).ok()?.pop());
        let is_stored = slot.one_in("stored", 4) == (Method::of(&slot) == Method::ReplaceCursor);
        let attachment = (stored.filter(|_| is_stored).map(|it| it.1.attachment))
            .or_else(|| stamp(ResourceKind::Attachment))
            .unwrap_or(Stamp { kind: ResourceKind::Attachment, ..topic.clone() });
        let child = Stamp { incarnation: slot.pick("child", &[26, 26, 26, 1]), ..topic.clone() };
        let parent = if slot.one_in("other parent", 8) { &topic } else { &copy.topic }.clone();
        let to = Cursor { attachment, parent, next: slot.pick("next", &[0, 1, 2]) };
        Some(Self { slot, partitions, view, copy, topic, child, to })
    }

    fn path(&self, file: &str) -> String {
        format!("{DATA_DIR}/{}/{file}", Place::of(&self.copy).dir())
    }

    fn has(&self, machine: &Machine, file: &str) -> bool {
        machine.disk().is_dir(&self.path(file)).is_ok()
    }

    fn is_written(&self, machine: &Machine) -> bool {
        let name = Place::of(&self.copy).to_string();
        copy_in(machine, "topics", &name).is_some_and(|it| it.is_written())
    }

    /// A copy stays in place during a write, and no write starts after its removal.
    async fn write(&self, machine: &Machine) -> Result<(), String> {
        let lease = self.partitions.plane().lease(&self.copy);
        let Some(lease) = lease.ok().filter(|_| self.is_written(machine)) else { return Ok(()) };
        for lasts in [200, 0] {
            let entered = lease.enter();
            sleep(lasts * MILLISECOND).await;
            ensure!(entered.is_err() || self.has(machine, "stamp"), "{} is gone", lease.place());
            drop(entered);
            sleep(2 * lasts * MILLISECOND).await;
        }
        Ok(())
    }

    /// Asks for a permit, which the guard must grant only for a true claim, and contradict only for a false one.
    fn permit(&self, machine: &Machine, file: Option<Stamp>) -> Result<Option<Permit>, String> {
        let (world, slot, copy) = (world(), self.slot, self.copy.clone());
        let other = slot
            .one_in("other claim", 6)
            .then(|| Method::of(&Slot { kind: slot.pick("claim", Method::ALL).0, ..slot }));
        let (attachment, length) = (self.to.attachment.clone(), slot.pick("length", &[0, 1, 2, 5]));
        let mut claim = match other.unwrap_or(Method::of(&slot)) {
            Method::ReplaceCursor => Claim::Current { attachment, file },
            Method::DropCursor => Claim::Gone(attachment),
            Method::Discard => Claim::Gone(self.topic.clone()),
            Method::Trash if !slot.one_in("has moved", 3) => Claim::CopyGone(copy),
            _ => Claim::MovedAway { copy, length },
        };
        let ours = claim.clone();
        match (&mut claim, slot.draw("foreign") % 16) {
            (Claim::Gone(it) | Claim::Current { attachment: it, .. }, 0) => it.cluster.0 ^= 1,
            (Claim::Gone(it) | Claim::Current { attachment: it, .. }, 1) => it.epoch += 1,
            (Claim::CopyGone(it) | Claim::MovedAway { copy: it, .. }, 0) => it.volume.0 ^= 1,
            (Claim::CopyGone(it) | Claim::MovedAway { copy: it, .. }, 1) => it.partition += 1,
            _ => {}
        }
        let (applied, floor) = (machine.applied(), world.ledger.borrow().metadata.end());
        let result = self.partitions.permit(claim.clone());
        let log = &world.ledger.borrow().metadata;
        let is_true = |at| claim == ours && holds(log.model(at), &claim);
        let is_right = match (&result, &claim) {
            (Ok(_), Claim::Gone(_) | Claim::CopyGone(_)) => (applied..=log.end()).any(is_true),
            (Ok(_), _) => (floor..=log.end()).any(is_true),
            (Err(why), _) => {
                use Keep::{BadStamp, Behind, Live, NotAttached};
                let denies =
                    matches!(why, Live { .. } | NotAttached { .. } | Behind { .. } | BadStamp(_));
                !denies || machine.applied() < applied || !(applied..=log.end()).all(is_true)
            }
        };
        ensure!(is_right, "{claim:?} got {result:?}");
        Ok(result.ok())
    }

    fn run(&self, machine: &Machine) -> Result<(), String> {
        if world().executor.depth() > NESTED_MAX {
            return Ok(());
        }
        let (kind, disk, place) = (Method::of(&self.slot), machine.disk(), Place::of(&self.copy));
        if kind == Method::Misplace && !self.copy.topic.name.starts_with("data") {
            misplace(&world(), machine, &place);
        }
        let cursor = || self.partitions.plane().cursor(&self.copy, &self.child).ok().flatten();
        let file = cursor().filter(|_| !self.slot.one_in("no file", 8));
        let permit = match kind {
            Method::AdvanceCursor | Method::Create | Method::Misplace => None,
            _ => self.permit(machine, file.map(|it| it.cursor.attachment))?,
        };
        // With a cursor, an empty copy could not move.
        if !self.has(machine, "stamp") || kind.uses_cursor() && !self.is_written(machine) {
            return Ok(());
        }
        let state = || {
            let notes = names(machine, "trash").iter().filter(|it| it.starts_with("note")).count();
            (self.has(machine, "stamp"), cursor().map(|it| it.cursor), notes)
        };
        let (before, offset) = (state(), self.slot.draw("byte") as u64 % 24);
        let is_corrupt =
            !matches!(kind, Method::AdvanceCursor | Method::Discard) && self.slot.one_in("bit", 8);
        let flip = || match is_corrupt {
            true => disk.flip_bit(&self.path("stamp"), offset, 0).map_err(|e| e.to_string()),
            false => Ok(()),
        };
        let outcome = flip().map(|()| self.apply(permit))?;
        let Some((is_allowed, has_succeeded)) = flip().map(|()| outcome)? else { return Ok(()) };
        let noted = before.2 + usize::from(before.1.is_some());
        let expected = match kind {
            _ if !has_succeeded => before,
            Method::ReplaceCursor => (true, Some(self.to.clone()), noted),
            Method::AdvanceCursor => (true, Some(self.to.clone()), before.2),
            Method::DropCursor => (true, None, noted),
            Method::Discard => (true, before.1, before.2 + 1),
            Method::Create => before,
            _ => (false, None, before.2),
        };
        let [found, expected] = [(has_succeeded, state()), (is_allowed && !is_corrupt, expected)];
        let is_excused = disk.is_blown() || machine.is_excused(world().now());
        ensure!(found == expected || is_excused, "{place} has {found:?} instead of {expected:?}");
        if has_succeeded && kind.uses_cursor() {
            world().mark("cursor-changed");
        }
        Ok(())
    }

    /// Returns whether the call is allowed, and whether it has succeeded.
    fn apply(&self, permit: Option<Permit>) -> Option<(bool, bool)> {
        let (Self { slot, view, copy, child, to, .. }, plane) = (self, self.partitions.plane());
        let stored = plane.cursor(copy, child).ok()?;
        let old = stored.as_ref().map(|it| &it.cursor);
        let (claim, file) =
            (permit.as_ref().map(Permit::claim), old.map(|it| it.attachment.clone()));
        let (is_allowed, result) = match Method::of(slot) {
            Method::Create => return Some((true, plane.create(copy).is_ok())),
            Method::AdvanceCursor => (
                old.is_some_and(|it| {
                    it.next <= to.next && *it == Cursor { next: it.next, ..to.clone() }
                }),
                plane.advance_cursor(copy, child, to),
            ),
            Method::ReplaceCursor => {
                let seen = stored.as_ref().filter(|_| !slot.one_in("no file", 16));
                let needed = Claim::Current { attachment: to.attachment.clone(), file };
                let is_allowed = *claim? == needed && to.parent == copy.topic;
                (is_allowed, plane.replace_cursor(permit?, view, copy, child, seen, to))
            }
            Method::DropCursor => (
                claim == file.map(Claim::Gone).as_ref(),
                plane.drop_cursor(permit?, view, copy, child),
            ),
            Method::Discard => {
                let of = slot.pick("of", &[&self.topic, &self.topic, child, &to.attachment]);
                let is_allowed = *claim? == Claim::Gone(of.clone()) && of.kind == child.kind;
                let done = plane.discard(permit?, view, of, 2, b"records");
                return Some((
                    is_allowed,
                    done.is_ok_and(|it| (it.topic(), it.count()) == (of, 2)),
                ));
            }
            _ => (matches!(claim?, Claim::CopyGone(_)), plane.trash(permit?, view).map(drop)),
        };
        (result != Err(Keep::InUse)).then_some((is_allowed, result.is_ok()))
    }
}
