//! Draws the results of an experiment as SVG, with one panel for each metric and group of cases.

use super::results::{Distribution, Metric, Results, figure};
use crate::trace::svg::escaped;
use serde::Deserialize;

/// The palette of Okabe and Ito, which colour-blind readers can tell apart.
const COLOURS: [&str; 7] =
    ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000"];
/// The size of the plotting area, and the height of a line of text.
const WIDTH: f64 = 500.0;
const HEIGHT: f64 = 180.0;
const LINE: f64 = 20.0;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
pub(super) struct Plot {
    title: String,
    metrics: Vec<Metric>,
    style: Style,
    log: bool,
}

#[derive(Copy, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Style {
    #[default]
    Box,
    Cdf,
}

/// A horizontal axis. Its first and last ticks enclose the data.
struct Axis {
    ticks: Vec<f64>,
    is_log: bool,
}

impl Axis {
    fn new(values: impl Iterator<Item = f64>, is_log: bool) -> Self {
        let values = Vec::from_iter(values.filter(|it| it.is_finite() && *it > 0.0));
        let [low, high] =
            [f64::min, f64::max].map(|pick| values.iter().copied().reduce(pick).unwrap_or(1.0));
        let steps: &[u64] = if is_log && high > 1000.0 * low { &[1] } else { &[1, 2, 5] };
        let round =
            Vec::from_iter((0..18).flat_map(|power| {
                steps.iter().map(move |it| (it * 10u64.pow(power)) as f64 / 1000.0)
            }));
        let above = |value: f64| round.partition_point(|it| *it < value);
        let ticks = if is_log {
            let first = above(low).saturating_sub(1);
            round[first..=above(high).max(first + 1)].to_vec()
        } else {
            let step = round[above(high / 8.0)];
            (0..9).map(|it| f64::from(it) * step).take_while(|it| *it < high + step).collect()
        };
        Self { ticks, is_log }
    }

    fn x(&self, value: f64) -> f64 {
        let ends = [value, self.ticks[0], self.ticks[self.ticks.len() - 1]];
        let [value, low, high] = ends.map(|it| if self.is_log { it.ln() } else { it });
        WIDTH * ((value - low) / (high - low)).clamp(0.0, 1.0)
    }
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(
        "<text x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"{anchor}\">{}</text>\n",
        y + 4.0,
        escaped(text)
    )
}

fn path(steps: &str, colour: &str, width: u8) -> String {
    format!("<path d=\"{steps}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"{width}\"/>\n")
}

/// The quantiles that are drawn, in thousandths.
fn quantiles(all: &Distribution) -> impl Iterator<Item = (usize, f64)> {
    (0..=1000).step_by(5).map(|it| (it, all.quantile(it)))
}

