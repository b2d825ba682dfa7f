//! The directory id that Ottla adds to a `meta.properties` from before Kafka 3.7. Those versions refuse to start if the files of
//! their directories differ, so an export removes the id again. The manifest keeps it for Ottla's next start.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use super::folder::DiskFolder;
use crate::fault::OpenError;
use crate::kafka_dir::META_PROPERTIES;

/// The id that an earlier start has added. If there is none, saves `new` in the manifest and returns it.
pub(crate) fn keep<D: Disk>(disk: &D, root: &Path, new: Uuid) -> Result<Uuid, OpenError> {
    let mut id = new;
    DiskFolder::new(disk, root)
        .update_manifest(|manifest| id = *manifest.added_id.get_or_insert(new))?;
    Ok(id)
}

/// Removes the id from each `meta.properties` to which Ottla has added it.
pub(super) fn hide<D: Disk>(roots: &[DiskFolder<'_, D>]) -> Result<(), OpenError> {
    let mut hidden = Vec::new();
    for root in roots {
        let Some(id) = root.manifest()?.added_id else { continue };
        let line = format!("directory.id={id}\n");
        let text = root.text(META_PROPERTIES)?;
        hidden
            .extend(text.split_once(&line).map(|(before, after)| (root, [before, after].concat())));
    }
    if !hidden.is_empty() {
        // Also drop the manifest's list of the node's directories, because it identifies them by the ids that are being removed.
        roots
            .iter()
            .try_for_each(|root| root.update_manifest(|manifest| manifest.dir_list = None))?;
    }
    Ok(hidden.iter().try_for_each(|(root, text)| root.write(META_PROPERTIES, text.as_bytes()))?)
}
