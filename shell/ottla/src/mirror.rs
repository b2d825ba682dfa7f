//! `ottla mirror`: reads the flags, runs a mirror and shows its progress, or prints a report.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_client::Client;
use ottla_config::{BrokerConfig, Layers, Setting};
use ottla_env::Env;
use ottla_env::os::{self, OsEnv};
use ottla_http::{HttpServer, MirrorPage, RouteTable, monitoring};
use ottla_mirror::{
    Mirror, MirrorError, MirrorLine, MirrorOptions, MirrorProgress, MirrorReport, MirrorSummary,
    NameChoice,
};
use ottla_tools::commands::{Format, endpoint};
use ottla_tools::exit::Exit;
use ottla_tools::output::{self, CLEAR_LINE, size};

use crate::cli::{MirrorCommand, MirrorFlags, MirrorScope};
use crate::logging;

/// The client id of a mirror's connections, for quotas.
pub(crate) const CLIENT_ID: &str = "ottla-mirror";

pub(crate) fn run(flags: &MirrorFlags) -> Exit {
    logging::start();
    if flags.with_parent.is_some_and(|parent| !os::end_with_parent(parent).unwrap_or(false)) {
        return fail(Exit::Failed, "the process of --with-parent cannot be watched");
    }
    os::raise_file_limit();
    let work = async |env: OsEnv| match &flags.command {
        Some(MirrorCommand::Verify { scope, output }) => verify(&env, scope, *output).await,
        None if flags.dry_run => dry_run(&env, flags).await,
        None => copy(&env, flags).await,
    };
    match os::run(Some(WORKERS), work) {
        Ok(Ok(())) => Exit::Done,
        Ok(Err((exit, reason))) => fail(exit, &reason),
        Err(error) => fail(Exit::Failed, &format!("cannot start threads: {error}")),
    }
}

/// The metrics of a mirror, for the HTTP server.
pub(crate) fn page(env: &OsEnv, mirror: &Mirror) -> MirrorPage {
    let env = env.clone();
    let progress = mirror.progress().clone();
    Arc::new(move |with_partitions| progress.metrics(env.now(), with_partitions))
}

async fn copy(env: &OsEnv, flags: &MirrorFlags) -> Result<(), (Exit, String)> {
    let usage = |reason| (Exit::Usage, reason);
    let failed = |reason| (Exit::Failed, reason);
    let options = flags.options().map_err(usage)?;
    let metrics = Arc::new(OnceLock::new());
    let _http = serve_metrics(env, flags.metrics.as_deref(), &metrics).await?;
    let (source, target) = flags.scope.connect(env).await?;
    let mut signals = os::shutdown_signal()
        .map_err(|error| failed(format!("cannot listen for signals: {error}")))?;
    let mut mirror = Mirror::start(source, target, options);
    metrics.get_or_init(|| page(env, &mirror));
    let progress = mirror.progress().clone();
    let ended = tokio::select! {
        biased;
        ended = mirror.ended() => Some(ended),
        _ = signals.next() => None,
        never = show(env, &progress) => match never {},
    };
    let is_interrupted = ended.is_none() && flags.exit;
    mirror.stop();
    let ended = match ended {
        Some(ended) => ended,
        None => mirror.ended().await,
    };
    if std::io::stderr().is_terminal() {
        output::log(CLEAR_LINE);
    }
    let all = progress.summary(env.now());
    output::print(&format!("copied {} records, {}\n", all.records, size(all.bytes)));
    let outcome = print(&progress.outcome(), Format::Text, "the copy is not complete");
    ended.map_err(ending).and(outcome)?;
    match is_interrupted {
        true => Err((
            Exit::Interrupted,
            "stopped before the end; the next start goes on from here".to_owned(),
        )),
        false => Ok(()),
    }
}

async fn dry_run(env: &OsEnv, flags: &MirrorFlags) -> Result<(), (Exit, String)> {
    let options = flags.options().map_err(|reason| (Exit::Usage, reason))?;
    let (source, target) = flags.scope.connect(env).await?;
    let report = ottla_mirror::dry_run(source, target, options).await.map_err(ending)?;
    print(&report, flags.output, "the copy would not be complete")
}

async fn verify(env: &OsEnv, scope: &MirrorScope, format: Format) -> Result<(), (Exit, String)> {
    let options = scope.options().map_err(|reason| (Exit::Usage, reason))?;
    let (source, target) = scope.connect(env).await?;
    let report = ottla_mirror::verify(source, target, options).await.map_err(ending)?;
    print(&report, format, "the target differs from the source")
}

/// Fails with `failure` if the report has a fault.
fn print(report: &MirrorReport, format: Format, failure: &str) -> Result<(), (Exit, String)> {
    let json = || report.lines.iter().map(|line| serde_json::json!(line));
    let width =
        report.lines.iter().map(|line| line.name.len()).max().unwrap_or(0).min(NAME_WIDTH_MAX);
    let text = |line: &MirrorLine| {
        let name = output::escape_control(&line.name);
        let detail = output::escape_control(&line.detail);
        format!("{:8}  {:6}  {name:width$}  {detail}\n", line.verdict.word(), line.kind)
    };
    output::print(&match format {
        Format::Text => report.lines.iter().map(text).collect(),
        Format::Json => format!("{:#}\n", serde_json::Value::Array(json().collect())),
        Format::Jsonl => json().map(|line| format!("{line}\n")).collect::<String>(),
    });
    match report.faults() {
        0 => Ok(()),
        _ => Err((Exit::Failed, format!("{failure}: see the lines with FAULT"))),
    }
}

