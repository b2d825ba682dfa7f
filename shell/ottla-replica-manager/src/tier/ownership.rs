//! Keeps this cluster and its copies from harming each other in the tier's bucket (ADR 60). Each node keeps a claim, a small object,
//! in the bucket and a note of it on its disk. If the two disagree, the node makes its cluster begin a new *generation*, whose objects
//! have other names. `ottla_tier::ClaimCheck` has the rule.
//!
//! A copy shares the older objects with its original, and no node can be sure that it is the original. So it deletes nothing until it
//! has run for longer than a test does, and no other generation has been in use for as long.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_env::{Env, MonoTime};
use ottla_log::DataDir;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Uuid;
use ottla_tier::{
    ClaimCheck, IssuedClaims, TierClaim, TierTrust, have_claimed, next_generation,
    other_live_generation,
};
use ottla_trees::CollectTree;
use parking_lot::Mutex;

use super::{NodeTier, TierFault};
use crate::durations::milliseconds;
use crate::identity::NodeIdentity;

/// The node that the tier belongs to. The node owns the tier, so this is a weak reference, and returns `None` once the node is gone.
pub trait TierHost<E: Env>: Send + Sync {
    fn image(&self) -> Option<Arc<MetadataImage>>;
    /// The data directory of the metadata log. It stores which claims this node has issued.
    fn main_directory(&self) -> Option<DataDir<E>>;
    /// Asks the controller to set `ottla.tier.generations` for the whole cluster.
    fn set_generations(&self, value: String) -> BoxFuture<'_, Result<(), String>>;
}

pub struct TierOwnership<E: Env> {
    node_id: i32,
    process: Uuid,
    host: Box<dyn TierHost<E>>,
    began: MonoTime,
    /// The topics that existed when this process began.
    inherited_topics: BTreeSet<Uuid>,
    /// The tiered topics that were created during the delay of deletions. If this node is a copy, its original has none of them.
    created_topics: Mutex<BTreeSet<Uuid>>,
    /// Held while the claims are checked or renewed.
    records: tokio::sync::Mutex<ClaimRecords>,
    renewals_begun: AtomicU64,
    verdict: Mutex<OwnershipVerdict>,
}

#[derive(Default)]
struct ClaimRecords {
    is_read: bool,
    issued: Option<IssuedClaims>,
    /// The last claim that this process has written and then found valid.
    confirmed: Option<TierClaim>,
    /// The claims in the bucket at the last listing.
    listed: Vec<TierClaim>,
    /// The number of the last renewal that has succeeded.
    renewed: u64,
}

#[derive(Default)]
struct OwnershipVerdict {
    /// The value of `ottla.tier.generations` for which this verdict holds. `None` before the first listing.
    setting: Option<Vec<String>>,
    trust: TierTrust,
    /// The highest generation that any cluster has claimed.
    latest_generation: u32,
    /// Another generation that was in use within the delay of deletions.
    other_generation: Option<u32>,
}

impl<E: Env> TierOwnership<E> {
    pub fn new(env: &E, identity: &NodeIdentity, host: Box<dyn TierHost<E>>) -> Self {
        let image = host.image().unwrap_or_default();
        TierOwnership {
            node_id: identity.node_id,
            process: identity.incarnation_id,
            host,
            began: env.now(),
            inherited_topics: image.topics.iter().map(|topic| topic.id).collect_set(),
            created_topics: Mutex::default(),
            records: tokio::sync::Mutex::default(),
            renewals_begun: AtomicU64::new(0),
            verdict: Mutex::default(),
        }
    }

    fn directory(&self) -> Result<DataDir<E>, TierFault> {
        self.host.main_directory().ok_or_else(|| TierFault::of(CLOSED))
    }

    /// The other unfenced brokers, with their incarnation ids.
    fn peers(&self) -> Vec<(i32, Uuid)> {
        let image = self.host.image().unwrap_or_default();
        let others = image.live_brokers().filter(|broker| broker.id != self.node_id);
        others.map(|broker| (broker.id, broker.incarnation_id)).collect()
    }

