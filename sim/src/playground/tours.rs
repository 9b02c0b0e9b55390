//! Guided tours: runs whose steps have captions.

mod losses;

use super::{events, figure8};
use crate::broker::Mode;
use crate::scenario;
use crate::trace::figure::{FINAL_CHECK, is_marker};
use crate::trace::{Item, What};
use crate::world::Frame;
use losses::{LOSSES, Loss};
use serde_json::{Value, json};

const FIGURE_8: &str = "figure-8";

/// Lists the tours with their variants. A variant's name is `TOUR/VARIANT`.
pub(super) fn list() -> Value {
    let variant = |tour: &str, name: &str, title: &str| json!({ "name": format!("{tour}/{name}"), "title": title });
    let of_loss = |loss: &Loss| {
        let title = |mode: Mode| {
            if mode == Mode::Local {
                "local check".to_owned()
            } else {
                format!("guard {}", mode.name())
            }
        };
        let variants =
            loss.endings.iter().map(|(mode, _)| variant(loss.scenario, mode.name(), &title(*mode)));
        json!({ "title": loss.title, "variants": variants.collect::<Vec<_>>() })
    };
    let variants =
        [variant(FIGURE_8, "d", "(d) overwritten"), variant(FIGURE_8, "e", "(e) committed")];
    LOSSES
        .iter()
        .map(of_loss)
        .chain([json!({ "title": "Figure 8 of the Raft paper", "variants": variants })])
        .collect()
}

/// Runs a tour. Returns `None` if there is none of this name.
pub(super) fn run(name: &str) -> Option<Result<Value, String>> {
    match name.split_once('/')? {
        (FIGURE_8, case @ ("d" | "e")) => Some(figure(case == "d")),
        (tour, guard) => {
            let loss = LOSSES.iter().find(|loss| loss.scenario == tour)?;
            let (mode, ending) = loss.endings.iter().find(|(mode, _)| mode.name() == guard)?;
            let (report, frames) = scenario::run_with_frames(scenario::named(tour)?, *mode);
            if let Some(violation) = &report.violation {
                return Some(Err(violation.to_string()));
            }
            let items = &report.trace.items;
            let end = items.iter().position(|item| is_marker(item, FINAL_CHECK))?;
            let verdict = match report.lost.len() {
                0 => "No record is lost.".to_owned(),
                lost => format!("{lost} records are lost."),
            };
            let tour = captioned(&frames, &items[..=end], loss.opening.iter().chain(*ending));
            Some(tour.map(|(events, steps)| json!({ "nodes": report.trace.nodes, "events": events, "steps": steps, "verdict": verdict, "lost": report.lost.len() })))
        }
    }
}

fn figure(is_overwritten: bool) -> Result<Value, String> {
    let mut world = figure8::run(is_overwritten).map_err(|violation| violation.to_string())?;
    let (frames, items) = world.frames();
    let mut events = events::since(frames, items, 0);
    let captions = items
        .iter()
        .filter_map(|item| if let What::Story(text) = &item.what { Some(text) } else { None });
    let mut steps = Vec::new();
    for caption in captions {
        let position = events
            .iter()
            .position(|event| event["text"] == **caption)
            .ok_or("a caption is missing")?;
        events[position]["type"] = json!("caption");
        steps.push(json!({ "end": position + 1, "caption": caption }));
    }
    Ok(json!({ "nodes": figure8::NODES, "events": events, "steps": steps }))
}

/// Returns the events and the steps of a run. Each step ends with the next note that has its cue,
/// or with the run if the cue is empty.
fn captioned<'a>(
    frames: &[Frame],
    items: &[Item],
    steps: impl Iterator<Item = &'a losses::Step>,
) -> Result<(Vec<Value>, Vec<Value>), String> {
    let frames = &frames[..frames.partition_point(|frame| frame.position < items.len())];
    let events = events::since(frames, items, 0);
    let (mut from, mut found) = (0, Vec::new());
    for (cue, caption) in steps {
        let has_cue = |event: &Value| {
            event["type"] == "note" && event["text"].as_str().is_some_and(|text| text.contains(cue))
        };
        from = match cue.is_empty() {
            true => events.len() - 1,
            false => {
                from + events[from..]
                    .iter()
                    .position(has_cue)
                    .ok_or_else(|| format!("the run never says {cue:?}"))?
            }
        };
        found.push(json!({ "end": from + 1, "caption": caption }));
    }
    Ok((events, found))
}
