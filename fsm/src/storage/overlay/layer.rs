//! An ordered map of changed rows. A clone shares its leaves, so a reader can keep one while the original changes.
//!
//! Applying an entry is mostly a search here, with cold caches. Each level therefore keeps the leading bytes of its keys
//! as integers side by side, and a search reads a whole key only to break a tie.

use crate::digest::record_hash;
use std::sync::Arc;

/// Takes one allocation for all but the largest rows. Collecting zeros would too, but is slow without optimisation.
fn zeroed(length: usize) -> Arc<[u8]> {
    static ZEROS: [u8; 128 << 10] = [0; 128 << 10];
    ZEROS.get(..length).map_or_else(|| vec![0; length].into(), Arc::from)
}

/// A leaf is split when it reaches this many rows.
const LEAF_ROWS: usize = 64;
/// A section is split when it reaches this many leaves.
const SECTION_LEAVES: usize = if cfg!(test) { 4 } else { 128 };
/// Memory that a row takes beyond its key and value: its slot in a leaf, and the overhead of its allocation.
const ROW_OVERHEAD: usize = 96;

const HASH_BYTES: usize = size_of::<u128>();

/// The new value of a key, or its removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    /// The hash, the key and the value. A search has just read the key, so the hash is usually cached too.
    bytes: Arc<[u8]>,
    key_end: u32,
    is_removed: bool,
}

impl Row {
    /// A row that is not part of the digest: a removal, a chunk, a note or the header.
    pub(crate) fn new(key: &[u8], value: Option<&[u8]>) -> Self {
        Self { is_removed: value.is_none(), ..Self::record(key, value.unwrap_or_default(), 0) }
    }

    /// A record that adds `hash` to the digest.
    pub(crate) fn record(key: &[u8], value: &[u8], hash: u128) -> Self {
        let key_end = HASH_BYTES + key.len();
        let mut bytes = zeroed(key_end + value.len());
        let parts = Arc::make_mut(&mut bytes);
        parts[..HASH_BYTES].copy_from_slice(&hash.to_le_bytes());
        parts[HASH_BYTES..key_end].copy_from_slice(key);
        parts[key_end..].copy_from_slice(value);
        Self::of_bytes(bytes, key_end)
    }

    /// A record of a table, whose value of this length `encode` writes. It saves assembling the key and the value first.
    pub(crate) fn encode(
        table: u8,
        key: &[u8],
        length: usize,
        encode: impl FnOnce(&mut [u8]),
    ) -> Self {
        let key_end = HASH_BYTES + 1 + key.len();
        let mut bytes = zeroed(key_end + length);
        let (head, value) = Arc::make_mut(&mut bytes).split_at_mut(key_end);
        encode(value);
        head[..HASH_BYTES].copy_from_slice(&record_hash(table, key, value).to_le_bytes());
        head[HASH_BYTES] = table;
        head[HASH_BYTES + 1..].copy_from_slice(key);
        Self::of_bytes(bytes, key_end)
    }

    fn of_bytes(bytes: Arc<[u8]>, key_end: usize) -> Self {
        let key_end = u32::try_from(key_end).expect("a key is shorter than its entry");
        Self { bytes, key_end, is_removed: false }
    }

    pub(crate) fn hash(&self) -> u128 {
        u128::from_le_bytes(*self.bytes.first_chunk().expect("a row starts with its hash"))
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.bytes[HASH_BYTES..self.key_end as usize]
    }

    /// `None` if the key was removed.
    pub(crate) fn value(&self) -> Option<&[u8]> {
        (!self.is_removed).then(|| &self.bytes[self.key_end as usize..])
    }

    /// Unlike [`Self::value`], this does not read the row's bytes.
    pub(crate) const fn is_removed(&self) -> bool {
        self.is_removed
    }

    /// False for chunks and notes, which are appended to their tables.
    fn is_scattered(&self) -> bool {
        *self.key() < [super::CHUNKS][..]
    }

