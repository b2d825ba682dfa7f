//! `ottla.tier`: the node's record of the claims that it has written to the tiered storage bucket. A *claim* is an object that says
//! which cluster owns the bucket (see `ottla-tier`). The file is in the data directory that has the metadata log.

use ottla_protocol::Uuid;

use crate::note::NoteFile;

pub const TIER_CLAIMS_FILE: &str = "ottla.tier";

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredClaims {
    pub generations: Vec<u32>,
    /// The last sequence number of each process.
    pub sequences: Vec<(Uuid, u64)>,
    /// The creation time of the directory, in nanoseconds. If the directory now has a different creation time, it was copied.
    pub born: Option<u128>,
}

impl StoredClaims {
    pub fn text(&self) -> String {
        let mut note = NoteFile::default();
        self.generations.iter().for_each(|generation| note.add("generation", generation));
        self.sequences
            .iter()
            .for_each(|(process, last)| note.add("claim", format!("{process} {last}")));
        self.born.iter().for_each(|born| note.add("born", born));
        note.text()
    }

    /// `None` if the text is damaged.
    pub fn parse(text: &str) -> Option<StoredClaims> {
        let note = NoteFile::parse(text)?;
        let sequence = |line: &str| {
            let (process, last) = line.split_once(' ')?;
            Some((process.parse().ok()?, last.parse().ok()?))
        };
        Some(StoredClaims {
            generations: note
                .all("generation")
                .map(|line| line.parse().ok())
                .collect::<Option<_>>()?,
            sequences: note.all("claim").map(sequence).collect::<Option<_>>()?,
            born: note.one("born"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_and_written() {
        let text = include_str!("../tests/stored/ottla.tier");
        let claims = StoredClaims {
            generations: vec![1, 4],
            sequences: vec![(Uuid::ONE, 17)],
            born: Some(5),
        };
        assert_eq!(StoredClaims::parse(text).as_ref(), Some(&claims));
        assert_eq!(claims.text(), text);
    }
}
