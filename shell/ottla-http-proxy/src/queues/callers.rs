//! The things that make a call cheaper than the first: connections, and knowledge of groups and leaders. All may be lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::Admin;
use ottla_client::admin::{SHARE_BACKOFF_KEY, SHARE_BACKOFF_USUAL};
use ottla_client::share::lease::LeaseLine;
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::idle::IdleTable;
use ottla_http_records::topics::FoundTopic;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_protocol::{Str, Uuid};
use parking_lot::Mutex;

/// Limits of the connections that wait for their next call.
const SPARE_LINES_MAX: usize = 256;
const SPARE_TIME_MAX: Duration = Duration::from_secs(30);
/// Most pairs of group and topic that are known to have state.
const STARTED_MAX: usize = 10_000;
/// A leader that has not answered is passed over for this time.
const AVOID_TIME: Duration = Duration::from_secs(10);

/// Whether a group has state in all partitions of a topic. Its lock lets one call at a time see to that.
pub(super) type StartedMark = Arc<tokio::sync::Mutex<bool>>;

/// The number of jobs that an answer has room for. A job that is locked and left out loses a delivery, so later takes lock fewer.
pub(super) type FittingJobs = Arc<std::sync::atomic::AtomicI32>;

pub(crate) struct QueueCallers {
    /// The newest last.
    spare: Mutex<Vec<(HttpCaller, LeaseLine<OsEnv>, MonoTime)>>,
    /// By group, topic and number of partitions.
    started: IdleTable<(Str, Uuid, i32), StartedMark>,
    /// By group and topic.
    fitting: IdleTable<(Str, Str), FittingJobs>,
    /// The time until which each silent broker is passed over.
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
            silent: Mutex::default(),
        })
    }

    pub(crate) fn sweep(&self, now: MonoTime) {
        self.spare.lock().retain(|(.., since)| now < *since + SPARE_TIME_MAX);
        self.started.sweep(now);
        self.fitting.sweep(now);
        self.silent.lock().retain(|_, until| now < *until);
    }

    /// Connections that act as the caller. Give them back only if no request is under way on them.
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

    pub(super) fn fitting(&self, group: &Str, topic: &str, now: MonoTime) -> FittingJobs {
        self.fitting.get(&(group.clone(), Str::copy_from(topic)), now, || Arc::new(i32::MAX.into()))
    }

    pub(super) fn avoid(&self, broker: i32, now: MonoTime) {
        self.silent.lock().insert(broker, now + AVOID_TIME);
    }

    pub(super) fn avoids(&self, broker: i32, now: MonoTime) -> bool {
        self.silent.lock().get(&broker).is_some_and(|until| now < *until)
    }

    /// Sees to it that the group has state in all partitions of the topic. A new group gets a back-off, as from
    /// `ottla queue work`, if the caller may set one.
    pub(super) async fn start(
        &self,
        call: &HttpCall,
        group: &Str,
        topic: &FoundTopic,
    ) -> HttpResult<StartedMark> {
        let key = (group.clone(), topic.id, topic.partitions);
        let mark = self.started.get(&key, call.env.now(), StartedMark::default);
        let mut is_started = mark.lock().await;
        if !*is_started {
            let admin = Admin::new(call.client()?);
            let is_new = admin.share_group_offsets(group).await?.is_empty();
            admin
                .start_share_group(group, &topic.name, topic.partitions.unsigned_abs() as usize)
                .await?;
            if is_new
                && !call
                    .node()?
                    .gateway
                    .image()
                    .configs
                    .group(group)
                    .contains_key(SHARE_BACKOFF_KEY)
                && call.may(AclOperation::AlterConfigs, AclResourceType::Group, group)
            {
                admin.set_share_group_backoff(group, SHARE_BACKOFF_USUAL).await?;
            }
            *is_started = true;
        }
        Ok(Arc::clone(&mark))
    }
}

/// The duration of the group's locks in milliseconds, and its limit of deliveries.
pub(super) fn limits(call: &HttpCall, group: &str) -> HttpResult<(i32, i32)> {
    let gateway = &call.node()?.gateway;
    let config = gateway.config().group_config(gateway.image().configs.group(group));
    Ok((config.share_record_lock_duration_ms, config.share_delivery_count_limit))
}
