//! The results of a run: one line per round, then a table or JSON.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::time::Duration;

use harness::error_at;
use ottla_judge::{History, What, judge};
use serde_json::json;

use super::drivers::EventCounts;
use crate::files;

/// The maximum number of violations to print per guarantee.
const VIOLATIONS_MAX: usize = 20;

/// Results of a run.
#[derive(Default)]
pub(crate) struct TortureReport {
    seed: u64,
    rounds: u64,
    /// How often the brokers were disturbed, by kind.
    disturbed: BTreeMap<String, u64>,
    /// Further figures, with their names.
    figures: Vec<(&'static str, String)>,
    starts: Vec<Duration>,
    before: EventCounts,
    /// The errors that the task has found by itself, and that do not show in the clients' histories.
    pub(crate) wrong: Vec<String>,
    /// Violated guarantees, each with its first violations.
    broken: Vec<(String, Vec<String>)>,
    violations: usize,
    events: usize,
    sent: usize,
    acknowledged: usize,
    failed: usize,
    read: usize,
    read_back: usize,
    commits: usize,
    committed: usize,
    took: Duration,
}

impl TortureReport {
    pub(crate) fn new(seed: u64) -> TortureReport {
        TortureReport { seed, ..TortureReport::default() }
    }

    /// Counts a start that took this long.
    pub(crate) fn served(&mut self, after: Duration) {
        self.starts.push(after);
    }

    pub(crate) fn figure(&mut self, name: &'static str, figure: impl ToString) {
        self.figures.push((name, figure.to_string()));
    }

    /// Counts a disturbance.
    pub(crate) fn count_disturbance(&mut self, what: &str) {
        *self.disturbed.entry(what.to_string()).or_default() += 1;
    }

    /// Prints the round's line.
    pub(crate) fn round(&mut self, number: u64, of: u64, description: &str, counts: EventCounts) {
        self.rounds = number;
        let more = counts.acks - self.before.acks;
        println!(
            "round {number:>4}/{of}   sent {:>8}   acknowledged {:>8} (+{more})   failed {}   \
             read {:>8}   {description}",
            counts.sends, counts.acks, counts.fails, counts.reads,
        );
        self.before = counts;
    }

    /// Reads the histories and runs the judge.
    pub(crate) fn judge(&mut self, folder: &Path, took: Duration) -> Result<(), String> {
        println!("judging");
        self.took = took;
        let mut history = read_histories(folder, |_| true)?;
        self.events = history.len();
        self.sent = history.count(|what| matches!(what, What::Send { .. }));
        self.acknowledged = history.count(|what| matches!(what, What::Ack { .. }));
        self.failed = history.count(|what| matches!(what, What::Fail { .. }));
        self.read = history.count(|what| matches!(what, What::Read { .. }));
        self.read_back = history.count(|what| matches!(what, What::Final { .. }));
        self.commits = history.count(|what| matches!(what, What::Commit { .. }));
        self.committed = history.count(|what| matches!(what, What::Committed { .. }));
        let verdict = judge(&mut history);
        self.violations = verdict.count + self.wrong.len();
        for promise in verdict.broken() {
            let texts = verdict.violations.iter().filter(|found| found.promise == promise);
            let texts = texts.take(VIOLATIONS_MAX).map(|found| found.text.clone()).collect();
            self.broken.push((promise.to_string(), texts));
        }
        if !self.wrong.is_empty() {
            self.broken.push(("progress".to_string(), self.wrong.clone()));
        }
        Ok(())
    }

    /// Whether the result is as expected: no violations, or, in a control run, a data loss that the history checker detected.
    pub(crate) fn is_expected(&self, control: bool) -> bool {
        let lost = self.broken.iter().any(|(promise, _)| promise == "lost");
        if control { lost } else { self.violations == 0 && self.acknowledged > 0 }
    }

    pub(crate) fn print(&self, as_json: bool) {
        let mut starts: Vec<u128> = self.starts.iter().map(Duration::as_millis).collect();
        starts.sort_unstable();
        let middle = starts.get(starts.len() / 2).copied().unwrap_or(0);
        let longest = starts.last().copied().unwrap_or(0);
        if as_json {
            let broken: Vec<_> = self
                .broken
                .iter()
                .map(|(promise, texts)| json!({"promise": promise, "first": texts}))
                .collect();
            let result = json!({
                "seed": self.seed, "rounds": self.rounds,
                "disturbed": self.disturbed,
                "start_ms": {"median": middle, "longest": longest},
                "sent": self.sent, "acknowledged": self.acknowledged, "failed": self.failed,
                "read": self.read, "read_back": self.read_back, "commits": self.commits,
                "committed_asked": self.committed, "events": self.events,
                "figures": self.figures, "seconds": self.took.as_secs(),
                "violations": self.violations, "broken": broken,
            });
            println!("{result}");
            return;
        }
        println!("\n{:<34} {:>12}", "seed", self.seed);
        println!("{:<34} {:>12}", "rounds", self.rounds);
        for (kind, times) in &self.disturbed {
            println!("{kind:<34} {times:>12}");
        }
        if !starts.is_empty() {
            println!("{:<34} {middle:>9} ms   longest {longest} ms", "time to start, median");
        }
        println!("{:<34} {:>12}", "records sent", self.sent);
        println!(
            "{:<34} {:>12}   outcome unknown {}",
            "acknowledged", self.acknowledged, self.failed
        );
        println!("{:<34} {:>12}", "read by the groups", self.read);
        println!("{:<34} {:>12}", "read back in the end", self.read_back);
        println!("{:<34} {:>12}   asked for {}", "offsets committed", self.commits, self.committed);
        for (name, figure) in &self.figures {
            println!("{name:<34} {figure:>12}");
        }
        println!("{:<34} {:>10} s", "took", self.took.as_secs());
        println!("{:<34} {:>12}", "violations of promises", self.violations);
        for (promise, texts) in &self.broken {
            println!("  {promise}");
            texts.iter().for_each(|text| println!("    {text}"));
        }
    }
}

/// Reads the chosen lines of all histories in a folder.
pub(crate) fn read_histories(folder: &Path, chosen: fn(&str) -> bool) -> Result<History, String> {
    let mut history = History::default();
    for path in files::list(folder, ".jsonl")? {
        let file = File::open(&path).map_err(error_at(&path))?;
        for (line, number) in BufReader::new(file).lines().zip(1..) {
            let line = line.map_err(error_at(&path))?;
            if chosen(&line) {
                let pushed = history.push_line(&line);
                pushed.map_err(|error| format!("{}:{number}: {error}", path.display()))?;
            }
        }
    }
    Ok(history)
}
