//! Small text files of lines `key=value` that end with a checksum.

use ottla_protocol::records::crc32c;

const VERSION: &str = "1";

/// The keys and values of a file, in the order of its lines. A key may occur more than once.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NoteFile(Vec<(String, String)>);

impl NoteFile {
    pub fn add(&mut self, key: &str, value: impl ToString) {
        self.0.push((key.to_owned(), value.to_string().replace(['\r', '\n'], " ")));
    }

    pub fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(own, _)| own == key).map(|(_, value)| value.as_str())
    }

    pub fn one<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.all(key).next()?.parse().ok()
    }

    pub fn text(&self) -> String {
        let mut text = format!("version={VERSION}\n");
        self.0.iter().for_each(|(key, value)| text.push_str(&format!("{key}={value}\n")));
        format!("{text}crc={:08x}\n", crc32c(text.as_bytes()))
    }

    /// The version in a file with a valid checksum, even if it is a later version that `parse` rejects.
    pub fn version_of(text: &str) -> Option<u16> {
        let (lines, crc) = text.rsplit_once("crc=")?;
        let version = lines.lines().next()?.strip_prefix("version=")?.parse().ok()?;
        (crc.trim_end() == format!("{:08x}", crc32c(lines.as_bytes()))).then_some(version)
    }

    /// `None` if the text is damaged, or of another version.
    pub fn parse(text: &str) -> Option<NoteFile> {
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
