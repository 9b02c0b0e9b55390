//! The captions of the four data losses. The cues quote the numbers that the captions rely on, so a
//! tour whose run has changed fails instead of telling a wrong story.

use super::Tour;
use crate::broker::Mode;
use crate::check::Violation;
use crate::playground::events;
use crate::scenario::{self, driver::off_plot};
use crate::trace::figure::{FINAL_CHECK, is_marker};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A cue, which is part of the note that ends the step, and the step's caption.
type Step = (&'static str, &'static str);

pub(super) struct Loss {
    pub(super) scenario: &'static str,
    pub(super) title: &'static str,
    opening: &'static [Step],
    /// The mode, title and further steps of each variant.
    pub(super) endings: &'static [(Mode, &'static str, &'static [Step])],
}

impl Loss {
    /// Runs the scenario. Each step ends with the next note that has its cue, or with the run if the
    /// cue is empty.
    pub(super) fn run(&self, mode: Mode) -> Result<Tour, Violation> {
        let scenario =
            scenario::named(self.scenario).ok_or_else(|| off_plot("no such scenario"))?;
        let (mut report, frames) = scenario::run_with_frames(scenario, mode);
        report.violation.take().map_or(Ok(()), Err)?;
        let items = &mut report.trace.items;
        let end = items.iter().position(|item| is_marker(item, FINAL_CHECK)).unwrap_or(items.len());
        items.truncate(end);
        let frames = &frames[..frames.partition_point(|frame| frame.position <= end)];
        let (mut events, mut from) = (events::since(frames, &report.trace, 0), 0);
        let mut verdict = match report.lost.len() {
            0 => events::verdict(false, "No record is lost."),
            lost => events::verdict(true, &format!("{lost} records are lost.")),
        };
        verdict["at"] = events.last().map(|event| event["at"].clone()).into();
        events.push(verdict);
        let ending = self.endings.iter().filter(|it| it.0 == mode).flat_map(|it| it.2);
        for (cue, caption) in self.opening.iter().chain(ending) {
            let has_cue = |event: &Value| match event["text"].as_str() {
                Some(text) if event["type"] == "note" => !cue.is_empty() && text.contains(cue),
                _ => cue.is_empty() && event["type"] == "verdict",
            };
            let found = events[from..].iter().position(has_cue);
            from += found.ok_or_else(|| off_plot(format!("the run never says {cue:?}")))?;
            from = end_of_replay(&events, from);
            let earlier =
                events[from + 1..].iter().take_while(|it| it["type"] == "caption").count();
            let step = json!({ "type": "caption", "text": caption, "at": events[from]["at"] });
            events.insert(from + 1 + earlier, step);
        }
        Ok(Tour { nodes: report.trace.nodes, events })
    }
}

/// Returns the first position from `from` on at which every running node has applied its saved
/// index. A node that has just started needs a moment to replay its log that far.
fn end_of_replay(events: &[Value], from: usize) -> usize {
    let mut indexes = BTreeMap::<Option<u64>, [Option<u64>; 2]>::new();
    for (position, event) in events.iter().enumerate() {
        let of_node = indexes.entry(event["node"].as_u64()).or_default();
        for (index, name) in of_node.iter_mut().zip(["applied", "saved"]) {
            *index = event.get(name).map_or(*index, Value::as_u64);
        }
        let is_replaying =
            |[applied, saved]: &[Option<u64>; 2]| applied.is_some() && applied < saved;
        if position >= from && !indexes.values().any(is_replaying) {
            return position;
        }
    }
    from
}

const AT_FIVE: Step = (
    "has applied index 5",
    "Each node runs a message broker, which stores records in named topics. A topic's records are in a partition, here a directory on one node's disk. Raft replicates only the metadata, such as the list of topics, and each broker reads its local copy of it.",
);
const CHECKPOINT: Step = (
    "has applied index 5",
    "The log is synced at once, but a node saves its metadata and its commit index only now and then. The bar \"saved\" shows that n1 last did so at index 5. It returns to that point after a crash.",
);
const STALE_AT_FIVE: Step = (
    "restarts with metadata from index 5",
    "n1 restarts at index 5, so its metadata no longer lists \"orders\". Entry 6 is still in its log, but n1 may not apply it until a leader confirms that it is committed. Its outgoing links are cut.",
);
const UNHEARD: Step = (
    "restarts with metadata from index 5",
    "That can take long: here the messages of n1 are being lost, so n3 cannot find out where their logs match. Raft allows a follower to lag for any length of time.",
);
const NO_LEADER: &str = "The broker suspects that \"orders\" was deleted, but must ask the deletion guard first. For the guard, a missing topic is no proof: it needs a record of the deletion, or the confirmation of a current leader.";
const ATTACHED: Step = (
    "has applied index 8",
    "The topic retry is attached to orders: n1 copies each record of orders to it after 20 s, and a cursor file records how far it has come. n1 has saved its metadata up to index 8, which has attachment 7.",
);
const REATTACHED: Step = (
    "acknowledges 60 records",
    "retry is detached and attached again, as attachment 10, with a new cursor at offset 0. Then n1 acknowledges 60 records, which it owes to retry.",
);
const RESET: &str = "To the stale metadata, the cursor of attachment 10 looks like a leftover. n1 replaces it with one at the end of orders, offset 60.";
const SKIPPED: Step = (
    "",
    "n1 catches up and returns to attachment 10, but the old offset is gone. The 60 records never reach retry.",
);
const CURSOR_KEPT: Step = (
    "this node is behind",
    "The deletion guard compares the numbers: the cursor belongs to attachment 10, which is newer than attachment 7. So the metadata is what is outdated, and the cursor stays.",
);
const COPIED: Step = (
    "",
    "n1 catches up and resumes the cursor at offset 0. After 20 s, all 60 records are copied to retry.",
);
const WINS: Step = (
    "wins term 4 with metadata from index 8",
    "n1 wins the election, because its log is complete. But a new leader applies nothing until an entry of its own term commits, and the disk of n3 has stalled.",
);

