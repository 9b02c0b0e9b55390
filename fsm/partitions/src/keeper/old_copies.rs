//! Schedules the comparisons of old copies, which are the copies of live topics that no placement names.
//!
//! | the copy is | it gets | and then |
//! |---|---|---|
//! | new | a full comparison | goes to the trash |
//! | in the trash | a spot check every 30 seconds | stays there |
//! | in the trash for the whole delay | a full comparison | is removed |
//! | kept by its last check | spot checks, and a full comparison once one passes | |
//!
//! This module only decides when to compare, and the guard decides what may go. The comparisons run outside the
//! reconciler's passes and in two queues, so that a large copy delays neither a new directory nor a spot check.

use super::{Event, Host, Reconciler};
use crate::guard::cover::{Comparison, Depth};
use crate::guard::local::superseded;
use crate::guard::{Claim, Keep, Permit};
use crate::metadata::Metadata;
use crate::plane::{Area, Place};
use crate::stamp::CopyStamp;
use holdfast_consensus::Micros;
use holdfast_disk::Disk;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};

/// The interval between two spot checks of a copy.
const SPOT_CHECK_EVERY: Micros = 30_000_000;
/// The pause after a copy's first failed check. It doubles up to [`SPOT_CHECK_EVERY`].
const RETRY_AFTER: Micros = 1_000_000;

/// A queue of checks. Run the checks of one queue one after another.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// Comparisons of every byte.
    Full,
    /// Spot checks.
    Spot,
}

/// The earliest start of the checks that count.
#[derive(Copy, Clone, Debug)]
pub struct Since {
    /// For any check.
    pub checked: Micros,
    /// For a full comparison.
    pub compared: Micros,
}

/// A check in progress.
#[derive(Debug)]
pub struct Check {
    /// The caller asks its questions.
    pub comparison: Comparison,
    copy: CopyStamp,
    queue: Queue,
    started: Micros,
}

#[derive(Debug)]
struct OldCopy {
    copy: CopyStamp,
    /// When a pass found that it has been in the trash for the whole delay, and that delay.
    expired: Option<(Micros, Micros)>,
    /// Its next check, unless one is in progress.
    next: Option<(Queue, Micros)>,
    /// When its last check started if that passed, or else why it is kept.
    result: Result<Micros, Keep>,
    /// When its last full comparison that passed started.
    compared_at: Option<Micros>,
    /// The error of its last check.
    last_failure: Option<Keep>,
    pause: Micros,
}

/// The old copies that the passes have found.
#[derive(Debug, Default)]
pub(super) struct OldCopies {
    copies: BTreeMap<Place, OldCopy>,
    due: BTreeSet<(Queue, Micros, Place)>,
}

impl OldCopies {
    /// Adds a copy unless it is known. Returns why it is kept.
    pub(super) fn track(&mut self, copy: &CopyStamp, area: Area) -> Keep {
        let place = Place::of(copy);
        if self.copies.get(&place).is_none_or(|known| known.copy != *copy) {
            self.schedule(&place, None);
            let old = OldCopy {
                copy: copy.clone(),
                expired: None,
                next: None,
                result: Err(Keep::NotCompared),
                compared_at: None,
                last_failure: None,
                pause: RETRY_AFTER,
            };
            self.copies.insert(place.clone(), old);
            let queue = if area == Area::Topics { Queue::Full } else { Queue::Spot };
            self.schedule(&place, Some((queue, 0)));
        }
        self.copies[&place].result.clone().err().unwrap_or(Keep::NotCompared)
    }

    /// Notes that a copy has been in the trash for `delay`.
    pub(super) fn expire(&mut self, place: &Place, now: Micros, delay: Micros) {
        let Some(old) = self.copies.get_mut(place) else { return };
        if old.expired.replace((now, delay)).is_none() && old.next.is_some() {
            self.schedule(place, Some((Queue::Full, 0)));
        }
    }

    /// Notes that a copy's time in the trash starts again.
    pub(super) fn reset_delay(&mut self, place: &Place) {
        if let Some(old) = self.copies.get_mut(place) {
            old.expired = None;
        }
    }

    fn schedule(&mut self, place: &Place, next: Option<(Queue, Micros)>) {
        let Some(old) = self.copies.get_mut(place) else { return };
        if let Some((queue, at)) = std::mem::replace(&mut old.next, next) {
            self.due.remove(&(queue, at, place.clone()));
        }
        self.due.extend(next.map(|(queue, at)| (queue, at, place.clone())));
    }

    fn first(&self, queue: Queue) -> Option<(Micros, &Place)> {
        let from = (queue, 0, Place::named(String::new()));
        let (found, at, place) = self.due.range(from..).next()?;
        (*found == queue).then_some((*at, place))
    }

    fn forget(&mut self, place: &Place) {
        self.schedule(place, None);
        self.copies.remove(place);
    }

    fn passed(&mut self, place: &Place, area: Area, started: Micros, now: Micros) {
        let Some(old) = self.copies.get_mut(place) else { return };
        if area == Area::Topics || old.expired.is_some() {
            return self.schedule(place, Some((Queue::Full, now)));
        }
        old.result = Ok(started);
        old.last_failure = None;
        old.pause = RETRY_AFTER;
        self.schedule(place, Some((Queue::Spot, now + SPOT_CHECK_EVERY)));
    }

    /// Notes that a copy which is now in the trash has passed a full comparison.
    fn compared(&mut self, place: &Place, started: Micros, now: Micros) {
        self.reset_delay(place);
        self.passed(place, Area::Trash, started, now);
        if let Some(old) = self.copies.get_mut(place) {
            old.compared_at = Some(started);
        }
    }

