//! The event queue. Virtual time jumps from event to event, and simultaneous events keep their
//! order.

use holdfast_consensus::Micros;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

struct Slot<E> {
    at: Micros,
    order: u64,
    event: E,
}

impl<E> PartialEq for Slot<E> {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.order) == (other.at, other.order)
    }
}

impl<E> Eq for Slot<E> {}

impl<E> PartialOrd for Slot<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Slot<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

/// Events in the order of their times.
pub struct Queue<E> {
    heap: BinaryHeap<Slot<E>>,
    order: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), order: 0 }
    }
}

impl<E> Queue<E> {
    /// Adds an event.
    pub fn push(&mut self, at: Micros, event: E) {
        self.order += 1;
        self.heap.push(Slot { at, order: self.order, event });
    }

    /// The number of events in the queue.
    pub(crate) fn waiting(&self) -> usize {
        self.heap.len()
    }

    /// The waiting events and their times, in no particular order.
    #[cfg(feature = "metastore")]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Micros, &E)> {
        self.heap.iter().map(|slot| (slot.at, &slot.event))
    }

    /// Takes the only event that matches, with its time.
    #[cfg(feature = "metastore")]
    pub(crate) fn remove(&mut self, matches: impl Fn(&E) -> bool) -> Option<(Micros, E)> {
        let mut slots = std::mem::take(&mut self.heap).into_vec();
        let found = slots.iter().position(|slot| matches(&slot.event)).map(|at| slots.remove(at));
        self.heap = slots.into();
        found.map(|slot| (slot.at, slot.event))
    }

    /// Takes all events that match, in the order of their times.
    pub(crate) fn remove_all(&mut self, matches: impl Fn(&E) -> bool) -> Vec<E> {
        let mut slots = std::mem::take(&mut self.heap).into_vec();
        let mut found: Vec<_> = slots.extract_if(.., |slot| matches(&slot.event)).collect();
        self.heap = slots.into();
        found.sort_by_key(|slot| (slot.at, slot.order));
        found.into_iter().map(|slot| slot.event).collect()
    }

    /// The time of the next event.
    #[must_use]
    pub fn next_at(&self) -> Option<Micros> {
        self.heap.peek().map(|slot| slot.at)
    }

    /// Takes the next event.
    pub fn pop(&mut self) -> Option<(Micros, E)> {
        self.heap.pop().map(|slot| (slot.at, slot.event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_insertion() {
        let mut queue = Queue::default();
        for (at, event) in [(5, "c"), (1, "a"), (5, "d"), (2, "b")] {
            queue.push(at, event);
        }
        let order: Vec<_> = std::iter::from_fn(|| queue.pop()).map(|(_, e)| e).collect();
        assert_eq!(order, ["a", "b", "c", "d"]);
    }
}
