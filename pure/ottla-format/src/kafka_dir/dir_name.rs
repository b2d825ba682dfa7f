//! Names of partition folders. The normal name is `topic-partition`. Folders that are being deleted or copied, or that
//! belong to no partition, also have a unique part and one of the suffixes `-delete`, `-future` and `-stray`.

use super::Malformed;

/// Purpose of a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirRole {
    /// It has the partition's log.
    Current,
    /// It will be removed after `file.delete.delay.ms`.
    Deleted,
    /// It has a copy that will replace the log in another directory.
    Future,
    /// It belongs to no known partition. The operator decides what happens to it.
    Stray,
}

/// A parsed folder name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirName {
    /// Cut at the end if the whole name would have more than 255 bytes.
    pub topic: String,
    pub partition: i32,
    pub role: DirRole,
}

/// Parses a name.
///
/// # Errors
/// If it is not the name of a partition's folder.
pub fn parse(name: &str) -> Result<DirName, Malformed> {
    let refuse = |what: &str| Err(Malformed::new(0, format!("folder \"{name}\" {what}")));
    let suffixed = SUFFIXES.iter().find(|(suffix, _)| name.ends_with(suffix));
    let (plain, role) = match suffixed {
        None => (name, DirRole::Current),
        Some((_, role)) => match name.rsplit_once('.') {
            Some((plain, unique)) if unique.len() > unique_minimum(*role) => (plain, *role),
            _ => return refuse("has a suffix but no unique part before it"),
        },
    };
    let Some((topic, partition)) = plain.rsplit_once('-') else {
        return refuse("is not named topic-partition");
    };
    match partition.parse::<i32>() {
        Ok(number) if number >= 0 && !topic.is_empty() && number.to_string() == partition => {
            Ok(DirName { topic: topic.to_owned(), partition: number, role })
        }
        _ => refuse("is not named topic-partition"),
    }
}

/// The name of a partition's folder.
pub fn current(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// The name of a folder for another purpose. Kafka uses 32 hexadecimal digits for `unique`. The topic is cut so that
/// the name has at most 255 bytes.
pub fn suffixed(topic: &str, partition: i32, unique: &str, role: DirRole) -> String {
    let suffix = SUFFIXES.iter().find(|(_, known)| *known == role).map_or("", |(suffix, _)| suffix);
    if suffix.is_empty() {
        return current(topic, partition);
    }
    let tail = format!("-{partition}.{unique}{suffix}");
    let room = NAME_BYTES_MAX.saturating_sub(tail.len()).min(topic.len());
    let cut = (0..=room).rev().find(|at| topic.is_char_boundary(*at)).unwrap_or(0);
    format!("{}{tail}", &topic[..cut])
}

const SUFFIXES: [(&str, DirRole); 3] =
    [("-delete", DirRole::Deleted), ("-future", DirRole::Future), ("-stray", DirRole::Stray)];

const NAME_BYTES_MAX: usize = 255;

/// The length of the role's suffix. The part of a folder name after the last dot must be longer than this, so that its unique id is
/// not empty.
fn unique_minimum(role: DirRole) -> usize {
    SUFFIXES.iter().find(|(_, known)| *known == role).map_or(0, |(suffix, _)| suffix.len())
}
