//! Reads the committed records of one topic from a backup, a batch at a time.

use std::collections::VecDeque;

use ottla_archive::chain::TopicChain;
use ottla_archive::committed::TransactionOutcomes;
use ottla_archive::{ArchiveDamage, names};
use ottla_env::Env;
use ottla_protocol::records::{Batches, Compression, Record, batches};

use crate::error::{BackupError, BackupResult};
use crate::reader::{ChainPiece, ChainReader, PackAccess};

pub(crate) struct OutcomeReader<'a, E: Env> {
    pub(crate) packs: ChainReader<'a, E>,
    access: &'a PackAccess<'a, E>,
    chain: &'a TopicChain,
    outcomes: Vec<TransactionOutcomes>,
    chunks: VecDeque<(usize, Batches)>,
}

impl<'a, E: Env> OutcomeReader<'a, E> {
    /// Opens the reader. A topic with transactions is read twice, because a transaction's marker comes after its records.
    pub(crate) async fn open(
        access: &'a PackAccess<'a, E>,
        chain: &'a TopicChain,
    ) -> BackupResult<Self> {
        access.progress.begin(chain.bytes * (1 + u64::from(chain.has_transactions)));
        let outcomes = vec![TransactionOutcomes::default(); chain.partitions.len()];
        let packs = ChainReader::new(access, chain);
        let mut own = OutcomeReader { packs, access, chain, outcomes, chunks: VecDeque::new() };
        let mut first = ChainReader::new(access, chain);
        while chain.has_transactions
            && let Some(pieces) = first.next().await?
        {
            for (index, piece) in pieces {
                match piece {
                    ChainPiece::Lost(offsets) => own.outcomes[index].lose(offsets.start),
                    ChainPiece::Batches(chunk) => {
                        own.outcomes[index].learn(&chunk).map_err(|why| own.damaged(why))?
                    }
                }
            }
        }
        Ok(own)
    }

    /// Returns the partition, the codec and the committed records of the next batch that has committed records.
    pub(crate) async fn next(&mut self) -> BackupResult<Option<(usize, Compression, Vec<Record>)>> {
        loop {
            let Some((index, batches)) = self.chunks.front_mut() else {
                let Some(pieces) = self.packs.next().await? else { return Ok(None) };
                for (index, piece) in pieces {
                    if let ChainPiece::Batches(chunk) = piece {
                        self.chunks.push_back((index, batches(&chunk)));
                    }
                }
                continue;
            };
            let index = *index;
            let Some(batch) = batches.next() else {
                self.chunks.pop_front();
                continue;
            };
            let read = batch.and_then(|(header, batch)| {
                let records = self.outcomes[index]
                    .records((&header, &batch), self.chain.partitions[index].start)?;
                Ok((index, header.compression()?, records))
            });
            match read.map_err(|why| self.damaged(why))? {
                (_, _, records) if records.is_empty() => {}
                read => return Ok(Some(read)),
            }
        }
    }

    pub(crate) fn damaged(&self, why: impl Into<ArchiveDamage>) -> BackupError {
        self.access.vault.damaged(&names::packs_of(self.chain.id), &why.into())
    }
}

/// Replays each committed record of a topic, if the restore point has that topic. Returns the offsets that were lost in damaged
/// packs (backup objects).
pub(crate) async fn replay<E: Env>(
    access: &PackAccess<'_, E>,
    chain: Option<&TopicChain>,
    mut apply: impl FnMut(Record) -> Result<(), ArchiveDamage>,
) -> BackupResult<Vec<String>> {
    let Some(chain) = chain else { return Ok(Vec::new()) };
    let mut reader = OutcomeReader::open(access, chain).await?;
    while let Some((_, _, records)) = reader.next().await? {
        records.into_iter().try_for_each(&mut apply).map_err(|why| reader.damaged(why))?;
    }
    Ok(reader.packs.losses())
}
