//! Makes restore points on a schedule, and reports to the brokers. The brokers show the reports in health checks and metrics, and
//! the first broker allows only one writer per URL.
//!
//! A restore point is one state of the cluster in a backup; a full one copies every topic again. A writer is a process that adds
//! restore points.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::backup_call::{BackupCall, BackupReport, BackupStatus};
use ottla_client::{Client, Lane};
use ottla_env::Env;
use ottla_protocol::Str;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::{BackupError, BackupResult};
use crate::lost_records::loss_advice;
use crate::pins::record_losses;
use crate::progress::BackupProgress;
use crate::writer::{BackupWriter, CreatedPoint, join_faults};
use crate::{full_request, source};

pub struct BackupSchedule<E: Env> {
    writer: BackupWriter<E>,
    reporter: BackupReporter<E>,
}

struct BackupReporter<E: Env> {
    client: Client<E>,
    /// The report without its age, and the time of the newest restore point.
    state: Mutex<(BackupReport, Option<i64>)>,
    progress: BackupProgress,
    /// The first broker's response to the last report.
    status: watch::Sender<BackupStatus>,
}

impl<E: Env> BackupSchedule<E> {
    pub fn new(writer: BackupWriter<E>) -> BackupSchedule<E> {
        let report = BackupReport { url: Str::copy_from(writer.vault.url()), ..Default::default() };
        let reporter = BackupReporter {
            client: writer.client.clone(),
            state: Mutex::new((report, None)),
            progress: writer.progress().clone(),
            status: watch::Sender::default(),
        };
        BackupSchedule { writer, reporter }
    }

    /// If this writer was asked for a full restore point, lets the URL's scheduled writer make it instead. Returns `None` if no
    /// full restore point was asked for, or if there is no scheduled writer.
    ///
    /// # Errors
    /// If the scheduled writer fails, or makes no progress.
    pub async fn delegate_full_point(&mut self) -> BackupResult<Option<CreatedPoint>> {
        if !self.writer.options.is_full {
            return Ok(None);
        }
        let Some(head) = full_request::request(&self.writer).await? else { return Ok(None) };
        self.writer.set_full(false);
        let fault = (head.missed > 0).then(|| {
            format!(
                "no point has {} offsets: they were deleted first. Make points more often",
                head.missed
            )
        });
        let losses = record_losses(&self.writer.vault).await?;
        let fault =
            losses.last().filter(|loss| loss.point + 1 == head.number).map(loss_advice).or(fault);
        Ok(Some(CreatedPoint { head, pause: Duration::ZERO, fault }))
    }

    /// Adds one restore point.
    ///
    /// # Errors
    /// See [`BackupWriter::create`].
    pub async fn once(&mut self) -> BackupResult<CreatedPoint> {
        if let Some(created) = self.delegate_full_point().await? {
            return Ok(created);
        }
        self.reporter.send().await;
        if self.reporter.status.borrow().has_point {
            self.writer.expect_point();
        }
        let created = match self.writer.create().await {
            // Another writer is active. Ask again, because a broker that has just started learns of the scheduled writer only from
            // that writer's next report.
            Err(BackupError::Overtaken) => {
                self.delegate_full_point().await?.ok_or(BackupError::Overtaken)?
            }
            created => created?,
        };
        self.reporter.note_point(created.head.time_ms, self.writer.recent_loss());
        self.reporter.send().await;
        Ok(created)
    }

    /// Adds a restore point whenever the newest is `every` old, and logs failures. `name` identifies this writer, and must not be
    /// zero. A writer that keeps its name across a restart need not wait for its earlier claim to expire.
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
                reporter.forget_point();
                writer.forget_losses();
                reporter.while_chosen_is(false).await;
            }
            tokio::select! {
                biased;
                () = reporter.while_chosen_is(true) => {}
                () = make_points(writer, reporter, every, tell) => {}
            }
        }
    }

    /// Tells the brokers to expect no further restore point. They go on showing a loss, as they do after a single run.
    pub async fn stop(&mut self) {
        let BackupSchedule { writer, reporter } = self;
        reporter.state.lock().0.every = Duration::ZERO;
        let reports = async {
            if reporter.send().await
                && let Some(loss) = writer.recent_loss()
            {
                {
                    let (report, _) = &mut *reporter.state.lock();
                    (report.writer, report.fault) = (0, loss.into());
                }
                reporter.send().await;
            }
        };
        let _unless_they_are_gone = writer.vault.env.timeout(REPORT_MAX, reports).await;
    }
}

