//! `cargo xtask fuzz`: runs the targets of `fuzz/` with libFuzzer, each for a number of executions, and prints a table.
//! Inputs of failures are kept in `fuzz/artifacts`.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::{files, source};

const NEEDS: &str = "Needs a nightly compiler and a C++ compiler. `cargo test --no-default-features` in fuzz/ needs neither.";

/// Compiler flags for libFuzzer's coverage, as cargo-fuzz sets them.
const COVERAGE: [&str; 7] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "-Cllvm-args=-simplifycfg-branch-fold-threshold=0",
    "--cfg=fuzzing",
];
/// The target triple. It is passed to cargo explicitly, so that build scripts are not instrumented.
const MACHINE: &str = "x86_64-unknown-linux-gnu";

#[derive(clap::Args)]
#[command(after_help = NEEDS)]
pub(crate) struct FuzzOptions {
    /// Executions of each target
    #[arg(long = "execs", value_parser = number, default_value = "100,000")]
    #[arg(default_value_if("short", "true", "10,000"))]
    executions: u64,
    /// Run only this target; repeat for more
    #[arg(long = "target")]
    targets: Vec<String>,
    /// Longest input in bytes
    #[arg(long = "max-len", value_parser = number, default_value = "4096")]
    longest: u64,
    /// Seed for libFuzzer
    #[arg(long, value_parser = number, default_value = "1")]
    seed: u64,
    /// Use the address sanitizer, which is slower
    #[arg(long)]
    asan: bool,
    /// 10,000 executions of each target
    #[arg(long)]
    short: bool,
    /// Run seeds and mutations of them on a stable compiler, without libFuzzer
    #[arg(long)]
    stable: bool,
    /// List the targets
    #[arg(long)]
    list: bool,
}

/// Results of one target.
#[derive(Default)]
struct TargetResult {
    target: String,
    executions: u64,
    took: Duration,
    /// Coverage counters that were reached.
    coverage: u64,
    /// The peak of allocated bytes, minus four times the input size.
    held: u64,
    fault: Option<String>,
}

/// Builds the targets and runs them one after the other.
pub(crate) fn run(mut options: FuzzOptions) -> Result<(), String> {
    let all = files::stems(&fuzz_dir().join("fuzz_targets"), ".rs")?;
    if options.list {
        println!("{}", all.join("\n"));
        return Ok(());
    }
    options.targets = crate::choose("target", &options.targets, all)?;
    if options.stable {
        return stable();
    }
    let folder = build(&options)?;
    let mut rows = Vec::new();
    for target in &options.targets {
        rows.push(fuzz(target, &folder, &options)?);
    }
    println!(
        "\n{:<16} {:>12} {:>9} {:>10} {:>10} {:>14}  result",
        "target", "executions", "seconds", "a second", "coverage", "bytes held"
    );
    for TargetResult { target, executions, took, coverage, held, fault } in &rows {
        let seconds = took.as_secs_f64();
        let rate = *executions as f64 / seconds.max(0.001);
        let result = fault.as_deref().unwrap_or("good");
        println!(
            "{target:<16} {executions:>12} {seconds:>9.0} {rate:>10.0} {coverage:>10} {held:>14}  {result}"
        );
    }
    match rows.iter().filter(|row| row.fault.is_some()).count() {
        0 => Ok(()),
        count => Err(format!("fuzz: {count} targets failed; see fuzz/artifacts")),
    }
}

/// Parses a number whose digits may be grouped.
fn number(text: &str) -> Result<u64, std::num::ParseIntError> {
    text.replace(['_', ','], "").parse()
}

/// Runs the targets without libFuzzer.
fn stable() -> Result<(), String> {
    let mut cargo = Command::new("cargo");
    cargo.args(["test", "--release", "--locked", "--no-default-features"]).current_dir(fuzz_dir());
    // Do not optimize: the build takes far longer than the run.
    cargo.envs([("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"), ("CARGO_PROFILE_RELEASE_DEBUG", "0")]);
    harness::run(&mut cargo).map_err(|error| format!("{error}\nfuzz: a target failed"))
}

fn fuzz_dir() -> PathBuf {
    source::root().join("fuzz")
}

