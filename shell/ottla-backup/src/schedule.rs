//! Makes points regularly, and reports to the brokers. They show the reports in health checks and metrics, and the first
//! of them lets only one writer of a URL work.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::backup_call::{BackupCall, BackupReport};
use ottla_client::{Client, Lane};
use ottla_env::Env;
use ottla_protocol::Str;
use parking_lot::Mutex;

use crate::error::BackupResult;
use crate::source;
use crate::writer::{BackupWriter, CreatedPoint};

pub struct BackupSchedule<E: Env> {
    writer: BackupWriter<E>,
    reporter: BackupReporter<E>,
}

struct BackupReporter<E: Env> {
    client: Client<E>,
    /// The report without its age, and the time of the newest point.
    state: Mutex<(BackupReport, Option<i64>)>,
}

impl<E: Env> BackupSchedule<E> {
    pub fn new(writer: BackupWriter<E>) -> BackupSchedule<E> {
        let report = BackupReport { url: Str::copy_from(writer.vault.url()), ..Default::default() };
        let reporter =
            BackupReporter { client: writer.client.clone(), state: Mutex::new((report, None)) };
        BackupSchedule { writer, reporter }
    }

    /// Adds one point.
    ///
    /// # Errors
    /// See [`BackupWriter::create`].
    pub async fn once(&mut self) -> BackupResult<CreatedPoint> {
        let created = self.writer.create().await?;
        self.reporter.state.lock().1 = Some(created.head.time_ms);
        self.reporter.send().await;
        Ok(created)
    }

    /// Adds a point whenever the newest is `every` old, and logs failures. `name` tells this writer from others. It must
    /// not be 0, and a writer that has the same after a restart need not wait for its former self.
    pub async fn run(
        &mut self,
        every: Duration,
        name: i64,
        tell: &(dyn Fn(&CreatedPoint) + Sync),
    ) -> Infallible {
        let BackupSchedule { writer, reporter } = self;
        {
            let (report, _) = &mut *reporter.state.lock();
            (report.writer, report.every) = (name, every);
        }
        loop {
            if !reporter.send().await {
                tracing::info!(
                    "another writer backs up to {}; this one stands by",
                    writer.vault.url()
                );
                reporter.while_chosen_is(false).await;
            }
            tokio::select! {
                biased;
                () = reporter.while_chosen_is(true) => {}
                never = make_points(writer, reporter, every, tell) => match never {},
            }
        }
    }

    /// Tells the brokers to expect no further point.
    pub async fn stop(&mut self) {
        self.reporter.state.lock().0.every = Duration::ZERO;
        let _unless_they_are_gone =
            self.writer.vault.env.timeout(REPORT_MAX, self.reporter.send()).await;
    }
}

async fn make_points<E: Env>(
    writer: &mut BackupWriter<E>,
    reporter: &BackupReporter<E>,
    every: Duration,
    tell: &(dyn Fn(&CreatedPoint) + Sync),
) -> Infallible {
    let env = reporter.client.env();
    let mut due = env.now();
    if let Ok(Some(newest_ms)) = writer.newest_ms().await {
        reporter.state.lock().1 = Some(newest_ms);
        due = env.now() + every.saturating_sub(age(env, newest_ms));
        reporter.send().await;
    }
    loop {
        env.sleep_until(due).await;
        due = env.now() + every;
        let fault = match writer.create().await {
            Ok(created) => {
                reporter.state.lock().1 = Some(created.head.time_ms);
                tell(&created);
                created.fault
            }
            Err(error) => {
                due = env.now() + every.min(RETRY_AFTER);
                Some(error.to_string())
            }
        };
        let fault = Str::from(fault.unwrap_or_default());
        let former = std::mem::replace(&mut reporter.state.lock().0.fault, fault.clone());
        if !fault.is_empty() && fault != former {
            tracing::error!("the backup to {} has failed: {fault}", writer.vault.url());
        }
        reporter.send().await;
    }
}

impl<E: Env> BackupReporter<E> {
    async fn while_chosen_is(&self, is_chosen: bool) {
        loop {
            self.client.env().sleep(REPORT_EVERY).await;
            if self.send().await != is_chosen {
                return;
            }
        }
    }

    /// Returns false if another writer is chosen. Without an answer each writer works, and the store decides.
    async fn send(&self) -> bool {
        let (client, env) = (&self.client, self.client.env());
        let _or_the_known_brokers = env.timeout(REPORT_MAX, client.metadata(Some(&[]))).await;
        let report = {
            let (report, point_ms) = &*self.state.lock();
            BackupReport { age: point_ms.map(|point_ms| age(env, point_ms)), ..report.clone() }
        };
        let asking = BackupCall::Report(report.clone());
        let telling = BackupCall::Report(BackupReport { is_chosen: true, ..report });
        let mut brokers = Vec::from_iter(client.cluster().brokers.keys().copied()).into_iter();
        for id in brokers.by_ref() {
            match env.timeout(REPORT_MAX, source::call(client, (id, REPORT_LANE), &asking)).await {
                Ok(Ok(Some(answer))) if answer[..] == [0] => return false,
                Ok(Ok(Some(_))) => break,
                _ => {}
            }
        }
        let mut calls = Vec::new();
        for id in brokers {
            calls.push(env.timeout(REPORT_MAX, source::call(client, (id, REPORT_LANE), &telling)));
        }
        join_all(calls).await;
        true
    }
}

fn age(env: &impl Env, time_ms: i64) -> Duration {
    Duration::from_millis(env.wall_ms().saturating_sub(time_ms).try_into().unwrap_or(0))
}

const REPORT_LANE: Lane = Lane(4);
const REPORT_EVERY: Duration = Duration::from_secs(5);
const REPORT_MAX: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_secs(30);
