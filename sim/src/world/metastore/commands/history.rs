//! Adds revision history to a cluster's run: its commands, its reads, and watchers that move
//! between the nodes.

use super::watching::{self, Watching};
use crate::check::{Verdict, Violation};
use crate::model::{Mismatch, Query};
use crate::world::World;
use holdfast_fsm::View;
use holdfast_fsm::mvcc::{Op, Range};

/// The coverage points of revision history that a cluster reaches.
#[doc(hidden)]
pub const HISTORY_MARKS: &[&str] = &[
    "history-enabled",
    "history-held-back",
    "history-after-an-upgrade",
    "history-of-an-older-type",
    "history-read",
    "history-trimmed",
    "delete-spans-reserved-keys",
    "lease-not-due",
    "lease-expired-with-keys",
    "watch-resumed",
    "watch-compacted",
    "watched-at-the-floor",
    "watched-below-the-floor",
    "progress-answered",
    "progress-notified",
    "progress-withheld",
];

/// A stream of watchers, with the node and the life of the process that serves it.
#[derive(Default)]
pub(super) struct Connection {
    stream: Watching,
    to: Option<(usize, u64)>,
}

/// True if the query reads a revision that is neither current nor compacted.
pub(super) fn reads_the_past(query: &Query, view: &View) -> bool {
    let Query::Txn(txn) = query else { return false };
    let [Op::Range(Range { revision: Some(at), .. })] = &txn.success[..] else { return false };
    let head = view.history().ok().and_then(|it| it.value);
    txn.compare.is_empty() && head.is_some_and(|it| (it.floor..it.revision).contains(at))
}

impl World {
    /// Ends a slot. Its draws follow all others, which therefore do not depend on them.
    pub(super) fn use_history(&mut self, node: usize) -> Verdict {
        let Some(mut connection) = self.subject.commands.history.take() else { return Ok(()) };
        for _ in 0..self.choices.between("history-commands", 0, 4) {
            self.issue_command(node, |draw| draw.mvcc_command())?;
        }
        self.issue_query(node, |draw| draw.mvcc_query())?;
        let stays = |(at, life): &(usize, u64)| {
            self.nodes[*at].life == *life && self.nodes[*at].is_running()
        };
        let to = connection.to.filter(stays).filter(|_| !self.choices.chance("moves", 200));
        let node = to.map_or(node, |(at, _)| at);
        connection.to = to;
        match self.serve_watchers(node, &mut connection) {
            Ok(()) => {}
            Err(Mismatch::Unreadable(_)) => connection.to = None,
            Err(why) => {
                let evidence = format!("{}: {why}", self.nodes[node].name);
                return Err(Violation::new(watching::PROPERTY, evidence));
            }
        }
        self.summary.marks.append(&mut connection.stream.marks);
        self.subject.commands.history = Some(connection);
        Ok(())
    }

    fn serve_watchers(&mut self, node: usize, connection: &mut Connection) -> Result<(), Mismatch> {
        let (life, view) =
            (self.nodes[node].life, self.nodes[node].process().map(|it| it.view.clone()));
        let (Some(view), Some(mut draw)) = (view, self.draw_at(node)) else { return Ok(()) };
        let Some(head) = view.history()?.value else { return Ok(()) };
        if connection.to.replace((node, life)).is_none() {
            connection.stream.reconnect(&view, &head)?;
        }
        connection.stream.step(&mut draw, &view, &head)
    }

    /// Adds the coverage points of the committed log.
    pub(super) fn mark_history(&mut self) {
        let Some(history) = &self.subject.checks.model.state().history else { return };
        let marks = &mut self.summary.marks;
        marks.extend(&history.marks);
        marks.extend(marks.contains("history-held-back").then_some("history-after-an-upgrade"));
    }
}
