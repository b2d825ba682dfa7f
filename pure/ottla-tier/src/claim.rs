//! Decides whether a node may write to the tiered storage bucket and trust its objects (ADR 60).
//!
//! A cluster that is restored from files, or cloned, reuses the offsets and leader epochs of its original for other records. If it
//! trusted the original's later objects, consumers would get those in place of its own records. If it deleted objects, the original
//! would lose records.
//!
//! So before a node uploads or deletes, it records a new *claim* on its disk and then writes it to the bucket. A node whose disk
//! lacks the bucket's newest claim for its node id must be an outdated copy, and is refused. The operator can hand it the bucket by
//! configuring a new *generation*. Its objects then have that generation in their names, so they never collide with the original's.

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
    /// The other brokers that are known to run, with their incarnation ids.
    pub peers: &'a [(i32, Uuid)],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimRefusal {
    /// `ottla.tier.generations` is not an ascending list of numbers, or leaves out generations of this cluster.
    InvalidGenerations,
    /// Another cluster has claimed the bucket with this later generation.
    Superseded(u32),
    /// The bucket's newest claim for this node id was not issued from this disk, so the disk may be an outdated copy.
    Copied,
    /// An object has the offsets and the epoch of local records, and other content.
    Diverged,
}

impl TierClaim {
    /// Parses the name of a claim object, given without its folder.
    pub fn parse(name: &str) -> Option<TierClaim> {
        let mut fields = name.strip_suffix(".claim")?.splitn(4, '-');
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
        write!(f, "{generation:010}-{node_id}-{sequence:020}-{process}.claim")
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

    /// Checks the claims in the bucket. A node that cannot prove that its newest claim is its own, as on a new disk, is accepted if
    /// a running broker of its cluster has a valid claim.
    ///
    /// # Errors
    /// If this node may neither trust new objects nor change the bucket.
    pub fn judge(&self, listed: &[TierClaim]) -> Result<(), ClaimRefusal> {
        let latest = listed.iter().map(|claim| claim.generation).max().unwrap_or(0);
        let rises = self.generations.is_sorted_by(|earlier, later| earlier < later)
            && self.generations.first() != Some(&0);
        if !rises || self.issued.is_some_and(|own| !self.generations.starts_with(&own.generations))
        {
            return Err(ClaimRefusal::InvalidGenerations);
        }
        if latest > self.generation() {
            return Err(ClaimRefusal::Superseded(latest));
        }
        let newest_of = |node_id: i32| {
            let all = listed
                .iter()
                .filter(move |one| (one.generation, one.node_id) == (self.generation(), node_id));
            let sequence = all.clone().map(|claim| claim.sequence).max();
            all.filter(move |claim| Some(claim.sequence) == sequence)
        };
        let is_own = |claim: &TierClaim| self.issued.is_some_and(|own| own.has(claim));
        let vouches =
            |(id, process): &(i32, Uuid)| newest_of(*id).any(|claim| claim.process == *process);
        let is_proven = newest_of(self.node_id).all(is_own) || self.peers.iter().any(vouches);
        if is_proven { Ok(()) } else { Err(ClaimRefusal::Copied) }
    }
}

const EARLIER_PROCESSES_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Uuid = Uuid([1; 16]);
    const SECOND: Uuid = Uuid([2; 16]);

    fn terms<'a>(generations: &'a [u32], issued: &'a IssuedClaims) -> ClaimCheck<'a> {
        ClaimCheck { node_id: 1, generations, issued: Some(issued), peers: &[] }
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
        assert_eq!(terms(&[], &original).judge(&bucket), Ok(()));
        bucket.push(unwritten);
        assert_eq!(terms(&[], &original).judge(&bucket), Ok(()));
        assert_eq!(terms(&[], &copy).judge(&bucket), Err(ClaimRefusal::Copied));

        let second_copy = copy.clone();
        assert_eq!(terms(&[1], &copy).judge(&bucket), Ok(()));
        bucket.push(copy.issue(terms(&[1], &none), SECOND, &bucket));
        assert_eq!(terms(&[], &original).judge(&bucket), Err(ClaimRefusal::Superseded(1)));
        assert_eq!(terms(&[1], &second_copy).judge(&bucket), Err(ClaimRefusal::Copied));
        for invalid in [&[2][..], &[1, 1], &[0, 1], &[]] {
            assert_eq!(terms(invalid, &copy).judge(&bucket), Err(ClaimRefusal::InvalidGenerations));
        }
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
        assert_eq!(terms(&[], &issued).judge(&right), Ok(()));
    }

    #[test]
    fn a_running_peer_with_the_newest_claim_vouches_for_a_new_disk() {
        let claim =
            |node_id, sequence, process| TierClaim { generation: 0, node_id, sequence, process };
        let bucket = [claim(1, 4, FIRST), claim(2, 7, FIRST), claim(2, 8, SECOND)];
        let judge =
            |peers| ClaimCheck { node_id: 1, generations: &[], issued: None, peers }.judge(&bucket);
        assert_eq!(judge(&[(2, SECOND)]), Ok(()));
        assert_eq!(judge(&[(2, FIRST), (3, SECOND)]), Err(ClaimRefusal::Copied));
    }
}
