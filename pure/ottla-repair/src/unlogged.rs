//! Finds the records that are in the segments but have no entry in the write-ahead log (WAL).
//!
//! After a crash, a segment may continue past the last WAL entry of its log. Either the crash interrupted a write that was never
//! acknowledged, or the disk damaged the last WAL group. The two look the same, so startup keeps each valid batch that continues a
//! log. If it truncated them, one flipped bit could lose acknowledged records that have a good copy.
//!
//! A log that was truncated since the checkpoint is the exception, because its files may still have the removed batches.

use std::io::ErrorKind;
use std::path::Path;

use ottla_format::error::{Corruption, DiskError};
use ottla_format::id::TopicIdPartition;
use ottla_format::segment::names::{SegmentFileKind, name};
use ottla_format::segment::{HeaderWalk, scan};
use ottla_protocol::records::BatchHeader;
use ottla_protocol::{Str, Uuid};

use crate::changes::{DirectAppends, SegmentChanges};
use crate::listing::{FolderListing, FolderReader};
use crate::owner::FolderOwner;
use crate::survey::{Survey, SurveyedLog};

/// Adds such records to [`Survey::stored`], so that the replay reads them from the segments.
///
/// # Errors
/// If the `reader` fails.
pub(crate) fn find_unlogged(
    reader: &dyn FolderReader,
    root: &Path,
    directory: Uuid,
    survey: &mut Survey,
) -> Result<(), DiskError> {
    recreate_logs(directory, survey);
    let is_damaged = survey.wal_damage.exists();
    for log in survey.logs().collect::<Vec<_>>() {
        let unchanged = SegmentChanges {
            log_end: log.log_end,
            is_copy: log.copying.is_copy,
            ..SegmentChanges::default()
        };
        let changes = survey.changes.get(&log.number).unwrap_or(&unchanged);
        let mut stored = survey.stored.get(&log.number).copied().unwrap_or(DirectAppends {
            end: i64::MIN,
            referenced_end: i64::MIN,
            reached: 0,
            is_open: false,
            is_deleted: false,
            start: changes.start,
            has_unlogged: false,
        });
        let folder = log.id.to_string();
        let listing = survey.folders.get(&folder).unwrap_or(FolderListing::EMPTY);
        if changes.cut_from.is_none() && !changes.is_copy && !stored.is_open {
            let tail = SegmentTail::of(&log, listing, directory);
            let folder = root.join(folder);
            // Look for such records by file sizes and batch headers first, and verify checksums only if there are some. Most logs
            // have no records beyond their WAL entries.
            stored.has_unlogged = is_damaged
                || tail.bytes() > 0
                    && (changes.appended_bytes == u64::MAX
                        || tail.bytes() > changes.appended_bytes)
                    && tail.end(reader, &folder, Checksums::Skipped)? > changes.log_end;
            if stored.has_unlogged {
                let end = tail.end(reader, &folder, Checksums::Verified)?;
                stored.has_unlogged = is_damaged || end > changes.log_end;
                stored.end = stored.end.max(end);
            }
        }
        if stored.has_unlogged || is_damaged {
            survey.stored.insert(log.number, stored);
        }
    }
    Ok(())
}

