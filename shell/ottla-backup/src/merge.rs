//! Merges the small packs (backup objects) at the end of each topic's chain, so that the number of requests of a restore depends on
//! its bytes and not on the backup's age.
//!
//! A chain is the sequence of packs that holds one topic's record batches.

use futures_util::future::join_all;
use ottla_archive::chain::TopicChain;
use ottla_archive::names;
use ottla_env::Env;

use crate::copier::PackCopier;
use crate::error::{BackupError, BackupResult};
use crate::vault::{BackupVault, READS_AT_ONCE};

/// Merges the small packs of each topic that has enough of them. All packs must have been uploaded before. A topic with a damaged
/// pack is copied in full again, and `damage` gets the reason.
pub(crate) async fn merge_small_packs<E: Env>(
    vault: &BackupVault<E>,
    copier: &mut PackCopier<E>,
    damage: &mut Option<String>,
) -> BackupResult {
    let bytes_max = copier.pack_bytes / 2;
    // Skip topics whose packs have not been listed, because their next pack number may be taken by a pack of a killed backup
    // process.
    let listed = copier.topics.values_mut().filter(|topic| topic.is_listed);
    let mut due = Vec::from_iter(
        listed.filter(|topic| !topic.chain.packs_to_merge(bytes_max as u64).is_empty()),
    );
    let mut outcome = Ok(());
    for topics in due.chunks_mut(TOPICS_AT_ONCE) {
        let mut merges = Vec::new();
        for topic in topics.iter_mut() {
            merges.push(merge(vault, &mut topic.chain, bytes_max));
        }
        let merged = join_all(merges).await;
        for (topic, merged) in topics.iter_mut().zip(merged) {
            match merged {
                Err(BackupError::Damaged(reason)) => {
                    topic.begin_anew(vault.env.wall_ms(), &reason);
                    damage.get_or_insert(format!(
                        "{reason}, so earlier points of \"{}\" are broken. This one has a new copy. Run `ottla backup verify`",
                        topic.chain.name
                    ));
                    outcome = Err(BackupError::Unsettled(reason));
                }
                merged => merged?,
            }
        }
    }
    outcome
}

async fn merge<E: Env>(
    vault: &BackupVault<E>,
    chain: &mut TopicChain,
    bytes_max: usize,
) -> BackupResult {
    let mut packs = Vec::new();
    for numbers in chain.packs_to_merge(bytes_max as u64).chunks(READS_AT_ONCE) {
        let reads =
            Vec::from_iter(numbers.iter().map(|number| vault.pack(chain.id, *number, SMALL_BYTES)));
        for pack in join_all(reads).await {
            packs.push(pack?);
        }
    }
    let Some((number, bytes)) = chain.merge(&packs, vault.env.wall_ms()) else {
        let folder = names::packs_of(chain.id);
        return Err(BackupError::Damaged(format!(
            "the last packs in {}/{folder} do not continue each other",
            vault.url()
        )));
    };
    vault.create(&names::pack(chain.id, number), bytes).await
}

/// The number of topics that are merged concurrently. A merge holds its input and its output, each at most half the maximum pack
/// size, so the merges need no more memory than the uploads of a copy.
const TOPICS_AT_ONCE: usize = 4;
const SMALL_BYTES: usize = 1 << 20;
