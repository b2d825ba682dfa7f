//! The directory id that Ottla adds to a `meta.properties` from before Kafka 3.7. Those versions refuse directories
//! whose files differ, so an export removes the id. A file of its own keeps it for Ottla's next start.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use super::folder::DiskFolder;
use crate::error::DiskError;
use crate::kafka_dir::{META_PROPERTIES, ROSTER};

const FILE: &str = "ottla.directory.id";

/// The id from an earlier start. Without one, stores and returns `new`.
pub(crate) fn keep<D: Disk>(disk: &D, root: &Path, new: Uuid) -> Result<Uuid, DiskError> {
    let root = DiskFolder::new(disk, root);
    match root.text(FILE)?.parse() {
        Ok(known) => Ok(known),
        Err(_) => root.write(FILE, new.to_string().as_bytes()).map(|()| new),
    }
}

/// Removes the id from each `meta.properties` to which Ottla has added it.
pub(super) fn hide<D: Disk>(roots: &[DiskFolder<'_, D>]) -> Result<(), DiskError> {
    let mut hidden = Vec::new();
    for root in roots {
        let line = format!("directory.id={}\n", root.text(FILE)?);
        let text = root.text(META_PROPERTIES)?;
        hidden
            .extend(text.split_once(&line).map(|(before, after)| (root, [before, after].concat())));
    }
    if !hidden.is_empty() {
        // The roster knows directories by these ids.
        roots.iter().try_for_each(|root| root.remove(ROSTER).and_then(|()| root.sync()))?;
    }
    hidden.iter().try_for_each(|(root, text)| root.write(META_PROPERTIES, text.as_bytes()))
}
