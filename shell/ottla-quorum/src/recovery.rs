//! Recovers a lost quorum from the metadata of any stopped node (ADR 28). The new quorum starts from a snapshot that is far ahead
//! of every old copy of the log, in offset and epoch. So each other node fetches it like any snapshot that it has missed.

use std::path::Path;

use bytes::Bytes;
use ottla_config::BrokerConfig;
use ottla_env::{Disk, Env};
use ottla_log::{AsideLog, AsideReason, DataDir, OpenError, inspect};
use ottla_metadata::controller::Controller;
use ottla_metadata::{MetadataRecord, recovered};
use ottla_protocol::records::{batches, records};
use ottla_raft::opening::given_up;
use ottla_raft::settings::BATCH_BYTES_MAX;
use ottla_raft::{ElectionState, NodeId, OffsetAndEpoch, VoterSet, quorum_state};

use crate::driver::{damage, snapshot};
use crate::metadata_log::{METADATA_FOLDER, MetadataLog};

/// The first words of a file with saved metadata, including the version of its format.
const HEADING: &str = "ottla-metadata 1";
/// The number of offsets that the new quorum skips, because the lost voters may have had more records than the saved copy. It is
/// far more than they can have had: an idle quorum writes 63 million records a year. Broker epochs are offsets, so they rise too.
const OFFSETS_SKIPPED: i64 = 1_000_000_000;
const QUORUM_EPOCHS_SKIPPED: i32 = 100_000;
/// Bytes to read at a time.
const READ_BYTES: usize = 1 << 20;

/// All metadata of a cluster, as one node had it.
#[derive(Debug, Clone, PartialEq)]
pub struct SavedMetadata {
    pub cluster_id: String,
    /// The end offset and epoch of the node's metadata log. Of two saved copies, the one with the higher epoch is newer, and with
    /// equal epochs the one with the higher offset. A copy from before a quorum recovery is always older than one from after it.
    pub end: OffsetAndEpoch,
    records: Vec<MetadataRecord>,
}

impl SavedMetadata {
    /// Reads the latest snapshot and the whole log after it. Its last records may be committed although this node
    /// never learned that.
    pub async fn read<E: Env>(env: &E, data_dir: &DataDir<E>) -> Result<Self, String> {
        let folder = data_dir.path().join(METADATA_FOLDER);
        let log = MetadataLog::open(data_dir).map_err(|error| error.to_string())?;
        let snapshots = snapshot::open(env, data_dir, &log, &folder).await;
        let view = log.view(&snapshots.map_err(|error| error.to_string())?);
        let mut machine = Controller::default();
        if let Some(at) = view.latest_snapshot {
            let records = snapshot::SnapshotFile::new(&folder, at).records(env).await;
            let records =
                records.map_err(|error| format!("the latest snapshot is damaged: {error}"))?;
            machine =
                Controller::from_snapshot(&records, at.offset).map_err(|(record, error)| {
                    format!("the latest snapshot has a bad {record}: {error}")
                })?;
        }
        while machine.next_offset() < view.end {
            let from = machine.next_offset();
            let damaged =
                |why: String| format!("the metadata log is damaged after offset {from}: {why}");
            let read = log.read(env, from, READ_BYTES, view.end).await;
            replay(&mut machine, &read.map_err(|error| damaged(error.to_string()))?)
                .map_err(damaged)?;
            if machine.next_offset() <= from {
                return Err(damaged("no record follows".to_owned()));
            }
        }
        if machine.image().features.is_empty() {
            return Err(format!("{} has no metadata; use another node", folder.display()));
        }
        let records = ottla_metadata::snapshot::records(machine.image());
        Ok(Self {
            cluster_id: data_dir.cluster_id().to_owned(),
            end: view.end_and_epoch(),
            records,
        })
    }

    /// The number of topics.
    pub fn topics(&self) -> usize {
        self.records.iter().filter(|record| matches!(record, MetadataRecord::Topic(_))).count()
    }

    /// The bytes of the file: one line of text, then a snapshot in Kafka's format.
    ///
    /// # Errors
    /// If a record cannot be encoded.
    pub fn encode(&self, now_ms: i64) -> std::io::Result<Vec<u8>> {
        let Self { cluster_id, end, records } = self;
        let line = format!("{HEADING} {} {} {cluster_id}\n", end.offset, end.epoch);
        Ok([line.as_bytes(), &snapshot::encode(*end, now_ms, None, &[], records)?].concat())
    }

