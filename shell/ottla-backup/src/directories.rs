//! Restores a restore point into empty data directories, as Kafka's plain files. The first start of a node adopts them, and builds
//! the indexes.
//!
//! Until a directory is complete, its `meta.properties` has a text that no node accepts. `restore.progress` in the first
//! directory says what is synced.
//!
//! A restore point is one state of the cluster in a backup. Its records are in packs, which are objects with record batches.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use ottla_archive::chain::TopicChain;
use ottla_archive::layout::RestoredLayout;
use ottla_archive::point::{BackupPoint, PointHead};
use ottla_archive::segments::{RestoreStand, SegmentPlan, SegmentWrite};
use ottla_broker::storage::write_rebuilt_snapshot;
use ottla_client::copying::description::{TIERED, is_tier_key};
use ottla_config::{BrokerConfig, Layers, Setting};
use ottla_env::{Disk, Env, File, LockError, OpenOptions};
use ottla_log::data_dir::{read_identity, write_identity};
use ottla_log::kafka_dir::meta_properties::MetaProperties;
use ottla_log::kafka_dir::offset_checkpoint::{self, PartitionOffset};
use ottla_log::kafka_dir::{
    LOG_START_CHECKPOINT, META_PROPERTIES, PARTITION_METADATA, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT, TIER_START_CHECKPOINT, dir_name, partition_metadata,
};
use ottla_log::segment::names::{self, SegmentFileKind};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::ResourceType;
use ottla_trees::CollectTree;

use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::reader::{ChainPiece, ChainReader, PackAccess};
use crate::vault::{BackupVault, PointChoice};
use crate::{lost_records, pins};

/// The nodes of the restored cluster.
#[derive(Debug, Clone)]
pub struct RestoreNodes {
    /// The ids of all its brokers, also of those on other machines.
    pub brokers: BTreeSet<i32>,
    /// The data directory of each node on this machine. A node that is not a broker gets only the metadata.
    pub directories: Vec<(i32, PathBuf)>,
    /// The restore syncs its files and notes its progress after this many bytes.
    pub step_bytes: u64,
    /// A damaged pack (backup object) loses only its own records, and does not end the restore.
    pub skips_damage: bool,
    /// Tiered topics become plain ones.
    pub without_tier: bool,
}

#[derive(Debug, Clone)]
pub struct RestoredCluster {
    pub head: PointHead,
    pub cluster_id: String,
    /// The dynamic settings of single nodes, which are not restored.
    pub node_settings: Vec<String>,
    /// Says how the restored cluster is unlike the source.
    pub differences: Vec<String>,
    /// The offsets that were in damaged packs.
    pub losses: Vec<String>,
}

struct DirectoryRestore<'a, E: Env> {
    point: u64,
    vault: &'a BackupVault<E>,
    nodes: &'a RestoreNodes,
    progress: &'a BackupProgress,
    stand: RestoreStand,
    /// The files that were written since the last sync.
    unsynced: BTreeSet<PathBuf>,
    unsynced_bytes: u64,
    /// After the first damaged pack, progress is no longer saved, because a repeated restore must meet the damage again to report
    /// it.
    has_met_damage: bool,
    losses: Vec<String>,
}

/// Restores a restore point into data directories, or resumes an unfinished restore in them. It does blocking disk I/O.
///
/// # Errors
/// If a directory has other files, or the restore point cannot be read.
pub async fn restore_directories<E: Env>(
    vault: &BackupVault<E>,
    choice: PointChoice,
    nodes: &RestoreNodes,
    progress: &BackupProgress,
) -> BackupResult<RestoredCluster> {
    let disk = vault.env.disk();
    let Some((_, first)) = nodes.directories.first().filter(|_| !nodes.brokers.is_empty()) else {
        return Err(BackupError::Refused("a restore needs a broker and a directory".to_owned()));
    };
    let begun = identity_text(disk, first)?
        .lines()
        .find_map(|line| line.strip_prefix("point=")?.parse().ok());
    let point = vault.choose(begun.map_or(choice, PointChoice::Number)).await?;
    if begun.is_some_and(|begun| !choice.agrees_with(begun)) {
        let text = format!(
            "{} has an unfinished restore of point {}; empty it first",
            first.display(),
            point.head.number
        );
        return Err(BackupError::Refused(text));
    }
    let number = point.head.number;
    let choice = begun.map_or(choice, PointChoice::Number);
    let losses = lost_records::check_restore(vault, choice, number, None).await?;
    let stand = read_stand(disk, first, begun.is_some())?;
    let restoring = Box::pin(restore_point(vault, point, nodes, stand, progress));
    let target = format!("{:?}", nodes.directories);
    let mut restored = pins::while_pinned(vault, number, &target, restoring).await?;
    restored.differences.extend(losses);
    Ok(restored)
}

