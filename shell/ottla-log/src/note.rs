//! Small text files of lines `key=value` that end with a checksum. A file with another checksum counts as absent.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::records::crc32c;

use crate::error::DiskError;

/// Largest file that is read: 256 directories with long paths fit.
const FILE_BYTES_MAX: u64 = 2 << 20;
const VERSION: &str = "1";

/// The lines of a file, in their order. A key may have several.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NoteFile(Vec<(String, String)>);

impl NoteFile {
    pub(crate) fn add(&mut self, key: &str, value: impl ToString) {
        self.0.push((key.to_owned(), value.to_string().replace(['\r', '\n'], " ")));
    }

    pub(crate) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(own, _)| own == key).map(|(_, value)| value.as_str())
    }

    pub(crate) fn one<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.all(key).next()?.parse().ok()
    }

    /// `None` if the file does not exist or is damaged.
    pub(crate) fn read<D: Disk>(disk: &D, path: &Path) -> Result<Option<NoteFile>, DiskError> {
        let bytes = disk.read_file_if_any(path, FILE_BYTES_MAX);
        let Some(bytes) = bytes.map_err(DiskError::at("read", path))? else { return Ok(None) };
        let note = NoteFile::parse(&String::from_utf8_lossy(&bytes));
        if note.is_none() {
            tracing::warn!(path = %path.display(), "ignores a damaged file, and writes it again");
        }
        Ok(note)
    }

    pub(crate) fn write<D: Disk>(&self, disk: &D, path: &Path) -> Result<(), DiskError> {
        disk.replace_file(path, self.text().as_bytes()).map_err(DiskError::at("write", path))
    }

    fn text(&self) -> String {
        let mut text = format!("version={VERSION}\n");
        self.0.iter().for_each(|(key, value)| text.push_str(&format!("{key}={value}\n")));
        format!("{text}crc={:08x}\n", crc32c(text.as_bytes()))
    }

    fn parse(text: &str) -> Option<NoteFile> {
        let lines = text.lines().map(|line| line.split_once('='));
        let lines: Vec<(&str, &str)> = lines.collect::<Option<_>>()?;
        let [("version", VERSION), lines @ .., ("crc", _)] = &lines[..] else { return None };
        let mut note = NoteFile::default();
        lines.iter().for_each(|(key, value)| note.add(key, value));
        note.text().lines().eq(text.lines()).then_some(note)
    }
}

#[cfg(test)]
mod tests {
    use super::NoteFile;

    #[test]
    fn a_note_with_any_changed_byte_is_absent() {
        let mut note = NoteFile::default();
        note.add("directory", "id /a=b");
        note.add("directory", "id /c");
        let text = note.text();
        assert_eq!(NoteFile::parse(&text.replace('\n', "\r\n")).as_ref(), Some(&note));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(NoteFile::parse(&String::from_utf8_lossy(&bytes)), None, "byte {at}");
        }
    }
}
