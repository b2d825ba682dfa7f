//! Removes the objects of deleted topics. A node that reads the record of a deletion writes a mark, and every node removes the
//! objects of marked topics. A topic that is merely unknown keeps its objects.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;

use super::{RETRY_PAUSE_MAX, TierBackoff, TierDriver};
use crate::tier::TierFault;

impl<E: Env> TierDriver<E> {
    /// The first sweep also shows at once whether the keys and the bucket are right. While the store fails, the sweeps find
    /// out when it is back.
    pub(super) async fn sweep_all(&self) {
        let (env, bucket) = (&self.tier.env, &self.tier.bucket);
        let (mut due, mut retry) = (env.now(), TierBackoff::default());
        loop {
            let has_failed = bucket.fault.lock().is_some() || retry.count > 0;
            let has_news = self.registry.node_wide().deleted_topics.lock().first().is_some();
            if env.now() >= retry.until && (env.now() >= due || has_failed || has_news) {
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
                        (due, retry) = (env.now() + SWEEP_PAUSE, TierBackoff::default());
                        if former.is_some() {
                            tracing::info!("the tier at {} works again", bucket.store.url());
                        }
                    }
                }
            }
            env.sleep(LOOK_PAUSE).await;
        }
    }

    async fn sweep(&self) -> Result<(), TierFault> {
        let (bucket, root) = (&self.tier.bucket, &self.tier.root);
        let (deleted, marks) =
            (&self.registry.node_wide().deleted_topics, format!("{root}/deleted"));
        let unmarked = deleted.lock().clone();
        for id in unmarked {
            // An upload under way may still bring the topic's first object.
            let is_busy =
                self.replicas.lock().range((id, 0)..=(id, i32::MAX)).any(|(_, one)| one.is_busy);
            if is_busy || self.registry.topic_by_id(id).is_some() {
                continue;
            }
            if !bucket.list(&format!("{root}/{id}"), None).await?.is_empty() {
                bucket.put(&format!("{marks}/{id}"), Bytes::new()).await?;
            }
            deleted.lock().remove(&id);
        }
        for mark in bucket.list(&marks, None).await? {
            let id = mark.name.rsplit('/').next().and_then(|id| id.parse().ok());
            // The metadata may have come back from a backup.
            let Some(id) = id.filter(|id| self.registry.topic_by_id(*id).is_none()) else {
                continue;
            };
            loop {
                let found = bucket.list(&format!("{root}/{id}"), None).await?;
                if found.is_empty() {
                    break;
                }
                bucket.delete(&Vec::from_iter(found.into_iter().map(|one| one.name))).await?;
            }
            if self.tier.env.wall_ms().saturating_sub(mark.modified_ms) > MARK_KEPT_MS {
                bucket.delete(&[mark.name]).await?;
            }
        }
        Ok(())
    }
}

const LOOK_PAUSE: Duration = Duration::from_secs(1);
const SWEEP_PAUSE: Duration = Duration::from_secs(600);
/// An upload whose answer was lost may take effect late.
const MARK_KEPT_MS: i64 = 3_600_000;
