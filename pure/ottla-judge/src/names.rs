//! Interns the strings of a history. Its events hold numbers instead, because there can be millions of them.

use hashbrown::HashTable;

/// The number that stands for an interned string. 0 is the empty string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Name(pub(crate) u32);

/// All texts of a history.
#[derive(Debug, Clone)]
pub struct NameTable {
    texts: Vec<Box<str>>,
    by_text: HashTable<u32>,
}

impl Default for NameTable {
    fn default() -> NameTable {
        let mut names = NameTable { texts: Vec::new(), by_text: HashTable::new() };
        names.name("");
        names
    }
}

impl NameTable {
    /// Returns the number of a text, and adds the text if it is new.
    ///
    /// # Panics
    /// If there are 2^32 or more texts.
    pub fn name(&mut self, text: &str) -> Name {
        let NameTable { texts, by_text } = self;
        let hash = fnv(text);
        if let Some(found) = by_text.find(hash, |at| *texts[*at as usize] == *text) {
            return Name(*found);
        }
        assert!(texts.len() < u32::MAX as usize, "a history has at most 2^32 texts");
        let name = texts.len() as u32;
        texts.push(text.into());
        by_text.insert_unique(hash, name, |at| fnv(&texts[*at as usize]));
        Name(name)
    }

    pub fn text(&self, name: Name) -> &str {
        &self.texts[name.0 as usize]
    }

    pub fn count(&self) -> usize {
        self.texts.len()
    }
}

/// Hashes a string with FNV-1a. A last step mixes the high bits, because the hash table uses them.
fn fnv(text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