async fn restore_point<E: Env>(
    vault: &BackupVault<E>,
    mut point: BackupPoint,
    nodes: &RestoreNodes,
    stand: RestoreStand,
    progress: &BackupProgress,
) -> BackupResult<RestoredCluster> {
    let env = &vault.env;
    let disk = env.disk();
    let (_, first) = &nodes.directories[0];
    let tiering = tiering(&mut point, nodes.without_tier);
    let layout = RestoredLayout::new(&point, &nodes.brokers);
    let mut restore = DirectoryRestore {
        point: point.head.number,
        vault,
        nodes,
        progress,
        stand,
        unsynced: BTreeSet::new(),
        unsynced_bytes: 0,
        has_met_damage: false,
        losses: Vec::new(),
    };
    let (unfinished, _locks) = restore.claim(&point, &layout)?;
    progress
        .begin(point.topics.iter().skip(restore.stand.ends.len()).map(|chain| chain.bytes).sum());
    for (chain, replicas) in
        point.topics.iter().zip(&layout.replicas).skip(restore.stand.ends.len())
    {
        restore.write_topic(chain, replicas, point.head.time_ms).await?;
    }
    restore.has_met_damage = false;
    restore.step()?;
    // The first directory has the progress, so it is finished last.
    for (node, path) in unfinished.iter().rev() {
        restore.write_offsets((*node, path), &point, &layout)?;
        write_metadata(env, (*node, path), &layout)?;
    }
    let removed = disk.remove_file(&first.join(PROGRESS)).and_then(|()| disk.sync_dir(first));
    removed.map_err(failed(first))?;
    Ok(RestoredCluster {
        head: point.head.clone(),
        cluster_id: layout.cluster_id.to_string(),
        node_settings: layout.node_settings(),
        differences: differences(&point, &layout).into_iter().chain(tiering).collect(),
        losses: restore.losses,
    })
}

/// Says what becomes of the tiered topics, and removes their settings if they shall be plain.
fn tiering(point: &mut BackupPoint, without_tier: bool) -> Option<String> {
    let tiered = Vec::from_iter(tiered_topics(point).map(str::to_owned));
    point.settings.retain(|record| match record {
        MetadataRecord::Config(one) if one.resource_type == ResourceType::Topic.code() => {
            !(without_tier && is_tier_key(&one.name))
        }
        _ => true,
    });
    let fate = match without_tier {
        true => "are not tiered any more",
        false => {
            "are tiered, so the nodes need ottla.tier.url; their records are on the disks until it is set"
        }
    };
    (!tiered.is_empty()).then(|| format!("these topics {fate}: {}", listed(&tiered)))
}

fn tiered_topics(point: &BackupPoint) -> impl Iterator<Item = &str> {
    point.settings.iter().filter_map(|record| match record {
        MetadataRecord::Config(one) if one.resource_type == ResourceType::Topic.code() => {
            let is_on =
                one.value.as_deref().is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
            (one.name == *TIERED && is_on).then_some(&*one.resource_name)
        }
        _ => None,
    })
}

fn differences(point: &BackupPoint, layout: &RestoredLayout<'_>) -> Vec<String> {
    let mut found = Vec::new();
    let has_fewer = |(chain, replicas): &(&TopicChain, &Vec<Vec<i32>>)| {
        chain.partitions.iter().zip(*replicas).any(|(old, new)| new.len() < old.replicas.len())
    };
    let fewer = point.topics.iter().zip(&layout.replicas).filter(has_fewer);
    let fewer = Vec::from_iter(fewer.map(|(chain, _)| chain.name.to_string()));
    if !fewer.is_empty() {
        found.push(format!(
            "these topics have fewer replicas than in the source: {}",
            listed(&fewer)
        ));
    }
    let pinned = layout.pinned_settings().map(|(_, one)| format!("{}={}", one.key, one.value));
    let pinned = Vec::from_iter(pinned.collect_set());
    if !pinned.is_empty() {
        found.push(format!(
            "the topics have these defaults of the source's nodes as their own: {}",
            listed(&pinned)
        ));
    }
    if point.deleted_since.is_none() {
        found.push("a point of release 0.4.0 lacks the tiering of topics and the defaults of the source's nodes".to_owned());
    }
    found
}

