//! `ottla storage aside`: lists, reads, restores and deletes logs that were set aside. A node sets a log aside by moving it to a
//! directory whose name ends in `-stray`, so that an operator can still recover its records.

use std::io::{BufWriter, Write};
use std::path::Path;

use clap::{Args, Subcommand};
use ottla_client::ConsumedRecord;
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_env::os::{OsDisk, OsEnv};
use ottla_log::{AsideLog, inspect};
use ottla_protocol::Str;
use ottla_protocol::records::{BatchHeader, records};
use ottla_tools::commands::{record_json, table};
use ottla_tools::output;

use super::StorageSources;

#[derive(Debug, Subcommand)]
pub(super) enum AsideCommand {
    /// Show the logs that are set aside. The node may be running.
    List(StorageSources),
    /// Print a log's records as JSON lines, for `ottla produce --input jsonl`. The node may be running.
    Read(NamedAside),
    /// Make a log its partition's again, with its offsets. The node must be stopped.
    Restore(NamedAside),
    /// Remove a log for good. The node may be running.
    Drop(NamedAside),
}

#[derive(Debug, Args)]
pub(super) struct NamedAside {
    /// The log's folder, as `list` shows it.
    folder: String,
    #[command(flatten)]
    sources: StorageSources,
}

/// Largest batch after decompression.
const BATCH_BYTES_MAX: usize = 1 << 30;

pub(super) fn run(env: &OsEnv, command: &AsideCommand) -> Result<(), String> {
    match command {
        AsideCommand::List(sources) => list(&all(&sources.load()?)?, env.wall_ms()),
        AsideCommand::Read(named) => read(&named.find()?)?,
        AsideCommand::Restore(named) => {
            let log = named.find()?;
            let config = named.sources.load()?;
            let mut others = super::directories(&config)
                .into_iter()
                .filter(|root| log.path.parent() != Some(root));
            others
                .try_for_each(|root| inspect::check_no_newer_log(&OsDisk, root, &log))
                .and_then(|()| inspect::restore_aside(&OsDisk, &log))
                .map_err(|error| error.to_string())?;
            output::print(&format!(
                "The next start takes {}-{} in. It sets the log aside again unless the cluster's metadata has this \
                 replica of topic id {} on this node.\n",
                log.topic, log.partition, log.topic_id
            ));
        }
        AsideCommand::Drop(named) => {
            let log = named.find()?;
            inspect::drop_aside(env, &log).map_err(|error| error.to_string())?;
            output::print(&format!("Removed {}.\n", log.path.display()));
        }
    }
    Ok(())
}

fn all(config: &BrokerConfig) -> Result<Vec<AsideLog>, String> {
    let each =
        super::directories(config).into_iter().map(|root| inspect::aside_logs(&OsDisk, root));
    Ok(each.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?.concat())
}

impl NamedAside {
    fn find(&self) -> Result<AsideLog, String> {
        let name = Path::new(&self.folder).file_name();
        let found =
            all(&self.sources.load()?)?.into_iter().find(|log| log.path.file_name() == name);
        found.ok_or_else(|| {
            format!("no log is set aside as {}; see `ottla storage aside list`", self.folder)
        })
    }
}

fn list(logs: &[AsideLog], now_ms: i64) {
    let mut rows =
        table::table(&["FOLDER", "TOPIC-ID", "START", "END", "BYTES", "HOURS", "REASON"]);
    for log in logs {
        let hours = now_ms.saturating_sub(log.since_ms) / 3_600_000;
        let path = log.path.display();
        let id = log.topic_id;
        let reason = log.reason.name();
        let cells: [&dyn ToString; 7] =
            [&path, &id, &log.offsets.start, &log.offsets.end, &log.bytes, &hours, &reason];
        rows.add_row(cells.map(ToString::to_string));
    }
    output::print(&table::text(&rows));
}

fn read(log: &AsideLog) -> Result<(), String> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut outcome = Ok(());
    let visited = inspect::read_aside(&OsDisk, log, |header, batch| {
        outcome = write_batch(&mut out, log, header, batch);
        outcome.is_ok()
    });
    match outcome.and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.to_string()),
        _ => {
            for offsets in visited.map_err(|error| error.to_string())? {
                let first = offsets.start;
                let last = offsets.end - 1;
                output::eprint_line(&format!(
                    "left out the records of one transaction at the offsets {first} to {last}: a hole follows, which may \
                     have had its abort. kafka-dump-log.sh shows them"
                ));
            }
            Ok(())
        }
    }
}

fn write_batch(
    out: &mut impl Write,
    log: &AsideLog,
    header: &BatchHeader,
    batch: &bytes::Bytes,
) -> std::io::Result<()> {
    let damaged = |error| std::io::Error::other(format!("offset {}: {error}", header.base_offset));
    let topic = Str::copy_from(&log.topic);
    for record in records(header, batch, BATCH_BYTES_MAX).map_err(damaged)? {
        let record = record.map_err(damaged)?;
        if record.offset < log.offsets.start {
            continue;
        }
        let record = ConsumedRecord {
            topic: topic.clone(),
            partition: log.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: header.timestamp_type(),
            leader_epoch: header.partition_leader_epoch,
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        writeln!(out, "{}", serde_json::json!(record_json::to_json(&record)))?;
    }
    Ok(())
}
