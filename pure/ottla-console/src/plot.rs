//! Plots as SVG. The drawing stretches to its box, and the labels are HTML beside it, so they keep their size.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter, Write as _};

use askama::Template;
use askama::filters::HtmlSafe;
use serde::Serialize;

use crate::shown;

/// The time spans that a plot can cover. A plot uses the shortest span that contains all its points.
const SPANS_MINUTES: [i64; 5] = [2, 6, 10, 30, 60];
const POINTS_MAX: i64 = 180;
/// The size of the drawing's coordinates.
const WIDTH: f64 = 1000.0;
const HEIGHT: f64 = 200.0;

/// A card with up to two lines over the recent past.
#[derive(Debug, Serialize)]
pub struct TimePlot {
    title: &'static str,
    unit: PlotUnit,
    now_ms: i64,
    lines: Vec<PlotLine>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PlotUnit {
    Count,
    Millis,
    Rate,
    ByteRate,
}

#[derive(Debug, Serialize)]
struct PlotLine {
    name: &'static str,
    /// The points of the line, oldest first. Each has a time in milliseconds since 1970 and a value.
    points: Vec<(i64, f64)>,
}

impl TimePlot {
    pub fn new(title: &'static str, unit: PlotUnit, now_ms: i64) -> TimePlot {
        TimePlot { title, unit, now_ms, lines: Vec::new() }
    }

    #[must_use]
    pub fn line(mut self, name: &'static str, points: Vec<(i64, f64)>) -> TimePlot {
        self.lines.push(PlotLine { name, points });
        self
    }

    fn drawn(&self) -> DrawnPlot {
        let oldest =
            self.lines.iter().filter_map(|line| line.points.first()).map(|(at, _)| *at).min();
        let age = oldest.map_or(0, |oldest| self.now_ms - oldest);
        let minutes =
            SPANS_MINUTES.into_iter().find(|minutes| age <= minutes * 60_000).unwrap_or(60);
        let span = minutes * 60_000;
        let begin = self.now_ms - minutes * 60_000;
        let thinned: Vec<_> =
            self.lines.iter().map(|line| self.thinned(line, begin, span / POINTS_MAX)).collect();
        let top =
            self.unit.top(thinned.iter().flatten().map(|(_, value)| *value).fold(0.0, f64::max));
        let x = |at: i64| ((at - begin) as f64 / span as f64 * WIDTH).clamp(0.0, WIDTH);
        let mut lines = Vec::new();
        let mut hover = BTreeMap::new();
        for (index, (line, points)) in self.lines.iter().zip(&thinned).enumerate() {
            for (at, value) in points {
                let texts =
                    hover.entry(*at).or_insert_with(|| vec!["–".to_owned(); self.lines.len()]);
                texts[index] = self.unit.text(*value);
            }
            let places = points.iter().map(|(at, value)| (x(*at), HEIGHT * (1.0 - value / top)));
            let path = path_of(places);
            let first = points.first().map_or(0.0, |(at, _)| x(*at));
            let area = if path.is_empty() {
                String::new()
            } else {
                format!("{path}V{HEIGHT}H{first:.1}Z")
            };
            let last =
                line.points.last().map_or("–".to_owned(), |(_, value)| self.unit.text(*value));
            lines.push(DrawnLine { name: line.name, last, path, area });
        }
        let hover =
            hover.iter().map(|(at, texts)| format!("{:.0}|{at}|{}", x(*at), texts.join("|")));
        DrawnPlot {
            title: self.title,
            lines,
            levels: [top, top / 2.0].map(|level| self.unit.text(level)),
            minutes,
            hover: hover.collect::<Vec<_>>().join(";"),
        }
    }

