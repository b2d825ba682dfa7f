//! Keeps the objects of a cluster apart from those of its copies (ADR 60).
//!
//! A cluster that is restored from files, or cloned, reuses the offsets and leader epochs of its original for other records. If either
//! trusted the other's later objects, consumers would get those in place of its own records.
//!
//! So before a node uploads or deletes, it records a new *claim* on its disk and then writes it to the bucket. A claim for its node
//! id that it has not issued shows that there are two. Its cluster then begins a new *generation*, which is a number in the names of
//! its later objects. It does not matter whether that cluster is the original or the copy, because both go on.

use std::collections::BTreeSet;
use std::fmt;

use ottla_protocol::Uuid;

/// A node's claim to the bucket. It is stored as an empty object with these fields in its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierClaim {
    pub generation: u32,
    pub node_id: i32,
    /// A number that increases with each claim of the node.
    pub sequence: u64,
    /// The incarnation id of the process that has written it.
    pub process: Uuid,
}

/// The claims that this node has issued, as it records them on its own disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IssuedClaims {
    /// The generations after 0 in which this node has owned the bucket, oldest first.
    pub generations: Vec<u32>,
    /// The last sequence number of each process whose claim may be the newest in the bucket.
    pub sequences: Vec<(Uuid, u64)>,
}

/// Decides which objects in the bucket a node may treat as its own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierTrust {
    /// The generations after 0 that this cluster has gone through, the oldest first.
    pub generations: Vec<u32>,
    /// The node's claim to the bucket is valid. If it is not, the node trusts only objects whose records have already left its
    /// disk.
    pub owns_bucket: bool,
}

/// The inputs with which this node checks the claims in the bucket: its settings, its own record of claims, and the running
/// brokers.
#[derive(Debug, Clone, Copy)]
pub struct ClaimCheck<'a> {
    pub node_id: i32,
    /// `ottla.tier.generations`.
    pub generations: &'a [u32],
    /// The claims that are recorded on this node's disk. `None` on a new disk.
    pub issued: Option<&'a IssuedClaims>,
    /// The last claim that this process has written and then found valid.
    pub confirmed: Option<TierClaim>,
    /// The other brokers that are known to run, with their incarnation ids.
    pub peers: &'a [(i32, Uuid)],
}

impl TierClaim {
    /// Parses the name of a claim object, given without its folder.
    pub fn parse(name: &str) -> Option<TierClaim> {
        let mut fields = name.split_once('.')?.0.splitn(4, '-');
        let claim = TierClaim {
            generation: fields.next()?.parse().ok()?,
            node_id: fields.next()?.parse().ok()?,
            sequence: fields.next()?.parse().ok()?,
            process: fields.next()?.parse().ok()?,
        };
        (claim.to_string() == name).then_some(claim)
    }
}

impl fmt::Display for TierClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TierClaim { generation, node_id, sequence, process } = self;
        // Release 0.5.0 stops its uploads if it sees the claim of a later generation. It does not know this suffix, so a rehearsal of
        // an upgrade on a copy leaves the original alone.
        let suffix = if *generation >= AUTOMATIC_GENERATION_MIN { "auto.claim" } else { "claim" };
        write!(f, "{generation:010}-{node_id}-{sequence:020}-{process}.{suffix}")
    }
}

impl TierTrust {
    /// The generation of new objects.
    pub fn generation(&self) -> u32 {
        self.generations.last().copied().unwrap_or(0)
    }
}

impl IssuedClaims {
    /// Whether this node has issued the claim.
    pub fn has(&self, claim: &TierClaim) -> bool {
        self.sequences
            .iter()
            .any(|(process, last)| *process == claim.process && claim.sequence <= *last)
    }

    /// Records and returns the next claim of this process. `listed` are the claims in the bucket.
    pub fn issue(
        &mut self,
        terms: ClaimCheck<'_>,
        process: Uuid,
        listed: &[TierClaim],
    ) -> TierClaim {
        let own = listed.iter().filter(|claim| claim.node_id == terms.node_id);
        let known = own.map(|claim| claim.sequence).chain(self.sequences.iter().map(|one| one.1));
        let sequence = known.max().unwrap_or(0).saturating_add(1);
        // Keep the claims of earlier processes even if this bucket has a later one. Its URL may be mistyped, and one of them is then
        // the newest in the right bucket.
        self.sequences.retain(|(earlier, _)| *earlier != process);
        self.sequences.drain(..self.sequences.len().saturating_sub(EARLIER_PROCESSES_MAX));
        self.sequences.push((process, sequence));
        self.generations = terms.generations.to_vec();
        TierClaim { generation: terms.generation(), node_id: terms.node_id, sequence, process }
    }
}