fn listed(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Directories that are not finished, with their nodes, and their locks.
type ClaimedDirectories<D> = (Vec<(i32, PathBuf)>, Vec<<D as Disk>::Lock>);

impl<E: Env> DirectoryRestore<'_, E> {
    /// Checks all directories before it changes one.
    fn claim(
        &self,
        point: &BackupPoint,
        layout: &RestoredLayout<'_>,
    ) -> BackupResult<ClaimedDirectories<E::Disk>> {
        let disk = self.vault.env.disk();
        let cluster_id = layout.cluster_id.to_string();
        let ids = Vec::from_iter(self.nodes.directories.iter().map(|(node, _)| node));
        let mark = |node: i32| {
            format!(
                "version={UNFINISHED}\npoint={}\nrestore={cluster_id} {node} of {ids:?}\n",
                point.head.number
            )
        };
        let is_written =
            self.stand.ends.len() == point.topics.len() && self.stand != RestoreStand::default();
        let mut unfinished = Vec::new();
        let mut locks = Vec::new();
        for (node, path) in &self.nodes.directories {
            config_of(path)?;
            let is_own =
                |found: MetaProperties| found.cluster_id == cluster_id && found.node_id == *node;
            if is_written && read_identity(disk, path).is_ok_and(|found| found.is_some_and(is_own))
            {
                continue;
            }
            let is_new = self.stand == RestoreStand::default() && is_empty(disk, path)?;
            if !is_new && identity_text(disk, path)? != mark(*node) {
                return Err(BackupError::Refused(format!(
                    "{} is neither empty nor part of this restore; name an empty directory. Nothing was changed",
                    path.display()
                )));
            }
            unfinished.push((*node, path.clone()));
        }
        for (node, path) in &unfinished {
            disk.create_dir_all(path).map_err(failed(path))?;
            locks.push(disk.lock(&path.join(LOCK)).map_err(|error| match error {
                LockError::Held => {
                    BackupError::Refused(format!("{} is in use, or named twice", path.display()))
                }
                LockError::Io(error) => failed(path)(error),
            })?);
            disk.replace_file(&path.join(META_PROPERTIES), mark(*node).as_bytes())
                .map_err(failed(path))?;
            for outer in
                path.ancestors().skip(1).take(1).filter(|outer| !outer.as_os_str().is_empty())
            {
                disk.sync_dir(outer).map_err(failed(outer))?;
            }
        }
        Ok((unfinished, locks))
    }

    async fn write_topic(
        &mut self,
        chain: &TopicChain,
        replicas: &[Vec<i32>],
        time_ms: i64,
    ) -> BackupResult {
        let vault = self.vault;
        let progress = self.progress;
        let folders_of = |(index, replicas): (i32, &Vec<i32>)| {
            let here = self.nodes.directories.iter().filter(|(node, _)| replicas.contains(node));
            Vec::from_iter(here.map(|(_, path)| path.join(dir_name::current(&chain.name, index))))
        };
        let folders = Vec::from_iter((0..).zip(replicas).map(folders_of));
        for folder in folders.iter().flatten() {
            vault.env.disk().create_dir_all(folder).map_err(failed(folder))?;
            self.write(
                folder.join(PARTITION_METADATA),
                0,
                partition_metadata::format(chain.id).as_bytes(),
            )?;
        }
        self.stand.plans.resize_with(chain.partitions.len(), SegmentPlan::default);
        let access = PackAccess {
            vault,
            progress,
            point: self.point,
            skips_damage: self.nodes.skips_damage,
        };
        let mut reader = ChainReader::new(&access, chain);
        reader.skip(self.stand.packs, self.stand.plans.iter().map(SegmentPlan::next_offset));
        while folders.iter().any(|here| !here.is_empty())
            && let Some(chunks) = reader.next().await?
        {
            self.has_met_damage |= reader.damage.is_some();
            for (index, piece) in chunks {
                let plan = &mut self.stand.plans[index];
                let start = chain.partitions[index].start;
                let writes = match piece {
                    ChainPiece::Lost(offsets) => plan.fill(offsets, start, time_ms),
                    ChainPiece::Batches(chunk) => plan.place(&chunk, start).map_err(|why| {
                        vault.damaged(&ottla_archive::names::packs_of(chain.id), &why)
                    })?,
                };
                self.write_segments(&folders[index], &writes)?;
            }
            self.stand.packs += 1;
            if self.unsynced_bytes >= self.nodes.step_bytes {
                self.step()?;
            }
        }
        self.losses.extend(reader.losses());
        let plans = std::mem::take(&mut self.stand.plans);
        let mut ends = Vec::new();
        for ((plan, partition), folders) in plans.into_iter().zip(&chain.partitions).zip(&folders) {
            let (writes, end) = plan.finish(partition, time_ms);
            self.write_segments(folders, &writes)?;
            ends.push(end);
        }
        self.stand.packs = 0;
        self.stand.ends.push(ends);
        Ok(())
    }

    fn write_segments(&mut self, folders: &[PathBuf], writes: &[SegmentWrite]) -> BackupResult {
        for SegmentWrite { base_offset, position, bytes } in writes {
            for folder in folders {
                self.write(
                    folder.join(names::name(*base_offset, SegmentFileKind::Log)),
                    *position,
                    bytes,
                )?;
            }
        }
        Ok(())
    }

    fn write(&mut self, path: PathBuf, position: u64, bytes: &[u8]) -> BackupResult {
        let opened = self.vault.env.disk().open(&path, &OpenOptions::read_write_create());
        let written = opened.and_then(|file| {
            file.write_all_at(bytes, position)?;
            // Start writeback now, so that the disk works while the next packs are downloaded.
            if bytes.len() < WRITEBACK_BYTES_MIN {
                Ok(())
            } else {
                file.start_writeback(position, bytes.len() as u64)
            }
        });
        written.map_err(failed(&path))?;
        self.unsynced_bytes += bytes.len() as u64;
        self.unsynced.insert(path);
        Ok(())
    }

    /// Syncs all written files, and saves the progress.
    fn step(&mut self) -> BackupResult {
        let disk = self.vault.env.disk();
        let files = std::mem::take(&mut self.unsynced);
        for path in &files {
            disk.open(path, &OpenOptions::read_write())
                .and_then(|file| file.sync_all())
                .map_err(failed(path))?;
        }
        let folders: BTreeSet<&Path> =
            files.iter().flat_map(|path| path.ancestors().skip(1).take(2)).collect_set();
        for folder in folders.into_iter().rev() {
            disk.sync_dir(folder).map_err(failed(folder))?;
        }
        self.unsynced_bytes = 0;
        if self.has_met_damage {
            return Ok(());
        }
        let path = self.nodes.directories[0].1.join(PROGRESS);
        disk.replace_file(&path, &self.stand.encode()).map_err(failed(&path))
    }

    fn write_offsets(
        &self,
        (node, path): (i32, &Path),
        point: &BackupPoint,
        layout: &RestoredLayout<'_>,
    ) -> BackupResult {
        let mut starts = Vec::new();
        let mut ends = Vec::new();
        for ((chain, replicas), of_topic) in
            point.topics.iter().zip(&layout.replicas).zip(&self.stand.ends)
        {
            for (index, partition) in
                chain.partitions.iter().enumerate().filter(|(at, _)| replicas[*at].contains(&node))
            {
                let entry = |offset| PartitionOffset {
                    topic: chain.name.to_string(),
                    partition: index as i32,
                    offset,
                };
                starts.push(entry(partition.start));
                ends.push(entry(of_topic[index]));
            }
        }
        let tiered = tiered_topics(point).collect_set();
        let tier_starts =
            Vec::from_iter(starts.iter().filter(|start| tiered.contains(&*start.topic)).cloned());
        let files = [
            (LOG_START_CHECKPOINT, &starts),
            (TIER_START_CHECKPOINT, &tier_starts),
            (RECOVERY_POINT_CHECKPOINT, &ends),
            (REPLICATION_OFFSET_CHECKPOINT, &ends),
        ];
        for (name, offsets) in files {
            let text = offset_checkpoint::format(offsets);
            self.vault
                .env
                .disk()
                .replace_file(&path.join(name), text.as_bytes())
                .map_err(failed(path))?;
        }
        Ok(())
    }
}

