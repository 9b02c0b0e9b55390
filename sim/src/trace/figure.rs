//! The figure of a data-loss scenario: its narration and the brokers' decisions, one per row.
//!
//! Each node has a lane that shows its role and applied index at every row, so that stale metadata
//! is visible at a glance. The figure has no messages and no timestamps. It paints its own
//! background, in light or dark colours.

use super::svg::{escaped, lines_of};
use super::{Decision, Item, Recording, Standing, What, cause};
use holdfast_consensus::event::RoleKind;

/// Kind of the [`What::Life`] event for something that a broker reports.
pub(crate) const BROKER: &str = "broker";
/// Kind of the [`What::Life`] event that ends the setup. Earlier broker events are not drawn.
pub(crate) const SETUP_DONE: &str = "setup-done";
/// Kind of the [`What::Life`] event that starts the final check. Later events are not drawn.
pub(crate) const FINAL_CHECK: &str = "final-check";
/// Ends the description of a purge of the trash. Such routine decisions are not drawn.
pub(crate) const FROM_TRASH: &str = "from the trash";

const WIDTH: usize = 750;
const MARGIN: usize = 14;
const TOP: usize = 76;
const LINE: usize = 18;
const PADDING: usize = 7;
/// Distance between two lanes, and the width of one.
const PITCH: usize = 46;
const LANE: usize = 40;
/// Width of ten average characters in the widest common sans-serif font.
const TEN_CHARACTERS: usize = 72;

const STYLE: &str = "<style>\
svg{--ground:#fff;--ink:#1d2126;--muted:#59626b;--follower:#dde4ea;--leader:#1f5fae;\
--candidate:#f0b45f;--bad:#fbe0dd;--good:#dcf2e1}\n\
@media(prefers-color-scheme:dark){svg{--ground:#171b21;--ink:#e6e9ed;--muted:#a3acb6;\
--follower:#39424d;--leader:#2f6fc0;--candidate:#85560f;--bad:#58221f;--good:#1c4429}}\n\
text{fill:var(--ink)}.muted{fill:var(--muted)}.inverse{fill:#fff}.ground{fill:var(--ground)}\n\
.follower{fill:var(--follower)}.leader{fill:var(--leader)}.candidate{fill:var(--candidate)}\n\
.bad{fill:var(--bad)}.good{fill:var(--good)}.plain{fill:none}\n\
.rule{stroke:var(--follower)}</style>";

/// An event, with the state of every node at that moment.
struct Row {
    text: String,
    /// CSS class of the row's background.
    tone: &'static str,
    /// How often the event occurred in a row.
    times: usize,
    nodes: Vec<Standing>,
}

/// Returns true if [`What::Life`] events of this kind belong to a scenario's narration.
pub(super) fn is_narration(kind: &str) -> bool {
    [BROKER, SETUP_DONE, FINAL_CHECK].contains(&kind)
}

/// Returns true if a broker decided whether to destroy data during this run.
pub(super) fn applies_to(recording: &Recording) -> bool {
    recording.items.iter().any(|item| matches!(item.what, What::Guard(..)))
}

pub(crate) fn is_marker(item: &Item, marker: &str) -> bool {
    matches!(item.what, What::Life { kind, .. } if kind == marker)
}

fn rows(recording: &Recording) -> Vec<Row> {
    let items = &recording.items;
    let setup = items.iter().position(|item| is_marker(item, SETUP_DONE)).unwrap_or(0);
    // Most unguarded deletions are correct, so only the one that loses data is red.
    let cause_of_loss = cause::of_data_loss(recording);
    let mut nodes = vec![Standing::Down; recording.nodes.len()];
    let mut rows: Vec<Row> = Vec::new();
    for (n, item) in items.iter().take_while(|item| !is_marker(item, FINAL_CHECK)).enumerate() {
        if let (Some(state), Some(after)) = (item.node.and_then(|n| nodes.get_mut(n)), item.after) {
            *state = after;
        }
        let (text, tone) = match &item.what {
            What::Story(text) => (text, "plain"),
            _ if n < setup => continue,
            What::Guard(_, text) if text.contains(FROM_TRASH) => continue,
            What::Life { kind: BROKER, text } => (text, "plain"),
            What::Guard(_, text) if cause_of_loss == Some(n) => (text, "bad"),
            What::Guard(Decision::Keeps, text) => (text, "good"),
            What::Guard(_, text) => (text, "plain"),
            _ => continue,
        };
        let who = item.node.map_or_else(String::new, |n| format!("{} ", recording.name(n)));
        let text = format!("{who}{text}");
        match rows.last_mut() {
            Some(last) if last.text == text => last.times += 1,
            _ => rows.push(Row { text, tone, times: 1, nodes: nodes.clone() }),
        }
    }
    rows
}

/// The SVG elements so far, and the vertical position of the next one.
struct Canvas {
    out: Vec<String>,
    y: usize,
}

impl Canvas {
    fn rect(&mut self, class: &str, x: usize, width: usize, height: usize) {
        let y = self.y;
        self.out.push(format!(
            r#"<rect class="{class}" x="{x}" y="{y}" width="{width}" height="{height}"/>"#
        ));
    }