    /// Whether this node is the unfenced broker with the lowest id, which reports what belongs to no broker.
    pub(crate) fn is_first_broker(&self) -> bool {
        let image = self.host.image().unwrap_or_default();
        image.live_brokers().map(|broker| broker.id).min() == Some(self.node_id)
    }

    /// Whether the cluster has this topic, on any broker. `None` once the node is gone.
    pub(crate) fn has_topic(&self, id: Uuid) -> Option<bool> {
        Some(self.host.image()?.topics.by_id(id).is_some())
    }

    pub(crate) fn trust(&self) -> TierTrust {
        self.verdict.lock().trust.clone()
    }

    /// Whether this node's claim was checked and is not valid. That lasts until the cluster has begun a new generation.
    pub(crate) fn is_refused(&self) -> bool {
        let verdict = self.verdict.lock();
        verdict.setting.is_some() && !verdict.trust.owns_bucket
    }

    /// Whether this process has a valid claim in the current generation.
    pub(crate) async fn has_claim(&self) -> bool {
        let claimed = self.records.lock().await.confirmed.map(|claim| claim.generation);
        !self.is_refused() && claimed == Some(self.trust().generation())
    }

    pub(crate) fn other_generation(&self) -> Option<u32> {
        self.verdict.lock().other_generation
    }

    /// The value of `ottla.tier.generations` that begins a new generation.
    pub(super) fn next_generations(&self) -> Result<String, TierFault> {
        let processes = self.peers().into_iter().map(|(_, process)| process).chain([self.process]);
        let verdict = self.verdict.lock();
        let next = next_generation(verdict.latest_generation, processes).ok_or_else(|| {
            TierFault::of("the bucket has a claim of the highest possible generation")
        })?;
        let all = verdict.trust.generations.iter().chain([&next]);
        Ok(all.map(u32::to_string).collect::<Vec<_>>().join(","))
    }
}

impl<E: Env> NodeTier<E> {
    /// Whether the claims in the bucket have been checked with the current value of `ottla.tier.generations`.
    pub(crate) fn are_claims_checked(&self) -> bool {
        let config = self.bucket.config.get();
        self.ownership.verdict.lock().setting.as_ref() == Some(&config.ottla.tier_generations)
    }

    /// Checks the claims in the bucket, unless that was already done. This only reads, so a node needs no write permission to serve
    /// fetches.
    pub(super) async fn check_claims_once(&self) -> Result<(), TierFault> {
        if self.are_claims_checked() {
            return Ok(());
        }
        let mut records = self.ownership.records.lock().await;
        if self.are_claims_checked() { Ok(()) } else { self.check_claims(&mut records).await }
    }

    /// Writes a new claim, unless the node is refused. Returns the generation in which the node may write.
    ///
    /// The claim is stored on the disk only after this call began. So every copy of the disk that has this claim also has the
    /// records that the caller is about to upload. Concurrent callers share one claim.
    pub(crate) async fn renew_claim(&self) -> Result<Option<u32>, TierFault> {
        let ownership = &self.ownership;
        let begun_before = ownership.renewals_begun.load(Ordering::Acquire);
        let mut records = ownership.records.lock().await;
        if records.renewed <= begun_before || !self.are_claims_checked() {
            let number = ownership.renewals_begun.fetch_add(1, Ordering::AcqRel) + 1;
            if records.renewed == 0 || ownership.is_refused() || !self.are_claims_checked() {
                self.check_claims(&mut records).await?;
            }
            if !ownership.is_refused() {
                self.write_claim(&mut records).await?;
                self.until_peers_have_claimed(&mut records).await?;
            }
            records.renewed = number;
        }
        // The setting may have changed during the write. The new generation has no claim of this node then.
        let trust = ownership.trust();
        let claimed = records.confirmed.map(|claim| claim.generation);
        Ok(claimed.filter(|claimed| trust.owns_bucket && *claimed == trust.generation()))
    }

