//! `ottla lake`: reads the flags, runs the writers of the tables, and shows their progress and their outcomes.

mod catalog;
mod flags;
mod proposal;

use std::convert::Infallible;
use std::io::IsTerminal;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_env::Env;
use ottla_env::os::{self, OsEnv};
use ottla_env::store::{StoreError, StoreFault};
use ottla_http::MirrorPage;
use ottla_lake::{
    Lake, LakeError, LakeOptions, LakeProgress, SchemaAnswer, SchemaSource, TableProgress,
};
use ottla_mirror::NameChoice;
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use ottla_store::StoreVariables;
use ottla_tools::commands::{SchemaLookup, endpoint};
use ottla_tools::exit::Exit;
use ottla_tools::output::{self, CLEAR_LINE, escape_control};

pub(crate) use self::flags::LakeFlags;
use crate::logging;
use crate::mirror::{fail, rewrite_line, serve_metrics};

pub(crate) fn run(flags: &LakeFlags) -> Exit {
    logging::start();
    if flags.with_parent.is_some_and(|parent| !os::end_with_parent(parent).unwrap_or(false)) {
        return fail(Exit::Failed, "the process of --with-parent cannot be watched");
    }
    let work = async |env: OsEnv| match &flags.to {
        Some(url) if !flags.propose_columns => copy(&env, flags, url).await,
        _ => proposal::print(&env, flags).await,
    };
    match os::run(Some(1), work) {
        Ok(Ok(exit)) => exit,
        Ok(Err((exit, reason))) => fail(exit, &reason),
        Err(error) => fail(Exit::Failed, &format!("cannot start threads: {error}")),
    }
}

async fn copy(env: &OsEnv, flags: &LakeFlags, url: &str) -> Result<Exit, (Exit, String)> {
    let usage = |reason| (Exit::Usage, reason);
    let topics = NameChoice::new(&flags.topics, &flags.exclude).map_err(usage)?;
    let store = ottla_store::open_shared(env, url, &StoreVariables::of_process()).map_err(usage)?;
    let settings = flags.settings().map_err(usage)?;
    let catalog = catalog::serve(env, &flags.catalog, &store, !flags.topics.is_empty()).await?;
    if flags.topics.is_empty() {
        let page: MirrorPage = Arc::new(|_| String::new());
        let page = Arc::new(OnceLock::from(page));
        let _http = serve_metrics(env, flags.metrics.as_deref(), &page).await?;
        os::shutdown_signal().map_err(without_signals)?.next().await;
        return Ok(Exit::Done);
    }
    crate::drop_in::volumes::warn_of_store(url);
    let client = endpoint::connect(env, &flags.cluster).await?;
    let mut options = LakeOptions {
        topics,
        schemas: None,
        settings,
        commit_interval: flags.every,
        until_caught_up: flags.exit,
        stall_max: flags.give_up_after,
        // A table that has stopped stays readable, and so do those of other writers.
        outlasts_tables: catalog.is_some(),
    };
    if !flags.raw {
        let lookup =
            SchemaLookup::new(client.clone(), flags.registry.clone(), flags.cluster.clone())?;
        options.schemas = Some(Box::new(RegistrySchemas(lookup)));
    }
    let lake = Lake::new(client, Arc::clone(&store), options);
    let progress = lake.progress.clone();
    let clock = env.clone();
    let page: MirrorPage = Arc::new(move |_| progress.metrics(clock.wall_ms()));
    let _http =
        serve_metrics(env, flags.metrics.as_deref(), &Arc::new(OnceLock::from(page))).await?;
    let mut signals = os::shutdown_signal().map_err(without_signals)?;
    let mut running = Box::pin(lake.run());
    let mut is_interrupted = false;
    let ended = loop {
        tokio::select! {
            biased;
            _ = signals.next() => {
                if std::mem::replace(&mut is_interrupted, true) {
                    break Err(LakeError::Unfinished(None));
                }
                lake.stop();
            }
            ended = &mut running => break ended,
            never = show(env, &lake.progress) => match never {},
        }
    };
    if std::io::stderr().is_terminal() {
        output::log(CLEAR_LINE);
    }
    ended.map_err(|error| (exit_of(&error, is_interrupted), error.to_string()))?;
    Ok(summarize(store.url(), &lake.progress, is_interrupted))
}

