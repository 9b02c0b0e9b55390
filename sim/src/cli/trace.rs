//! `--trace FILE`: writes a run as text, HTML or SVG, depending on the file's extension.

use super::{Exit, flag, program, seconds, write_file};
use crate::campaign::{Run, Source};
use crate::trace::{Recording, html, svg, text};

/// Writes the trace of a run of `named`, a seed or the file of a tape.
///
/// # Errors
/// The exit status, after saying why.
pub(super) fn write_trace(path: &str, named: &str, run: &Run, source: &Source) -> Exit {
    let mut recording = run.trace.clone();
    describe(&mut recording, named, run, source);
    write_recording(path, &recording)
}

/// Writes a recording in the form that the name of the file asks for.
///
/// # Errors
/// The exit status, after saying why.
pub fn write_recording(path: &str, recording: &Recording) -> Exit {
    let text = match path.rsplit_once('.') {
        Some((_, "html" | "htm")) => html::write(recording),
        Some((_, "svg")) => svg::write(recording),
        _ => text::write(recording),
    };
    write_file(path, &text)
}

/// Sets the title and the facts of a recording.
fn describe(recording: &mut Recording, named: &str, run: &Run, source: &Source) {
    let summary = &run.summary;
    // A tape names its profile itself.
    let (kind, flags) = match source {
        Source::Seed(_, profile) => ("seed", flag(*profile).to_owned()),
        Source::Tape(_) => ("tape", String::new()),
        Source::Play(_, play) => {
            let (name, guard) = (play.label(), play.guard.name());
            ("seed", format!(" --scenario {name} --guard {guard}"))
        }
    };
    recording.title = match source.play() {
        Some(play) => {
            let (name, guard) = (play.label(), play.guard.name());
            format!("{name} with the guard {guard}, {kind} {named}")
        }
        None => format!("{kind} {named}"),
    };
    let facts = [
        ("reproduce", format!("{} replay {named}{flags}", program())),
        ("virtual seconds", format!("{:.3}", seconds(summary.virtual_micros))),
        ("events", summary.events.to_string()),
        ("acknowledged", summary.acked.to_string()),
        ("hash", format!("{:016x}", summary.hash)),
    ];
    recording.facts = facts.map(|(name, value)| (name.to_owned(), value)).to_vec();
}