    /// If a cluster and its copy start together, some nodes of each have valid claims, and both would upload in one generation. So a
    /// node that has just started waits until its peers have written their claims, or have begun a new generation.
    async fn until_peers_have_claimed(&self, records: &mut ClaimRecords) -> Result<(), TierFault> {
        let ownership = &self.ownership;
        while self.is_starting()
            && !ownership.is_refused()
            && !have_claimed(&records.listed, ownership.trust().generation(), &ownership.peers())
        {
            self.env.sleep(PEER_CHECK_PAUSE).await;
            self.check_claims(records).await?;
        }
        Ok(())
    }

    /// Some object stores have no conditional write. So the node writes its claim, and then checks whether that claim is the
    /// newest.
    async fn write_claim(&self, records: &mut ClaimRecords) -> Result<(), TierFault> {
        let ownership = &self.ownership;
        let generations = ownership.trust().generations;
        let terms = ClaimCheck {
            node_id: ownership.node_id,
            generations: &generations,
            issued: None,
            confirmed: None,
            peers: &[],
        };
        let mut issued = records.issued.clone().unwrap_or_default();
        let claim = issued.issue(terms, ownership.process, &records.listed);
        let dir = ownership.directory()?;
        let noted = issued.clone();
        let is_noted = self.env.run_blocking(move || dir.note_issued_claims(noted)).await;
        if !is_noted.map_err(TierFault::of)?.map_err(TierFault::of)? {
            return Err(TierFault::of(CLOSED));
        }
        records.issued = Some(issued);
        let path = |claim: &TierClaim| format!("{}/{claim}", self.claims_folder());
        let is_recorded = records.issued.as_ref().is_some_and(|issued| issued.has(&claim));
        assert!(is_recorded, "a claim is on the disk before it is in the bucket");
        self.bucket.put(&path(&claim), Bytes::new()).await?;
        self.check_claims(records).await?;
        if !ownership.is_refused() {
            records.confirmed = Some(claim);
        }
        let is_same = |other: &TierClaim| {
            other.node_id == claim.node_id && other.generation == claim.generation
        };
        let is_needless = |other: &&TierClaim| match ownership.is_refused() {
            // A refused node deletes its new claim, so that the other node with its id can stay in this generation.
            true => {
                **other == claim && records.listed.iter().any(|one| *one != claim && is_same(one))
            }
            // The last claim of an earlier generation stays, because it tells older copies that they are outdated.
            false => is_same(other) && other.sequence < claim.sequence,
        };
        let needless: Vec<String> = records.listed.iter().filter(is_needless).map(path).collect();
        // Credentials without the permission to delete must not block uploads. The next renewal tries again.
        if !needless.is_empty() && self.bucket.delete(&needless).await.is_err() {
            tracing::debug!("cannot delete the earlier claims of this node");
        }
        Ok(())
    }

    async fn check_claims(&self, records: &mut ClaimRecords) -> Result<(), TierFault> {
        let ownership = &self.ownership;
        if !records.is_read {
            let dir = ownership.directory()?;
            let read = self.env.run_blocking(move || dir.issued_claims()).await;
            records.issued = read.map_err(TierFault::of)?.map_err(TierFault::of)?;
            records.is_read = true;
        }
        let found = self.bucket.list_all(&self.claims_folder(), None).await?;
        let claims = Vec::from_iter(found.iter().filter_map(|one| {
            Some((TierClaim::parse(one.name.rsplit('/').next()?)?, one.modified_ms))
        }));
        records.listed = claims.iter().map(|(claim, _)| *claim).collect();
        let config = self.bucket.config.get();
        let setting = config.ottla.tier_generations.clone();
        // An entry that is not a number becomes 0, which is not a valid generation.
        let generations: Vec<u32> = setting.iter().map(|word| word.parse().unwrap_or(0)).collect();
        let peers = if self.knows_peers() { ownership.peers() } else { Vec::new() };
        let terms = ClaimCheck {
            node_id: ownership.node_id,
            generations: &generations,
            issued: records.issued.as_ref(),
            confirmed: records.confirmed,
            peers: &peers,
        };
        let owns_bucket = terms.is_valid(&records.listed);
        let generations = if owns_bucket { generations } else { terms.own_generations() };
        let trust = TierTrust { generations, owns_bucket };
        let own = trust.generation();
        *ownership.verdict.lock() = OwnershipVerdict {
            setting: Some(setting),
            trust,
            latest_generation: records.listed.iter().map(|one| one.generation).fold(own, u32::max),
            other_generation: other_live_generation(
                &claims,
                own,
                config.ottla.tier_delete_delay_ms,
            ),
        };
        Ok(())
    }

