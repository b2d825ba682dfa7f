//! Removes the objects of deleted topics from the bucket, in periodic passes ("sweeps"). A node that reads a topic's deletion in
//! the metadata log writes a deletion mark to the bucket, and every node removes the objects of marked topics. A topic that is
//! merely unknown keeps its objects.
//!
//! Each sweep also renews the node's claim, an object that shows copies of this cluster that it still uses the bucket.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;

use super::{RETRY_PAUSE_MAX, TierBackoff, TierDriver};
use crate::durations::milliseconds;
use crate::tier::{PAGE_NAMES, TierFault};

impl<E: Env> TierDriver<E> {
    /// The first sweep also shows at once whether the credentials and the bucket are right. While the object store is failing, the
    /// sweeps detect when it has recovered.
    pub(super) async fn sweep_all(&self) {
        let env = &self.tier.env;
        let bucket = &self.tier.bucket;
        let mut due = env.now();
        let mut retry = TierBackoff::default();
        let mut delay_ms = bucket.config.get().ottla.tier_delete_delay_ms;
        loop {
            let former_ms =
                std::mem::replace(&mut delay_ms, bucket.config.get().ottla.tier_delete_delay_ms);
            if former_ms != delay_ms {
                due = env.now();
            }
            let has_failed = bucket.fault.lock().is_some() || retry.count > 0;
            let has_news = self.registry.node_wide().deleted_topics.lock().first().is_some();
            let has_news = has_news
                || !self.tier.ownership.has_claim().await
                || !self.tier.are_claims_checked();
            if env.now() >= retry.until && (env.now() >= due || has_failed || has_news) {
                let former_bytes = self.deleted_bytes.lock().clone();
                let fault = self.sweep().await.err().map(|fault| fault.to_string());
                let former = std::mem::replace(&mut *self.sweep_fault.lock(), fault.clone());
                match fault {
                    Some(fault) => {
                        retry.lengthen(env.now(), RETRY_PAUSE_MAX);
                        if former.is_none() {
                            tracing::error!("the tier at {} fails: {fault}", bucket.store.url());
                        }
                    }
                    None => {
                        (due, retry) = (env.now() + self.sweep_pause(), TierBackoff::default());
                        // Another broker may be deleting the objects that were just counted.
                        if *self.deleted_bytes.lock() != former_bytes {
                            due = due.min(env.now() + RECOUNT_PAUSE);
                        }
                        if former.is_some() {
                            tracing::info!("the tier at {} works again", bucket.store.url());
                        }
                    }
                }
            }
            env.sleep(CHECK_PAUSE).await;
        }
    }

    /// A node must renew its claim several times within the delay of deletions, or a copy of its cluster would take it for gone.
    fn sweep_pause(&self) -> Duration {
        match self.tier.bucket.config.get().ottla.tier_delete_delay_ms {
            0 => SWEEP_PAUSE,
            delay_ms => SWEEP_PAUSE.min(milliseconds(delay_ms / 4)),
        }
    }

    async fn sweep(&self) -> Result<(), TierFault> {
        let awaits_peers = self.tier.awaits_peers().await;
        if self.tier.renew_claim().await?.is_none() {
            if self.tier.ownership.is_refused() && !awaits_peers {
                self.tier.begin_generation().await?;
            }
            if awaits_peers || self.tier.renew_claim().await?.is_none() {
                return Ok(());
            }
        }
        let bucket = &self.tier.bucket;
        let root = &self.tier.root;
        let (deleted, marks) =
            (&self.registry.node_wide().deleted_topics, format!("{root}/deleted"));
        let unmarked = deleted.lock().clone();
        for id in unmarked {
            // Skip a topic while one of its uploads is in progress, because that upload may still create the topic's first object.
            let is_busy =
                self.replicas.lock().range((id, 0)..=(id, i32::MAX)).any(|(_, one)| one.is_busy);
            if is_busy || self.registry.topic_by_id(id).is_some() {
                continue;
            }
            if !bucket.list(&format!("{root}/{id}"), None).await?.is_empty() {
                bucket.put(&format!("{marks}/{id}{MARK_SUFFIX}"), Bytes::new()).await?;
            }
            deleted.lock().remove(&id);
        }
        let mut deleted_bytes = BTreeMap::new();
        for mark in bucket.list_all(&marks, None).await? {
            let name = mark.name.rsplit('/').next().unwrap_or_default();
            let Ok(id) = name.trim_end_matches(MARK_SUFFIX).parse() else { continue };
            match self.tier.ownership.has_topic(id) {
                // Another copy of this cluster has deleted the topic, so only its mark is removed.
                Some(true) => {}
                Some(false) if !self.tier.keeps_objects(id) => {
                    self.delete_folder(&format!("{root}/{id}")).await?;
                }
                Some(false) if self.tier.ownership.is_first_broker() => {
                    let objects = bucket.list_all(&format!("{root}/{id}"), None).await?;
                    deleted_bytes.insert(id, objects.iter().map(|one| one.bytes).sum());
                    continue;
                }
                _ => continue,
            }
            if self.tier.env.wall_ms().saturating_sub(mark.modified_ms) > MARK_KEPT_MS {
                bucket.delete(&[mark.name]).await?;
            }
        }
        deleted_bytes.retain(|_, bytes| *bytes > 0);
        *self.deleted_bytes.lock() = deleted_bytes;
        Ok(())
    }

    /// Deletes all objects in a folder of the bucket. Each name is listed only once, because some names are still listed after
    /// their deletion, such as the placeholder of a folder.
    async fn delete_folder(&self, folder: &str) -> Result<(), TierFault> {
        let mut after = None;
        loop {
            let page = self.tier.bucket.list(folder, after.as_deref()).await?;
            let names: Vec<String> = page.into_iter().map(|one| one.name).collect();
            if !names.is_empty() {
                self.tier.bucket.delete(&names).await?;
            }
            after = names.get(PAGE_NAMES - 1).cloned();
            if after.is_none() {
                return Ok(());
            }
        }
    }
}

const CHECK_PAUSE: Duration = Duration::from_secs(1);
const SWEEP_PAUSE: Duration = Duration::from_secs(600);
/// Earlier releases write marks without this suffix, and ignore those with it. They would obey the mark of a copy at once, on each
/// broker without a replica of the topic.
const MARK_SUFFIX: &str = ".deleted";
/// How long a deletion mark is kept, because an upload whose response was lost may take effect late.
const MARK_KEPT_MS: i64 = 3_600_000;
const RECOUNT_PAUSE: Duration = Duration::from_secs(5);
