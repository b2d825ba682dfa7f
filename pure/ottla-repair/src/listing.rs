//! The listing of a partition's folder at startup. File names and lengths are collected up front. Batches are too many for that, so
//! the planning code reads the few that it needs through a [`FolderReader`].
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. A *gap filler* is a small segment that recovery writes at
//! the end of a gap, with replacements for the transaction markers that were lost in it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use ottla_format::checkpoint::SegmentRecord;
use ottla_format::error::{Corruption, DiskError};
use ottla_format::index::ReadAt;
use ottla_format::producers::{EndMarker, end_marker, is_filler_batch};
use ottla_format::segment::HeaderWalk;
use ottla_format::segment::names::{FileStage, SegmentFileKind, name};
use ottla_protocol::records::BatchHeader;

use crate::owner::FolderOwner;

/// The folders that exist, by name.
pub type FolderListings = BTreeMap<String, FolderListing>;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FolderListing {
    /// `None` if `partition.metadata` is missing or damaged.
    pub owner: Option<FolderOwner>,
    /// The files of segments, by rising base offset.
    pub files: Vec<ListedFile>,
    /// The folder has an `ottla.aside` file, the note that is written when a log is set aside.
    pub has_note: bool,
    /// The `ottla.aside` file is valid, so the node had set the folder aside and the operator has renamed it back.
    pub is_put_back: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedFile {
    pub base_offset: i64,
    pub kind: SegmentFileKind,
    pub stage: FileStage,
    /// The file's length. This field and the next are 0 unless the file [may have records](ListedFile::may_have_records).
    pub len: u64,
    pub modified_ms: i64,
}

impl ListedFile {
    /// `.swap` files count too: after a crash, a compacted segment may exist only under that name.
    pub fn may_have_records(&self) -> bool {
        self.kind == SegmentFileKind::Log && matches!(self.stage, FileStage::Live | FileStage::Swap)
    }
}

impl FolderListing {
    /// Stands for a folder that does not exist.
    pub const EMPTY: &FolderListing =
        &FolderListing { owner: None, files: Vec::new(), has_note: false, is_put_back: false };

    pub fn has_records(&self) -> bool {
        self.files.iter().any(|file| file.len > 0)
    }

    /// Base offset and length of each `.log` file.
    pub fn log_files(&self) -> Vec<(i64, u64)> {
        let logs = self.files.iter().filter(|file| file.kind == SegmentFileKind::Log);
        let live = logs.filter(|file| file.stage == FileStage::Live);
        live.map(|file| (file.base_offset, file.len)).collect()
    }
}

/// Read-only access to segment files for the planning code.
pub trait FolderReader {
    /// # Errors
    /// If the file cannot be opened.
    fn open(&self, path: &Path) -> io::Result<SegmentBytes>;
}

/// The bytes of a segment's file.
pub struct SegmentBytes {
    file: Box<dyn ReadAt>,
    size: u64,
}

impl SegmentBytes {
    pub fn new(file: impl ReadAt + 'static) -> SegmentBytes {
        SegmentBytes { size: file.size(), file: Box::new(file) }
    }

    /// Treats the file as a segment of `size` bytes. If the file is shorter, a read past its end fails.
    pub(crate) fn sized(self, size: u64) -> SegmentBytes {
        SegmentBytes { size, ..self }
    }
}

impl ReadAt for SegmentBytes {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let left = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        let want = buf.len().min(left);
        if want == 0 { Ok(0) } else { self.file.read_at(&mut buf[..want], position) }
    }

    fn size(&self) -> u64 {
        self.size
    }
}

/// Whether a segment is a gap filler: it has batches, but only empty ones and replacement transaction markers.
pub fn is_gap_filler(
    reader: &dyn FolderReader,
    folder: &Path,
    segment: &SegmentRecord,
) -> Result<bool, DiskError> {
    Ok(segment.size > 0 && each_header(reader, folder, segment, is_filler_batch)?)
}

/// Calls `visit` with each batch's header and transaction marker while it returns true. Returns whether the end was reached.
pub fn each_header(
    reader: &dyn FolderReader,
    folder: &Path,
    segment: &SegmentRecord,
    mut visit: impl FnMut(&BatchHeader, Option<EndMarker>) -> bool,
) -> Result<bool, DiskError> {
    if segment.size == 0 {
        return Ok(true);
    }
    let path = folder.join(name(segment.base_offset, SegmentFileKind::Log));
    let mut seen = 0;
    let show = |position, header: &BatchHeader, batch: &Bytes| {
        let is_damaged = header.is_control() && header.verify_crc(batch).is_err();
        if is_damaged || !visit(header, end_marker(header, batch)?) {
            return Err(Corruption::new(position, "the walk ends here"));
        }
        seen = position + header.size_in_bytes() as u64;
        Ok(())
    };
    let walked = reader.open(&path).and_then(|file| walk(&file.sized(segment.size), 0, show));
    walked.map_err(DiskError::at("read", &path))?;
    Ok(seen == segment.size)
}

/// Calls `visit` for each batch from position `from` on, without reading the records of data batches. Ends at the first
/// position without a whole batch, at a marker with a wrong CRC, or if `visit` returns an error.
fn walk(
    source: &impl ReadAt,
    from: u64,
    mut visit: impl FnMut(u64, &BatchHeader, &Bytes) -> Result<(), Corruption>,
) -> io::Result<()> {
    let mut walk = HeaderWalk::new(source, from);
    loop {
        let (position, header) = match walk.next_batch() {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(()),
            Err(error) => return Err(error),
        };
        let mut batch = Vec::new();
        if header.is_control() {
            batch.resize(header.size_in_bytes(), 0);
            source.read_exact_at(&mut batch, position)?;
            if header.verify_crc(&batch).is_err() {
                return Ok(());
            }
        }
        if visit(position, &header, &batch.into()).is_err() {
            return Ok(());
        }
    }
}