pub(super) const LOSSES: [Loss; 4] = [
    Loss {
        scenario: "orphan-sweep",
        title: "Data loss 1: the orphan sweep",
        opening: &[
            AT_FIVE,
            CHECKPOINT,
            (
                "created at index 6",
                "Entry 6 creates the topic \"orders\", and entry 7 assigns it to n1. n1 has both in its log and has applied them, but what it has saved is still index 5.",
            ),
            (
                "acknowledges 20 records",
                "A client sends 20 records to orders, and n1 acknowledges them. They are not in the Raft log: the disk of n1 has the only copy.",
            ),
            (
                "takes over as the leader",
                "n1 loses power, and with it the metadata in its memory. Its log and its 20 records are safe on disk, and meanwhile the others hand over to n3 and commit more entries.",
            ),
            STALE_AT_FIVE,
            UNHEARD,
        ],
        endings: &[
            (
                Mode::Off,
                "guard off",
                &[
                    (
                        "decides to remove the copy of orders",
                        "The broker sweeps for orphans, the directories of deleted topics. \"orders\" is on disk but not in its metadata, so it takes the topic for deleted and removes the 20 records.",
                    ),
                    (
                        "",
                        "n1 catches up and sees orders again, too late. The broker mistook \"I have not heard of it yet\" for \"it was deleted\"; choose \"guard on\" above to see the check that prevents this.",
                    ),
                ],
            ),
            (
                Mode::On,
                "guard on",
                &[
                    ("does not remove the copy of orders", NO_LEADER),
                    (
                        "the leader has committed index 12",
                        "Heartbeats say that index 12 is committed, but n1 does not know yet that its own entries 6 and 7 are the committed ones. It knows only that it lags, so the guard keeps the directory.",
                    ),
                    ("", "n1 catches up and sees orders again. The 20 records are still there."),
                ],
            ),
        ],
    },
    Loss {
        scenario: "stale-cursor",
        title: "Data loss 2: the stale cursor",
        opening: &[
            ATTACHED,
            REATTACHED,
            ("takes over as the leader", "n1 loses power, and the others go on under n3."),
            (
                "restarts with metadata from index 8",
                "n1 restarts at index 8, so it believes in attachment 7 again. Its replies are lost, so it cannot catch up yet.",
            ),
        ],
        endings: &[
            (Mode::Off, "guard off", &[("offset 60 (attachment 7)", RESET), SKIPPED]),
            (Mode::On, "guard on", &[CURSOR_KEPT, COPIED]),
        ],
    },
    Loss {
        scenario: "discarded-records",
        title: "Data loss 3: the discarded records",
        opening: &[
            AT_FIVE,
            CHECKPOINT,
            (
                "created at index 6",
                "The topic orders is created at index 6, and n2 owns its partition. n1 cannot reach n2.",
            ),
            (
                "acknowledges 20 records",
                "n1 acknowledges 20 records for orders, and queues them on its disk until it can deliver them to n2.",
            ),
            ("takes over as the leader", "n1 loses power, and the others go on under n3."),
            STALE_AT_FIVE,
            UNHEARD,
        ],
        endings: &[
            (
                Mode::Off,
                "guard off",
                &[
                    (
                        "decides to discard",
                        "The broker finds queued records for a topic that its metadata lacks. It takes the topic for deleted and discards them.",
                    ),
                    (
                        "",
                        "n1 catches up and sees orders again, but its queue is empty. The 20 acknowledged records never reach n2.",
                    ),
                ],
            ),
            (
                Mode::On,
                "guard on",
                &[
                    ("does not discard", NO_LEADER),
                    ("", "n1 catches up, sees orders again and delivers all 20 records to n2."),
                ],
            ),
        ],
    },
    Loss {
        scenario: "fresh-leader",
        title: "Data loss 4: the fresh leader",
        opening: &[
            ATTACHED,
            (
                REATTACHED.0,
                "n3 is cut off. retry is detached and attached again, as attachment 10, with a new cursor at offset 0. Then n1 acknowledges 60 records, which it owes to retry.",
            ),
            (
                "restarts with stale metadata",
                "n1 and n2 lose power, and n3 has missed the last entries. n1 restarts with a complete log, but with metadata that still has attachment 7.",
            ),
        ],
        endings: &[
            (
                Mode::Local,
                "with a local check",
                &[
                    (
                        "no leader is known",
                        "This broker has the obvious fix for the first three losses: it acts only if it knows a leader and has applied everything that it knows to be committed. So it waits.",
                    ),
                    WINS,
                    (
                        "offset 60 (attachment 7)",
                        "This is the fresh leader's mistake. n1 knows a leader, itself, and has applied all that it knows to be committed, so it takes its metadata for current. But it does not know yet that entries 9 and 10 are committed, and replaces the good cursor with one at offset 60.",
                    ),
                    SKIPPED,
                ],
            ),
            (Mode::On, "guard on", &[CURSOR_KEPT, WINS, COPIED]),
        ],
    },
];
