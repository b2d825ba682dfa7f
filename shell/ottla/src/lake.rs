//! `ottla lake`: reads the flags, runs the writers of the tables, and shows their progress and their outcomes.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use ottla_env::Env;
use ottla_env::os::{self, OsEnv};
use ottla_env::store::StoreFault;
use ottla_http::MirrorPage;
use ottla_lake::{
    Lake, LakeError, LakeOptions, LakeProgress, SchemaAnswer, SchemaSource, TableProgress,
};
use ottla_mirror::NameChoice;
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use ottla_store::StoreVariables;
use ottla_tools::commands::{ClusterFlags, RegistryFlags, SchemaLookup, endpoint};
use ottla_tools::exit::Exit;
use ottla_tools::output::{self, CLEAR_LINE, escape_control};

use crate::backup::flags::span;
use crate::logging;
use crate::mirror::{fail, rewrite_line, serve_metrics};

#[derive(Debug, Args)]
pub(crate) struct LakeFlags {
    /// Topics to copy, as regular expressions for whole names. New topics that match are copied too.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// A folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Each table is below it, with its topic's name.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Topics to leave out; repeat the flag for more.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Commit new rows this often.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = span)]
    every: Duration,
    /// Stop at the current end of the topics. Fails if a record is missing, unless compaction has replaced it.
    #[arg(short, long)]
    exit: bool,
    /// With --exit: fail after this time without progress.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = span, requires = "exit")]
    give_up_after: Duration,
    /// Ask no registry, and keep keys and values as text or bytes.
    #[arg(long, conflicts_with = "registry")]
    raw: bool,
    /// Serve /metrics and /healthz at this address.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
    /// Stop when the process with this id has ended.
    #[arg(long, hide = true, value_name = "PID")]
    with_parent: Option<u32>,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(crate) fn run(flags: &LakeFlags) -> Exit {
    logging::start();
    if flags.with_parent.is_some_and(|parent| !os::end_with_parent(parent).unwrap_or(false)) {
        return fail(Exit::Failed, "the process of --with-parent cannot be watched");
    }
    match os::run(Some(1), async |env: OsEnv| copy(&env, flags).await) {
        Ok(Ok(exit)) => exit,
        Ok(Err((exit, reason))) => fail(exit, &reason),
        Err(error) => fail(Exit::Failed, &format!("cannot start threads: {error}")),
    }
}

async fn copy(env: &OsEnv, flags: &LakeFlags) -> Result<Exit, (Exit, String)> {
    let usage = |reason| (Exit::Usage, reason);
    let topics = NameChoice::new(&flags.topics, &flags.exclude).map_err(usage)?;
    let store =
        ottla_store::open_shared(env, &flags.to, &StoreVariables::of_process()).map_err(usage)?;
    crate::drop_in::volumes::warn_of_store(&flags.to);
    let client = endpoint::connect(env, &flags.cluster).await?;
    let mut options = LakeOptions {
        topics,
        schemas: None,
        commit_interval: flags.every,
        until_caught_up: flags.exit,
        stall_max: flags.give_up_after,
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
    let mut signals = os::shutdown_signal()
        .map_err(|error| (Exit::Failed, format!("cannot listen for signals: {error}")))?;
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
    let mut exit = Exit::Done;
    for (topic, table) in lake.progress.tables() {
        if let Some(rows) = table.rows {
            let errors = (table.error_rows > 0)
                .then(|| format!(" ({} with a kafka_error)", table.error_rows));
            output::print(&format!(
                "{}/{topic}: added {} rows{}, {rows} in all\n",
                store.url(),
                table.added_rows,
                errors.unwrap_or_default()
            ));
        }
        let loss = (table.lost_offsets > 0).then(|| {
            LakeError::Refused(format!(
                "{} offsets are lost, because the topic has removed them before they were copied",
                table.lost_offsets
            ))
        });
        for error in table.upkeep_failures.into_iter().chain([loss, table.failure]).flatten() {
            exit = fail(
                exit_of(&error, is_interrupted),
                &format!("{topic}: {}", escape_control(&error.to_string())),
            );
        }
    }
    Ok(exit)
}

fn exit_of(error: &LakeError, is_interrupted: bool) -> Exit {
    match error {
        LakeError::Cluster(error) => endpoint::exit_of(error),
        LakeError::Store(_, error) if error.fault == StoreFault::Denied => Exit::Denied,
        LakeError::Registry { is_denied: true, .. } => Exit::Denied,
        LakeError::NoTopic(_) => Exit::NotFound,
        LakeError::Unfinished(_) if is_interrupted => Exit::Interrupted,
        LakeError::Unfinished(_) => Exit::TimedOut,
        _ => Exit::Failed,
    }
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