    /// Reads the bytes of the file.
    ///
    /// # Errors
    /// If they are not such a file, or damaged.
    pub fn decode(whole: Vec<u8>) -> Result<Self, String> {
        let whole = Bytes::from(whole);
        let heading = || {
            let length = whole.iter().position(|byte| *byte == b'\n')?;
            let line = str::from_utf8(&whole[..length]).ok()?.strip_prefix(HEADING)?;
            let mut words = line.strip_prefix(' ')?.splitn(3, ' ');
            let end = OffsetAndEpoch::new(words.next()?.parse().ok()?, words.next()?.parse().ok()?);
            let rest = whole.slice(length + 1..);
            (end.offset >= 0 && end.epoch >= 0).then_some((end, words.next()?.to_owned(), rest))
        };
        let foreign = "it is not a file of `ottla storage save-metadata`";
        let (end, cluster_id, rest) = heading().ok_or(foreign)?;
        let records =
            snapshot::records_of(&rest).map_err(|error| format!("it is damaged: {error}"))?;
        Ok(Self { cluster_id, end, records })
    }

    /// Writes the new quorum's first snapshot into the data directory of a stopped controller, and returns its end. The same saved
    /// copy gives the same snapshot on every voter. If the configuration names the voters, `voters` is `None` and `listed` has
    /// their ids.
    pub fn install<E: Env>(
        &self,
        env: &E,
        root: &Path,
        voters: Option<&VoterSet>,
        listed: &[NodeId],
    ) -> Result<OffsetAndEpoch, String> {
        let offset = self.end.offset.checked_add(OFFSETS_SKIPPED);
        let raised = offset.zip(self.end.epoch.checked_add(QUORUM_EPOCHS_SKIPPED));
        let (offset, epoch) = raised.ok_or("the quorum's offsets or epochs are used up")?;
        let at = OffsetAndEpoch::new(offset, epoch);
        let folder = root.join(METADATA_FOLDER);
        let failed =
            |error: std::io::Error| format!("cannot write to {}: {error}", folder.display());
        let disk = env.disk();
        disk.create_dir_all(&folder).and_then(|()| disk.sync_dir(root)).map_err(failed)?;
        // Refuse to recover twice from the same copy, because two different logs would then share offsets and epochs. An earlier
        // recovery has left a snapshot at or above the skipped offsets.
        let latest = snapshot::latest(env, &folder).map_err(|error| error.to_string())?;
        if latest.is_some_and(|latest| latest.offset >= self.end.offset + OFFSETS_SKIPPED / 2) {
            return Err(format!(
                "{} was recovered after this copy was saved. Start the node. To recover once more, save the \
                 metadata anew",
                root.display()
            ));
        }
        // Write the voter ids into `quorum-state`, so that a voter that is later started without `controller.quorum.voters` does
        // not elect itself.
        let listed = voters.is_none().then_some(listed);
        let election = quorum_state::format(&ElectionState { epoch, ..Default::default() }, listed);
        disk.replace_file(&folder.join(quorum_state::FILE), election.as_bytes()).map_err(failed)?;
        damage::remove_mark(disk, &folder).map_err(failed)?;
        // The snapshot is written last, so that an interrupted run can be repeated. The next startup restarts the log at it.
        snapshot::write_at(env, &folder, at, voters, &recovered::raised(&self.records))
            .map_err(failed)?;
        Ok(at)
    }
}

/// Moves the metadata log of a stopped node to a `-stray` folder. A controller loses its record of past votes with it, so it does
/// not vote until it has caught up.
pub fn give_up<E: Env>(
    env: &E,
    config: &BrokerConfig,
    reason: AsideReason,
) -> Result<AsideLog, OpenError> {
    let listed: Vec<NodeId> = config.quorum.voters.iter().map(|voter| NodeId(voter.id)).collect();
    let text =
        quorum_state::format(&given_up(config), Some(&listed[..]).filter(|ids| !ids.is_empty()));
    inspect::give_up_metadata(env, Path::new(&config.data_dir), reason, |folder| {
        env.disk().replace_file(&folder.join(quorum_state::FILE), text.as_bytes())
    })
}

/// Applies the batches of `chunk` that the controller's state machine has not applied yet.
fn replay(machine: &mut Controller, chunk: &Bytes) -> Result<(), String> {
    for batch in batches(chunk) {
        let (header, batch) = batch.map_err(|error| error.to_string())?;
        if !header.is_control() && header.next_offset() > machine.next_offset() {
            for record in
                records(&header, &batch, BATCH_BYTES_MAX).map_err(|error| error.to_string())?
            {
                let value = record.map_err(|error| error.to_string())?.value.unwrap_or_default();
                let record = MetadataRecord::decode(value).map_err(|error| error.to_string())?;
                machine.replay(&record).map_err(|error| error.to_string())?;
            }
        }
        machine.skip_to(header.next_offset());
    }
    Ok(())
}
