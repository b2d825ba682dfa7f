//! Opens a directory in two steps, so that a node can plan the recovery of all its directories before it changes any.
//!
//! The first step locks the directory and plans its recovery. The second carries out the plan.

use std::sync::Arc;

use ottla_env::{Disk, Env};
use ottla_protocol::Uuid;
use ottla_repair::plan::StartPlan;

use super::identity::identify;
use super::{DataDir, RecoveryReport};
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::meta_properties::MetaProperties;
use crate::migration;
use crate::options::{DataDirOptions, DirIndex};
use crate::recovery::{self, StartTraces};
use crate::registry::LogRegistry;
use crate::repair::loss::Loss;
use crate::repair::manifest::ManifestFile;
use crate::volume::Volume;
use crate::write::wal::{Wal, WalEpochId};

/// A locked directory with its recovery plan.
pub(crate) struct PlannedDir<E: Env> {
    env: E,
    pub(crate) options: DataDirOptions,
    lock: <E::Disk as Disk>::Lock,
    pub(crate) identity: MetaProperties,
    plan: StartPlan,
    manifest: ManifestFile,
}

impl<E: Env> PlannedDir<E> {
    /// Locks the directory and plans its recovery. First formats it if it is new, or adopts it if Apache Kafka wrote it.
    pub(crate) fn new(env: E, options: DataDirOptions) -> Result<PlannedDir<E>, OpenError> {
        let disk = env.disk().clone();
        let prepare = || -> Result<_, OpenError> {
            disk.create_dir_all(&options.path).map_err(DiskError::at("create", &options.path))?;
            let lock = migration::lock(&disk, &options.path)?;
            // If the disk does not report its size, assume a large one.
            let total = disk.space(&options.path).map_or(u64::MAX, |(_, total)| total);
            let options = options.checked().on_disk_of(total);
            let identity = identify(&env, &options)?;
            let (plan, manifest) =
                recovery::prepare(&disk, &options, identity.directory_id.unwrap_or(Uuid::ZERO))?;
            Ok(PlannedDir { env, options, lock, identity, plan, manifest })
        };
        prepare().map_err(|error| error.advised(&disk))
    }

    /// Sets the directory's index among the node's directories. The index becomes lower if an earlier directory has failed to open.
    pub(crate) fn at(mut self, dir_index: DirIndex) -> PlannedDir<E> {
        self.options.dir_index = dir_index;
        self
    }

    /// Carries out the recovery plan, and starts the background loops. `node_losses` are the missing offset ranges that the node's
    /// directories had recorded before this startup.
    pub(crate) fn open(
        self,
        node_losses: &[Loss],
    ) -> Result<(DataDir<E>, RecoveryReport, StartTraces), OpenError> {
        let PlannedDir { env, options, lock, identity, plan, manifest } = self;
        let epoch_id =
            WalEpochId { directory: plan.directory, epoch: plan.epoch_start.old_epoch + 1 };
        let wal = Arc::new(Wal::new(env.clone(), &options, epoch_id, plan.epoch_start.start_lsn));
        let volume = Arc::new(Volume::new(env, options, plan.directory, wal, manifest));
        let next_number =
            plan.survey.checkpoint.as_ref().map_or(1, |found| found.header.next_number);
        let registry = Arc::new(LogRegistry::new(next_number));
        let case = format!("{:?}", plan.case);
        let lost_groups = plan.lost_groups;
        let disk = volume.env.disk();
        let applied = recovery::apply(&volume, &registry, plan, node_losses);
        let traces = applied.map_err(|error| error.advised(disk))?;
        if volume.options.expects_kafka && volume.options.dir_index.is_first() {
            migration::fence(disk, volume.path())
                .map_err(|error| OpenError::from(error).advised(disk))?;
        }
        let report = RecoveryReport {
            case,
            partitions: registry.count(),
            replayed_entries: traces.replayed.entries,
            replayed_bytes: traces.replayed.bytes,
            lost_groups,
        };
        Ok((DataDir::start(volume, registry, identity, epoch_id, lock), report, traces))
    }
}