/// Builds the targets with coverage. Returns the directory of the programs.
fn build(options: &FuzzOptions) -> Result<PathBuf, String> {
    let mut flags = COVERAGE.join(" ");
    let mut into = fuzz_dir().join("target");
    if options.asan {
        flags.push_str(" -Zsanitizer=address");
        into = into.join("asan");
    }
    let mut cargo = Command::new("cargo");
    cargo.args(["+nightly", "build", "--release", "--locked", "--target", MACHINE, "--target-dir"]);
    cargo.arg(&into).current_dir(fuzz_dir()).env("RUSTFLAGS", flags);
    // The cargo that runs this task has set these variables for its own toolchain, which is not the one for fuzzing.
    cargo.env_remove("RUSTUP_TOOLCHAIN").env_remove("CARGO");
    for target in &options.targets {
        cargo.args(["--bin", target]);
    }
    harness::run(&mut cargo)
        .map_err(|error| format!("the targets do not build: {error}\n{NEEDS}"))?;
    Ok(into.join(MACHINE).join("release"))
}

fn fuzz(target: &str, folder: &Path, options: &FuzzOptions) -> Result<TargetResult, String> {
    let place = |name: &str| files::folder(fuzz_dir().join(name).join(target));
    let corpus = place("corpus")?;
    let artifacts = place("artifacts")?;
    let mut command = Command::new(folder.join(target));
    command
        .arg(format!("-runs={}", options.executions))
        .arg(format!("-max_len={}", options.longest))
        .arg(format!("-seed={}", options.seed))
        .arg(format!("-artifact_prefix={}/", artifacts.display()))
        .args(["-print_final_stats=1", "-rss_limit_mb=2048", "-timeout=30", "-verbosity=1"])
        .arg(&corpus)
        .env("FUZZ_SEEDS", &corpus)
        .stderr(Stdio::piped())
        .stdout(Stdio::null());
    let start = Instant::now();
    let mut child = harness::spawn(&mut command)?;
    let out = child.stderr.take().ok_or("no output")?;
    let mut row = TargetResult { target: target.to_string(), ..TargetResult::default() };
    let mut reported = Instant::now();
    for line in BufReader::new(out).lines().map_while(Result::ok) {
        row.note(&line);
        if reported.elapsed() > Duration::from_secs(10) {
            reported = Instant::now();
            println!("{target}: {} executions, coverage {}", row.executions, row.coverage);
        }
    }
    let status = child.wait().map_err(|error| error.to_string())?;
    row.took = start.elapsed();
    row.end(status, options.executions);
    println!("{target}: {} executions in {:.0} s", row.executions, row.took.as_secs_f64());
    Ok(row)
}

impl TargetResult {
    /// Parses one line of libFuzzer's output.
    fn note(&mut self, line: &str) {
        let after = |word: &str| -> Option<u64> {
            let rest = line.split_once(word)?.1.trim_start();
            rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
        };
        if let Some(count) =
            line.strip_prefix('#').and_then(|rest| rest.split_ascii_whitespace().next())
        {
            self.executions = count.parse().unwrap_or(self.executions);
        }
        self.executions = after("stat::number_of_executed_units:").unwrap_or(self.executions);
        self.coverage = after(" cov: ").unwrap_or(self.coverage);
        self.held = after("HELD").unwrap_or(self.held);
        let bad = ["ERROR: libFuzzer", "panicked at", "ALLOCATION:", "ERROR: AddressSanitizer"];
        if self.fault.is_none() && bad.iter().any(|word| line.contains(word)) {
            self.fault = Some(line.trim().to_string());
        }
    }

    fn end(&mut self, status: ExitStatus, wanted: u64) {
        if self.fault.is_none() && !status.success() {
            self.fault = Some(format!("the target ended with {status}"));
        }
        if self.fault.is_none() && self.executions < wanted {
            self.fault = Some(format!("only {} of {wanted} executions", self.executions));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TargetResult;

    #[test]
    fn libfuzzers_output_becomes_a_row() {
        let mut row = TargetResult::default();
        row.note("#65536\tpulse  cov: 312 ft: 801 corp: 90/3Kb exec/s: 32768 rss: 40Mb");
        assert_eq!((row.executions, row.coverage), (65_536, 312));
        row.note("HELD 8192 bytes beyond four times an input of 40");
        row.note("stat::number_of_executed_units: 100000");
        assert_eq!((row.executions, row.held), (100_000, 8_192));
        assert_eq!(row.fault, None);
        row.note("ALLOCATION: 99 bytes requested, 100 held, 50 allowed");
        assert!(row.fault.is_some());
    }
}
