//! A dry run of startup recovery, for `ottla storage check`: lists the repairs that a startup would make.
//!
//! It runs the same rounds as a real startup, but does not replay the write-ahead log. Instead it predicts the replayed logs from
//! the checkpoint and from the headers of the batches that were appended directly to the segments.
//!
//! A *survey* is the set of facts that startup has read from a data directory. A *gap* is a range of a log's offsets whose segment
//! files are missing.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

use ottla_format::checkpoint::SegmentRecord;
use ottla_format::error::DiskError;
use ottla_format::segment::HeaderWalk;
use ottla_format::segment::names::{SegmentFileKind, name};

use crate::failure::PlanFailure;
use crate::folders::{DeletedFolder, FolderSurvey};
use crate::listing::{FolderListing, FolderReader};
use crate::loss::{merged, without};
use crate::owner::FolderOwner;
use crate::plan::{StartPlan, StartRepair, SurveyedLogs};
use crate::survey::SurveyedLog;

impl StartPlan {
    /// The logs as the replay would leave them, and the repairs of all rounds. The survey must list all folders of the directory.
    /// Repairs within a folder that would be imported are left out, because reading such a folder changes it.
    ///
    /// # Errors
    /// If startup would refuse the directory, or the `reader` fails.
    pub fn forecast(
        &mut self,
        reader: &dyn FolderReader,
    ) -> Result<(SurveyedLogs, Vec<StartRepair>), PlanFailure> {
        let mut found =
            FolderSurvey { folders: self.survey.folders.clone(), ..FolderSurvey::default() };
        for mut log in self.survey.logs().collect::<Vec<_>>() {
            if self.survey.changes.get(&log.number).is_some_and(|changes| changes.is_deleted) {
                found.deleted.push(DeletedFolder { lsn: 0, id: log.id, number: log.number });
                continue;
            }
            self.predict_direct_appends(&mut log, reader)?;
            found.with_first_batch.insert(log.number);
            found.logs.insert(log.number, log);
        }
        let mut repairs = self.replay_repairs();
        repairs.extend(self.folder_repairs(&found)?);
        repairs.extend(self.log_repairs(&found.logs, &found.folders, reader)?);
        Ok((found.logs, repairs))
    }

    /// Predicts the replay of a log's direct appends: adds the segments that have those records, and the gaps between these
    /// segments.
    fn predict_direct_appends(
        &mut self,
        log: &mut SurveyedLog,
        reader: &dyn FolderReader,
    ) -> Result<(), DiskError> {
        let stored = self.survey.stored.get(&log.number);
        let Some(stored) = stored.filter(|stored| !stored.is_open && stored.end > log.log_end)
        else {
            return Ok(());
        };
        let name = log.id.to_string();
        let listing = self.survey.folders.get(&name).unwrap_or(FolderListing::EMPTY);
        let own = FolderOwner::of(log.id.topic_id, self.directory, log.number);
        let is_own = log.has_folder || listing.owner.is_none_or(|owner| owner.admits(own));
        let files = if is_own { listing.log_files() } else { Vec::new() };
        let present = offsets_in_files(reader, &self.root.join(name), &files, log.log_end)?;
        let listed = log.segments.last().map(|last| last.base_offset);
        let is_later = |file: &&(i64, u64)| {
            Some(file.0) > listed && (log.log_end..stored.end).contains(&file.0)
        };
        let later: Vec<_> = files.iter().filter(is_later).copied().collect();
        for (base_offset, size) in later {
            log.segments.push(SegmentRecord { size, ..SegmentRecord::empty(base_offset, 0) });
        }
        let wanted = log.log_end.max(stored.start)..stored.end;
        let gaps = without(&[wanted], &present);
        if !gaps.is_empty() {
            self.findings.changed.insert(log.number, gaps.clone());
            self.findings.gaps.entry(log.number).or_default().extend(gaps);
        }
        Ok(())
    }
}

/// The offset ranges in the `files` of a folder, beginning with the file that contains offset `from`.
fn offsets_in_files(
    reader: &dyn FolderReader,
    folder: &Path,
    files: &[(i64, u64)],
    from: i64,
) -> Result<Vec<Range<i64>>, DiskError> {
    let first = files.partition_point(|(base_offset, _)| *base_offset <= from).saturating_sub(1);
    let mut present = Vec::new();
    for &(base_offset, _) in &files[first..] {
        let path = folder.join(name(base_offset, SegmentFileKind::Log));
        let source = reader.open(&path).map_err(DiskError::at("open", &path))?;
        let mut walk = HeaderWalk::new(&source, 0);
        let mut end = base_offset;
        loop {
            match walk.next_batch() {
                Ok(Some((_, header))) => end = header.next_offset(),
                Err(error)
                    if !matches!(
                        error.kind(),
                        ErrorKind::InvalidData | ErrorKind::UnexpectedEof
                    ) =>
                {
                    return Err(DiskError::at("read", &path)(error));
                }
                Ok(None) | Err(_) => break,
            }
        }
        present.push(base_offset..end);
    }
    Ok(merged(present))
}
