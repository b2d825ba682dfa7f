//! Caches that make later queue requests cheaper than the first: connections, and what is known about groups and leaders. Losing
//! them is harmless.
//!
//! A "queue" is a topic that is consumed through a share group, and a "job" is one of its records. A "line" is a set of connections
//! to the brokers that act as one caller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::admin::queue_setup::QueueSetup;
use ottla_client::copying::queues::DEAD_LETTER_TOPIC;
use ottla_client::share::lease::LeaseLine;
use ottla_client::{Admin, Error};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::idle::IdleTable;
use ottla_http_records::topics::FoundTopic;
use ottla_protocol::{Str, Uuid};
use parking_lot::Mutex;

/// Limits for idle connections that are kept for reuse.
const SPARE_LINES_MAX: usize = 256;
const SPARE_TIME_MAX: Duration = Duration::from_secs(30);
/// The maximum number of pairs of group and topic for which the node remembers that their share state is initialized.
const STARTED_MAX: usize = 10_000;
/// A leader that has not answered is skipped for this time.
const AVOID_TIME: Duration = Duration::from_secs(10);

/// Whether a share group has state in all partitions of a topic. The lock lets only one request at a time initialize that state.
pub(super) type InitializedFlag = Arc<tokio::sync::Mutex<bool>>;

/// The number of jobs that fit into a response. Later requests acquire no more, because the others would be read in vain.
pub(super) type JobsPerResponse = Arc<std::sync::atomic::AtomicI32>;

/// Whether the last request for jobs met a value whose schema the registry could not provide.
pub(super) type LacksSchema = Arc<std::sync::atomic::AtomicBool>;

pub(crate) struct QueueCallers {
    /// The idle connections, each with its caller and the time at which it was last used. The newest is last.
    spare: Mutex<Vec<(HttpCaller, LeaseLine<OsEnv>, MonoTime)>>,
    /// Whether the share state is initialized, by group, topic id and number of partitions.
    started: IdleTable<(Str, Uuid, i32), InitializedFlag>,
    /// The number of jobs that fit into a response, by group and topic.
    fitting: IdleTable<(Str, Str), JobsPerResponse>,
    lacking: IdleTable<(Str, Str), LacksSchema>,
    /// The time until which each unresponsive broker is skipped.
    silent: Mutex<BTreeMap<i32, MonoTime>>,
}

impl QueueCallers {
    pub(crate) fn new() -> Arc<QueueCallers> {
        let started = IdleTable::new(STARTED_MAX);
        let fitting = IdleTable::new(STARTED_MAX);
        Arc::new(QueueCallers {
            spare: Mutex::default(),
            started,
            fitting,
            lacking: IdleTable::new(STARTED_MAX),
            silent: Mutex::default(),
        })
    }

    pub(crate) fn sweep(&self, now: MonoTime) {
        self.spare.lock().retain(|(.., since)| now < *since + SPARE_TIME_MAX);
        self.started.sweep(now);
        self.fitting.sweep(now);
        self.lacking.sweep(now);
        self.silent.lock().retain(|_, until| now < *until);
    }

    /// Returns a set of connections that act as the caller. Give it back for reuse only if no request is in flight on it.
    pub(super) fn line(&self, call: &HttpCall) -> HttpResult<LeaseLine<OsEnv>> {
        let mut spare = self.spare.lock();
        match spare.iter().rposition(|(caller, ..)| *caller == call.caller) {
            Some(at) => Ok(spare.remove(at).1),
            None => Ok(LeaseLine::new(call.client()?)),
        }
    }

    pub(super) fn give_back(&self, call: &HttpCall, line: LeaseLine<OsEnv>) {
        let mut spare = self.spare.lock();
        if spare.len() >= SPARE_LINES_MAX {
            spare.remove(0);
        }
        spare.push((call.caller.clone(), line, call.env.now()));
    }

    pub(super) fn fitting(&self, group: &Str, topic: &str, now: MonoTime) -> JobsPerResponse {
        self.fitting.get(&(group.clone(), Str::copy_from(topic)), now, || Arc::new(i32::MAX.into()))
    }

    pub(super) fn lacks_schema(&self, group: &Str, topic: &str, now: MonoTime) -> LacksSchema {
        self.lacking.get(&(group.clone(), Str::copy_from(topic)), now, LacksSchema::default)
    }

    pub(super) fn avoid(&self, broker: i32, now: MonoTime) {
        self.silent.lock().insert(broker, now + AVOID_TIME);
    }

    pub(super) fn avoids(&self, broker: i32, now: MonoTime) -> bool {
        self.silent.lock().get(&broker).is_some_and(|until| now < *until)
    }

    /// Ensures that the group has state in all partitions of the topic. A new group gets the settings that `ottla queue work` gives
    /// it.
    pub(super) async fn start(
        &self,
        call: &HttpCall,
        group: &Str,
        topic: &FoundTopic,
    ) -> HttpResult<InitializedFlag> {
        let key = (group.clone(), topic.id, topic.partitions);
        let mark = self.started.get(&key, call.env.now(), InitializedFlag::default);
        let mut is_started = mark.lock().await;
        if !*is_started {
            let admin = Admin::new(call.client()?);
            if admin.share_group_offsets(group).await?.is_empty() {
                set_usual_settings(call, group, &topic.name).await?;
            }
            admin
                .start_share_group(group, &topic.name, topic.partitions.unsigned_abs() as usize)
                .await?;
            *is_started = true;
        }
        Ok(Arc::clone(&mark))
    }
}

/// Gives a new share group the usual settings of a queue. A worker seldom has the right to change settings, so the node does it. The
/// caller chooses no value, and may read the group and the topic.
async fn set_usual_settings(call: &HttpCall, group: &Str, topic: &Str) -> HttpResult<()> {
    let admin = Admin::new(call.node()?.client(&HttpCaller::node()));
    match admin.set_up_queue(group, topic, &QueueSetup::usual()).await {
        Err(Error::Invalid(cause)) => Err(HttpError::new(
            409,
            format!(
                "{cause}; to drop the jobs that fail, run `ottla config set {DEAD_LETTER_TOPIC}= --group {group}`"
            ),
        )),
        set_up => Ok(set_up?),
    }
}

/// Returns the share group's record lock duration in milliseconds, and its delivery count limit.
pub(super) fn limits(call: &HttpCall, group: &str) -> HttpResult<(i32, i32)> {
    let gateway = &call.node()?.gateway;
    let config = gateway.config().group_config(gateway.image().configs.group(group));
    Ok((config.share_record_lock_duration_ms, config.share_delivery_count_limit))
}
