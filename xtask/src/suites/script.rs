//! Runs a suite's script. `NAME.sh prepare DIR` fetches and builds the suite. `NAME.sh run DIR HOST:PORT [TEST...]`
//! prints `ok NAME`, `not ok NAME: WHY` or `skip NAME: WHY` for each test, and limits the time of each test.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

/// Time limit for a whole suite, in seconds.
const SUITE_SECONDS_MAX: &str = "5400";

/// Result of a test.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum TestOutcome {
    Passed,
    Failed(String),
    Skipped(String),
}

/// A suite that is ready to run.
pub(super) struct SuiteScript {
    path: PathBuf,
    /// Directory for the suite's source and build.
    source: PathBuf,
    quiet: bool,
}

impl SuiteScript {
    /// The script `NAME.sh` in `folder`. The suite's source is in `source`, or by default in the user's cache.
    pub(super) fn new(
        folder: &Path,
        name: &str,
        source: Option<PathBuf>,
        quiet: bool,
    ) -> SuiteScript {
        let source = source.unwrap_or_else(|| {
            let home = std::env::var_os("HOME").map_or_else(std::env::temp_dir, PathBuf::from);
            let cache =
                std::env::var_os("XDG_CACHE_HOME").map_or(home.join(".cache"), PathBuf::from);
            cache.join("ottla-suites").join(name)
        });
        SuiteScript { path: folder.join(format!("{name}.sh")), source, quiet }
    }

    /// Fetches and builds the suite, unless that is done.
    pub(super) fn prepare(&self) -> Result<(), String> {
        let start = Instant::now();
        std::fs::create_dir_all(&self.source).map_err(harness::error_at(&self.source))?;
        harness::output(&mut self.command("prepare")).map_err(|errors| {
            format!("{} prepare: {}", self.path.display(), harness::last_lines(&errors, 5))
        })?;
        self.progress(&format!("# ready after {} s", start.elapsed().as_secs()));
        Ok(())
    }

    /// Runs the `chosen` tests, or all if it is empty. Returns the results in order.
    pub(super) fn run(
        &self,
        address: &str,
        chosen: &[String],
    ) -> Result<Vec<(String, TestOutcome)>, String> {
        let mut child =
            harness::spawn(self.command("run").arg(address).args(chosen).stdout(Stdio::piped()))?;
        let stdout = child.stdout.take().ok_or("the script has no output")?;
        let mut results = Vec::new();
        let start = Instant::now();
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            self.progress(&format!("[{:>4} s] {line}", start.elapsed().as_secs()));
            results.extend(parse(&line));
        }
        let status = child.wait().map_err(|error| error.to_string())?;
        if results.is_empty() || !status.success() {
            let script = self.path.display();
            let count = results.len();
            return Err(format!("{script} run: {status}, {count} tests ran"));
        }
        Ok(results)
    }

    fn command(&self, word: &str) -> Command {
        let mut command = Command::new("timeout");
        command.args(["--kill-after=10", SUITE_SECONDS_MAX, "bash"]);
        command.arg(&self.path).arg(word).arg(&self.source).stdin(Stdio::null());
        command
    }

    /// Prints progress, to standard error if standard output is for a program.
    fn progress(&self, line: &str) {
        if self.quiet {
            eprintln!("{line}");
        } else {
            println!("{line}");
        }
    }
}

/// Parses one line of a script; `None` if it is not about a test.
fn parse(line: &str) -> Option<(String, TestOutcome)> {
    if let Some(name) = line.strip_prefix("ok ") {
        return Some((name.trim().to_string(), TestOutcome::Passed));
    }
    let (failed, rest) = match line.strip_prefix("not ok ") {
        Some(rest) => (true, rest),
        None => (false, line.strip_prefix("skip ")?),
    };
    let (name, reason) = rest.split_once(": ").unwrap_or((rest, ""));
    let outcome = if failed { TestOutcome::Failed } else { TestOutcome::Skipped };
    Some((name.trim().to_string(), outcome(reason.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_name_and_result_of_a_test() {
        assert_eq!(parse("ok 0001_multiobj"), Some(("0001_multiobj".into(), TestOutcome::Passed)));
        let failed = TestOutcome::Failed("a: b".into());
        assert_eq!(parse("not ok t::x[1]: a: b"), Some(("t::x[1]".into(), failed)));
        assert_eq!(parse("skip x"), Some(("x".into(), TestOutcome::Skipped(String::new()))));
        assert_eq!(parse("# ok x"), None);
    }
}
