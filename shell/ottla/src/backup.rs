//! `ottla backup`: runs a backup or a restore, shows its progress, and prints the result.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::time::Duration;

use ottla_archive::layout::RETENTION_PAUSED;
use ottla_archive::point::PointHead;
use ottla_backup::{
    BackupError, BackupOptions, BackupProgress, BackupSchedule, BackupVault, BackupWriter,
    CreatedPoint, RestoreTopic,
};
use ottla_env::Env;
use ottla_env::os::{self, OsEnv};
use ottla_env::store::StoreFault;
use ottla_store::StoreVariables;
use ottla_tools::commands::{Format, endpoint, table};
use ottla_tools::exit::Exit;
use ottla_tools::output::{self, CLEAR_LINE, size};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::logging;

mod flags;

pub(crate) use flags::BackupCommand;
use flags::{CreateBackup, RestoreBackup};

type BackupOutcome<T = ()> = Result<T, (Exit, String)>;

pub(crate) fn run(command: &BackupCommand) -> Exit {
    logging::start();
    let work = async |env: OsEnv| match command {
        BackupCommand::Create(flags) => create(&env, flags).await,
        BackupCommand::List { url, output } => list(&open(&env, url)?, *output).await,
        BackupCommand::Verify { url } => verify(&env, &open(&env, url)?).await,
        BackupCommand::Restore(flags) => match &flags.topic {
            Some(topic) => restore_topic(&env, flags, topic).await,
            None => restore_cluster(&env, flags).await,
        },
    };
    let (exit, reason) = match os::run(Some(2), work) {
        Ok(Ok(())) => return Exit::Done,
        Ok(Err(failure)) => failure,
        Err(error) => (Exit::Failed, format!("cannot start threads: {error}")),
    };
    output::complain(&format!("error: {reason}"));
    exit
}

fn open(env: &OsEnv, url: &str) -> BackupOutcome<BackupVault<OsEnv>> {
    let store = ottla_store::open(env, url, &StoreVariables::of_process());
    Ok(BackupVault::new(env.clone(), store.map_err(|reason| (Exit::Usage, reason))?))
}

async fn create(env: &OsEnv, flags: &CreateBackup) -> BackupOutcome {
    let vault = open(env, &flags.url)?;
    let (keep, is_full, patience) = (flags.keep, flags.full, flags.cluster.timeout);
    let options = BackupOptions { keep, is_full, patience, ..BackupOptions::default() };
    let mut writer =
        BackupWriter::new(endpoint::connect(env, &flags.cluster).await?, vault, options);
    // Wrong keys and a wrong URL end also a backup that would repeat for ever.
    writer.newest_ms().await.map_err(ending)?;
    let progress = writer.progress().clone();
    let mut schedule = BackupSchedule::new(writer);
    let Some(every) = flags.every else {
        let created = shown(env, &progress, schedule.once()).await?;
        tell(&created);
        return created.fault.map_or(Ok(()), |fault| Err((Exit::Failed, fault)));
    };
    let mut signals = os::shutdown_signal()
        .map_err(|error| (Exit::Failed, format!("cannot listen for signals: {error}")))?;
    // The ids of nodes are small.
    let name = (env.random_u64() | 1 << 40).cast_signed();
    tokio::select! {
        biased;
        _ = signals.next() => {}
        never = schedule.run(every, name, &tell) => match never {},
        never = show(env, &progress) => match never {},
    }
    schedule.stop().await;
    Ok(())
}

fn tell(created: &CreatedPoint) {
    let CreatedPoint { head, pause, .. } = created;
    let (all, added) = (size(head.bytes), size(head.added_bytes));
    let mut line = format!(
        "{}: {}, {all}, of which {added} are new",
        named(head),
        counted(head.topics, "topic")
    );
    if !pause.is_zero() {
        line.push_str(&format!("; commits waited {:.1} ms", pause.as_secs_f64() * 1e3));
    }
    clear_line();
    output::print(&format!("{line}\n"));
    warn_of_limits(head);
}

async fn list(vault: &BackupVault<OsEnv>, format: Format) -> BackupOutcome {
    let heads = vault.heads().await.map_err(ending)?;
    let mut rows = table::table(&["POINT", "TIME", "TOPICS", "SIZE", "ADDED", "NOTES"]);
    let mut objects = Vec::new();
    for head in heads.iter().flatten() {
        let notes = [
            (head.missed > 0).then(|| format!("missed {}", counted(head.missed, "offset"))),
            (!head.has_whole_transactions).then(|| "may split transactions".to_owned()),
            (!head.has_all_settings).then(|| "no users".to_owned()),
        ];
        let notes = Vec::from_iter(notes.into_iter().flatten()).join(", ");
        let (number, topics) = (head.number.to_string(), head.topics.to_string());
        rows.add_row([
            number,
            utc(head.time_ms),
            topics,
            size(head.bytes),
            size(head.added_bytes),
            notes,
        ]);
        objects.push(serde_json::json!({
            "point": head.number, "time": utc(head.time_ms), "timestamp": head.time_ms,
            "cluster_id": head.cluster_id.as_str(), "topics": head.topics, "bytes": head.bytes,
            "added_bytes": head.added_bytes, "missed_offsets": head.missed,
            "whole_transactions": head.has_whole_transactions, "all_settings": head.has_all_settings,
        }));
    }
    output::print(&match format {
        Format::Text => table::text(&rows),
        Format::Json => format!("{:#}\n", serde_json::Value::from(objects)),
        Format::Jsonl => objects.iter().map(|object| format!("{object}\n")).collect(),
    });
    heads.into_iter().try_for_each(|head| head.map(drop).map_err(ending))
}

