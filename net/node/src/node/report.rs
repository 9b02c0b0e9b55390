//! What the keeper of the data plane last found, for status and metrics.

use holdfast_fsm::guard::Keep;
use serde::Serialize;

/// Most kept copies that are listed one by one.
pub(crate) const LISTED: usize = 100;

/// A copy that stays for another reason than that it lives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Kept {
    /// Name of its directory.
    pub place: String,
    /// A stable word.
    pub reason: &'static str,
    /// A sentence that a person can act on.
    pub why: String,
    /// True if no answer of this cluster will ever let it go: a person must look.
    pub quarantined: bool,
}

impl Kept {
    pub fn new(place: &str, keep: &Keep) -> Self {
        Self {
            place: place.to_owned(),
            reason: keep.code(),
            why: keep.to_string(),
            quarantined: keep.is_quarantine(),
        }
    }
}

/// What was found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The disk's id in hex; empty before the data plane is open.
    pub volume: String,
    /// True once new copies are made: the sweep at the start is over, or was skipped.
    pub gate_open: bool,
    /// Why copies cannot be made or looked through, if they cannot: it counts in the node's health.
    pub(crate) trouble: Option<String>,
    /// Copies that this node is to have and has not made yet.
    pub missing: u64,
    /// Copies that live.
    pub live: usize,
    /// Copies that went to the trash since the start.
    pub(crate) trashed: u64,
    /// Entries of the trash.
    pub in_trash: usize,
    /// Copies that stay for another reason.
    pub kept: Vec<Kept>,
}

impl Report {
    /// How many of the kept ones a person must look at.
    pub fn quarantined(&self) -> usize {
        self.kept.iter().filter(|kept| kept.quarantined).count()
    }

    /// The alarm of the data plane, in words; `None` if there is nothing to tell. It ends by itself.
    pub fn alarm(&self) -> Option<String> {
        let why = self.trouble.as_ref()?;
        Some(format!("{why}; the node retries automatically and continues without them until then"))
    }

    /// For `status`: the first [`LISTED`] kept copies one by one, and counts.
    pub fn json(&self) -> serde_json::Value {
        serde_json::json!({
            "volume": self.volume,
            "gate_open": self.gate_open,
            "trouble": self.trouble,
            "missing": self.missing,
            "live": self.live,
            "trashed": self.trashed,
            "in_trash": self.in_trash,
            "kept": self.kept.len(),
            "quarantined": self.quarantined(),
            "kept_list": self.kept.iter().take(LISTED).collect::<Vec<_>>(),
        })
    }
}
