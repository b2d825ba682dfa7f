//! Reads `KAFKA_CREATE_TOPICS`, by which the compose files of the wurstmeister image declare topics.

use std::path::Path;

use ottla_trees::CollectTree;

use crate::declaration::{Declaration, DeclaredTopic};
use crate::yaml::FileLocation;

pub(crate) const VARIABLE: &str = "KAFKA_CREATE_TOPICS";

/// Adds the topics that no file declares, and returns the errors. As in a shell, each character of `separators` separates entries.
pub(crate) fn read(text: &str, separators: &str, declared: &mut Declaration) -> Vec<String> {
    let separators = separators.replace("\\n", "\n");
    // In the list form of a compose file, the quotes become part of the value.
    let entries = text
        .trim()
        .trim_matches(['"', '\''])
        .split(|letter: char| separators.contains(letter) || letter.is_whitespace());
    let mut errors = Vec::new();
    for (index, entry) in entries.filter(|entry| !entry.is_empty()).enumerate() {
        let location = FileLocation { file: Path::new(VARIABLE).into(), line: index + 1 };
        match topic(entry, &location) {
            Some((name, topic)) => drop(
                declared
                    .topics
                    .get_or_insert_default()
                    .entry(name.to_owned().into())
                    .or_insert((topic, location)),
            ),
            None => errors.push(location.error(format_args!(
                "write {entry:?} as NAME:PARTITIONS:REPLICAS, perhaps with :compact"
            ))),
        }
    }
    errors
}

fn topic<'a>(entry: &'a str, location: &FileLocation) -> Option<(&'a str, DeclaredTopic)> {
    let mut parts = entry.splitn(4, ':');
    let name = parts.next()?;
    let partitions = parts.next()?.parse().ok().filter(|count| *count > 0)?;
    let replicas = parts.next().map(str::parse).transpose().ok()?;
    let policy = parts.next().filter(|policy| !policy.is_empty());
    let settings =
        policy.map(|policy| ("cleanup.policy".to_owned(), (policy.to_owned(), location.clone())));
    Some((
        name,
        DeclaredTopic {
            partitions: Some(partitions),
            replicas,
            settings: settings.collect_map(),
            is_only_created: true,
            owns_settings: false,
        },
    ))
}
