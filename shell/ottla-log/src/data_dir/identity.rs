//! Reads, writes and restores `meta.properties`, which names the node and the cluster that a data directory belongs to.
//!
//! An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it to Ottla's.

use std::path::Path;

use ottla_env::{Disk, Env};
use ottla_protocol::Uuid;

use crate::disk::small_file::read_small_file;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::META_PROPERTIES;
use crate::kafka_dir::meta_properties::{self, MetaProperties};
use crate::migration;
use crate::migration::added_id;
use crate::options::DataDirOptions;
use crate::repair::manifest;
use crate::write::checkpoint;

const BYTES_MAX: u64 = 1 << 16;
/// While a restore from a backup is unfinished, `meta.properties` begins with this text.
const UNFINISHED: &str = "version=unfinished";

/// Reads `meta.properties`. In a new directory, writes it.
pub(super) fn identify<E: Env>(
    env: &E,
    options: &DataDirOptions,
) -> Result<MetaProperties, OpenError> {
    let known = read_identity(env.disk(), &options.path)?;
    if let Some(known) = &known {
        check_owner(&options.path, known, options)?;
        if known.directory_id.is_some() {
            return Ok(known.clone());
        }
        let directory_id = Some(added_id::keep(env.disk(), &options.path, random_id(env))?);
        let identity = MetaProperties { directory_id, ..known.clone() };
        write_identity(env, &options.path, &identity)?;
        return Ok(identity);
    }
    let cluster_id = options.cluster_id.clone();
    let identity = MetaProperties {
        cluster_id: cluster_id.unwrap_or_else(|| random_id(env).to_string()),
        node_id: options.node_id,
        directory_id: Some(random_id(env)),
    };
    write_identity(env, &options.path, &identity)?;
    Ok(identity)
}

/// # Errors
/// If the directory at `root` belongs to another node or cluster than that of `options`.
pub(crate) fn check_owner(
    root: &Path,
    known: &MetaProperties,
    options: &DataDirOptions,
) -> Result<(), OpenError> {
    let cluster = options.cluster_id.as_ref().filter(|id| **id != known.cluster_id);
    if known.node_id == options.node_id && cluster.is_none() {
        return Ok(());
    }
    let what = format!(
        "it belongs to node {} of cluster {}, but this is node {}{}; choose another directory or correct the \
         configuration",
        known.node_id,
        known.cluster_id,
        options.node_id,
        cluster.map_or(String::new(), |id| format!(" of cluster {id}"))
    );
    Err(OpenError::Foreign { path: root.join(META_PROPERTIES), what })
}

/// A random id. Like Kafka's ids, its text does not begin with a dash.
pub fn random_id<E: Env>(env: &E) -> Uuid {
    loop {
        let mut bytes = [0; 16];
        env.fill_random(&mut bytes);
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let id = Uuid(bytes);
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

/// Reads `meta.properties`. `None` if the directory is not formatted.
///
/// # Errors
/// If the file cannot be read, is damaged, or is that of an unfinished restore or of a broker with ZooKeeper.
pub fn read_identity<D: Disk>(disk: &D, root: &Path) -> Result<Option<MetaProperties>, OpenError> {
    let path = root.join(META_PROPERTIES);
    let bytes = disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?;
    let text = String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
    if text.starts_with(UNFINISHED) {
        let what = "a restore into it has not finished. Repeat the same `ottla backup restore` to go on, or empty the \
                    directory";
        return Err(OpenError::Foreign { path: root.to_path_buf(), what: what.to_owned() });
    }
    if meta_properties::is_zookeepers(&text) {
        let what = "Apache Kafka wrote it in ZooKeeper mode, so the settings of its topics, their replicas and the ACLs \
                    are in ZooKeeper and not here. Its data is untouched. If this was the only broker, run \
                    `ottla storage rebuild` with the settings of this node: it keeps the records and the offsets of \
                    groups. To keep everything, migrate the cluster to KRaft with Kafka 3.9 first. To begin without the \
                    data, choose an empty directory or volume";
        return Err(OpenError::Foreign { path: root.to_path_buf(), what: what.to_owned() });
    }
    let found = (!text.is_empty()).then(|| meta_properties::parse(&text)).transpose();
    let advice =
        "A start restores this file if ottla.manifest is whole, and names the configured node.id";
    found.map_err(|error| OpenError::Corrupt { path, what: format!("{error}. {advice}") })
}

/// Writes `meta.properties` again if it is [damaged](damaged_identity). Returns whether it did. The directory is not open.
///
/// # Errors
/// If another process uses the directory, or if a disk operation fails.
pub fn restore_identity<E: Env>(env: &E, root: &Path, node_id: i32) -> Result<bool, OpenError> {
    let Some(known) = damaged_identity(env.disk(), root, node_id)? else { return Ok(false) };
    let _lock = migration::lock(env.disk(), root)?;
    write_identity(env, root, &known)?;
    tracing::warn!(path = %root.display(), "restored a damaged or missing meta.properties from ottla.manifest; check the disk");
    Ok(true)
}

/// Returns the identity that the manifest has, if `meta.properties` is missing or damaged. `node_id` is the configured id.
///
/// A file that differs from the manifest in more than one character is not treated as damaged: an operator edited it, or formatted
/// the directory again. That file is left alone, and the node refuses to start.
///
/// # Errors
/// If a disk operation fails.
pub fn damaged_identity<D: Disk>(
    disk: &D,
    root: &Path,
    node_id: i32,
) -> Result<Option<MetaProperties>, OpenError> {
    let manifest = manifest::read(disk, root)?;
    let Some((directory_id, dir_list)) =
        manifest.dir_list.filter(|(_, own)| own.node_id == node_id)
    else {
        return Ok(None);
    };
    let known = MetaProperties {
        cluster_id: dir_list.cluster_id,
        node_id,
        directory_id: Some(directory_id),
    };
    let bytes = read_small_file(disk, &root.join(META_PROPERTIES), BYTES_MAX)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let is_damaged = match meta_properties::parse(&text) {
        Ok(found) => {
            found == MetaProperties { directory_id: None, ..known.clone() }
                || differs_in_one_character(&found, &known)
        }
        Err(_) => !text.starts_with(UNFINISHED) && !meta_properties::has_other_version(&text),
    };
    // During an export to Kafka, the directory id may be removed from the file on purpose. That is not damage.
    let is_restorable = is_damaged && !manifest.is_migrating && checkpoint::exists(disk, root)?;
    Ok(is_restorable.then_some(known))
}

fn differs_in_one_character(one: &MetaProperties, other: &MetaProperties) -> bool {
    let [one, other] = [one, other].map(|identity| meta_properties::format(identity, ""));
    one.chars().count() == other.chars().count()
        && one.chars().zip(other.chars()).filter(|(one, other)| one != other).count() == 1
}

/// Replaces `meta.properties`.
///
/// # Errors
/// If a disk operation fails.
pub fn write_identity<E: Env>(
    env: &E,
    root: &Path,
    identity: &MetaProperties,
) -> Result<(), DiskError> {
    let path = root.join(META_PROPERTIES);
    let text = meta_properties::format(identity, &format!("{}", env.wall_ms()));
    env.disk().replace_file(&path, text.as_bytes()).map_err(DiskError::at("write", &path))
}