    pub(crate) fn weight(&self) -> usize {
        self.bytes.len() + ROW_OVERHEAD
    }
}

/// The first 8 bytes of a key, padded with zeros. If the heads of two keys differ, they sort as the keys do.
fn head(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => key.iter().rev().fold(0, |head, byte| head >> 8 | u64::from(*byte) << 56),
    }
}

/// The same for the first 16 bytes.
fn long_head(key: &[u8]) -> u128 {
    u128::from(head(key)) << 64 | u128::from(key.get(8..).map_or(0, head))
}

#[derive(Clone, Debug)]
struct Leaf {
    /// Sorted, and never empty.
    rows: Vec<Row>,
    /// The length of a prefix that all keys in the range of this leaf share.
    shared: usize,
    /// The head of each key after that prefix.
    heads: [u64; LEAF_ROWS],
    /// No row has a larger hash.
    max_hash: u128,
}

impl Leaf {
    /// A leaf for the range `low..end`. An empty `end` is unbounded.
    fn new(rows: Vec<Row>, low: &[u8], end: &[u8]) -> Self {
        let shared = low.iter().zip(end).take_while(|(a, b)| a == b).count();
        let (mut heads, mut max_hash) = ([0; LEAF_ROWS], 0);
        for (slot, row) in heads.iter_mut().zip(&rows) {
            (*slot, max_hash) = (head(&row.key()[shared..]), max_hash.max(row.hash()));
        }
        Self { rows, shared, heads, max_hash }
    }

    fn head_of(&self, key: &[u8]) -> u64 {
        head(&key[self.shared..])
    }

    /// The position of a key that is in the range of this leaf, or the position at which to insert it.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (wanted, heads) = (self.head_of(key), &self.heads[..self.rows.len()]);
        // Unlike the steps of a binary search, the loads of each pass do not wait for each other.
        let line = 8 * heads.as_chunks::<8>().0.iter().filter(|line| line[7] < wanted).count();
        let start = line + heads[line..].iter().take(8).filter(|head| **head < wanted).count();
        let ties = heads[start..].iter().take_while(|head| **head == wanted).count();
        let found = self.rows[start..start + ties].binary_search_by(|row| row.key().cmp(key));
        found.map(|at| start + at).map_err(|at| start + at)
    }

    fn insert(&mut self, at: usize, row: Row) {
        self.heads.copy_within(at..self.rows.len(), at + 1);
        self.heads[at] = self.head_of(row.key());
        self.rows.insert(at, row);
    }
}

/// An inner node. The range of each child ends where that of the next one starts.
#[derive(Clone, Debug)]
struct Branch<T> {
    /// Each child with the start of its range, which is empty for the first child of the whole layer.
    children: Vec<(Arc<[u8]>, Arc<T>)>,
    /// The head of each start.
    heads: Vec<u128>,
}

type Section = Branch<Leaf>;

impl<T> Default for Branch<T> {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl<T> Branch<T> {
    const EMPTY: Self = Self { children: Vec::new(), heads: Vec::new() };

    /// The child whose range contains a key.
    fn search(&self, key: &[u8], wanted: u128) -> Option<usize> {
        let start = self.heads.partition_point(|head| *head < wanted);
        let ties = match self.heads.get(start) == Some(&wanted) {
            true => self.heads[start..].partition_point(|head| *head == wanted),
            false => 0,
        };
        let tied = self.children[start..start + ties].partition_point(|(low, _)| **low <= *key);
        (start + tied).checked_sub(1)
    }

    fn insert(&mut self, at: usize, low: Arc<[u8]>, child: T) {
        self.heads.insert(at, long_head(&low));
        self.children.insert(at, (low, Arc::new(child)));
    }

    fn low(&self, at: usize) -> Option<&Arc<[u8]>> {
        self.children.get(at).map(|(low, _)| low)
    }