/// Returns once the brokers have chosen another writer.
async fn make_points<E: Env>(
    writer: &mut BackupWriter<E>,
    reporter: &BackupReporter<E>,
    every: Duration,
    tell: &(dyn Fn(&CreatedPoint) + Sync),
) {
    let env = reporter.client.env();
    let mut due = env.now();
    if reporter.status.borrow().has_point {
        writer.expect_point();
    }
    if let Ok(Some(newest_ms)) = writer.newest_ms().await {
        reporter.note_point(newest_ms, writer.recent_loss());
        due = env.now() + every.saturating_sub(age(env, newest_ms));
        if !reporter.send().await {
            return;
        }
    }
    let mut statuses = reporter.status.subscribe();
    let mut last_full_point = 0;
    // After a full restore point has failed, the usual ones go on. Its fault is reported, and requests are ignored, until this time.
    let mut full_failed_until = env.now();
    let mut full_fault = None;
    loop {
        let is_requested =
            |status: &BackupStatus| status.full_after.is_some_and(|after| after >= last_full_point);
        let was_full = writer.options.is_full;
        let requested = async {
            if full_fault.is_some() {
                env.sleep_until(full_failed_until).await;
            }
            drop(statuses.wait_for(is_requested).await);
        };
        tokio::select! {
            biased;
            () = requested, if !was_full => writer.set_full(true),
            () = env.sleep_until(due) => {}
        }
        due = env.now() + every;
        let is_full = writer.options.is_full;
        let fault = match writer.create().await {
            Ok(created) => {
                reporter.state.lock().1 = Some(created.head.time_ms);
                tell(&created);
                // Restore point numbers start again from 1 in a store that was emptied.
                if created.head.number <= last_full_point {
                    last_full_point = 0;
                }
                if is_full {
                    last_full_point = created.head.number;
                }
                let loss = writer.recent_loss().unwrap_or_default();
                created.fault.filter(|fault| !loss.contains(fault))
            }
            Err(error) => {
                due = env.now() + every.min(RETRY_AFTER);
                reporter.state.lock().0.failures += 1;
                if is_full {
                    writer.set_full(false);
                    full_failed_until = env.now() + FULL_REQUEST_GONE_AFTER;
                    full_fault = Some(format!("{}{error}", full_request::FULL_POINT_FAILED));
                }
                Some(error.to_string())
            }
        };
        if env.now() >= full_failed_until {
            full_fault = None;
        }
        let faults = full_fault.clone().or(fault).into_iter().chain(writer.recent_loss());
        let fault = Str::from(join_faults(faults).unwrap_or_default());
        let former = std::mem::replace(&mut reporter.state.lock().0.fault, fault.clone());
        if !fault.is_empty() && fault != former {
            tracing::error!("the backup to {} has failed: {fault}", writer.vault.url());
        }
        if !reporter.send().await {
            return;
        }
    }
}

impl<E: Env> BackupReporter<E> {
    fn note_point(&self, time_ms: i64, loss: Option<String>) {
        let (report, point_ms) = &mut *self.state.lock();
        report.fault = loss.unwrap_or_default().into();
        *point_ms = Some(time_ms);
    }

    /// What a writer knows of the store is outdated once another has taken over.
    fn forget_point(&self) {
        let (report, point_ms) = &mut *self.state.lock();
        report.fault = Str::default();
        *point_ms = None;
    }

    async fn while_chosen_is(&self, is_chosen: bool) {
        loop {
            self.client.env().sleep(REPORT_EVERY).await;
            if self.send().await != is_chosen {
                return;
            }
        }
    }

    /// Returns false if the brokers have chosen another writer. If no broker answers, every writer goes on, and the store's
    /// conditional writes decide between them.
    async fn send(&self) -> bool {
        let client = &self.client;
        let env = self.client.env();
        let _or_the_known_brokers = env.timeout(REPORT_MAX, client.metadata(Some(&[]))).await;
        let report = {
            let (report, point_ms) = &*self.state.lock();
            BackupReport {
                age: point_ms.map(|point_ms| age(env, point_ms)),
                copied_bytes: self.progress.bytes(),
                ..report.clone()
            }
        };
        let asking = BackupCall::Report(report.clone());
        let telling = BackupCall::Report(BackupReport { is_chosen: true, ..report });
        let mut brokers = Vec::from_iter(client.cluster().brokers.keys().copied()).into_iter();
        for id in brokers.by_ref() {
            match env.timeout(REPORT_MAX, source::call(client, (id, REPORT_LANE), &asking)).await {
                Ok(Ok(Some(answer))) if answer[..] == [0] => return false,
                Ok(Ok(Some(answer))) => {
                    self.status.send_replace(BackupStatus::decode(answer).unwrap_or_default());
                    break;
                }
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
/// By then the command has seen the failure, and the broker has forgotten its request.
const FULL_REQUEST_GONE_AFTER: Duration = Duration::from_secs(25);
const RETRY_AFTER: Duration = Duration::from_secs(30);