    /// Makes the cluster of a refused node begin a new generation, and waits until this node has the setting.
    pub(crate) async fn begin_generation(&self) -> Result<(), TierFault> {
        let value = self.ownership.next_generations()?;
        // Another broker may have been quicker.
        if !self.are_claims_checked() {
            return Ok(());
        }
        let fault = |cause: &str| {
            TierFault::of(format!(
                "another copy of this cluster has used the bucket, and this node cannot begin a new generation: {cause}. Run \
                 `ottla config set ottla.tier.generations={value}`, and remove that setting from single nodes"
            ))
        };
        let former = self.bucket.config.get().ottla.tier_generations.clone();
        self.ownership.host.set_generations(value.clone()).await.map_err(|cause| fault(&cause))?;
        let deadline = self.env.now() + SETTING_WAIT_MAX;
        while self.bucket.config.get().ottla.tier_generations == former {
            if self.env.now() >= deadline {
                return Err(fault("the cluster's setting has no effect here"));
            }
            self.env.sleep(SETTING_CHECK_PAUSE).await;
        }
        tracing::warn!(
            "another cluster with this id may have used the tier, as after a copy or a restore from files; this one goes on \
             with ottla.tier.generations={value}, and uploads its local records again"
        );
        Ok(())
    }

    /// Whether the objects of a topic must stay for now, because another copy of this cluster may need them.
    pub(crate) fn keeps_objects(&self, topic_id: Uuid) -> bool {
        let ownership = &self.ownership;
        ownership.other_generation().is_some()
            || self.has_started_recently() && !ownership.created_topics.lock().contains(&topic_id)
    }

    /// Notes that this node has a replica of a tiered topic.
    pub(crate) fn note_topic(&self, id: Uuid) {
        let ownership = &self.ownership;
        // The replica may also be left over from a topic that was deleted before this process began.
        if self.has_started_recently()
            && !ownership.inherited_topics.contains(&id)
            && ownership.has_topic(id) == Some(true)
        {
            ownership.created_topics.lock().insert(id);
        }
    }

    fn has_started_recently(&self) -> bool {
        !self.remaining_delay().is_zero()
    }

    /// The time for which deletions must still wait because this node has started.
    pub(crate) fn remaining_delay(&self) -> Duration {
        let delay = milliseconds(self.bucket.config.get().ottla.tier_delete_delay_ms);
        delay.saturating_sub(self.env.now().since(self.ownership.began))
    }

    /// Whether the list of live brokers can be trusted. If this cluster was cloned from a running one, the original's brokers
    /// appear to be alive until their sessions expire.
    fn knows_peers(&self) -> bool {
        self.env.now().since(self.ownership.began) >= self.peers_known_after()
    }

    fn peers_known_after(&self) -> Duration {
        let session_ms = self.bucket.config.get().node.broker_session_timeout_ms;
        Duration::from_millis(u64::from(session_ms.unsigned_abs()) * 3 / 2)
    }

    /// Whether a refusal may soon end without a new generation, because no other broker has had the time to confirm that this node
    /// belongs to the cluster.
    pub(crate) async fn awaits_peers(&self) -> bool {
        let records = self.ownership.records.lock().await;
        let is_new_disk = records.issued.as_ref().is_none_or(|issued| issued.sequences.is_empty());
        is_new_disk && self.is_starting() && !self.ownership.peers().is_empty()
    }

    fn is_starting(&self) -> bool {
        self.env.now().since(self.ownership.began) < 2 * self.peers_known_after()
    }

    fn claims_folder(&self) -> String {
        format!("{}/claims", self.root)
    }
}

const CLOSED: &str = "the data directory is closed";
const PEER_CHECK_PAUSE: Duration = Duration::from_millis(500);
const SETTING_WAIT_MAX: Duration = Duration::from_secs(10);
const SETTING_CHECK_PAUSE: Duration = Duration::from_millis(100);
