//! Decides whether this node may change the tier's bucket. Each node keeps a claim, a small object, in the bucket and a note of it
//! on its disk. A node that was restored or cloned has an outdated note, and is refused. `ottla_tier::TierClaim` has the rule.
//!
//! The operator can hand the bucket to a refused node by adding a new *generation* to `ottla.tier.generations`. The names of its
//! objects then contain that number, so that they never collide with those of the original cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, MonoTime};
use ottla_log::DataDir;
use ottla_protocol::Uuid;
use ottla_tier::{ClaimCheck, ClaimRefusal, IssuedClaims, TierClaim, TierTrust};
use parking_lot::Mutex;

use super::{NodeTier, TierFault};
use crate::identity::NodeIdentity;

/// The unfenced brokers, with their incarnation ids.
pub(crate) type LiveBrokers = Box<dyn Fn() -> Vec<(i32, Uuid)> + Send + Sync>;

/// Returns the data directory of the metadata log, while the node exists. It is a weak reference, because that directory's logs
/// refer to the tier.
pub(crate) type MainDirectory<E> = Box<dyn Fn() -> Option<DataDir<E>> + Send + Sync>;

pub struct TierOwnership<E: Env> {
    node_id: i32,
    process: Uuid,
    /// The directory that stores which claims this node has issued.
    dir: MainDirectory<E>,
    live_brokers: LiveBrokers,
    began: MonoTime,
    /// Held while the claims are checked or renewed.
    records: tokio::sync::Mutex<ClaimRecords>,
    renewals_begun: AtomicU64,
    verdict: Mutex<OwnershipVerdict>,
}

#[derive(Default)]
struct ClaimRecords {
    is_read: bool,
    issued: Option<IssuedClaims>,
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
    refusal: Option<ClaimRefusal>,
    /// A generation that no cluster has claimed.
    free_generation: u32,
}

impl<E: Env> TierOwnership<E> {
    pub fn new(
        env: &E,
        identity: &NodeIdentity,
        dir: MainDirectory<E>,
        live_brokers: LiveBrokers,
    ) -> Self {
        TierOwnership {
            node_id: identity.node_id,
            process: identity.incarnation_id,
            dir,
            live_brokers,
            began: env.now(),
            records: tokio::sync::Mutex::default(),
            renewals_begun: AtomicU64::new(0),
            verdict: Mutex::default(),
        }
    }

    fn directory(&self) -> Result<DataDir<E>, TierFault> {
        (self.dir)().ok_or_else(|| TierFault::of(CLOSED))
    }

    pub(crate) fn trust(&self) -> TierTrust {
        let verdict = self.verdict.lock();
        let is_both = verdict.trust.owns_bucket && verdict.refusal.is_some();
        assert!(!is_both, "a refused node does not own the bucket");
        verdict.trust.clone()
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.verdict.lock().refusal.is_some()
    }

    /// Notes that an object contradicts the local records, which bars this node from changing the bucket. Only a restart or a new
    /// value of `ottla.tier.generations` lifts that.
    pub(super) fn note_divergence(&self) {
        let mut verdict = self.verdict.lock();
        verdict.refusal = Some(ClaimRefusal::Diverged);
        verdict.trust.owns_bucket = false;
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
            }
            records.renewed = number;
        }
        let trust = ownership.trust();
        Ok(trust.owns_bucket.then(|| trust.generation()))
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
        let is_needless = |other: &&TierClaim| match ownership.is_refused() {
            // A refused node deletes its new claim, which would otherwise tie with the claim of the rightful owner.
            true => **other == claim,
            false => other.node_id == claim.node_id && other.sequence < claim.sequence,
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
        let names = found.iter().filter_map(|one| one.name.rsplit('/').next());
        records.listed = names.filter_map(TierClaim::parse).collect();
        let setting = self.bucket.config.get().ottla.tier_generations.clone();
        // An entry that is not a number becomes 0, which is not a valid generation.
        let generations: Vec<u32> = setting.iter().map(|word| word.parse().unwrap_or(0)).collect();
        let mut peers = if self.knows_peers() { (ownership.live_brokers)() } else { Vec::new() };
        peers.retain(|(id, _)| *id != ownership.node_id);
        let issued = records.issued.as_ref();
        let terms = ClaimCheck {
            node_id: ownership.node_id,
            generations: &generations,
            issued,
            peers: &peers,
        };
        let mut verdict = ownership.verdict.lock();
        let diverged = verdict.refusal.filter(|refusal| {
            *refusal == ClaimRefusal::Diverged && verdict.setting.as_ref() == Some(&setting)
        });
        let refusal = diverged.or(terms.judge(&records.listed).err());
        let generations = match issued {
            Some(issued) if refusal.is_some() => issued.generations.clone(),
            _ => generations,
        };
        let claimed = records.listed.iter().map(|claim| claim.generation);
        let latest = claimed.chain(generations.iter().copied()).max().unwrap_or(0);
        *verdict = OwnershipVerdict {
            setting: Some(setting),
            trust: TierTrust { generations, owns_bucket: refusal.is_none() },
            refusal,
            free_generation: latest.saturating_add(1),
        };
        Ok(())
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

    /// Whether a refusal may soon end by itself, because no other broker has had the time to confirm that this node belongs to the
    /// cluster.
    pub(crate) fn awaits_peers(&self) -> bool {
        let ownership = &self.ownership;
        let is_copied = ownership.verdict.lock().refusal == Some(ClaimRefusal::Copied);
        is_copied
            && self.env.now().since(ownership.began) < 2 * self.peers_known_after()
            && (ownership.live_brokers)().iter().any(|(id, _)| *id != ownership.node_id)
    }

    /// Why this node may not change the bucket, and how to fix that.
    pub(crate) fn refusal(&self) -> Option<String> {
        if self.awaits_peers() {
            return None;
        }
        let verdict = self.ownership.verdict.lock();
        let cause = match verdict.refusal? {
            ClaimRefusal::InvalidGenerations => {
                "ottla.tier.generations must be rising numbers that begin with this cluster's earlier ones".to_owned()
            }
            ClaimRefusal::Superseded(generation) => {
                format!("another cluster with this id has claimed it as generation {generation}")
            }
            ClaimRefusal::Copied => {
                "this node was copied, or restored from files, and the newest claim is that of its original".to_owned()
            }
            ClaimRefusal::Diverged => {
                "it has other records at this node's offsets, as after a restore from files".to_owned()
            }
        };
        let generations = verdict.trust.generations.iter().chain([&verdict.free_generation]);
        let value = generations.map(u32::to_string).collect::<Vec<_>>().join(",");
        Some(format!(
            "{}: {cause}. If no other cluster needs its objects, run `ottla config set ottla.tier.generations={value}`",
            self.bucket.store.url()
        ))
    }

    fn claims_folder(&self) -> String {
        format!("{}/claims", self.root)
    }
}

const CLOSED: &str = "the data directory is closed";
