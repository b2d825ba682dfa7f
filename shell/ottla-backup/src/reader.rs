//! Reads the packs of a topic in order, a few ahead, and checks that they are the chain that the point names.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_archive::chain::TopicChain;
use ottla_archive::names;
use ottla_env::Env;

use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::vault::{BackupVault, PackDownload};

pub(crate) struct ChainReader<'a, E: Env> {
    vault: &'a BackupVault<E>,
    chain: &'a TopicChain,
    progress: &'a BackupProgress,
    /// The packs that are not requested yet, the last first.
    numbers: Vec<u64>,
    downloads: VecDeque<(u64, PackDownload)>,
    /// The print of the pack that was read last.
    print: Option<u32>,
    /// The offset up to which each partition is complete. Unknown if packs were skipped.
    covered: Option<Vec<i64>>,
}

impl<'a, E: Env> ChainReader<'a, E> {
    /// Begins after the first `skipped` packs.
    pub(crate) fn new(
        vault: &'a BackupVault<E>,
        chain: &'a TopicChain,
        progress: &'a BackupProgress,
        skipped: usize,
    ) -> Self {
        let mut numbers = Vec::from_iter(chain.numbers().skip(skipped));
        numbers.reverse();
        let covered =
            (skipped == 0).then(|| chain.partitions.iter().map(|one| one.start).collect());
        ChainReader {
            vault,
            chain,
            progress,
            numbers,
            downloads: VecDeque::new(),
            print: None,
            covered,
        }
    }

    /// The chunks of the next pack, each with its partition. `None` once the topic is complete.
    pub(crate) async fn next(&mut self) -> BackupResult<Option<Vec<(usize, Bytes)>>> {
        while self.downloads.len() < DOWNLOADS_MAX
            && let Some(number) = self.numbers.pop()
        {
            self.downloads.push_back((number, self.vault.download(self.chain.id, number)));
        }
        let Some((number, download)) = self.downloads.pop_front() else {
            let mut ends = self.covered.iter().flatten().zip(&self.chain.partitions);
            let is_whole = ends.all(|(covered, partition)| *covered == partition.end)
                && self.print.is_none_or(|print| Some(print) == self.chain.tip);
            return if is_whole {
                Ok(None)
            } else {
                Err(self.broken(self.chain.next_pack.saturating_sub(1)))
            };
        };
        let (index, chunks) = download.outcome().await?;
        let follows =
            self.print.replace(index.print).is_none_or(|print| Some(print) == index.follows);
        if !follows || index.topic_id != self.chain.id {
            return Err(self.broken(number));
        }
        for span in &index.spans {
            let covered = self.covered.as_mut().and_then(|all| all.get_mut(span.partition));
            match covered {
                _ if span.partition >= self.chain.partitions.len() => {
                    return Err(self.broken(number));
                }
                Some(covered) if span.offsets.start > *covered => return Err(self.broken(number)),
                Some(covered) => *covered = span.offsets.end.max(*covered),
                None => {}
            }
        }
        self.progress.add(index.bytes, index.bytes);
        Ok(Some(index.spans.iter().map(|span| span.partition).zip(chunks).collect()))
    }

    fn broken(&self, number: u64) -> BackupError {
        broken_chain(self.vault, self.chain, number)
    }
}

pub(crate) fn broken_chain<E: Env>(
    vault: &BackupVault<E>,
    chain: &TopicChain,
    number: u64,
) -> BackupError {
    let (url, name) = (vault.url(), names::pack(chain.id, number));
    BackupError::Damaged(format!(
        "{url}/{name} does not continue the other packs of \"{}\"",
        chain.name
    ))
}

pub(crate) const DOWNLOADS_MAX: usize = 6;
