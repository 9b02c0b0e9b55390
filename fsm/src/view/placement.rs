//! Reads of partition placements and links.

use super::{At, CatalogChange, CatalogPosition, LIST_MAX, ReadError, View, list};
use crate::reader::Flow;
use crate::records::{
    self, Assignment, Link, Owner, Stamp, TableId, assignment_key, assignments_of, link_key,
};
use crate::rows::after_prefix;
use std::ops::Range;

impl View {
    /// Returns the current position, and the changes of topics, links and assignments after `since`. Without the
    /// changes, the caller must read all records again. That happens if it has no position, if there were thousands of
    /// changes, or if the store was reopened or replaced.
    #[doc(hidden)]
    #[must_use]
    pub fn catalog_changes(
        &self,
        since: Option<CatalogPosition>,
    ) -> (CatalogPosition, Option<Vec<CatalogChange>>) {
        let recent = self.slot.versions.catalog();
        (recent.end(), since.and_then(|position| recent.since(position)))
    }

    /// Calls `visit` with the assignment of each of these partitions that has one, in order.
    ///
    /// # Errors
    /// [`ReadError`].
    #[doc(hidden)]
    pub fn each_assignment(
        &self,
        topic: &str,
        partitions: Range<u32>,
        mut visit: impl FnMut(Assignment),
    ) -> Result<(), ReadError> {
        let from = assignment_key(topic, partitions.start);
        let end = assignment_key(topic, partitions.end);
        let read = self.read(|reader, _| {
            reader.scan_range((&from, &end), |_, value| {
                visit(crate::reader::decode(value)?);
                Ok(Flow::Continue)
            })
        });
        read.map(drop)
    }

    /// Returns the assignment of a partition.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn assignment(
        &self,
        topic: &str,
        partition: u32,
    ) -> Result<At<Option<Assignment>>, ReadError> {
        self.read(|reader, _| reader.get(&assignment_key(topic, partition)))
    }

    /// Placements of a topic in the order of its partitions, starting after `after`, at most
    /// `limit` (and [`LIST_MAX`]).
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn assignments(
        &self,
        topic: &str,
        after: Option<u32>,
        limit: usize,
    ) -> Result<At<Vec<Assignment>>, ReadError> {
        self.read(|reader, _| {
            let after = after.map(|partition| assignment_key(topic, partition).split_off(1));
            let prefix = assignments_of(topic).split_off(1);
            let rows = list::<Assignment>(reader, &prefix, after.as_deref(), limit)?;
            Ok(rows.into_iter().map(|(_, row)| row).collect())
        })
    }

    /// Placements of all topics in the order of topic and partition, starting after `after`, at
    /// most `limit` (and [`LIST_MAX`]).
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn placements(
        &self,
        after: Option<(&str, u32)>,
        limit: usize,
    ) -> Result<At<Vec<Assignment>>, ReadError> {
        self.read(|reader, _| {
            let after =
                after.map(|(topic, partition)| assignment_key(topic, partition).split_off(1));
            let rows = list::<Assignment>(reader, &[], after.as_deref(), limit)?;
            Ok(rows.into_iter().map(|(_, row)| row).collect())
        })
    }

    /// Placements and targets of one owner in the order of topic and partition, starting after
    /// `after`, at most `limit` (and [`LIST_MAX`]). Scans every placement.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn assignments_of(
        &self,
        owner: &Owner,
        after: Option<(&str, u32)>,
        limit: usize,
    ) -> Result<At<Vec<Assignment>>, ReadError> {
        self.read(|reader, _| {
            let table_start = records::key(TableId::Assignments, &[]);
            let end = after_prefix(&table_start);
            let from =
                after.map_or(table_start, |(topic, partition)| assignment_key(topic, partition));
            let is_exclusive = after.is_some();
            let mut found = Vec::new();
            reader.scan_range((&from, &end), |key, value| {
                if found.len() >= limit.min(LIST_MAX) {
                    return Ok(Flow::Stop);
                }
                if is_exclusive && key == from {
                    return Ok(Flow::Continue);
                }
                let row: Assignment = crate::reader::decode(value)?;
                let target = row.target.as_ref().is_some_and(|target| target.owner == *owner);
                if row.owner == *owner || target {
                    found.push(row);
                }
                Ok(Flow::Continue)
            })?;
            Ok(found)
        })
    }

    /// Returns the link that feeds a child topic.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn link(&self, child: &str) -> Result<At<Option<Link>>, ReadError> {
        self.read(|reader, _| reader.get(&link_key(child)))
    }

    /// Links in the order of their children, starting after `after`, at most `limit` (and
    /// [`LIST_MAX`]).
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn links(&self, after: Option<&str>, limit: usize) -> Result<At<Vec<Link>>, ReadError> {
        self.read(|reader, _| {
            let rows = list::<Link>(reader, &[], after.map(str::as_bytes), limit)?;
            Ok(rows.into_iter().map(|(_, link)| link).collect())
        })
    }

    /// The links of the children that exactly this parent feeds, in the order of the children, at
    /// most [`LIST_MAX`]. Scans every link.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn children(&self, parent: &Stamp) -> Result<At<Vec<Link>>, ReadError> {
        self.read(|reader, _| {
            let mut found = Vec::new();
            let table = records::key(TableId::Links, &[]);
            reader.scan_range((&table, &after_prefix(&table)), |_, value| {
                if found.len() >= LIST_MAX {
                    return Ok(Flow::Stop);
                }
                let link: Link = crate::reader::decode(value)?;
                if link.parent == *parent {
                    found.push(link);
                }
                Ok(Flow::Continue)
            })?;
            Ok(found)
        })
    }
}