impl ClaimCheck<'_> {
    fn generation(&self) -> u32 {
        self.generations.last().copied().unwrap_or(0)
    }

    /// Whether no other cluster has used this node's id in the current generation. Otherwise the cluster needs a new generation.
    ///
    /// A node on a new disk is accepted if a running broker of its cluster has its own newest claim. A node with outdated claims is
    /// not, because that broker may be the copy of an idle one.
    pub fn is_valid(&self, listed: &[TierClaim]) -> bool {
        let generation = self.generation();
        let rises = self.generations.is_sorted_by(|earlier, later| earlier < later)
            && self.generations.first() != Some(&0);
        let mut used = self.issued.iter().flat_map(|issued| &issued.generations);
        if !rises || !used.all(|one| self.generations.contains(one)) {
            return false;
        }
        let current = listed.iter().filter(|claim| claim.generation == generation);
        if current.clone().next().is_none() {
            // Release 0.5.0 deletes its claims of a generation when it begins the next.
            return listed.iter().all(|claim| claim.generation < generation);
        }
        let is_own = |claim: &TierClaim| self.issued.is_some_and(|own| own.has(claim));
        if let Some(confirmed) = self.confirmed.filter(|claim| claim.generation == generation) {
            return current
                .filter(|claim| claim.node_id == self.node_id)
                .filter(|claim| claim.sequence >= confirmed.sequence)
                .all(is_own);
        }
        let vouches = |(id, process): &(i32, Uuid)| {
            newest(listed, generation, *id).any(|claim| claim.process == *process)
        };
        let is_new_disk = self.issued.is_none_or(|issued| issued.sequences.is_empty());
        newest(listed, generation, self.node_id).all(is_own)
            || is_new_disk && self.peers.iter().any(vouches)
    }

    /// The generations that have this cluster's objects, for a node whose claim is not valid. A number that a person has chosen counts
    /// only if this node may have used it, because another copy may have chosen the same.
    pub fn own_generations(&self) -> Vec<u32> {
        let least = if self.issued.is_some() { AUTOMATIC_GENERATION_MIN } else { 1 };
        let configured = self.generations.iter().filter(|one| **one >= least);
        let used = self.issued.iter().flat_map(|issued| &issued.generations);
        BTreeSet::from_iter(configured.chain(used).copied()).into_iter().collect()
    }
}

/// Whether no running broker's newest claim is from another process.
pub fn have_claimed(listed: &[TierClaim], generation: u32, brokers: &[(i32, Uuid)]) -> bool {
    brokers
        .iter()
        .all(|(id, process)| newest(listed, generation, *id).all(|claim| claim.process == *process))
}

/// The claims of a node with the highest sequence number. There are several if copies have written them at the same time.
fn newest(listed: &[TierClaim], generation: u32, node_id: i32) -> impl Iterator<Item = &TierClaim> {
    let all =
        listed.iter().filter(move |one| one.generation == generation && one.node_id == node_id);
    let sequence = all.clone().map(|claim| claim.sequence).max();
    all.filter(move |claim| Some(claim.sequence) == sequence)
}

/// A generation above `latest`. It follows from the incarnation ids of the live brokers, so that the nodes of one cluster choose the
/// same, and two copies that start together choose different ones. `None` if the numbers are used up.
pub fn next_generation(latest: u32, processes: impl Iterator<Item = Uuid>) -> Option<u32> {
    let mixed =
        processes.fold(0, |sum, Uuid([.., high, low])| sum ^ u16::from_be_bytes([high, low]));
    latest.max(AUTOMATIC_GENERATION_MIN).checked_add(1 + u32::from(mixed) % GENERATION_STEP_MAX)
}

/// Another generation than `own` that has had a claim less than `delay_ms` before the newest one of `own`. Each claim comes with the time of
/// its write, so only the store's clock counts.
pub fn other_live_generation(listed: &[(TierClaim, i64)], own: u32, delay_ms: i64) -> Option<u32> {
    let of_own = listed.iter().filter(|(claim, _)| claim.generation == own);
    let now_ms = of_own.map(|(_, written_ms)| *written_ms).max().unwrap_or(0);
    let is_recent = |written_ms: i64| now_ms.saturating_sub(written_ms).max(0) < delay_ms;
    let mut recent = listed.iter().filter(|(_, written_ms)| is_recent(*written_ms));
    recent.find(|(claim, _)| claim.generation != own).map(|(claim, _)| claim.generation)
}

