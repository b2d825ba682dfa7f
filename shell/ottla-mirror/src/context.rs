//! The parts that all tasks of a mirror share.

use std::sync::atomic::AtomicI32;
use std::time::Duration;

use ottla_client::{Client, Error, Result};
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::{ErrorCode, Str};
use tokio::sync::Notify;

use crate::options::MirrorOptions;
use crate::progress::MirrorProgress;

pub(crate) struct MirrorContext<E: Env> {
    pub(crate) env: E,
    pub(crate) source: Client<E>,
    pub(crate) target: Client<E>,
    pub(crate) options: MirrorOptions,
    pub(crate) progress: MirrorProgress,
    /// Asks the task that watches the source (`survey`) to refresh its metadata.
    pub(crate) outdated: Notify,
    /// The number of bytes to fetch at a time from all leaders together. The copy session adapts it to the speed of the target.
    pub(crate) fetch_bytes: AtomicI32,
}

impl<E: Env> MirrorContext<E> {
    pub(crate) fn new(source: Client<E>, target: Client<E>, options: MirrorOptions) -> Self {
        MirrorContext {
            env: source.env().clone(),
            source,
            target,
            options,
            progress: MirrorProgress::default(),
            outdated: Notify::new(),
            fetch_bytes: AtomicI32::new(FETCH_BYTES_MIN),
        }
    }

    /// The mirror's name, once the source has answered.
    pub(crate) fn name(&self) -> String {
        // A cluster id may contain characters that a topic name must not, so replace them.
        let legal = |c: char| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' };
        let id = self
            .source
            .cluster()
            .cluster_id
            .as_ref()
            .map(|id| id.chars().take(200).map(legal).collect());
        self.options.name.clone().or(id).unwrap_or_else(|| "default".to_owned())
    }

    pub(crate) fn now(&self) -> MonoTime {
        self.env.now()
    }
}

/// A task that ends when this is dropped.
pub(crate) struct OwnedTask(pub(crate) Task);

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Whether the topic exists. A topic that the mirror is not authorized to describe gives an error, and does not count as missing.
pub(crate) async fn has_topic<E: Env>(client: &Client<E>, name: &Str) -> Result<bool> {
    let cluster = client.metadata(Some(std::slice::from_ref(name))).await?;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    match cluster.topics.get(name).map(|topic| topic.error_code).filter(|code| *code != unknown) {
        Some(code) => Error::check(code, || format!("find topic \"{name}\""), None).map(|()| true),
        None => Ok(false),
    }
}

/// The pause after polling a cluster's metadata. On a slow link it grows, so that most of the time is left for records.
pub(crate) fn pause_after(usual: Duration, took: Duration) -> Duration {
    (took * 8).clamp(usual, usual * 12)
}

/// The size of a fetch begins small, so that no request times out on a slow link.
pub(crate) const FETCH_BYTES_MIN: i32 = 32 << 10;
pub(crate) const FETCH_BYTES_MAX: i32 = 4_000_000;
