//! `ottla backup`: runs a backup or a restore, shows its progress, and prints the result.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::sync::Once;
use std::time::Duration;

use ottla_archive::expiry::RetentionWish;
use ottla_archive::pins::RecordLoss;
use ottla_archive::point::{PointHead, StoredTopic};
use ottla_backup::{
    BackupError, BackupOptions, BackupProgress, BackupSchedule, BackupVault, BackupWriter,
    CreatedPoint,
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

pub(crate) mod flags;
mod restore;

pub(crate) use flags::BackupCommand;
use flags::CreateBackup;

type BackupOutcome<T = ()> = Result<T, (Exit, String)>;

pub(crate) fn run(command: &BackupCommand) -> Exit {
    logging::start();
    let work = async |env: OsEnv| match command {
        BackupCommand::Create(flags) => create(&env, flags).await,
        BackupCommand::List { url, topic: None, output } => list(&open(&env, url)?, *output).await,
        BackupCommand::List { url, topic: Some(topic), output } => {
            list_topics(&open(&env, url)?, topic, *output).await
        }
        BackupCommand::Verify { url } => verify(&env, &open(&env, url)?).await,
        BackupCommand::AcceptLoss { url, point } => {
            ottla_backup::accept_loss(&open(&env, url)?, *point).await.map_err(ending)?;
            output::print(&format!(
                "the loss is accepted: point {point} now expires like any other\n"
            ));
            Ok(())
        }
        BackupCommand::Restore(flags) => match &flags.topic {
            Some(topic) => restore::topic(&env, flags, topic).await,
            None => restore::cluster(&env, flags).await,
        },
    };
    let (exit, reason) = match os::run(Some(2), work) {
        Ok(Ok(())) => return Exit::Done,
        Ok(Err(failure)) => failure,
        Err(error) => (Exit::Failed, format!("cannot start threads: {error}")),
    };
    output::eprint_line(&format!("error: {reason}"));
    exit
}

fn open(env: &OsEnv, url: &str) -> BackupOutcome<BackupVault<OsEnv>> {
    let store = ottla_store::open(env, url, &StoreVariables::of_process());
    Ok(BackupVault::new(env.clone(), store.map_err(|reason| (Exit::Usage, reason))?))
}

async fn create(env: &OsEnv, flags: &CreateBackup) -> BackupOutcome {
    let vault = open(env, &flags.url)?;
    crate::drop_in::volumes::warn_of_store(&flags.url);
    let keep = flags.retention();
    let options = BackupOptions {
        keep,
        is_full: flags.full,
        patience: flags.cluster.timeout,
        ..BackupOptions::default()
    };
    let mut writer =
        BackupWriter::new(endpoint::connect(env, &flags.cluster).await?, vault, options);
    // Check the URL and the credentials first, so that a mistake also ends a backup that would otherwise retry for ever.
    writer.newest_ms().await.map_err(ending)?;
    let progress = writer.progress().clone();
    let mut schedule = BackupSchedule::new(writer);
    let Some(every) = flags.every else {
        let created = with_progress(env, &progress, schedule.once()).await?;
        report_created(&created);
        warn_of_retention(keep, &created.head);
        return created.fault.map_or(Ok(()), |fault| Err((Exit::Failed, fault)));
    };
    with_progress(env, &progress, schedule.delegate_full_point())
        .await?
        .iter()
        .for_each(report_created);
    let first = Once::new();
    let report_created = |created: &CreatedPoint| {
        report_created(created);
        first.call_once(|| warn_of_retention(keep, &created.head));
    };
    let mut signals = os::shutdown_signal()
        .map_err(|error| (Exit::Failed, format!("cannot listen for signals: {error}")))?;
    // Pick a large random writer id, so that it cannot collide with a node id.
    let name = (env.random_u64() | 1 << 40).cast_signed();
    tokio::select! {
        biased;
        _ = signals.next() => {}
        never = schedule.run(every, name, &report_created) => match never {},
        never = show(env, &progress) => match never {},
    }
    schedule.stop().await;
    Ok(())
}

fn report_created(created: &CreatedPoint) {
    let CreatedPoint { head, pause, .. } = created;
    let all = size(head.bytes);
    let added = size(head.added_bytes);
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

fn warn_of_retention(wish: RetentionWish, head: &PointHead) {
    let (RetentionWish::AtLeast(wished_ms) | RetentionWish::Exactly(wished_ms)) = wish else {
        return;
    };
    if let Some(keep_ms) = head.keep_ms.filter(|keep_ms| *keep_ms != wished_ms) {
        output::eprint_line(&format!(
            "warning: the backup keeps its points for {} s, and not for the time of --keep. A shorter time needs \
             --shorten, and the regular writer that makes a full point uses its own",
            keep_ms / 1000
        ));
    }
}

async fn list_topics(vault: &BackupVault<OsEnv>, name: &str, format: Format) -> BackupOutcome {
    let topics = ottla_backup::topics_named(vault, name).await.map_err(ending)?;
    if topics.is_empty() {
        return Err((Exit::NotFound, format!("no point of {} has a topic {name:?}", vault.url())));
    }
    let mut losses = ottla_backup::record_losses(vault).await.map_err(ending)?;
    losses.retain(|loss| topics.iter().any(|one| loss.affects(one.last_point, Some(one.id))));
    warn_of_losses(&losses);
    let objects = topics.iter().map(|one| {
        serde_json::json!({
            "topic": one.name.as_str(), "topic_id": one.id.to_string(), "last_point": one.last_point,
            "time": utc(one.last_time_ms), "timestamp": one.last_time_ms, "offsets": one.offsets,
        })
    });
    output::print(&match format {
        Format::Text => topics.iter().map(|one| format!("{}\n", stored(one))).collect(),
        Format::Json => format!("{:#}\n", serde_json::Value::from_iter(objects)),
        Format::Jsonl => objects.map(|object| format!("{object}\n")).collect::<String>(),
    });
    Ok(())
}

fn stored(topic: &StoredTopic) -> String {
    let StoredTopic { name, id, last_point, last_time_ms, offsets } = topic;
    format!(
        "{name} with id {id}: last in point {last_point} of {}, with {}",
        utc(*last_time_ms),
        counted(*offsets, "offset")
    )
}

async fn list(vault: &BackupVault<OsEnv>, format: Format) -> BackupOutcome {
    let heads = vault.heads().await.map_err(ending)?;
    let losses = ottla_backup::record_losses(vault).await.map_err(ending)?;
    let mut rows = table::table(&["POINT", "TIME", "TOPICS", "SIZE", "ADDED", "NOTES"]);
    let mut objects = Vec::new();
    for head in heads.iter().flatten() {
        let own_loss = losses.iter().find(|loss| loss.point == head.number);
        let lost_topics =
            own_loss.map(|loss| Vec::from_iter(loss.topics.iter().map(|(name, _)| name.as_str())));
        let earlier =
            losses.iter().rfind(|loss| loss.affects(head.number, None)).map(|loss| loss.point);
        let notes = [
            own_loss.map(|_| "kept for a loss".to_owned()),
            earlier.map(|point| format!("lacks records of point {point}")),
            (head.missed > 0).then(|| format!("missed {}", counted(head.missed, "offset"))),
            (!head.has_whole_transactions).then(|| "may split transactions".to_owned()),
            (!head.has_all_settings).then(|| "no users".to_owned()),
        ];
        let notes = Vec::from_iter(notes.into_iter().flatten()).join(", ");
        let number = head.number.to_string();
        let topics = head.topics.to_string();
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
            "retention_ms": head.keep_ms, "kept_for_topics": lost_topics, "lacks_records_of_point": earlier,
        }));
    }
    output::print(&match format {
        Format::Text => table::text(&rows),
        Format::Json => format!("{:#}\n", serde_json::Value::from(objects)),
        Format::Jsonl => objects.iter().map(|object| format!("{object}\n")).collect(),
    });
    warn_of_losses(&losses);
    heads.into_iter().try_for_each(|head| head.map(drop).map_err(ending))
}