    fn text(&mut self, attributes: &str, x: usize, y: usize, text: &str) {
        self.out.push(format!(r#"<text x="{x}" y="{y}"{attributes}>{}</text>"#, escaped(text)));
    }

    /// Draws wrapped text on a background, from `x` to the right margin. Returns its height.
    fn paragraph(&mut self, tone: &str, x: usize, text: &str) -> usize {
        let width = WIDTH.saturating_sub(x + MARGIN);
        let lines = lines_of(text, width.saturating_sub(2 * PADDING) * 10 / TEN_CHARACTERS);
        let height = lines.len() * LINE + 2 * PADDING;
        self.rect(tone, x, width, height);
        self.out.push(format!(r#"<path class="rule" d="M{x} {}h{width}"/>"#, self.y));
        for (n, line) in lines.iter().enumerate() {
            self.text("", x + PADDING, self.y + PADDING + 14 + n * LINE, line);
        }
        height
    }

    fn row(&mut self, row: &Row) {
        let text = match row.times {
            1 => row.text.clone(),
            times => format!("{} ({times} times)", row.text),
        };
        let height = self.paragraph(row.tone, MARGIN + row.nodes.len() * PITCH + 4, &text);
        for (node, standing) in row.nodes.iter().enumerate() {
            let x = MARGIN + node * PITCH;
            let (class, ink, label) = match standing {
                Standing::Down => ("plain", "muted", "down".to_owned()),
                Standing::Forming => ("plain", "muted", "new".to_owned()),
                Standing::Up(at) => {
                    let (class, ink) = match at.role {
                        RoleKind::Leader => ("leader", "inverse"),
                        RoleKind::Follower => ("follower", "ink"),
                        RoleKind::Candidate | RoleKind::PreCandidate => ("candidate", "ink"),
                    };
                    (class, ink, at.applied.0.to_string())
                }
            };
            self.rect(class, x, LANE, height);
            let attributes = format!(r#" class="{ink}" text-anchor="middle""#);
            self.text(&attributes, x + LANE / 2, self.y + PADDING + 14, &label);
        }
        self.y += height;
    }

    /// Draws the violation, or else the `result` fact, if the recording has one.
    fn outcome(&mut self, recording: &Recording) {
        let result = recording.facts.iter().find(|(name, _)| name == "result");
        let (tone, text) = match (recording.violation(), result) {
            (Some((property, evidence)), _) => ("bad", format!("VIOLATED {property}: {evidence}")),
            (None, Some((_, result))) => ("good", format!("Result: {result}")),
            (None, None) => return,
        };
        self.y += 10;
        self.y += self.paragraph(tone, MARGIN, &text);
    }

    fn legend(&mut self) {
        self.y += 12;
        let small = r#" class="muted" font-size="12""#;
        for (n, role) in ["leader", "follower", "candidate"].into_iter().enumerate() {
            let x = MARGIN + n * 86;
            self.rect(role, x, 12, 12);
            self.text(small, x + 17, self.y + 10, role);
        }
        let note = "Time runs downwards, not to scale. Messages are not shown.";
        self.text(&format!(r#"{small} text-anchor="end""#), WIDTH - MARGIN, self.y + 10, note);
        self.y += 12 + MARGIN;
    }
}

/// Renders the figure as an SVG document.
pub(super) fn write(recording: &Recording) -> String {
    let mut canvas = Canvas { out: Vec::new(), y: TOP };
    canvas.text(r#" font-size="16" font-weight="600""#, MARGIN, 27, &recording.title);
    canvas.text(r#" class="muted" font-size="12""#, MARGIN, 51, "applied index on");
    for (node, name) in recording.nodes.iter().enumerate() {
        let x = MARGIN + node * PITCH + LANE / 2;
        canvas.text(r#" text-anchor="middle" font-weight="600""#, x, TOP - 7, name);
    }
    for row in rows(recording) {
        canvas.row(&row);
    }
    canvas.outcome(recording);
    canvas.legend();
    let (height, title, body) = (canvas.y, escaped(&recording.title), canvas.out.join("\n"));
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" \
         width=\"{WIDTH}\" height=\"{height}\" font-family=\"system-ui, sans-serif\" \
             font-size=\"13.5\" role=\"img\" aria-label=\"{title}\">\n{STYLE}\n\
         <rect class=\"ground\" width=\"{WIDTH}\" height=\"{height}\" rx=\"6\"/>\n{body}\n</svg>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figure(events: Vec<What>) -> String {
        let mut recording = Recording { nodes: vec!["n1".to_owned()], ..Recording::default() };
        let item = |what| Item { at: 1_234_567, node: Some(0), what, after: None };
        recording.items.extend(events.into_iter().map(item));
        crate::trace::svg::write(&recording)
    }

    fn destroys(text: &str) -> What {
        What::Guard(Decision::Destroys, text.to_owned())
    }

    #[test]
    fn figure_omits_routine_events_and_counts_repeats() {
        let svg = figure(vec![
            What::Story("narrates <early>".to_owned()),
            destroys("prepares"),
            What::life(SETUP_DONE, ""),
            destroys("discards"),
            What::Timer,
            What::Guard(Decision::Permits, format!("purges a note {FROM_TRASH}")),
            destroys("discards"),
            What::life(FINAL_CHECK, ""),
            What::life(BROKER, "resumes"),
        ]);
        assert!(svg.contains(">n1 narrates &lt;early&gt;<"), "{svg}");
        assert!(svg.contains(">n1 discards (2 times)<"), "{svg}");
        for absent in ["prepares", "purges", "resumes", "timer", "guard", "234"] {
            assert!(!svg.contains(absent), "{absent}: {svg}");
        }
    }
}