/// Writes the first metadata snapshot. Then writes `meta.properties`, which makes a node accept the directory.
fn write_metadata<E: Env>(
    env: &E,
    (node_id, path): (i32, &Path),
    layout: &RestoredLayout<'_>,
) -> BackupResult {
    let refused = |text: String| BackupError::Refused(format!("{}: {text}", path.display()));
    write_rebuilt_snapshot(env, &config_of(path)?, METADATA_START, &layout.records())
        .map_err(failed(path))?;
    // The empty segment says where the metadata log begins.
    let segment =
        path.join(METADATA_FOLDER).join(names::name(METADATA_START, SegmentFileKind::Log));
    env.disk().replace_file(&segment, &[]).map_err(failed(path))?;
    // The files look like Kafka's, but they are not a migration: the node need not export them for Kafka at each stop.
    ottla_log::migration::stay(env.disk(), path).map_err(|error| refused(error.to_string()))?;
    let directory_id = Some(layout.directory_id(node_id));
    let identity =
        MetaProperties { cluster_id: layout.cluster_id.to_string(), node_id, directory_id };
    write_identity(env, path, &identity).map_err(|error| refused(error.to_string()))
}

/// The settings of a node on this directory. A node parses the path as a comma-separated list, so it must not resolve to another
/// directory.
fn config_of(path: &Path) -> BackupResult<BrokerConfig> {
    let layers = Layers::new([Setting::flag("log.dirs", path.to_string_lossy())]);
    match BrokerConfig::build(layers) {
        Ok(config) if Path::new(&config.data_dir) == path => Ok(config),
        _ => Err(BackupError::Refused(format!(
            "no node can use the name {path:?}: give each node one --data, without a comma or a space at an end. Nothing \
             was changed"
        ))),
    }
}