fn warn_of_losses(losses: &[RecordLoss]) {
    for loss in losses {
        output::eprint_line(&format!("warning: {}", ottla_backup::loss_advice(loss)));
    }
}

async fn verify(env: &OsEnv, vault: &BackupVault<OsEnv>) -> BackupOutcome {
    let progress = BackupProgress::default();
    let report = with_progress(env, &progress, ottla_backup::verify(vault, &progress)).await?;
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

fn warn_of_limits(head: &PointHead) {
    if !head.has_whole_transactions {
        output::eprint_line(
            "warning: the source could not pause its commits, so this point may have a part of a transaction",
        );
    }
    if !head.has_all_settings {
        output::eprint_line(
            "note: the source keeps its users, tokens and settings of groups to itself, so this point lacks them",
        );
    }
}

/// Shows the progress of `work` until it ends.
async fn with_progress<T>(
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

/// Shows the progress. On a terminal it rewrites one line each second. Otherwise it prints a line every ten seconds.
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

/// Formats a time in UTC. It includes the milliseconds, so that passing it to `--at` selects the same restore point.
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
    let mut text = error.to_string();
    if let BackupError::Ambiguous(topics) = &error {
        text.extend(topics.iter().map(|one| format!("\n  {}", stored(one))));
    }
    (exit, text)
}
