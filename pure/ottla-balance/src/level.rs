//! Evens out a count across brokers: the replicas of a topic, all replicas, or leaderships. Each step moves one replica or
//! leadership from the broker with the highest count to a broker whose count is at least two lower, so the loop terminates. `node`
//! and `part` are the indexes of a broker and a partition in the `ClusterModel`.

use std::collections::VecDeque;

/// After the first partition that may move is found, at most this many more are compared with it.
const COMPARED_MAX: usize = 48;

/// What is evened out: replicas or leaderships, with the rules for moving them.
pub(crate) trait Levelled {
    /// Whether a chain of moves through other brokers may be used if no direct move is possible.
    const HAS_CHAINS: bool;

    fn allows(&self, part: usize, from: usize, to: usize) -> bool;

    /// The group of a broker, such as its rack, as an index below the number of brokers. A search skips whole groups.
    fn group(&self, _node: usize) -> usize {
        0
    }

    /// The groups of brokers (see `group`) to which the partition may move.
    fn groups(&self, _part: usize, _from: usize) -> impl Iterator<Item = usize> {
        std::iter::once(0)
    }

    /// The cost of moving a partition. The partition with the lowest cost is moved.
    fn move_cost(&self, part: usize, from: usize, to: usize) -> (i64, i64);

    /// The broker's bytes and its number of replicas. They break ties between brokers with equal counts: the broker with the
    /// highest value gives a partition away, and the broker with the lowest value receives it.
    fn load(&self, node: usize) -> (i64, usize);

    fn shift(&mut self, part: usize, from: usize, to: usize);
}

/// The count of each broker, and the partitions that each may give away.
pub(crate) struct LevelShares {
    pub(crate) counts: Vec<usize>,
    pub(crate) movable: Vec<Vec<usize>>,
}

impl LevelShares {
    pub(crate) fn new(nodes: usize) -> LevelShares {
        LevelShares { counts: vec![0; nodes], movable: vec![Vec::new(); nodes] }
    }

    pub(crate) fn add(&mut self, node: usize, part: usize, is_movable: bool) {
        self.counts[node] += 1;
        self.movable[node].extend(is_movable.then_some(part));
    }

    /// Moves partitions until the counts of `takers` differ by at most one, or no move is allowed.
    pub(crate) fn level<L: Levelled>(mut self, subject: &mut L, takers: &[usize]) {
        let mut open = takers.to_vec();
        // For each broker, the brokers to which it could move nothing, so that they are not tried again. If that changes later, the
        // search for chains still finds the move.
        let mut refused: Vec<Vec<bool>> = vec![Vec::new(); self.counts.len()];
        loop {
            let rank = |node: &usize| (self.counts[*node], subject.load(*node));
            let Some(from) = open.iter().copied().max_by_key(rank) else { return };
            let is_lower = |to: &usize| self.counts[*to] + 2 <= self.counts[from];
            if !open.iter().any(is_lower) {
                return;
            }
            let is_untried = |to: &usize| refused[from].get(*to) != Some(&true);
            let lowest = open.iter().copied().filter(is_lower).filter(is_untried).min_by_key(rank);
            if let Some(to) = lowest {
                match self.choose(subject, from, to) {
                    Some(part) => self.shift(subject, (part, from, to)),
                    None => {
                        refused[from].resize(self.counts.len(), false);
                        refused[from][to] = true;
                    }
                }
                continue;
            }
            match if L::HAS_CHAINS { self.chain(subject, &open, from) } else { Err(vec![from]) } {
                Ok(chain) => chain.into_iter().for_each(|step| self.shift(subject, step)),
                Err(reached) => open.retain(|node| !reached.contains(node)),
            }
        }
    }

    fn choose(&self, subject: &impl Levelled, from: usize, to: usize) -> Option<usize> {
        let all = &self.movable[from];
        let last = all.iter().rposition(|part| subject.allows(*part, from, to))?;
        let near = all[last.saturating_sub(COMPARED_MAX)..=last].iter().copied();
        near.filter(|part| subject.allows(*part, from, to))
            .min_by_key(|part| subject.move_cost(*part, from, to))
    }

    fn shift(&mut self, subject: &mut impl Levelled, (part, from, to): (usize, usize, usize)) {
        subject.shift(part, from, to);
        if let Some(at) = self.movable[from].iter().rposition(|other| *other == part) {
            self.movable[from].swap_remove(at);
        }
        self.counts[from] -= 1;
        self.add(to, part, true);
    }

    /// Searches breadth first for a chain of moves from `giver` to a broker whose count is at least two lower. Each broker in
    /// between receives one partition and gives another away, so its count stays the same. If there is no such chain, returns the
    /// brokers that the search has reached, because none of them can give anything away.
    fn chain(
        &self,
        subject: &impl Levelled,
        open: &[usize],
        giver: usize,
    ) -> Result<Vec<(usize, usize, usize)>, Vec<usize>> {
        let mut unreached = vec![Vec::new(); self.counts.len()];
        for node in open.iter().filter(|node| **node != giver) {
            unreached[subject.group(*node)].push(*node);
        }
        let mut reached = vec![giver];
        let mut waiting = VecDeque::from([(giver, Vec::<(usize, usize, usize)>::new())]);
        while let Some((from, steps)) = waiting.pop_front() {
            // A chain moves each partition at most once, because two moves that are each allowed could together break a rule.
            let is_unused = |part: &&usize| steps.iter().all(|step| step.0 != **part);
            for part in self.movable[from].iter().filter(is_unused) {
                let mut found = Vec::new();
                for group in subject.groups(*part, from) {
                    found.extend(
                        unreached[group].extract_if(.., |to| subject.allows(*part, from, *to)),
                    );
                }
                for to in found {
                    let longer = [steps.as_slice(), &[(*part, from, to)]].concat();
                    if self.counts[to] + 2 <= self.counts[giver] {
                        return Ok(longer);
                    }
                    reached.push(to);
                    waiting.push_back((to, longer));
                }
            }
        }
        Err(reached)
    }
}