    /// Removes the first children. The range of the next one then starts with the empty key.
    fn drop_front(&mut self, children: usize) {
        self.children.drain(..children);
        self.heads.drain(..children);
        if let Some((low, _)) = self.children.first_mut() {
            (*low, self.heads[0]) = (Arc::default(), 0);
        }
    }
}

/// Changed rows in key order: a B+ tree of three levels, whose sections and leaves are copied on write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layer {
    root: Branch<Section>,
    totals: Totals,
}

#[derive(Copy, Clone, Debug, Default)]
struct Totals {
    rows: usize,
    removals: usize,
    /// The rows that may each be on a page of their own.
    scattered: usize,
    bytes: usize,
}

impl Totals {
    fn add(&mut self, row: &Row) {
        self.rows += 1;
        self.scattered += usize::from(row.is_scattered());
        self.removals += usize::from(row.is_removed);
        self.bytes += row.weight();
    }

    fn subtract(&mut self, row: &Row) {
        self.rows -= 1;
        self.scattered -= usize::from(row.is_scattered());
        self.removals -= usize::from(row.is_removed);
        self.bytes -= row.weight();
    }
}

impl Layer {
    pub(crate) const EMPTY: Self = Self {
        root: Branch::EMPTY,
        totals: Totals { rows: 0, removals: 0, scattered: 0, bytes: 0 },
    };

    /// The number of rows, including removals.
    pub(crate) const fn rows(&self) -> usize {
        self.totals.rows
    }

    /// The number of removals, which scans have to step over.
    pub(crate) const fn removals(&self) -> usize {
        self.totals.removals
    }

    /// An estimate of the memory that the rows take.
    pub(crate) const fn bytes(&self) -> usize {
        self.totals.bytes
    }

    /// An estimate of the pages that writing the rows allocates, in bytes. A page can be half empty.
    pub(crate) const fn cost(&self) -> u64 {
        (self.totals.scattered * super::PAGE_BYTES + 2 * self.totals.bytes) as u64
    }

    fn leaf(&self, (section, leaf): (usize, usize)) -> &Leaf {
        &self.root.children[section].1.children[leaf].1
    }