const EARLIER_PROCESSES_MAX: usize = 100;
/// Lower generations were chosen by a person.
const AUTOMATIC_GENERATION_MIN: u32 = 3_000_000_000;
const GENERATION_STEP_MAX: u32 = 8192;

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Uuid = Uuid([1; 16]);
    const SECOND: Uuid = Uuid([2; 16]);

    fn terms<'a>(generations: &'a [u32], issued: &'a IssuedClaims) -> ClaimCheck<'a> {
        ClaimCheck { node_id: 1, generations, issued: Some(issued), confirmed: None, peers: &[] }
    }

    #[test]
    fn only_the_disk_with_the_newest_claim_owns_the_bucket() {
        let none = IssuedClaims::default();
        let mut original = none.clone();
        let mut bucket = vec![original.issue(terms(&[], &none), FIRST, &[])];
        assert_eq!(TierClaim::parse(&bucket[0].to_string()), Some(bucket[0]));
        let mut copy = original.clone();
        // A crash may come between recording a claim on disk and writing it to the bucket.
        let unwritten = original.issue(terms(&[], &none), FIRST, &bucket);
        assert!(terms(&[], &original).is_valid(&bucket));
        bucket.push(unwritten);
        assert!(terms(&[], &original).is_valid(&bucket));
        assert!(!terms(&[], &copy).is_valid(&bucket));

        let second_copy = copy.clone();
        assert!(terms(&[1], &copy).is_valid(&bucket));
        bucket.push(copy.issue(terms(&[1], &none), SECOND, &bucket));
        assert!(terms(&[], &original).is_valid(&bucket));
        assert!(!terms(&[], &original).is_valid(&bucket[2..]));
        assert!(!terms(&[1], &second_copy).is_valid(&bucket));
        assert!(terms(&[1], &second_copy).own_generations().is_empty());
        for invalid in [&[2][..], &[1, 1], &[0, 1], &[]] {
            assert!(!terms(invalid, &copy).is_valid(&bucket));
            assert_eq!(terms(invalid, &copy).own_generations(), [1]);
        }
    }

    #[test]
    fn a_running_node_notices_a_copy_even_if_its_own_claim_is_the_newest() {
        let none = IssuedClaims::default();
        let mut original = none.clone();
        let first = original.issue(terms(&[], &none), FIRST, &[]);
        let of_copy = original.clone().issue(terms(&[], &none), SECOND, &[first]);
        original.issue(terms(&[], &none), FIRST, &[]);
        let last = original.issue(terms(&[], &none), FIRST, &[]);
        let check = ClaimCheck { confirmed: Some(first), ..terms(&[], &original) };
        assert!(check.is_valid(&[first, last]));
        assert!(!check.is_valid(&[of_copy, last]));
    }

    #[test]
    fn an_automatic_generation_has_claims_with_their_own_suffix() {
        let generation = next_generation(7, [FIRST, SECOND].into_iter()).unwrap();
        let claim = TierClaim { generation, node_id: 1, sequence: 2, process: Uuid::ONE };
        let name = "3000000772-1-00000000000000000002-AAAAAAAAAAAAAAAAAAAAAQ.auto.claim";
        assert_eq!(TierClaim::parse(name), Some(claim));
        let listed = [(claim, 100), (TierClaim { generation: 0, ..claim }, 150)];
        let rows = [(0, 51), (0, 50), (generation, 1), (generation, 0)];
        let found = rows.map(|(own, delay_ms)| other_live_generation(&listed, own, delay_ms));
        assert_eq!(found, [Some(generation), None, Some(0), None]);
    }

    #[test]
    fn starts_with_a_mistyped_url_do_not_cost_the_right_bucket() {
        let none = IssuedClaims::default();
        let mut issued = none.clone();
        let right = [issued.issue(terms(&[], &none), FIRST, &[])];
        let mut wrong = Vec::new();
        for start in 2..20 {
            wrong = vec![issued.issue(terms(&[], &none), Uuid([start; 16]), &wrong)];
        }
        assert!(terms(&[], &issued).is_valid(&right));
    }

    #[test]
    fn a_running_peer_with_the_newest_claim_vouches_for_a_new_disk() {
        let claim =
            |node_id, sequence, process| TierClaim { generation: 0, node_id, sequence, process };
        let bucket = [claim(1, 4, FIRST), claim(2, 7, FIRST), claim(2, 8, SECOND)];
        let is_valid = |peers| {
            let check =
                ClaimCheck { node_id: 1, generations: &[], issued: None, confirmed: None, peers };
            check.is_valid(&bucket)
        };
        assert!(is_valid(&[(2, SECOND)]));
        let outdated = IssuedClaims { generations: Vec::new(), sequences: vec![(FIRST, 3)] };
        assert!(!ClaimCheck { peers: &[(2, SECOND)], ..terms(&[], &outdated) }.is_valid(&bucket));
        assert!(have_claimed(&bucket, 0, &[(2, SECOND), (3, FIRST)]));
        assert!(!have_claimed(&bucket, 0, &[(2, FIRST)]));
        assert!(!is_valid(&[(2, FIRST), (3, SECOND)]));
    }
}