    /// Reduces a line to one point for each `step` milliseconds, using the mean for rates and the maximum for other values.
    fn thinned(&self, line: &PlotLine, begin: i64, step: i64) -> Vec<(i64, f64)> {
        let shown = &line.points[line.points.partition_point(|(at, _)| *at < begin)..];
        let runs = shown.chunk_by(|one, next| one.0 / step == next.0 / step);
        let point = |run: &[(i64, f64)]| {
            let values = run.iter().map(|(_, value)| *value);
            let value = match self.unit {
                PlotUnit::Rate | PlotUnit::ByteRate => values.sum::<f64>() / run.len() as f64,
                PlotUnit::Count | PlotUnit::Millis => values.fold(0.0, f64::max),
            };
            (run[run.len() - 1].0, value)
        };
        runs.map(point).collect()
    }
}

impl PlotUnit {
    fn text(self, value: f64) -> String {
        match self {
            PlotUnit::Count => shown::short(value),
            PlotUnit::Millis => shown::span(value),
            PlotUnit::Rate => format!("{}/s", shown::short(value)),
            PlotUnit::ByteRate => format!("{}/s", shown::bytes(value)),
        }
    }

    /// Returns the top of the vertical axis: a round value at or above `peak`, whose half is round too.
    fn top(self, peak: f64) -> f64 {
        let units = [86_400e3, 3600e3, 60e3].into_iter().filter(|_| self == PlotUnit::Millis);
        let unit = units.into_iter().find(|unit| peak > 2.0 * unit).unwrap_or(1.0);
        let peak = (peak / unit).max(2.0);
        let power = 10_f64.powf(peak.log10().floor());
        let steps = [1.0, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter();
        steps.into_iter().find(|step| step * power >= peak).unwrap_or(10.0) * power * unit
    }
}

impl Display for TimePlot {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        self.drawn().fmt(out)
    }
}

impl HtmlSafe for TimePlot {}

#[derive(Template)]
#[template(path = "parts/plot.html")]
struct DrawnPlot {
    title: &'static str,
    lines: Vec<DrawnLine>,
    /// The labels at the top and in the middle of the vertical axis.
    levels: [String; 2],
    minutes: i64,
    /// The data for the tooltips: `X|TIME|TEXT|TEXT` for each point, separated by `;`.
    hover: String,
}

struct DrawnLine {
    name: &'static str,
    last: String,
    path: String,
    area: String,
}

/// A small line for a table, from 0 up to its largest value.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Sparkline(pub Vec<f64>);

impl Display for Sparkline {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let top = self.0.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
        let step = 100.0 / self.0.len().saturating_sub(1).max(1) as f64;
        let places = self
            .0
            .iter()
            .enumerate()
            .map(|(at, value)| (at as f64 * step, 19.0 - 18.0 * value / top));
        let attributes =
            r#"class="spark" viewBox="0 0 100 20" preserveAspectRatio="none" aria-hidden="true""#;
        write!(out, r#"<svg {attributes}><path d="{}"/></svg>"#, path_of(places))
    }
}

impl HtmlSafe for Sparkline {}

/// A bar that is filled to a share between 0 and 1. It has no label, so the page must show the number beside it.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct ShareBar(pub f64);

impl Display for ShareBar {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let percent = if self.0 > 0.0 { self.0.min(1.0) * 100.0 } else { 0.0 };
        write!(
            out,
            r#"<svg class="bar" aria-hidden="true"><rect width="{percent:.1}%" height="100%"/></svg>"#
        )
    }
}

impl HtmlSafe for ShareBar {}

fn path_of(places: impl Iterator<Item = (f64, f64)>) -> String {
    let mut path = String::new();
    for (x, y) in places {
        // The first point is also drawn as a line of zero length, so that a single point shows as a dot.
        let (verb, dot) = if path.is_empty() { ('M', "h0") } else { ('L', "") };
        let _memory_takes_all = write!(path, "{verb}{x:.1} {y:.1}{dot}");
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_is_thinned_and_keeps_its_peak() {
        let points = (1..=720).map(|at| (at * 5000, if at == 333 { 170e3 } else { 0.0 }));
        let drawn = TimePlot::new("Lag", PlotUnit::Millis, 3_600_000)
            .line("worst", points.collect())
            .drawn();
        assert_eq!((drawn.minutes, drawn.levels), (60, ["3 min".to_owned(), "90 s".to_owned()]));
        assert_eq!(
            (drawn.hover.split(';').count(), drawn.hover.matches("2.8 min").count()),
            (181, 1)
        );
    }
}