async fn verify(env: &OsEnv, vault: &BackupVault<OsEnv>) -> BackupOutcome {
    let progress = BackupProgress::default();
    let report = shown(env, &progress, ottla_backup::verify(vault, &progress)).await?;
    report.faults.iter().for_each(|fault| output::print(&format!("{fault}\n")));
    let whole = counted(report.whole.len() as u64, "point");
    output::print(&format!("read {}: {whole} can be restored\n", size(progress.bytes())));
    let (Some(first), Some(last)) = (report.broken.first(), report.broken.last()) else {
        return Ok(());
    };
    let count = counted(report.broken.len() as u64, "point");
    let advice = "`ottla backup create --full` makes one that needs no earlier pack";
    Err((Exit::Failed, format!("{count} from {first} to {last} cannot be restored; {advice}")))
}

async fn restore_cluster(env: &OsEnv, flags: &RestoreBackup) -> BackupOutcome {
    let nodes = flags.nodes().map_err(|reason| (Exit::Usage, reason))?;
    let (vault, progress) = (open(env, &flags.url)?, BackupProgress::default());
    let restoring =
        ottla_backup::restore_directories(&vault, flags.choice(env.wall_ms()), &nodes, &progress);
    let restored = shown(env, &progress, restoring).await?;
    let mut text =
        format!("restored {} as cluster {}\n", named(&restored.head), restored.cluster_id);
    for (node, path) in &nodes.directories {
        text.push_str(&format!("  node.id={node}  {}\n", path.display()));
    }
    text.push_str(&format!(
        "Retention is paused. To resume it: ottla config set {RETENTION_PAUSED}=false\n"
    ));
    output::print(&text);
    if !restored.node_settings.is_empty() {
        let settings = restored.node_settings.join(", ");
        output::complain(&format!(
            "warning: settings of single nodes are not restored: {settings}"
        ));
    }
    warn_of_limits(&restored.head);
    Ok(())
}

async fn restore_topic(env: &OsEnv, flags: &RestoreBackup, topic: &String) -> BackupOutcome {
    let (vault, progress) = (open(env, &flags.url)?, BackupProgress::default());
    let client = endpoint::connect(env, &flags.cluster).await?;
    let name = flags.name.as_ref().unwrap_or(topic);
    let (choice, with_groups) = (flags.choice(env.wall_ms()), !flags.no_groups);
    let wanted = RestoreTopic { topic: topic.into(), name: name.into(), choice, with_groups };
    let restoring = ottla_backup::restore_topic(&vault, &client, &wanted, &progress);
    let restored = shown(env, &progress, restoring).await?;
    let (records, groups) = (
        counted(restored.records.cast_unsigned(), "record"),
        counted(restored.groups as u64, "group"),
    );
    output::print(&format!(
        "restored {name} from {}: {records}, {groups}\n",
        named(&restored.head)
    ));
    let command = match restored.retention_ms.as_deref() {
        Some("-1") => return Ok(()),
        Some(ms) => format!("set retention.ms={ms}"),
        None => "unset retention.ms".to_owned(),
    };
    output::print(&format!(
        "Its retention is paused. To resume it: ottla config {command} --topic {name}\n"
    ));
    Ok(())
}

fn warn_of_limits(head: &PointHead) {
    if !head.has_whole_transactions {
        output::complain(
            "warning: the source could not pause its commits, so this point may have a part of a transaction",
        );
    }
    if !head.has_all_settings {
        output::complain(
            "note: the source keeps its users, tokens and settings of groups to itself, so this point lacks them",
        );
    }
}

/// Shows the progress of `work` until it ends.
async fn shown<T>(
    env: &OsEnv,
    progress: &BackupProgress,
    work: impl Future<Output = Result<T, BackupError>>,
) -> BackupOutcome<T> {
    let outcome = tokio::select! {
        biased;
        never = show(env, progress) => match never {},
        outcome = work => outcome,
    };
    clear_line();
    outcome.map_err(ending)
}

/// Rewrites one line of a terminal each second. A log gets a line every ten seconds of long work.
async fn show(env: &OsEnv, progress: &BackupProgress) -> Infallible {
    let is_terminal = std::io::stderr().is_terminal();
    let mut last = (env.now(), progress.bytes());
    loop {
        env.sleep(Duration::from_secs(if is_terminal { 1 } else { 10 })).await;
        let (at, bytes) = std::mem::replace(&mut last, (env.now(), progress.bytes()));
        let rate = size(((last.1 - bytes) as f64 / last.0.since(at).as_secs_f64()) as u64);
        let text = format!("{} % | {} | {rate}/s", progress.percent(), size(last.1));
        match last.1 > bytes && progress.percent() < 100 {
            true if is_terminal => output::log(&format!("{CLEAR_LINE}{text}\r")),
            true => tracing::info!("{text}"),
            false => {}
        }
    }
}

fn clear_line() {
    if std::io::stderr().is_terminal() {
        output::log(CLEAR_LINE);
    }
}

fn named(head: &PointHead) -> String {
    format!("point {} of {}", head.number, utc(head.time_ms))
}

fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// With milliseconds, so that `--at` finds the same point.
fn utc(time_ms: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(time_ms.div_euclid(1000)).ok();
    let text = time.and_then(|time| time.format(&Rfc3339).ok());
    text.map_or(time_ms.to_string(), |text| {
        text.replace('Z', &format!(".{:03}Z", time_ms.rem_euclid(1000)))
    })
}

fn ending(error: BackupError) -> (Exit, String) {
    let exit = match &error {
        BackupError::Cluster(cause) => endpoint::exit_of(cause),
        BackupError::NotFound(_) => Exit::NotFound,
        _ if error.store_fault() == Some(StoreFault::Denied) => Exit::Denied,
        _ => Exit::Failed,
    };
    (exit, error.to_string())
}
