//! `ottla storage check` reports missing or damaged data in a node's data directories. With `ottla storage accept`, the operator
//! accepts such a loss.

use std::fmt::Write;
use std::io::{IsTerminal, Write as _};
use std::path::{Path, PathBuf};

use ottla_config::BrokerConfig;
use ottla_env::os::OsDisk;
use ottla_log::data_dir::{damaged_identity, read_identity};
use ottla_log::data_dirs::check_log_dirs;
use ottla_log::inspect::{self, Inventory};
use ottla_log::verify::{DamagedBytes, verify};
use ottla_tools::exit::Exit;
use ottla_tools::output;

/// Describes each directory. Fails if one lacks something, is damaged or cannot be read, or if the node had other directories.
pub(super) fn check(config: &BrokerConfig) -> Exit {
    let mut exit = Exit::Done;
    for root in super::directories(config) {
        if damaged_identity(&OsDisk, root, config.node_id).is_ok_and(|known| known.is_some()) {
            let text = "meta.properties is damaged or missing; a start restores it from ottla.manifest. Check again after that";
            output::print(&format!("{}: {text}\n", root.display()));
            return Exit::Failed;
        }
        let found = match read_identity(&OsDisk, root) {
            Ok(None) => {
                Err("it has no meta.properties: it is new, or its disk is not mounted".to_owned())
            }
            known => {
                known.and_then(|_| inspect::check(&OsDisk, root)).map_err(|error| error.to_string())
            }
        };
        let found = found.and_then(|found| {
            let copies =
                inspect::damaged_copies(&OsDisk, root).map_err(|error| error.to_string())?;
            Ok((found, describe_copies(&copies) + &describe_damage(&read_checksums(root)?)))
        });
        if !found.as_ref().is_ok_and(|(found, damage)| {
            let has_damaged_file = found.has_damaged_manifest || found.has_damaged_wal;
            found.losses.is_empty() && !has_damaged_file && damage.is_empty()
        }) {
            exit = Exit::Failed;
        }
        let text = match found {
            Ok((found, damage)) => describe(&found) + &damage,
            Err(problem) => format!("{problem}\n"),
        };
        output::print(&format!("{}: {text}", root.display()));
    }
    let options =
        super::directories(config).into_iter().map(|path| super::roll_options(config, path));
    if let Err(refusal) = check_log_dirs(&OsDisk, options.collect()) {
        output::print(&format!("A start refuses {refusal}\n"));
        exit = Exit::Failed;
    }
    exit
}

/// Verifies the checksums in a data directory. It shows a progress bar if standard error is a terminal.
fn read_checksums(root: &Path) -> Result<Vec<DamagedBytes>, String> {
    let is_watched = std::io::stderr().is_terminal();
    let mut shown = None;
    // A closed terminal must not end the check.
    let show = |line: &str| drop(write!(std::io::stderr(), "\r\x1b[K{line}"));
    let damage = verify(&OsDisk, root, |done, total| {
        let percent = (done.saturating_mul(100) / total.max(1)) as usize;
        if is_watched && shown.replace(percent) != Some(percent) {
            let bar = "#".repeat(percent / 4);
            show(&format!("checksums [{bar:<25}] {percent:>3}% of {} MB", total / 1_000_000));
        }
    });
    if shown.is_some() {
        show("");
    }
    damage.map_err(|error| error.to_string())
}

fn describe_copies(paths: &[PathBuf]) -> String {
    let mut text = String::new();
    for path in paths {
        let path = path.display();
        let _ = writeln!(text, "  damaged: {path}; a start restores it from the other copy");
    }
    text
}

fn describe_damage(damage: &[DamagedBytes]) -> String {
    let line = |one: &DamagedBytes| match one.is_fixable_locally {
        true => format!("  damaged: {one}; the node restores their header by itself\n"),
        false => format!("  damaged: {one}; the node repairs them if another replica has them\n"),
    };
    damage.iter().map(line).collect()
}

fn describe(found: &Inventory) -> String {
    let stop = if found.is_clean {
        "stopped in order"
    } else {
        "not stopped in order: a start replays the write-ahead log"
    };
    let mut text = match found.has_checkpoint {
        true => format!("logs={}, bytes={}, {stop}\n", found.logs, found.bytes),
        false => {
            "no checkpoint to compare with: the directory is new, or Apache Kafka's\n".to_owned()
        }
    };
    if found.has_damaged_manifest {
        text.push_str(
            "  damaged: ottla.manifest; a start replaces it. A node that came from Apache Kafka then needs \
             `ottla storage export` to go back\n",
        );
    }
    if found.has_damaged_wal {
        text.push_str(
            "  damaged: the write-ahead log; a start corrects a flipped bit, and takes lost writes from the segments and from \
             other replicas\n",
        );
    }
    // Writing to a string cannot fail.
    for loss in &found.losses {
        let _ = writeln!(text, "  missing: {loss}");
    }
    for path in &found.unknown {
        let _ = writeln!(
            text,
            "  unknown: {}; a start takes its records in or sets them aside",
            path.display()
        );
    }
    for log in &found.aside {
        let _ = writeln!(text, "  aside: {log}");
    }
    for repair in found.repairs.iter().filter(|repair| !repair.is_routine()) {
        let _ = writeln!(text, "  a start {repair}");
    }
    text
}

pub(super) fn accept(config: &BrokerConfig, topic: Option<&str>) -> Result<(), String> {
    super::handover::owner(config)?;
    let mut text = String::new();
    for root in super::directories(config) {
        if topic.is_none()
            && let Some(path) =
                inspect::accept_lost_wal(&OsDisk, root).map_err(|error| error.to_string())?
        {
            let _ = writeln!(text, "Accepted the loss of {}.", path.display());
        }
        for loss in inspect::accept(&OsDisk, root, topic).map_err(|error| error.to_string())? {
            let from = loss.offsets.start;
            let last = loss.offsets.end - 1;
            let _ =
                writeln!(text, "Accepted the loss of the offsets {from} to {last} of {}.", loss.id);
        }
    }
    let none = "There is no loss to accept.\n";
    output::print(if text.is_empty() { none } else { &text });
    Ok(())
}
