//! `ottla perf`: measures how fast a cluster takes and returns records, as seen from this machine.
//!
//! 1 MB is 10^6 bytes of keys and values. Latencies are in milliseconds. With `--rate`, latency begins when the record
//! was due, so that a stalled cluster is charged for all records that had to wait.

use std::time::Duration;

use crate::schedule;
use clap::Subcommand;

use super::Format;
use crate::exit::Exit;
use crate::output;

mod summary;

mod meter;

mod load;

mod consume;
mod latency;
mod produce;

/// `ottla perf ...`
#[derive(Debug, Subcommand)]
pub enum PerfCommand {
    /// Send records, as fast as possible or at a rate.
    Produce(produce::PerfProduce),
    /// Read records as fast as possible and discard them.
    Consume(consume::PerfConsume),
    /// Send records at a rate, read them back, and measure the time from end to end.
    Latency(latency::PerfLatency),
}

pub fn run(command: PerfCommand) -> Exit {
    match command {
        PerfCommand::Produce(flags) => produce::run(flags),
        PerfCommand::Consume(flags) => consume::run(flags),
        PerfCommand::Latency(flags) => latency::run(flags),
    }
}

/// Writes the summary and returns the exit code. `stopped` is the exit code of a signal or a timeout that ended the run
/// early.
fn report(meter: &meter::Meter, format: Format, stopped: Option<Exit>) -> Exit {
    let summary = meter.summary();
    match format {
        Format::Text => output::print(&summary.text()),
        Format::Json => output::print(&format!("{:#}\n", summary.json())),
        Format::Jsonl => output::print(&format!("{}\n", summary.json())),
    }
    if summary.failures == 0 {
        return stopped.unwrap_or(Exit::Done);
    }
    let reason = meter.first_failure().unwrap_or_default();
    output::eprint_line(&format!(
        "error: {} records failed, the first: {reason}",
        summary.failures
    ));
    stopped.unwrap_or(Exit::Failed)
}

/// Parses a length of time in seconds.
fn seconds(text: &str) -> Result<Duration, String> {
    const TIME_MAX: Duration = Duration::from_secs(1_000_000_000);
    let time =
        Some(crate::units::seconds(text)?).filter(|time| !time.is_zero() && *time <= TIME_MAX);
    time.ok_or_else(|| format!("\"{text}\" is not a time from 1 ms to {TIME_MAX:?}"))
}

/// Parses a rate in records per second.
fn rate(text: &str) -> Result<f64, String> {
    const RATES: std::ops::RangeInclusive<f64> = 0.001..=1e9;
    let rate = text.parse::<f64>().ok().filter(|rate| RATES.contains(rate));
    rate.ok_or_else(|| format!("\"{text}\" is not a rate from 0.001 to 1000000000 records/s"))
}

#[cfg(test)]
mod tests {
    use super::{Duration, rate, seconds};

    #[test]
    fn invalid_times_and_rates_are_rejected() {
        assert_eq!(seconds("1.5"), Ok(Duration::from_millis(1500)));
        assert_eq!(rate("200"), Ok(200.0));
        for bad in ["0", "-1", "nan", "inf", "1e300", "", "ten"] {
            assert!(seconds(bad).is_err(), "{bad}");
            assert!(rate(bad).is_err(), "{bad}");
        }
    }
}
