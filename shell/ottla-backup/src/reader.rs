//! Reads the packs (backup objects) of a topic in order, with some read-ahead, and checks that they form the chain that the restore
//! point names.
//!
//! A chain is the sequence of a topic's packs, in which each pack names the fingerprint (footer CRC) of the one before it. A span
//! is a range of one partition's offsets in a pack.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_archive::chain::TopicChain;
use ottla_archive::names;
use ottla_archive::pack::{PackIndex, PackSpan};
use ottla_env::Env;

use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::vault::{BackupVault, PackDownload, READS_AT_ONCE};

/// The parts that all readers of one restore share.
pub(crate) struct PackAccess<'a, E: Env> {
    pub(crate) vault: &'a BackupVault<E>,
    pub(crate) progress: &'a BackupProgress,
    /// The number of the restore point.
    pub(crate) point: u64,
    /// A damaged pack (backup object) loses only its own records, and does not end the restore.
    pub(crate) skips_damage: bool,
}

pub(crate) struct ChainReader<'a, E: Env> {
    access: &'a PackAccess<'a, E>,
    chain: &'a TopicChain,
    /// The numbers of the packs that have not been requested yet, in descending order.
    numbers: Vec<u64>,
    downloads: VecDeque<(u64, PackDownload)>,
    /// The fingerprint of the pack that was read last.
    print: Option<u32>,
    /// The offset up to which each partition is read.
    covered: Vec<i64>,
    /// False after packs were skipped to resume a restore. `covered` may then be too low, because a pack can cover offsets after
    /// its last batch.
    is_covered_exact: bool,
    /// The partitions whose next offsets a damaged pack may have held.
    doubtful: Vec<bool>,
    /// The reason of the first damage.
    pub(crate) damage: Option<String>,
    lost: Vec<(usize, Range<i64>)>,
}

/// A part of a partition, in the order of its offsets.
pub(crate) enum ChainPiece {
    Batches(Bytes),
    /// Offsets that were in a damaged pack.
    Lost(Range<i64>),
}

impl<'a, E: Env> ChainReader<'a, E> {
    pub(crate) fn new(access: &'a PackAccess<'a, E>, chain: &'a TopicChain) -> Self {
        let mut numbers = Vec::from_iter(chain.numbers());
        numbers.reverse();
        ChainReader {
            access,
            chain,
            numbers,
            downloads: VecDeque::new(),
            print: None,
            covered: chain.partitions.iter().map(|one| one.start).collect(),
            is_covered_exact: true,
            doubtful: vec![false; chain.partitions.len()],
            damage: None,
            lost: Vec::new(),
        }
    }

    /// Skips the first `packs` packs, to resume a restore. `ends` has the offset after their last batch in each partition.
    pub(crate) fn skip(&mut self, packs: usize, ends: impl Iterator<Item = i64>) {
        self.numbers.truncate(self.numbers.len().saturating_sub(packs));
        self.is_covered_exact = packs == 0;
        self.covered.iter_mut().zip(ends).for_each(|(covered, end)| *covered = end.max(*covered));
    }

    /// The pieces of the next pack, each with its partition. `None` once the topic is complete.
    pub(crate) async fn next(&mut self) -> BackupResult<Option<Vec<(usize, ChainPiece)>>> {
        while self.downloads.len() < DOWNLOADS_MAX
            && let Some(number) = self.numbers.pop()
        {
            self.downloads.push_back((number, self.access.vault.download(self.chain.id, number)));
        }
        let Some((number, download)) = self.downloads.pop_front() else { return self.finish() };
        let checked =
            download.outcome().await.and_then(|pack| self.check(number, &pack.0).map(|()| pack));
        let (index, chunks) = match checked {
            Ok(pack) => pack,
            Err(BackupError::Damaged(reason)) => {
                let point = self.access.point;
                if self.access.vault.head(point).await?.is_none() {
                    return Err(BackupError::NotFound(format!(
                        "point {point} has expired during the restore; remove what was restored, and begin again with a later point"
                    )));
                }
                self.print = None;
                self.doubtful.fill(true);
                self.damage.get_or_insert(reason);
                return match self.access.skips_damage {
                    true => Ok(Some(Vec::new())),
                    false => Err(self.refusal().await?),
                };
            }
            Err(error) => return Err(error),
        };
        self.print = Some(index.print);
        let mut pieces = Vec::new();
        for (span, chunk) in index.spans.iter().zip(chunks) {
            pieces.extend(self.cover(span).map(|lost| (span.partition, ChainPiece::Lost(lost))));
            pieces.push((span.partition, ChainPiece::Batches(chunk)));
        }
        self.access.progress.add(index.bytes, index.bytes);
        Ok(Some(pieces))
    }