fn without_signals(error: std::io::Error) -> (Exit, String) {
    (Exit::Failed, format!("cannot listen for signals: {error}"))
}

fn summarize(url: &str, progress: &LakeProgress, is_interrupted: bool) -> Exit {
    let mut exit = Exit::Done;
    for (topic, table) in progress.tables() {
        if let Some(rows) = table.rows {
            let errors = (table.error_rows > 0)
                .then(|| format!(" ({} with a kafka_error)", table.error_rows));
            output::print(&format!(
                "{url}/{topic}: added {} rows{}, {rows} in all\n",
                table.added_rows,
                errors.unwrap_or_default()
            ));
        }
        if let Some(summary) = table.error_summary(&topic) {
            output::eprint_line(&format!("warning: {summary}"));
        }
        let doubt = table.possible_loss().map(LakeError::Refused);
        let loss = (table.lost_offsets > 0).then(|| {
            LakeError::Refused(format!(
                "{} offsets are lost, because the topic has removed them before they were copied",
                table.lost_offsets
            ))
        });
        for error in table.upkeep_failures.into_iter().chain([loss, doubt, table.failure]).flatten()
        {
            exit = fail(
                exit_of(&error, is_interrupted),
                &format!("{topic}: {}", escape_control(&error.to_string())),
            );
        }
    }
    exit
}

fn exit_of(error: &LakeError, is_interrupted: bool) -> Exit {
    match error {
        LakeError::Cluster(error) => endpoint::exit_of(error),
        LakeError::Store(_, error) => exit_of_store(error),
        LakeError::Registry { is_denied: true, .. } => Exit::Denied,
        LakeError::NoTopic(_) => Exit::NotFound,
        LakeError::Unfinished(_) if is_interrupted => Exit::Interrupted,
        LakeError::Unfinished(_) => Exit::TimedOut,
        _ => Exit::Failed,
    }
}

fn exit_of_store(error: &StoreError) -> Exit {
    if error.fault == StoreFault::Denied { Exit::Denied } else { Exit::Failed }
}

struct RegistrySchemas(SchemaLookup);

impl SchemaSource for RegistrySchemas {
    fn find<'a>(
        &'a self,
        topic: &'a str,
        part: RecordPart,
        identifier: SchemaIdentifier,
    ) -> SchemaAnswer<'a> {
        Box::pin(async move {
            let found = self.0.find(topic, part, identifier).await;
            found.map_err(|(exit, cause)| LakeError::Registry {
                cause,
                is_denied: exit == Exit::Denied,
            })
        })
    }
}

/// On a terminal it rewrites one line each second. Otherwise it logs that line each minute, if it has changed.
async fn show(env: &OsEnv, progress: &LakeProgress) -> Infallible {
    let is_terminal = std::io::stderr().is_terminal();
    let mut last = String::new();
    loop {
        env.sleep(Duration::from_secs(if is_terminal { 1 } else { 60 })).await;
        let line = progress_line(&Vec::from_iter(progress.tables().into_values()), env.wall_ms());
        if is_terminal {
            rewrite_line(&line);
        } else if line != last {
            tracing::info!("{line}");
        }
        last = line;
    }
}

fn progress_line(tables: &[TableProgress], now_ms: i64) -> String {
    let sum = |value: fn(&TableProgress) -> u64| tables.iter().map(value).sum::<u64>();
    let mut parts = vec![format!("added {} rows", sum(|table| table.added_rows))];
    if !tables.is_empty()
        && tables.iter().all(|table| table.is_up_to_date(now_ms) && table.pause.is_none())
    {
        parts.push("up to date".to_owned());
    }
    let counts = [
        (sum(|table| table.lag().unwrap_or(0)), "not committed yet"),
        (sum(|table| table.error_rows), "with a kafka_error"),
        (sum(|table| table.lost_offsets), "LOST"),
        (sum(|table| table.possibly_lost_offsets), "possibly tombstones"),
        (sum(|table| table.pause.is_some().into()), "PAUSED"),
        (sum(|table| table.failure.is_some().into()), "STOPPED"),
    ];
    parts.extend(
        counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, label)| format!("{count} {label}")),
    );
    parts.join(" | ")
}
