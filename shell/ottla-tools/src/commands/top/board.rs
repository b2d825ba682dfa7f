//! The texts that `ottla top` shows, without their layout.

/// One state of the cluster.
#[derive(Debug, Default)]
pub(super) struct Dashboard {
    pub(super) title: String,
    pub(super) health: String,
    pub(super) tone: TextTone,
    pub(super) totals: String,
    /// The bytes per second in and out at each reading, the oldest first.
    pub(super) history: Vec<[f64; 2]>,
    pub(super) warnings: Vec<String>,
    pub(super) lists: Vec<DashboardTable>,
}

/// A table, with the most important row first.
#[derive(Debug)]
pub(super) struct DashboardTable {
    pub(super) name: &'static str,
    pub(super) header: &'static [&'static str],
    /// The number of leading columns that contain text. The remaining columns contain numbers.
    pub(super) text_columns: usize,
    pub(super) rows: Vec<DashboardRow>,
}

#[derive(Debug)]
pub(super) struct DashboardRow {
    pub(super) cells: Vec<String>,
    pub(super) tone: TextTone,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum TextTone {
    #[default]
    Plain,
    Idle,
    Good,
    Doubtful,
    Bad,
}

impl Dashboard {
    pub(super) fn mark_stale(&mut self, cause: &str) {
        (self.health, self.tone) = (format!("these numbers are old: {cause}"), TextTone::Bad);
    }
}

/// Formats a number with at most four digits and an SI prefix: `0.5`, `950`, `12.3k`.
pub(super) fn count(number: f64) -> String {
    let mut number = number;
    let mut prefixes = ["", "k", "M", "G", "T", "P", "E"].as_slice();
    while number >= 999.5 && prefixes.len() > 1 {
        (number, prefixes) = (number / 1e3, &prefixes[1..]);
    }
    let is_whole = number >= 99.95 || (prefixes[0].is_empty() && number.fract() == 0.0);
    format!("{number:.*}{}", usize::from(!is_whole), prefixes[0])
}

pub(super) fn byte_rate(bytes: f64) -> String {
    format!("{}B/s", count(bytes.round()))
}

pub(super) fn span(ms: i64) -> String {
    match ms / 1000 {
        _ if ms == 0 => "0s".to_owned(),
        ..10 => format!("{:.1}s", ms as f64 / 1e3),
        s @ ..60 => format!("{s}s"),
        s @ ..3600 => format!("{}m{:02}s", s / 60, s % 60),
        s @ ..86_400 => format!("{}h{:02}m", s / 3600, s / 60 % 60),
        s => format!("{}d{:02}h", s / 86_400, s / 3600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stay_short() {
        let counts = [0.0, 0.5, 12.0, 999.4, 999.6, 12_340.0, 9.2e18].map(count);
        assert_eq!(counts, ["0", "0.5", "12", "999", "1.0k", "12.3k", "9.2E"]);
        let spans = [0, 1500, 59_999, 61_000, 3_660_000, 90_000_000].map(span);
        assert_eq!(spans, ["0s", "1.5s", "59s", "1m01s", "1h01m", "1d01h"]);
    }
}
