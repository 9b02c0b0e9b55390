//! Guided tours: runs whose steps have captions. A tour fails if its run does not match them.

mod elections;
mod figure8;
mod losses;
mod membership;
mod pack;
mod reads;
mod repair;
mod replication;
mod stage;

use crate::broker::Mode;
use crate::check::Violation;
use losses::{LOSSES, Loss};
use serde_json::{Value, json};

/// What the page needs to show a tour.
struct Tour {
    nodes: Vec<String>,
    /// The last two are the verdict and the last caption.
    events: Vec<Value>,
}

/// A tour of Raft, which runs one way if its argument is true, and another way otherwise.
type Program = fn(bool) -> Result<Tour, Violation>;

/// The name, title and program of each tour of Raft, and the title of its variant without the rule.
const RAFT: [(&str, &str, Program, &str); 8] = [
    ("election", "An election", elections::election, "without a majority"),
    ("split-vote", "A split vote", elections::split_vote, "without random timeouts"),
    ("replication", "Replication and commit", replication::commit, "without a majority"),
    ("partition", "A partitioned leader", replication::partition, "without a majority"),
    ("pre-vote", "Why pre-vote exists", elections::pre_vote, "without pre-vote"),
    ("read", "Why a read needs a quorum", reads::read, "without a quorum"),
    ("membership", "A membership change", membership::change, "without joint consensus"),
    ("repair", "The repair of a corrupt entry", repair::repair, "without repair"),
];

enum Run {
    Raft(Program, bool),
    Loss(&'static Loss, Mode),
}

/// One of the ways in which a tour can go.
pub(super) struct Variant {
    tour: &'static str,
    tour_title: &'static str,
    name: &'static str,
    title: &'static str,
    run: Run,
}

/// Returns all variants, in the order in which a student takes them.
pub(super) fn variants() -> Vec<Variant> {
    let mut all = Vec::new();
    let mut add = |(tour, tour_title), (name, title), run| {
        all.push(Variant { tour, tour_title, name, title, run });
    };
    for (name, title, program, without) in RAFT {
        add((name, title), ("raft", "real Raft"), Run::Raft(program, true));
        add((name, title), ("broken", without), Run::Raft(program, false));
    }
    let figure = ("figure-8", "Figure 8 of the Raft paper");
    add(figure, ("d", "(d) overwritten"), Run::Raft(figure8::run, true));
    add(figure, ("e", "(e) committed"), Run::Raft(figure8::run, false));
    for loss in &LOSSES {
        for (mode, title, _) in loss.endings {
            add((loss.scenario, loss.title), (mode.name(), title), Run::Loss(loss, *mode));
        }
    }
    all
}

/// Returns the script that defines the list of variants.
pub(super) fn list() -> String {
    let describe = |it: Variant| {
        let (name, has_broker) =
            (format!("{}/{}", it.tour, it.name), matches!(it.run, Run::Loss(..)));
        json!({ "name": name, "file": it.file(), "tour": it.tour_title, "title": it.title, "hasBroker": has_broker })
    };
    format!("const VARIANTS = {};\n", variants().into_iter().map(describe).collect::<Value>())
}

/// Runs the variant with this file name. Returns `None` if there is none.
pub(super) fn script(file: &str) -> Option<Result<String, String>> {
    variants().iter().find(|variant| variant.file() == file).map(Variant::script)
}

impl Variant {
    pub(super) fn file(&self) -> String {
        format!("{}-{}", self.tour, self.name)
    }

    /// Runs the variant, and returns the script that hands its events to the page.
    pub(super) fn script(&self) -> Result<String, String> {
        let tour = match self.run {
            Run::Raft(program, argument) => program(argument),
            Run::Loss(loss, mode) => loss.run(mode),
        };
        let tour = tour.map_err(|why| format!("the tour {} failed: {why}", self.file()))?;
        Ok(format!("addTour({},\n{});\n", json!(self.file()), pack::pack(&tour)))
    }
}