impl MirrorFlags {
    fn options(&self) -> Result<MirrorOptions, String> {
        let options = MirrorOptions {
            bytes_per_second: self.rate.unwrap_or(0),
            replication_factor: self.replicas,
            until_caught_up: self.exit,
            ..self.scope.options()?
        };
        options.check().map(|()| options)
    }
}

impl MirrorScope {
    fn options(&self) -> Result<MirrorOptions, String> {
        let options = MirrorOptions {
            name: self.name.clone(),
            topics: NameChoice::new(&self.topics, &self.exclude)?,
            groups: NameChoice::new(&self.group, &[])?,
            prefix: self.prefix.clone().unwrap_or_default(),
            without_schemas: self.no_schemas,
            keeps_settings: self.keep_settings,
            allows_other_writers: self.allow_other_writers,
            with_acls: self.acls,
            with_quotas: self.quotas,
            ..MirrorOptions::default()
        };
        options.check().map(|()| options)
    }

    /// The clients of the source and of the target.
    async fn connect(&self, env: &OsEnv) -> Result<(Client<OsEnv>, Client<OsEnv>), (Exit, String)> {
        let client = |place: &Option<String>, file: &Option<PathBuf>| {
            let (bootstrap, file) =
                endpoint::resolve(place.as_deref().unwrap_or_default(), file.as_deref())?;
            endpoint::client(env, CLIENT_ID, (&bootstrap, file.as_deref()))
        };
        let usage = |reason| (Exit::Usage, reason);
        let source = client(&self.from, &self.from_config).map_err(usage)?;
        let target = client(&self.to, &self.to_config).map_err(usage)?;
        let (from, to) = tokio::join!(check_login(&source), check_login(&target));
        from.map_err(MirrorError::Source).and(to.map_err(MirrorError::Target)).map_err(ending)?;
        Ok((source, target))
    }
}

/// Finds a missing or wrong login at once. A cluster that does not answer is no error: the mirror waits for it.
async fn check_login(client: &Client<OsEnv>) -> ottla_client::Result<()> {
    let env = client.env();
    let options = client.options().clone();
    let connecting = Client::connect_with(env.clone(), options, client.security().clone());
    match env.timeout(LOGIN_CHECK_MAX, connecting).await {
        Ok(Err(error)) if !error.is_retriable() => Err(error),
        Ok(Err(error)) => {
            tracing::warn!("the mirror waits: {error}");
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Serves the page at the address of `--metrics`, until the server is dropped.
pub(crate) async fn serve_metrics(
    env: &OsEnv,
    address: Option<&str>,
    page: &Arc<OnceLock<MirrorPage>>,
) -> Result<Option<HttpServer>, (Exit, String)> {
    let Some(address) = address else { return Ok(None) };
    let config = http_config(address).map_err(|reason| (Exit::Usage, reason))?;
    let table = RouteTable { routes: monitoring::mirror_routes(page), ..RouteTable::default() };
    let started = HttpServer::start(env, &config, Arc::new(table), None).await;
    started.map_err(|fault| {
        (Exit::Failed, fault.replace(HTTP_KEY, "--metrics").replace(", or to off", ""))
    })
}

fn http_config(address: &str) -> Result<BrokerConfig, String> {
    BrokerConfig::build(Layers::new([Setting::flag(HTTP_KEY, address)]))
        .map_err(|_| format!("--metrics takes HOST:PORT, not {address:?}"))
}

fn ending(error: MirrorError) -> (Exit, String) {
    (error.cause().map_or(Exit::Failed, endpoint::exit_of), error.to_string())
}

pub(crate) fn fail(exit: Exit, reason: &str) -> Exit {
    output::eprint_line(&format!("error: {reason}"));
    exit
}

/// Shows the progress. On a terminal it rewrites one line each second. Otherwise it logs a line each minute, if anything has
/// changed.
async fn show(env: &OsEnv, progress: &MirrorProgress) -> Infallible {
    let is_terminal = std::io::stderr().is_terminal();
    let seconds = if is_terminal { 1 } else { 60 };
    let mut last = MirrorSummary::default();
    loop {
        env.sleep(Duration::from_secs(seconds)).await;
        let now = progress.summary(env.now());
        let text = line(&now, (now.bytes - last.bytes) / seconds);
        if is_terminal {
            rewrite_line(&text);
        } else if now != last {
            tracing::info!("{text}");
        }
        last = now;
    }
}

/// Returns the cursor to the start of the line, so that the next log line overwrites this one. Line wrapping is off while it is printed.
pub(crate) fn rewrite_line(text: &str) {
    output::log(&format!("{CLEAR_LINE}\x1b[?7l{text}\x1b[?7h\r"));
}

fn line(all: &MirrorSummary, bytes_per_second: u64) -> String {
    let mut parts = vec![
        format!("copied {} records, {}", all.records, size(all.bytes)),
        format!("{}/s", size(bytes_per_second)),
    ];
    parts.extend(all.lag.map(|lag| match lag {
        0 => "up to date".to_owned(),
        _ => format!("{lag} behind ({} s)", all.behind.as_secs()),
    }));
    parts.extend((!all.is_source_up).then(|| "no source".to_owned()));
    parts.extend((!all.is_target_up).then(|| "no target".to_owned()));
    parts.extend((all.blocked > 0).then(|| format!("{} BLOCKED", all.blocked)));
    parts.extend((all.lost > 0).then(|| format!("{} LOST", all.lost)));
    parts.join(" | ")
}

const NAME_WIDTH_MAX: usize = 40;
const WORKERS: usize = 2;
pub(crate) const HTTP_KEY: &str = "ottla.http.listen";
const LOGIN_CHECK_MAX: Duration = Duration::from_secs(2);
