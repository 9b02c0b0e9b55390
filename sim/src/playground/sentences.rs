//! Words a transition as a sentence for someone who has not read the Raft paper.

use super::clients::{READ, STALE_READ, UNANSWERED};
use crate::trace::{Decision, Item, Recording, Source, Standing, What, cause, figure};
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::{Index, Micros};
use holdfast_fsm::Answer;

/// The kind of the transition that announces a forged reply.
pub(super) const FORGED: &str = "forged";

/// The tone of a sentence, which decides its colour, and the sentence without its subject.
type Predicate = (&'static str, String);

/// Returns the tone and the sentence of a transition, unless it is too minor to be told.
pub(super) fn sentence(recording: &Recording, position: usize) -> Option<Predicate> {
    let item = &recording.items[position];
    let is_leader = matches!(item.after, Some(Standing::Up(it)) if it.role == RoleKind::Leader);
    let (tone, text) = match (recording.source(position), &item.what) {
        (Some(Source::Event(Event::Committed { through })), _) if is_leader => {
            ("plain", format!("commits its log through entry {}", through.index.0))
        }
        (Some(Source::Event(Event::Leader { .. })), _) if is_leader => return None,
        (
            Some(Source::Message(Message::VoteReply { pre, granted: false, .. }, _)),
            What::Sent { to, .. },
        ) => {
            let vote = if *pre { "pre-vote" } else { "vote" };
            ("quiet", format!("rejects the request of {} for a {vote}", recording.name(*to)))
        }
        (Some(Source::Event(event)), _) => of_event(event, recording)?,
        (Some(Source::Outcome(outcome)), What::Answered { ticket, .. }) => {
            of_outcome(outcome, request(&recording.items[..position], *ticket)?)?
        }
        (_, What::Guard(_, text)) if text.contains(figure::FROM_TRASH) => return None,
        (_, What::Guard(decision, text)) => {
            let tone = match decision {
                // Most unguarded deletions are correct, so only the known cause of a loss is bad.
                Decision::Destroys if cause::after_setup(&recording.items) == Some(position) => {
                    "bad"
                }
                Decision::Keeps => "good",
                Decision::Destroys | Decision::Asks | Decision::Permits => "plain",
            };
            (tone, spell_out_reason(text, recording))
        }
        (_, What::Life { kind, text }) => of_process(kind, text, recording)?,
        (_, what) => of_other(what)?,
    };
    let subject = item.node.map_or_else(String::new, |node| format!("{} ", recording.name(node)));
    // Names of nodes and topics keep their case.
    let text = text.strip_prefix("topic ").map_or_else(|| text.clone(), |it| format!("Topic {it}"));
    Some((tone, format!("{subject}{text}.")))
}

/// Returns the time and the sentence of each result that a client received.
pub(super) fn results(recording: &Recording) -> impl Iterator<Item = (Micros, String)> {
    recording.items.iter().enumerate().filter_map(|(position, item)| match item.what {
        What::Answered { .. } | What::Life { kind: READ | STALE_READ | UNANSWERED, .. } => {
            sentence(recording, position).map(|(_, text)| (item.at, text))
        }
        _ => None,
    })
}

fn entries(first: Index, last: Index) -> String {
    match first == last {
        true => format!("entry {}", first.0),
        false => format!("entries {} to {}", first.0, last.0),
    }
}

fn of_event(event: &Event, recording: &Recording) -> Option<Predicate> {
    let count = |n: usize| if n == 1 { "1 entry".to_owned() } else { format!("{n} entries") };
    Some(match event {
        Event::Role { role: RoleKind::PreCandidate, term } => {
            ("quiet", format!("times out, and asks whether it could win term {}", term.0 + 1))
        }
        Event::Role { role: RoleKind::Candidate, term } => {
            ("quiet", format!("starts an election for term {}, and votes for itself", term.0))
        }
        Event::Role { role: RoleKind::Leader, term } => {
            ("plain", format!("becomes the leader of term {}", term.0))
        }
        Event::VoteGranted { to, term } => {
            ("quiet", format!("votes for {} in term {}", recording.who(*to), term.0))
        }
        Event::Leader { leader: Some(leader), term } => (
            "quiet",
            format!("accepts {} as the leader of term {}", recording.who(*leader), term.0),
        ),
        Event::SteppedDown { why, .. } => {
            ("plain", format!("steps down, because {}", why.as_str().replace("quorum", "majority")))
        }
        Event::Truncated { from, last, .. } => {
            ("plain", format!("removes the uncommitted {} from its log", entries(*from, *last)))
        }
        Event::Membership { at } if at.0 > 1 => {
            ("quiet", format!("now uses the configuration in entry {}", at.0))
        }
        Event::SnapshotTaken { last, .. } => {
            ("plain", format!("takes a snapshot of its state at index {}", last.index.0))
        }
        Event::SnapshotFailed { .. } => {
            ("fault", "cannot store a snapshot, and will retry".to_owned())
        }
        Event::Installed { last } => {
            ("plain", format!("installs a snapshot that ends at index {}", last.index.0))
        }
        Event::Compacted { first } => (
            "quiet",
            format!("discards the entries before index {}, which its snapshot covers", first.0),
        ),
        Event::Damaged { first, last, .. } => {
            ("fault", format!("finds corruption in {}", entries(*first, *last)))
        }
        Event::Repaired { count: repaired, left: 0 } => {
            ("good", format!("has repaired {} with data from a peer", count(*repaired)))
        }
        Event::Repaired { count: repaired, left } => {
            ("good", format!("has repaired {}, and has {left} more to repair", count(*repaired)))
        }
        _ => return None,
    })
}

/// Returns the text of a client's command or of a leadership transfer.
fn request(before: &[Item], wanted: u64) -> Option<&str> {
    let call = before.iter().rev().find_map(|item| match &item.what {
        What::Called { ticket, kind, text, .. } if *ticket <= wanted => Some((ticket, kind, text)),
        _ => None,
    });
    match call.filter(|(ticket, ..)| **ticket == wanted)? {
        (_, &"barrier", _) => None,
        (_, &"transfer", _) => Some("hand over its leadership"),
        (_, _, text) => Some(text),
    }
}

fn of_outcome(outcome: &Outcome, request: &str) -> Option<Predicate> {
    let rejects = |why: String| ("fault", format!("rejects the request to {request}: {why}"));
    Some(match outcome {
        Outcome::Committed { at, result } => match Answer::decode(result).ok()? {
            Answer::Invalid(rule) => rejects(rule.to_string()),
            Answer::TopicExists { .. } => rejects("the topic exists".to_owned()),
            Answer::NotFound => rejects("there is no such topic".to_owned()),
            _ => (
                "good",
                format!("tells the client that \"{request}\" is committed at index {}", at.index.0),
            ),
        },
        Outcome::NotCommitted(why) => rejects(why.to_string()),
        Outcome::Unknown(why) => {
            ("fault", format!("cannot tell the client whether \"{request}\" succeeded: {why}"))
        }
        Outcome::Ready { .. } | Outcome::Confirmed(_) => return None,
    })
}

fn of_process(kind: &str, text: &str, recording: &Recording) -> Option<Predicate> {
    Some(match kind {
        READ => ("good", text.to_owned()),
        STALE_READ => ("bad", text.to_owned()),
        UNANSWERED => ("fault", text.to_owned()),
        figure::BROKER | "refuses" | "removed" => ("plain", spell_out_reason(text, recording)),
        "runs" if text.contains("; held: ") => {
            ("fault", "starts, but is fenced: its disk may have lost a vote or an entry".to_owned())
        }
        "runs" => ("plain", "starts".to_owned()),
        _ => return None,
    })
}

fn of_other(what: &What) -> Option<Predicate> {
    let (tone, text) = match what {
        // The fault has said the same.
        What::Story(text) if text == "loses power" => return None,
        What::Story(text) => ("plain", text.as_str()),
        What::Called { kind: "barrier", .. } => return None,
        What::Called { kind: "transfer", .. } => ("plain", "is asked to hand over its leadership"),
        What::Called { text, .. } => return Some(("plain", format!("is asked to {text}"))),
        What::Fault { kind, text, .. } => match *kind {
            "disk-full" | FORGED => ("fault", text.as_str()),
            "kill" => ("fault", "is killed"),
            "power-loss" => ("fault", "loses power"),
            "pause" => ("fault", "is frozen"),
            "stuck" => ("fault", "has a stalled disk"),
            "wiped" => ("fault", "gets an empty disk"),
            "back-up" => ("plain", "is backed up"),
            "roll-back" => ("fault", "is restored from its backup"),
            "log-fault" => ("fault", "fails to write its log"),
            "store-fault" => ("fault", "fails to write its store"),
            "broker" => ("fault", "stops, because its broker cannot use the disk"),
            _ => return None,
        },
        What::Relief { kind, text } => match *kind {
            "pause" => ("plain", "resumes"),
            "stuck" => ("plain", "has a working disk again"),
            _ => ("plain", text.as_str()),
        },
        _ => return None,
    };
    Some((tone, text.to_owned()))
}

/// Expands the ids in the reason at the end of a text. The part before it may contain a user's names.
fn spell_out_reason(text: &str, recording: &Recording) -> String {
    let start = text.find(": ").or_else(|| text.find(", because ")).unwrap_or(text.len());
    let (start, reason) = text.split_at(start);
    let mut previous = "";
    let words = reason.split(' ').map(|word| {
        let id = word.trim_end_matches([',', ';', ':', '.', ')']);
        let number = |id: &str, prefix| id.strip_prefix(prefix)?.parse::<u64>().ok();
        let both =
            id.split_once('.').and_then(|(term, index)| number(term, 't').zip(number(index, 'i')));
        let label = if std::mem::replace(&mut previous, word) == "entry" { "" } else { "index " };
        let spelled = both
            .map(|(term, index)| format!("{label}{index} of term {term}"))
            .or_else(|| number(id, 'i').map(|index| format!("{label}{index}")))
            .or_else(|| number(id, 't').map(|term| format!("term {term}")))
            .or_else(|| {
                let mut members = recording.member_names();
                members
                    .find(|(member, _)| member.to_string() == id)
                    .map(|(_, name)| name.to_owned())
            });
        spelled.map_or_else(|| word.to_owned(), |spelled| spelled + &word[id.len()..])
    });
    format!("{start}{}", words.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_spelled_out_only_in_the_reason() {
        assert_eq!(
            spell_out_reason(
                "keeps the copy of i5: it has applied i5, entry t2.i7 and t3",
                &Recording::default()
            ),
            "keeps the copy of i5: it has applied index 5, entry 7 of term 2 and term 3"
        );
    }
}