/// Finds the folders of logs that were created after the checkpoint, and whose Create entry is lost. Only such a log can have a
/// number that the checkpoint has not assigned yet.
fn recreate_logs(directory: Uuid, survey: &mut Survey) {
    let next_number = survey.checkpoint.as_ref().map_or(u64::MAX, |one| one.header.next_number);
    let mut found = Vec::new();
    for name in &survey.names {
        let Some(listing) = survey.folders.get(&name.text) else { continue };
        let Some(FolderOwner { topic_id, log: Some(log) }) = listing.owner else { continue };
        let has_entry = survey
            .changes
            .get(&log.number)
            .is_some_and(|changes| changes.created.is_some() || changes.is_deleted);
        if log.directory != directory || log.number < next_number || has_entry {
            continue;
        }
        let topic = Str::copy_from(&name.parsed.topic);
        let id = TopicIdPartition { topic, topic_id, partition: name.parsed.partition };
        // A log that does not begin at offset 0 cannot be rebuilt without its other WAL entries, so its folder is set aside.
        let begins_at_zero =
            listing.log_files().first().is_some_and(|(base, size)| *base == 0 && *size > 0);
        let is_new = found.iter().all(|(number, _)| *number != log.number);
        if begins_at_zero && is_new && !listing.has_note && survey.log_named(&id).is_none() {
            found.push((log.number, id));
        }
    }
    for (number, id) in &found {
        survey.changes.entry(*number).or_default().created = Some(id.clone());
    }
    survey.recreated = found;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Checksums {
    Skipped,
    Verified,
}

/// The bytes of a log's files that its checkpoint does not list.
struct SegmentTail {
    /// The log end in the checkpoint.
    log_end: i64,
    /// The last listed segment's base offset and size.
    listed: Option<(i64, u64)>,
    /// The base offset and length of the last listed segment's file, and of each later file.
    files: Vec<(i64, u64)>,
}

impl SegmentTail {
    fn of(log: &SurveyedLog, listing: &FolderListing, directory: Uuid) -> SegmentTail {
        let own = FolderOwner::of(log.id.topic_id, directory, log.number);
        let is_own = listing.owner == Some(own)
            || log.has_folder && listing.owner.is_none_or(|owner| owner.admits(own));
        let last = log.segments.last();
        let listed = last.map(|last| (last.base_offset, last.size));
        let mut files = listing.log_files();
        files.retain(|(base_offset, _)| {
            let is_later =
                *base_offset >= log.log_end || listed.is_some_and(|one| one.0 == *base_offset);
            is_later && is_own && last.is_none_or(|last| !last.is_swap)
        });
        SegmentTail { log_end: log.log_end, listed, files }
    }

    /// The position at which the unlisted bytes of a file begin.
    fn start_of(&self, base_offset: i64) -> Option<u64> {
        self.listed.filter(|(listed, _)| *listed == base_offset).map(|(_, size)| size)
    }

    fn bytes(&self) -> u64 {
        let unlisted =
            |(base, length): &(i64, u64)| length.saturating_sub(self.start_of(*base).unwrap_or(0));
        self.files.iter().map(unlisted).sum()
    }

    /// The offset after the batches that continue the log without a gap.
    fn end(
        &self,
        reader: &dyn FolderReader,
        folder: &Path,
        checksums: Checksums,
    ) -> Result<i64, DiskError> {
        let mut end = self.log_end;
        for &(base_offset, length) in &self.files {
            let Some(from) = self.start_of(base_offset).or((base_offset == end).then_some(0))
            else {
                break;
            };
            if from >= length {
                continue;
            }
            let path = folder.join(name(base_offset, SegmentFileKind::Log));
            let read = reader.open(&path).and_then(|source| {
                if checksums == Checksums::Verified {
                    let follow = |position, header: &BatchHeader, _: &_| {
                        if header.base_offset != end {
                            return Err(Corruption::new(
                                position,
                                "the batch does not continue the log",
                            ));
                        }
                        end = header.next_offset();
                        Ok(())
                    };
                    return scan(&source, from, follow).map(drop);
                }
                let mut walk = HeaderWalk::new(&source, from);
                while let Some((_, header)) =
                    walk.next_batch()?.filter(|one| one.1.base_offset == end)
                {
                    end = header.next_offset();
                }
                Ok(())
            });
            match read.map_err(DiskError::at("read", &path)) {
                Err(error) if !is_damage(&error) => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(end)
    }
}

/// Whether the error means that the file's valid batches end here, as opposed to a failure of the disk.
fn is_damage(error: &DiskError) -> bool {
    error.is_bad_sector()
        || matches!(error.source.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
}