    /// Names the offsets that were in damaged packs.
    pub(crate) fn losses(&self) -> Vec<String> {
        let text = |(index, offsets): &(usize, Range<i64>)| {
            format!(
                "offsets {} to {} of {}-{index}",
                offsets.start,
                offsets.end - 1,
                self.chain.name
            )
        };
        self.lost.iter().map(text).collect()
    }

    /// Fails unless a pack continues those before it.
    fn check(&self, number: u64, index: &PackIndex) -> BackupResult {
        let mut covered = self.covered.clone();
        let continues = |span: &PackSpan| {
            let Some(covered) = covered.get_mut(span.partition) else { return false };
            let is_next =
                span.offsets.start <= std::mem::replace(covered, span.offsets.end.max(*covered));
            is_next || !self.is_covered_exact || self.doubtful[span.partition]
        };
        let is_last = self.numbers.is_empty() && self.downloads.is_empty();
        let is_own = index.topic_id == self.chain.id
            && self.print.is_none_or(|print| Some(print) == index.follows)
            && (!is_last || Some(index.print) == self.chain.tip)
            && index.spans.iter().all(continues);
        if is_own { Ok(()) } else { Err(broken_chain(self.access.vault, self.chain, number)) }
    }

    /// Returns the offsets before the span that are lost.
    fn cover(&mut self, span: &PackSpan) -> Option<Range<i64>> {
        let covered = self.covered.get_mut(span.partition)?;
        let lost = std::mem::replace(covered, span.offsets.end.max(*covered))..span.offsets.start;
        if !std::mem::take(&mut self.doubtful[span.partition]) || lost.is_empty() {
            return None;
        }
        self.lost.push((span.partition, lost.clone()));
        Some(lost)
    }

    fn finish(&mut self) -> BackupResult<Option<Vec<(usize, ChainPiece)>>> {
        let lost = self.lose_ends();
        let mut ends = self.covered.iter().zip(&self.chain.partitions);
        if self.is_covered_exact && ends.any(|(covered, partition)| *covered != partition.end) {
            let last = self.chain.next_pack.saturating_sub(1);
            return Err(broken_chain(self.access.vault, self.chain, last));
        }
        Ok((!lost.is_empty()).then_some(lost))
    }

    /// Reports the remaining offsets as lost for each partition that has no batch after the last damaged pack.
    fn lose_ends(&mut self) -> Vec<(usize, ChainPiece)> {
        let mut pieces = Vec::new();
        for (partition, own) in self.chain.partitions.iter().enumerate() {
            if self.doubtful[partition] {
                let span = PackSpan {
                    partition,
                    offsets: own.end..own.end,
                    last: None,
                    has_transactions: false,
                };
                pieces.extend(self.cover(&span).map(|lost| (partition, ChainPiece::Lost(lost))));
            }
        }
        pieces
    }

    /// Builds the error for a damaged pack. The pack's own footer may be unreadable, so the lost offsets are derived from the
    /// footers of the later packs.
    async fn refusal(&mut self) -> BackupResult<BackupError> {
        let requested = self.downloads.drain(..).map(|(number, _)| number);
        let later = Vec::from_iter(requested.chain(self.numbers.drain(..).rev()));
        for numbers in later.chunks(READS_AT_ONCE) {
            if !self.doubtful.contains(&true) {
                break;
            }
            let vault = self.access.vault;
            let reads =
                Vec::from_iter(numbers.iter().map(|number| vault.index(self.chain.id, *number)));
            for index in join_all(reads).await {
                match index {
                    Ok(index) => index.spans.iter().for_each(|span| _ = self.cover(span)),
                    Err(BackupError::Damaged(_)) => self.doubtful.fill(true),
                    Err(error) => return Err(error),
                }
            }
        }
        self.lose_ends();
        let mut losses = self.losses();
        let more = losses.len().saturating_sub(LOSSES_NAMED_MAX);
        losses.truncate(LOSSES_NAMED_MAX);
        losses.extend((more > 0).then(|| format!("{more} more ranges")));
        let cost = if losses.is_empty() { "no record".to_owned() } else { losses.join(", ") };
        Ok(BackupError::Damaged(format!(
            "topic \"{}\" has a damaged pack, which costs {cost}: {}. Add --skip-damaged to restore all other records, or \
             choose a point that `ottla backup verify` finds whole",
            self.chain.name,
            self.damage.as_deref().unwrap_or_default()
        )))
    }
}

pub(crate) fn broken_chain<E: Env>(
    vault: &BackupVault<E>,
    chain: &TopicChain,
    number: u64,
) -> BackupError {
    let url = vault.url();
    let name = names::pack(chain.id, number);
    BackupError::Damaged(format!(
        "{url}/{name} does not continue the other packs of \"{}\"",
        chain.name
    ))
}

pub(crate) const DOWNLOADS_MAX: usize = 6;
const LOSSES_NAMED_MAX: usize = 20;