    fn failed(&mut self, place: &Place, why: Keep, now: Micros) {
        let Some(old) = self.copies.get_mut(place) else { return };
        let was_uncovered = matches!(old.last_failure, Some(Keep::Uncovered { .. }));
        let has_alarm = matches!(old.result, Err(Keep::Uncovered { .. }));
        match why {
            // One gap raises no alarm, because a new owner may be about to create its directory.
            Keep::Uncovered { .. } if !was_uncovered && !has_alarm => {
                old.result = Err(Keep::NotCompared);
                old.pause = RETRY_AFTER;
            }
            Keep::Uncovered { .. } => old.result = Err(why.clone()),
            // Only a comparison ends an alarm.
            _ if has_alarm => {}
            _ => old.result = Err(why.clone()),
        }
        old.last_failure = Some(why);
        let next = now + old.pause;
        old.pause = SPOT_CHECK_EVERY.min(2 * old.pause);
        self.schedule(place, Some((Queue::Spot, next)));
    }
}

impl<D: Disk, M: Metadata, H: Host> Reconciler<D, M, H> {
    pub(super) fn old_copies(&self) -> MutexGuard<'_, OldCopies> {
        self.old_copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// When the next check of a queue is due. A pass or a check of the other queue can make that earlier.
    pub fn next_check(&self, queue: Queue) -> Option<Micros> {
        self.old_copies().first(queue).map(|(at, _)| at)
    }

    /// Starts the next check of a queue. Returns `None` if none is due, or if that one has already failed.
    pub fn start_check(&self, queue: Queue, now: Micros) -> Option<Check> {
        let mut all = self.old_copies();
        let place = all.first(queue).filter(|(at, _)| *at <= now)?.1.clone();
        all.schedule(&place, None);
        let old = &all.copies[&place];
        let copy = old.copy.clone();
        let depth = match (queue, &old.result, &old.last_failure) {
            (Queue::Full, ..) => Depth::Full,
            (_, _, Some(Keep::Uncovered { gap, .. }))
            | (_, Err(Keep::Uncovered { gap, .. }), _) => Depth::Spot(Some(gap.clone())),
            _ => Depth::Spot(None),
        };
        drop(all);
        let started = superseded(&copy, &self.metadata, &self.status()).and_then(|basis| {
            Comparison::start(&copy, &self.storage, basis, depth, self.host.nonce())
        });
        match started {
            Ok(comparison) => return Some(Check { comparison, copy, queue, started: now }),
            // It is no longer an old copy, or an operator has archived it.
            Err(Keep::Live { .. } | Keep::NotAttached { .. } | Keep::StampChanged) => {
                self.old_copies().forget(&place);
            }
            Err(why) => self.check_failed(&place, why, now),
        }
        None
    }

    /// Ends a check, with an error unless all its questions have had responses that matched. After a full comparison, the
    /// copy goes to the trash, or is removed from there.
    pub fn finish_check(&self, check: Check, result: Result<(), Keep>, now: Micros) {
        let Check { comparison, copy, queue, started } = check;
        let place = Place::of(&copy);
        let area = comparison.area();
        let finished = result.and_then(|()| match (queue, area) {
            (Queue::Spot, _) => {
                self.old_copies().passed(&place, area, started, now);
                Ok(())
            }
            (Queue::Full, Area::Topics) => {
                self.trash(self.conclude(comparison)?)?;
                self.old_copies().compared(&place, started, now);
                Ok(())
            }
            (Queue::Full, Area::Trash) => {
                let expired = self.old_copies().copies.get(&place).and_then(|old| old.expired);
                let Some((at, delay)) = expired else {
                    drop(comparison.conclude(&self.metadata, &self.status())?);
                    self.old_copies().compared(&place, started, now);
                    return Ok(());
                };
                let proof = self.reap(self.conclude(comparison)?, at, delay)?;
                self.host.trash_checked(&place.to_string(), Ok(&proof));
                self.old_copies().forget(&place);
                Ok(())
            }
        });
        if let Err(why) = finished {
            self.check_failed(&place, why, now);
        }
    }

    fn conclude(&self, comparison: Comparison) -> Result<Permit, Keep> {
        let permit = comparison.conclude(&self.metadata, &self.status())?;
        self.host.done(Event::Permitted(permit.proof()));
        Ok(permit)
    }

    fn check_failed(&self, place: &Place, why: Keep, now: Micros) {
        self.first_failure()(&place.to_string(), &why);
        self.old_copies().failed(place, why, now);
    }

    /// Returns why a copy may have bytes that no other copy has. There is no doubt if it is empty, if its topic was
    /// deleted, or if it is in the trash and has passed checks that are recent enough. After older ones, the next is
    /// made due.
    pub fn doubt(&self, copy: &CopyStamp, area: Area, since: Since) -> Option<Keep> {
        let place = Place::of(copy);
        let claim = Claim::CopyGone(copy.clone());
        match self.guard.prove(claim, &self.metadata, &self.status()) {
            Ok(_) => return None,
            Err(_) if self.storage.is_unused(&place) => return None,
            Err(Keep::NotCompared) => {}
            Err(why) => return Some(why),
        }
        let mut all = self.old_copies();
        let why = all.track(copy, area);
        let old = &all.copies[&place];
        let Ok(checked_at) = old.result else { return Some(why) };
        let needed = if old.compared_at < Some(since.compared) {
            Queue::Full
        } else if checked_at < since.checked || area == Area::Topics {
            Queue::Spot
        } else {
            return None;
        };
        if matches!(old.next, Some((Queue::Spot, _))) {
            all.schedule(&place, Some((needed, 0)));
        }
        Some(why)
    }
}