impl Plot {
    /// Returns a panel and its height. Each series has a label and the number of its colour.
    fn panel(&self, metric: Metric, series: &[(String, usize, &Distribution)]) -> (String, f64) {
        let axis = Axis::new(series.iter().flat_map(|it| quantiles(it.2)).map(|it| it.1), self.log);
        let height =
            (LINE * series.len() as f64).max(if self.style == Style::Cdf { HEIGHT } else { LINE });
        let mut svg = text(WIDTH / 2.0, height + 1.5 * LINE, "middle", metric.names().1);
        if series.is_empty() {
            return (svg + &text(WIDTH / 2.0, LINE, "middle", "no samples"), height);
        }
        for tick in &axis.ticks {
            svg += &path(&format!("M{:.1} 0V{height}", axis.x(*tick)), "#ddd", 1);
            svg += &text(
                axis.x(*tick),
                height + 12.0,
                "middle",
                &((tick * 1000.0).round() / 1000.0).to_string(),
            );
        }
        for percent in (0..=100).step_by(25).filter(|_| self.style == Style::Cdf) {
            let y = height * f64::from(100 - percent) / 100.0;
            svg += &(path(&format!("M0 {y}H{WIDTH}"), "#ddd", 1)
                + &text(-6.0, y, "end", &format!("{percent}%")));
        }
        for (row, (label, number, all)) in series.iter().enumerate() {
            let (y, colour) = (LINE * (row as f64 + 0.5), COLOURS[number % COLOURS.len()]);
            if self.style == Style::Cdf {
                let points = quantiles(all).filter(|it| it.1.is_finite()).map(|(share, value)| {
                    let y = height * (1000 - share) as f64 / 1000.0;
                    format!("{}{:.1} {y:.1}", if share == 0 { 'M' } else { 'L' }, axis.x(value))
                });
                let line = path(
                    &format!("M{} {y}h24{}", WIDTH + 16.0, String::from_iter(points)),
                    colour,
                    2,
                );
                svg += &format!(
                    "<g stroke-dasharray=\"6 {}\">{line}</g>\n",
                    3 * (number / COLOURS.len())
                );
                svg += &text(WIDTH + 46.0, y, "start", label);
            } else {
                let [min, low, median, high, max] =
                    [0, 250, 500, 750, 1000].map(|it| axis.x(all.quantile(it)));
                svg += &path(&format!("M{min:.1} {y}H{max:.1}"), colour, 1);
                svg += &path(&format!("M{low:.1} {y}H{high:.1}"), colour, 8);
                svg += &path(&format!("M{median:.1} {}v16", y - 8.0), colour, 3);
                svg += &(text(-10.0, y, "end", label)
                    + &text(
                        WIDTH + 12.0,
                        y,
                        "start",
                        &format!("median {}", figure(all.quantile(500))),
                    ));
            }
        }
        (svg, height)
    }
}

impl Results<'_> {
    /// The metrics that the file asks to plot, or else the first one that has samples.
    pub(super) fn plotted(&self) -> Vec<Metric> {
        let asked = &self.experiment.plot.metrics;
        if asked.is_empty() { self.metrics().into_iter().take(1).collect() } else { asked.clone() }
    }

    /// The plot.
    #[must_use]
    pub fn svg(&self) -> String {
        let (plot, cases) = (&self.experiment.plot, &self.experiment.cases);
        let labels =
            7.5 * cases.iter().map(|it| it.label().chars().count()).max().unwrap_or(0) as f64;
        let (left, right) =
            if plot.style == Style::Cdf { (56.0, labels + 56.0) } else { (labels + 24.0, 130.0) };
        let (width, mut top) = (left + WIDTH + right, 2.0 * LINE);
        let mut svg = format!(
            "<g font-weight=\"bold\">{}</g>\n",
            text(width / 2.0, LINE, "middle", &plot.title)
        );
        let first_of_panel = |case: usize| {
            cases.iter().position(|it| it.settings.panel == cases[case].settings.panel)
        };
        for metric in self.plotted() {
            let distributions = self.distributions(metric);
            for first in (0..cases.len()).filter(|it| first_of_panel(*it) == Some(*it)) {
                let members = distributions.iter().filter(|it| first_of_panel(it.0) == Some(first));
                let series = Vec::from_iter(members.enumerate().map(|(row, (case, all))| {
                    // Boxes have labels, so their colour shows which cases share a name.
                    let names =
                        cases[..=*case].chunk_by(|a, b| a.settings.name == b.settings.name).count();
                    (
                        cases[*case].label(),
                        if plot.style == Style::Cdf { row } else { names - 1 },
                        all,
                    )
                }));
                let ((panel, height), heading) =
                    (plot.panel(metric, &series), &cases[first].settings.panel);
                top += if heading.is_empty() { 0.0 } else { LINE };
                svg += &format!(
                    "<g transform=\"translate({left} {top})\">\n{}{panel}</g>\n",
                    text(0.0, -14.0, "start", heading)
                );
                top += height + 3.0 * LINE;
            }
        }
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{top}\" viewBox=\"0 0 {width} {top}\" \
             font-family=\"sans-serif\" font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{svg}</svg>\n"
        )
    }
}
