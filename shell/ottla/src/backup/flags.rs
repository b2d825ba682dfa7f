//! The commands and flags of `ottla backup`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_archive::expiry::RetentionWish;
use ottla_backup::{PointChoice, RestoreNodes};
use ottla_protocol::Uuid;
use ottla_tools::commands::{ClusterFlags, Format};
use ottla_tools::position::Position;
use ottla_tools::units;
use ottla_trees::CollectTree;

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Add a restore point to a backup. It copies only what is new.
    Create(CreateBackup),
    /// List the restore points, with their times and sizes.
    #[command(alias = "ls")]
    List {
        /// The backup's folder or bucket.
        url: String,
        /// List the topics that have had this name instead, each with its id and its last restore point.
        #[arg(short, long)]
        topic: Option<String>,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Read and check every byte. Fails unless each restore point can be restored.
    Verify {
        /// The backup's folder or bucket.
        url: String,
    },
    /// Write the data directories of a new cluster, or bring one topic into a running cluster.
    Restore(RestoreBackup),
    /// Let a restore point expire that is kept because the cluster has lost some of its records.
    AcceptLoss {
        /// The backup's folder or bucket.
        url: String,
        /// The number of that restore point.
        #[arg(long, value_name = "N")]
        point: u64,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CreateBackup {
    /// A folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    pub(super) url: String,
    /// Go on, and add a restore point whenever the newest is this old, such as 1m.
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub(super) every: Option<Duration>,
    /// Delete the restore points that are older. The newest always stays. The backup remembers it, and begins with 7d.
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub(super) keep: Option<Duration>,
    /// Let --keep shorten the time that the backup remembers.
    #[arg(long, requires = "keep")]
    shorten: bool,
    /// Copy every topic again, so that the restore point needs no earlier pack. A regular writer of the URL is asked to do it.
    #[arg(long)]
    pub(super) full: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreBackup {
    /// The backup's folder or bucket.
    pub(super) url: String,
    /// Take the last restore point up to this time, such as 2026-11-22T18:00:00Z or -1h. Without a zone it is UTC. By default the newest.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time)]
    pub(super) at: Option<RestoreTime>,
    /// Take the restore point with this number.
    #[arg(long, value_name = "N", conflicts_with = "at")]
    point: Option<u64>,
    /// An empty data directory; repeat the flag for each node on this machine.
    #[arg(short, long, value_name = "DIR", required_unless_present = "topic")]
    #[arg(conflicts_with_all = ["topic", "topic_id", "name", "no_groups", "no_schemas", "bootstrap"])]
    data: Vec<PathBuf>,
    /// The ids of all brokers of the new cluster. By default 1, 2 and so on, one for each --data.
    #[arg(long = "nodes", value_name = "IDS", value_delimiter = ',', conflicts_with = "topic")]
    brokers: Vec<u32>,
    /// The ids of the nodes that are only controllers.
    #[arg(long, value_name = "IDS", value_delimiter = ',', requires = "brokers")]
    controllers: Vec<u32>,
    /// The node of each --data, if other machines restore the others.
    #[arg(long, value_name = "IDS", value_delimiter = ',', requires = "brokers")]
    node: Vec<u32>,
    /// Restore only this topic, into a running cluster that lacks it. It comes from the last restore point that has it.
    #[arg(short, long)]
    pub(super) topic: Option<String>,
    /// Choose among several topics that have had this name. `ottla backup list --topic` shows their ids.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, value_parser = topic_id)]
    pub(super) topic_id: Option<Uuid>,
    /// Give the topic another name.
    #[arg(long = "as", value_name = "NAME")]
    pub(super) name: Option<String>,
    /// Leave out the offsets that groups had in the topic.
    #[arg(long)]
    pub(super) no_groups: bool,
    /// Do not check that the cluster has the schemas that the topic's records name.
    #[arg(long)]
    pub(super) no_schemas: bool,
    /// Restore tiered topics as plain ones, with all records on the disks.
    #[arg(long)]
    pub(super) no_tier: bool,
    /// Go on without the records of damaged packs. The command names their offsets, and then exits with 1.
    #[arg(long)]
    pub(super) skip_damaged: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

/// The value of `--at`.
#[derive(Debug, Clone, Copy)]
pub(super) struct RestoreTime {
    position: Position,
    /// The time was given as a date without a zone, and counts as UTC.
    pub(super) lacks_zone: bool,
}

impl CreateBackup {
    pub(super) fn retention(&self) -> RetentionWish {
        match self.keep.map(|keep| i64::try_from(keep.as_millis()).unwrap_or(i64::MAX)) {
            None => RetentionWish::Unchanged,
            Some(ms) if self.shorten => RetentionWish::Exactly(ms),
            Some(ms) => RetentionWish::AtLeast(ms),
        }
    }
}

impl RestoreBackup {
    pub(super) fn choice(&self, now_ms: i64) -> PointChoice {
        match (self.point, self.at.map(|at| at.position)) {
            (Some(number), _) => PointChoice::Number(number),
            (_, Some(Position::Time(ms))) => PointChoice::At(ms),
            (_, Some(Position::Ago(ms))) => PointChoice::At(now_ms.saturating_sub(ms)),
            _ => PointChoice::Newest,
        }
    }

    pub(super) fn nodes(&self) -> Result<RestoreNodes, String> {
        let ids = |ids: &[u32]| -> Result<Vec<i32>, String> {
            let id = |id: &u32| {
                i32::try_from(*id).map_err(|_| format!("{id} is too large for a node's id"))
            };
            ids.iter().map(id).collect()
        };
        let brokers = match self.brokers.is_empty() {
            true => (1..).take(self.data.len()).collect(),
            false => ids(&self.brokers)?,
        };
        let all = [brokers.clone(), ids(&self.controllers)?].concat();
        let here = if self.node.is_empty() { all.clone() } else { ids(&self.node)? };
        if [&all, &here].iter().any(|ids| BTreeSet::from_iter(*ids).len() < ids.len()) {
            return Err("a node is named twice".to_owned());
        }
        if let Some(id) = here.iter().find(|id| !all.contains(id)) {
            return Err(format!("node {id} is in neither --nodes nor --controllers"));
        }
        if here.len() != self.data.len() {
            return Err(format!(
                "give one --data for each of the nodes {here:?}, or choose this machine's with --node"
            ));
        }
        let directories = here.into_iter().zip(self.data.iter().cloned()).collect();
        Ok(RestoreNodes {
            brokers: brokers.collect_set(),
            directories,
            step_bytes: STEP_BYTES,
            skips_damage: self.skip_damaged,
            without_tier: self.no_tier,
        })
    }
}

/// Parses a duration, which must have a unit. A plain number might be meant as days, and would delete all restore points but one.
pub(crate) fn span(text: &str) -> Result<Duration, String> {
    if text.parse::<f64>().is_ok() {
        return Err(format!("name the unit, as in {text}m or {text}d"));
    }
    Some(units::seconds(text)?)
        .filter(|time| !time.is_zero())
        .ok_or("it must be more than 0".to_owned())
}

fn parse_time(text: &str) -> Result<RestoreTime, String> {
    let text = text.trim_start_matches('@');
    let position = format!("@{text}").parse()?;
    let clock = text.split_once(['T', ' ']).map_or("", |(_, clock)| clock);
    let is_date = matches!(position, Position::Time(_)) && text.contains('-');
    Ok(RestoreTime { position, lacks_zone: is_date && !clock.contains(['Z', 'z', '+', '-']) })
}

fn topic_id(text: &str) -> Result<Uuid, String> {
    text.parse()
        .map_err(|_| "a topic id has 22 characters; see `ottla backup list --topic`".to_owned())
}

const STEP_BYTES: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_date_without_a_zone_lacks_one() {
        let lacking = ["2026-11-22", "2026-11-22T18:00", "2026-11-22 18:00:00"];
        let others = ["2026-11-22T18:00:00Z", "2026-11-22T18:00-05:00", "-1h", "1800000000000"];
        assert_eq!(lacking.map(|text| parse_time(text).unwrap().lacks_zone), [true; 3]);
        assert_eq!(others.map(|text| parse_time(text).unwrap().lacks_zone), [false; 4]);
    }
}