fn read_stand<D: Disk>(disk: &D, first: &Path, is_begun: bool) -> BackupResult<RestoreStand> {
    let path = first.join(PROGRESS);
    let bytes = disk.read_file_if_any(&path, PROGRESS_BYTES_MAX).map_err(failed(&path))?;
    // If the progress file is missing or damaged, the restore starts from the beginning.
    Ok(bytes
        .filter(|_| is_begun)
        .and_then(|bytes| RestoreStand::decode(bytes.into()).ok())
        .unwrap_or_default())
}

fn identity_text<D: Disk>(disk: &D, root: &Path) -> BackupResult<String> {
    let bytes =
        disk.read_file_if_any(&root.join(META_PROPERTIES), 1 << 16).map_err(failed(root))?;
    Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
}

fn is_empty<D: Disk>(disk: &D, path: &Path) -> BackupResult<bool> {
    let is_harmless = |name: &str| [LOCK, "lost+found", "meta.properties.tmp"].contains(&name);
    match disk.read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        entries => Ok(entries.map_err(failed(path))?.iter().all(|entry| is_harmless(&entry.name))),
    }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |error| BackupError::Refused(format!("cannot use {}: {error}", path.display()))
}

/// The placeholder in `meta.properties` during a restore. [`read_identity`] recognises its first word. Older releases show the text
/// when they refuse the directory.
const UNFINISHED: &str = "unfinished (run `ottla backup restore` again)";
const PROGRESS: &str = "restore.progress";
const PROGRESS_BYTES_MAX: u64 = 1 << 30;
const NAMES_MAX: usize = 20;
const LOCK: &str = ".lock";
const WRITEBACK_BYTES_MIN: usize = 256 << 10;
const METADATA_FOLDER: &str = "__cluster_metadata-0";
/// The end offset of the first snapshot. A snapshot at offset 0 would be a bootstrap checkpoint, which only holds a controller's
/// first records.
const METADATA_START: i64 = 1;
