//! Finds the records that a restore point has and the cluster has lost since, and tells restores about them.
//!
//! A partition whose only disk was replaced starts again at offset 0, and the next restore point copies it as it is. The restore point
//! before it then has the only copy of the records. So it is pinned until a person accepts the loss, and no restore passes over it
//! unless the user names a later one.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_archive::chain::{PartitionChain, TopicChain};
use ottla_archive::pins::RecordLoss;
use ottla_archive::point::BackupPoint;
use ottla_client::Client;
use ottla_client::cursor::CursorEvent;
use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_protocol::records::batches;

use crate::copier::PackCopier;
use crate::error::{BackupError, BackupResult};
use crate::pins::record_losses;
use crate::source::{self, SourcePlace};
use crate::vault::{BackupVault, PACK_BYTES_MAX, PointChoice};

/// Compares each topic that was copied whole again with the `earlier` restore point. The reason for the new copy does not matter: a
/// full restore point, or one that a killed process began, may hide a truncation too.
///
/// A single node that goes back to older files may keep its leader epochs, and compaction removes the batches that would show the
/// difference. So if `earlier` is known to be `of_other_history`, each compacted partition that has changed counts as a loss.
pub(crate) async fn find<E: Env>(
    client: &Client<E>,
    vault: &BackupVault<E>,
    copier: &PackCopier<E>,
    places: &[SourcePlace],
    earlier: &BackupPoint,
    of_other_history: bool,
) -> BackupResult<Option<RecordLoss>> {
    let mut topics = Vec::new();
    let mut doubtful = BTreeMap::<Uuid, PartitionOffsets>::new();
    for place in places {
        let copy = &copier.topics[&place.topic_id];
        let chain = earlier.topic_by_id(place.topic_id);
        let Some(chain) = chain.filter(|old| old.based_ms != copy.chain.based_ms) else { continue };
        let Some(old) = chain.partitions.get(place.index) else { continue };
        let new = &copy.chain.partitions[place.index];
        let topic = (copy.chain.name.clone(), place.topic_id);
        if old.end <= old.start || topics.last() == Some(&topic) {
            continue;
        }
        let causes = source::hole_causes(client, place).await?;
        // The earlier copy has none of the holes that the cleaner has made since its chain began.
        let cleaned_end = causes.cleaned_within(client.env().wall_ms() - chain.based_ms);
        let is_compacted = copy.is_compacted || cleaned_end >= old.end;
        let is_deleted = old.end <= new.start;
        let is_equal = old.end == new.end && old.last == new.last;
        let is_truncated = !is_deleted
            && !is_equal
            && (new.end < old.end
                || of_other_history && is_compacted
                || is_replaced(client, place, old, is_compacted).await?);
        if is_truncated {
            doubtful.remove(&place.topic_id);
            topics.push(topic);
        } else if causes.has_gap == Some(true) {
            // A gap at the start of a log has raised its log start offset.
            doubtful.entry(place.topic_id).or_default().insert(place.index, old.start..old.end);
        } else if copy.has_holes && !is_compacted {
            doubtful
                .entry(place.topic_id)
                .or_default()
                .insert(place.index, new.start.max(old.start).max(cleaned_end)..old.end);
        }
    }
    // The earlier copy may have the same holes, and the cluster forgets a gap once its loss is accepted. So only the copies can tell.
    for (id, offsets) in doubtful {
        let new = &copier.topics[&id].chain;
        let Some(old) = earlier.topic_by_id(id) else { continue };
        let has_lost = match count_records(vault, old, &offsets).await {
            Err(BackupError::Damaged(_)) => true,
            before => before?
                .iter()
                .zip(count_records(vault, new, &offsets).await?)
                .any(|(before, now)| *before > now),
        };
        if has_lost {
            topics.push((new.name.clone(), id));
        }
    }
    Ok((!topics.is_empty()).then_some(RecordLoss { point: earlier.head.number, topics }))
}

/// A range of offsets for some partitions of a topic, by their indexes.
type PartitionOffsets = BTreeMap<usize, Range<i64>>;

/// Counts the records of the batches that end within each range. It reads all packs of the chain.
async fn count_records<E: Env>(
    vault: &BackupVault<E>,
    chain: &TopicChain,
    offsets: &PartitionOffsets,
) -> BackupResult<Vec<i64>> {
    let mut counts = vec![0; chain.partitions.len()];
    for number in Vec::from_iter(chain.numbers()) {
        let (index, parts) = vault.pack(chain.id, number, PACK_BYTES_MAX).await?;
        for (span, bytes) in index.spans.iter().zip(&parts) {
            let Some((range, count)) =
                offsets.get(&span.partition).zip(counts.get_mut(span.partition))
            else {
                continue;
            };
            let within = batches(bytes)
                .map_while(Result::ok)
                .filter(|(header, _)| range.contains(&(header.next_offset() - 1)));
            *count += within.map(|(header, _)| i64::from(header.records_count)).sum::<i64>();
        }
    }
    Ok(counts)
}

/// Whether the log has other records at the last offset of its earlier copy.
async fn is_replaced<E: Env>(
    client: &Client<E>,
    place: &SourcePlace,
    old: &PartitionChain,
    is_compacted: bool,
) -> BackupResult<bool> {
    let mut reader = place.reader(source::position_after(old));
    reader.cursor.set_compacted(is_compacted);
    // The cleaner may have removed the records at that offset, but the leader epochs still show a truncation.
    Ok(match client.check_position(place.leader, &mut reader).await? {
        CursorEvent::Divergence(_) => true,
        CursorEvent::Unproven { is_shorter: true, .. } => {
            reader.warn_of_unproven_loss();
            true
        }
        _ => false,
    })
}

/// Says what an operator can do about a loss.
pub fn loss_advice(loss: &RecordLoss) -> String {
    let point = loss.point;
    format!(
        "{loss}. Restore them with --point {point}. That point is kept until you run `ottla backup accept-loss URL --point {point}`"
    )
}

/// Describes the losses that affect a restore of point `number`: of one topic, or with `None` of the cluster. Fails if there are
/// any, unless the user has chosen the restore point by its number.
pub(crate) async fn check_restore<E: Env>(
    vault: &BackupVault<E>,
    choice: PointChoice,
    number: u64,
    topic_id: Option<Uuid>,
) -> BackupResult<Vec<String>> {
    let mut losses = record_losses(vault).await?;
    losses.retain(|loss| loss.affects(number, topic_id));
    let texts = Vec::from_iter(losses.iter().map(RecordLoss::to_string));
    match losses.first() {
        Some(first) if choice != PointChoice::Number(number) => Err(BackupError::Refused(format!(
            "{}. Choose --point {} for the state before the loss, or --point {number} for the state after it. Nothing was changed",
            texts.join("; "),
            first.point
        ))),
        _ => Ok(texts),
    }
}