    /// The section and the leaf for a key, and the key's position in it or the position at which to insert it.
    fn search(&self, key: &[u8]) -> Option<((usize, usize), Result<usize, usize>)> {
        let wanted = long_head(key);
        let section = self.root.search(key, wanted)?;
        let place = (section, self.root.children[section].1.search(key, wanted)?);
        Some((place, self.leaf(place).search(key)))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Row> {
        let (place, position) = self.search(key)?;
        Some(&self.leaf(place).rows[position.ok()?])
    }

    /// Adds a row, and returns the one that it replaces.
    pub(crate) fn insert(&mut self, row: Row) -> Option<Row> {
        self.totals.add(&row);
        let Some((place, position)) = self.search(row.key()) else {
            let mut section = Section::EMPTY;
            section.insert(0, Arc::default(), Leaf::new(vec![row], &[], &[]));
            self.root.insert(0, Arc::default(), section);
            return None;
        };
        let section = Arc::make_mut(&mut self.root.children[place.0].1);
        let leaf = Arc::make_mut(&mut section.children[place.1].1);
        leaf.max_hash = leaf.max_hash.max(row.hash());
        match position {
            Ok(at) => {
                self.totals.subtract(&leaf.rows[at]);
                return Some(std::mem::replace(&mut leaf.rows[at], row));
            }
            Err(at) => leaf.insert(at, row),
        }
        if leaf.rows.len() == LEAF_ROWS {
            self.split(place);
        }
        None
    }

    /// Splits a leaf, and then its section if that is full.
    fn split(&mut self, (number, at): (usize, usize)) {
        let section_end = self.root.low(number + 1).cloned();
        let section = Arc::make_mut(&mut self.root.children[number].1);
        let end = section.low(at + 1).cloned().or(section_end).unwrap_or_default();
        let (low, leaf) = &mut section.children[at];
        let leaf = Arc::make_mut(leaf);
        let upper = leaf.rows.split_off(LEAF_ROWS / 2);
        let middle: Arc<[u8]> = upper[0].key().into();
        *leaf = Leaf::new(std::mem::take(&mut leaf.rows), low, &middle);
        let upper = Leaf::new(upper, &middle, &end);
        section.insert(at + 1, middle, upper);
        if section.children.len() == SECTION_LEAVES {
            let children = section.children.split_off(SECTION_LEAVES / 2);
            let heads = section.heads.split_off(SECTION_LEAVES / 2);
            self.root.insert(number + 1, Arc::clone(&children[0].0), Section { children, heads });
        }
    }

    /// Adds the rows of a newer layer.
    pub(crate) fn absorb(&mut self, newer: Self) {
        for (_, section) in newer.root.children {
            for (_, leaf) in Arc::unwrap_or_clone(section).children {
                Arc::unwrap_or_clone(leaf).rows.into_iter().for_each(|row| drop(self.insert(row)));
            }
        }
    }

    /// The rows in `from..end`.
    pub(crate) fn range<'a>(
        &'a self,
        from: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = &'a Row> + use<'a> {
        self.runs(from, end).flat_map(|(rows, _)| rows)
    }

    /// The same rows in runs of adjacent ones, each with an upper bound on their hashes.
    pub(crate) fn runs<'a>(
        &'a self,
        from: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&'a [Row], u128)> + use<'a> {
        let place = |key| self.search(key).map(|(leaf, at)| (leaf, at.unwrap_or_else(|at| at)));
        let bounds = place(from).zip(place(end)).filter(|(start, stop)| start < stop);
        // The default spans no section.
        let (start, stop) = bounds.unwrap_or((((1, 0), 0), ((0, 0), 0)));
        let leaves = (start.0.0..=stop.0.0).flat_map(move |section| {
            let last = self.root.children[section].1.children.len() - 1;
            let first = if section == start.0.0 { start.0.1 } else { 0 };
            (first..=if section == stop.0.0 { stop.0.1 } else { last }).map(move |at| (section, at))
        });
        leaves.map(move |leaf| {
            let Leaf { rows, max_hash, .. } = self.leaf(leaf);
            let first = if leaf == start.0 { start.1 } else { 0 };
            (&rows[first..if leaf == stop.0 { stop.1 } else { rows.len() }], *max_hash)
        })
    }

    /// The first rows, up to the one with which they reach `bytes`.
    pub(crate) fn front(&self, bytes: usize) -> Vec<Row> {
        let (mut front, mut weight) = (Vec::new(), 0);
        let leaves = self.root.children.iter().flat_map(|(_, section)| &section.children);
        for row in leaves.flat_map(|(_, leaf)| &leaf.rows) {
            weight += row.weight();
            front.push(row.clone());
            if weight >= bytes {
                break;
            }
        }
        front
    }

    /// Drops the rows that [`Self::front`] returned. The layer must not have changed in between.
    pub(crate) fn drop_front(&mut self, front: &[Row]) {
        front.iter().for_each(|row| self.totals.subtract(row));
        let sections = self.root.children.iter().enumerate();
        let mut leaves =
            sections.flat_map(|(n, (_, it))| (0..it.children.len()).map(move |at| (n, at)));
        let mut at = front.len();
        let is_kept =
            |leaf: &_| at.checked_sub(self.leaf(*leaf).rows.len()).map(|left| at = left).is_none();
        let Some((section, leaf)) = leaves.find(is_kept) else {
            self.root = Branch::EMPTY;
            return;
        };
        // The first leaf that remains is rebuilt, because its range now starts with the empty key.
        let rest = Leaf::new(self.leaf((section, leaf)).rows[at..].to_vec(), &[], &[]);
        self.root.drop_front(section);
        let section = Arc::make_mut(&mut self.root.children[0].1);
        section.drop_front(leaf);
        section.children[0].1 = Arc::new(rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::overlay::{Order, merged};
    use holdfast_consensus::rng::SplitMix64;
    use std::collections::BTreeMap;

    type Model = BTreeMap<Vec<u8>, Row>;

    /// Includes keys that differ only after their heads, or only in trailing zeros.
    fn key(rng: &mut SplitMix64) -> Vec<u8> {
        let long = "a/long/prefix/that/many/share/";
        let prefixes = ["", "another/long/prefix/", long, &long[..9], &long[..15]];
        let prefix = prefixes[usize::try_from(rng.between(0, 5)).unwrap()];
        let suffix = ["", "\0", "/same/middle/1", "/same/middle/2"];
        let suffix = suffix[usize::try_from(rng.between(0, 4)).unwrap()];
        format!("{prefix}{}{suffix}", rng.between(0, 120)).into_bytes()
    }

    fn change(layer: &mut Layer, model: &mut Model, rng: &mut SplitMix64) {
        if rng.between(0, 100) == 0 {
            let front = layer.front(usize::try_from(rng.between(0, 9000)).unwrap());
            assert_eq!(front.is_empty(), model.is_empty());
            layer.drop_front(&front);
            front.into_iter().for_each(|row| assert_eq!(model.pop_first().unwrap().1, row));
        }
        let value = rng.next_u64().to_string();
        let row = Row::new(&key(rng), (rng.between(0, 4) > 0).then_some(value.as_bytes()));
        assert_eq!(layer.insert(row.clone()), model.insert(row.key().to_vec(), row));
    }

    fn within<'a>(model: &'a Model, from: &[u8], end: &[u8]) -> Vec<&'a Row> {
        model.values().filter(|row| (from..end).contains(&row.key())).collect()
    }

    #[test]
    fn layer_and_its_clones_match_an_ordered_map() {
        let (mut rng, mut layer, mut model) = (SplitMix64::new(1), Layer::default(), Model::new());
        let mut clones = Vec::new();
        for step in 0..6000 {
            change(&mut layer, &mut model, &mut rng);
            if step % 97 == 0 {
                clones.push((layer.clone(), model.clone()));
            }
        }
        assert!(clones.iter().any(|(layer, _)| layer.root.children.len() > 2));
        for (layer, model) in &clones {
            assert_eq!(layer.rows(), model.len());
            assert_eq!(layer.bytes(), model.values().map(Row::weight).sum());
            assert_eq!(layer.removals(), model.values().filter(|row| row.is_removed).count());
            for _ in 0..30 {
                let (from, end) = (key(&mut rng), key(&mut rng));
                assert_eq!(layer.get(&from), model.get(&from));
                assert_eq!(
                    layer.range(&from, &end).collect::<Vec<_>>(),
                    within(model, &from, &end)
                );
            }
        }
    }

    #[test]
    fn merging_prefers_the_newest_row_in_both_directions() {
        let (mut rng, mut all) = (SplitMix64::new(2), Model::new());
        let [old, middle, new] = [500, 200, 40].map(|changes| {
            let (mut layer, mut model) = (Layer::default(), Model::new());
            (0..changes).for_each(|_| change(&mut layer, &mut model, &mut rng));
            all.extend(model);
            layer
        });
        for _ in 0..200 {
            let (from, end) = (key(&mut rng), key(&mut rng));
            let scan = |order| merged([&new, &middle, &old], (&from, &end), order);
            let mut expected = within(&all, &from, &end);
            assert_eq!(scan(Order::Ascending).collect::<Vec<_>>(), expected);
            expected.reverse();
            assert_eq!(scan(Order::Descending).collect::<Vec<_>>(), expected);
        }
    }
}
