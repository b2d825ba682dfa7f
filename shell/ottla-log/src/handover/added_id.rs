//! The directory id that Ottla adds to a `meta.properties` from before Kafka 3.7. Those versions refuse directories
//! whose files differ, so an export removes the id. A file of its own keeps it for Ottla's next start.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use super::folder::DiskFolder;
use crate::error::DiskError;
use crate::kafka_dir::META_PROPERTIES;

const FILE: &str = "ottla.directory.id";

/// The id from an earlier start. Without one, stores and returns `new`.
pub(crate) fn keep<D: Disk>(disk: &D, root: &Path, new: Uuid) -> Result<Uuid, DiskError> {
    let root = DiskFolder::new(disk, root);
    match root.text(FILE)?.parse() {
        Ok(known) => Ok(known),
        Err(_) => root.write(FILE, new.to_string().as_bytes()).map(|()| new),
    }
}

/// Removes the id from `meta.properties`, if Ottla has added it.
pub(super) fn hide<D: Disk>(root: &DiskFolder<'_, D>) -> Result<(), DiskError> {
    let line = format!("directory.id={}\n", root.text(FILE)?);
    match root.text(META_PROPERTIES)?.split_once(&line) {
        Some((before, after)) => root.write(META_PROPERTIES, [before, after].concat().as_bytes()),
        None => Ok(()),
    }
}
