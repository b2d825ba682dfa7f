//! `cargo xtask instructions`: counts the instructions of the hot paths with callgrind, and compares them with the
//! recorded figures. The count does not depend on the machine's load, but may change with the compiler.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::source;

const USAGE: &str = "usage: cargo xtask instructions [--write] [--if-possible] [PATH...]

  --write         record the figures in bench/hot-paths/instructions.tsv
  --if-possible   succeed without doing anything if valgrind is not installed
Needs valgrind. Fails if a path costs over a tenth more than recorded.";

/// File with the recorded figures.
const FIGURES: &str = "bench/hot-paths/instructions.tsv";
/// Runs per measurement. Each path is measured with this many runs and with twice as many; the difference is its cost.
const COUNT: u64 = 100;
/// Allowed difference, because compilers, allocators and hash seeds vary.
const TOLERANCE_PERCENT: u64 = 10;

/// Cost of one path.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Figure {
    path: String,
    instructions: u64,
}

/// Builds the program, counts instructions, and records or compares them.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let write = args.iter().any(|word| word == "--write");
    let if_possible = args.iter().any(|word| word == "--if-possible");
    let known = ["--write", "--if-possible"];
    let is_path = |word: &&String| !known.contains(&word.as_str());
    let mut wanted: Vec<String> = args.iter().filter(is_path).cloned().collect();
    if Command::new("valgrind").arg("--version").output().is_err() {
        if if_possible {
            println!("SKIPPED instructions: valgrind is not installed");
            return Ok(());
        }
        return Err(format!("valgrind is not installed: apt-get install valgrind\n{USAGE}"));
    }
    let program = build()?;
    let all = output(Command::new(&program).arg("list"))?;
    let all: Vec<String> = all.lines().map(str::to_string).collect();
    if let Some(unknown) = wanted.iter().find(|path| !all.contains(path)) {
        return Err(format!("unknown path {unknown}; there are {}\n{USAGE}", all.join(", ")));
    }
    if wanted.is_empty() {
        wanted = all;
    }
    let mut found = Vec::new();
    for path in wanted {
        let once = count(&program, &path, COUNT)?;
        let twice = count(&program, &path, 2 * COUNT)?;
        found.push(Figure { path, instructions: twice.saturating_sub(once) / COUNT });
    }
    let file = source::root().join(FIGURES);
    if write {
        return std::fs::write(&file, table(&found)).map_err(|error| error.to_string());
    }
    let text = std::fs::read_to_string(&file).map_err(|error| format!("{FIGURES}: {error}"))?;
    let (report, exceeding) = compare(&found, &read(&text)?);
    println!("{report}");
    if exceeding.is_empty() {
        return Ok(());
    }
    Err(format!(
        "instructions: {} cost more than recorded. To accept this, run cargo xtask instructions --write",
        exceeding.join(", ")
    ))
}

fn build() -> Result<PathBuf, String> {
    // Name the package `ottla` too, so that cargo chooses its features and both programs share one build of the libraries.
    let packages = ["-p", "hot-paths", "-p", "ottla", "--bin", "hot-paths"];
    harness::cargo(&[&["build", "--release", "--locked"], &packages[..]].concat())?;
    Ok(harness::target().join("release/hot-paths"))
}

/// Instructions of a whole run.
fn count(program: &Path, path: &str, count: u64) -> Result<u64, String> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]).arg(program);
    command.args([path, &count.to_string()]);
    let done = command.output().map_err(|error| format!("valgrind: {error}"))?;
    let stderr = String::from_utf8_lossy(&done.stderr);
    if !done.status.success() {
        return Err(format!("{path}: {}\n{stderr}", done.status));
    }
    collected(&stderr).ok_or_else(|| format!("{path}: callgrind reported no count:\n{stderr}"))
}

/// The count in callgrind's last lines: `==17== Collected : 123456`.
fn collected(stderr: &str) -> Option<u64> {
    let line = stderr.lines().rev().find_map(|line| line.split_once("Collected : "))?.1;
    line.split_ascii_whitespace().next()?.parse().ok()
}

fn output(command: &mut Command) -> Result<String, String> {
    let done = command.output().map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

fn table(figures: &[Figure]) -> String {
    let mut text =
        String::from("# instructions a request; written by `cargo xtask instructions --write`\n");
    for figure in figures {
        text.push_str(&format!("{}\t{}\n", figure.path, figure.instructions));
    }
    text
}

fn read(text: &str) -> Result<Vec<Figure>, String> {
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    lines
        .map(|line| {
            let (path, number) =
                line.split_once('\t').ok_or_else(|| format!("the line has no tab: {line}"))?;
            let instructions = number.parse().map_err(|_| format!("not a number: {line}"))?;
            Ok(Figure { path: path.to_string(), instructions })
        })
        .collect()
}

/// The report, and the paths that cost too much or have no recorded figure.
fn compare(found: &[Figure], written: &[Figure]) -> (String, Vec<String>) {
    let mut report = format!("{:<16} {:>12} {:>12} {:>9}", "path", "written", "found", "change");
    let mut exceeding = Vec::new();
    for figure in found {
        let before = written.iter().find(|other| other.path == figure.path);
        let before = before.map_or(0, |other| other.instructions);
        let change = (figure.instructions as f64 / before.max(1) as f64 - 1.0) * 100.0;
        let Figure { path, instructions } = figure;
        report.push_str(&format!("\n{path:<16} {before:>12} {instructions:>12} {change:>+8.1}%"));
        if *instructions * 100 > before * (100 + TOLERANCE_PERCENT) {
            exceeding.push(path.clone());
        }
    }
    (report, exceeding)
}

#[cfg(test)]
mod tests {
    use super::{Figure, collected, compare, read, table};

    fn figure(path: &str, instructions: u64) -> Figure {
        Figure { path: path.to_string(), instructions }
    }

    #[test]
    fn paths_over_the_tolerance_are_reported() {
        let written = [figure("a", 1_000), figure("b", 1_000), figure("c", 1_000)];
        assert_eq!(read(&table(&written)).as_deref(), Ok(&written[..]));
        let found = [figure("a", 1_099), figure("b", 1_101), figure("c", 500), figure("new", 1)];
        assert_eq!(compare(&found, &written).1, ["b", "new"]);
    }

    #[test]
    fn callgrinds_count_is_parsed() {
        let stderr =
            "==9== Callgrind\n==9== \n==9== Events    : Ir\n==9== Collected : 1740123\n==9== \n";
        assert_eq!(collected(stderr), Some(1_740_123));
        assert_eq!(collected("valgrind: no such tool"), None);
    }
}
