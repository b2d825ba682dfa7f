//! Tests recovery from damaged files, for every combination ("cell") of file, kind of damage, replica and moment.
//!
//! Goal: the cluster either repairs the damage, or reports the loss of exactly the damaged records. A node may refuse to start
//! only if it is a single node without another copy, or if its disk fails reads. The documented recovery steps must then work.
//! Method: each cell runs on its own simulated cluster.
//!
//! `cargo test` runs a sample of the cells. `OTTLA_DAMAGE_CELLS=all` runs all of them, and any other value runs the cells whose
//! name contains that value.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ottla_client::admin::{Election, LossOutcome};
use ottla_client::{Admin, ClientOptions, TopicPartition};
use ottla_env::Disk;
use ottla_env::sim::{LossPlan, SimDisk};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::records::{BatchOptions, batches, records};

use super::*;
use crate::world::batch;

mod cells;
mod lives;

use cells::{Cell, DamagedFile, DamagedPlace, Moment};

const TOPIC: &str = "t";
const SETTINGS: [(&str, &str); 4] = [
    ("ottla.scrub.interval.ms", "3000"),
    ("metadata.log.max.record.bytes.between.snapshots", "500"),
    ("broker.session.timeout.ms", "4000"),
    ("broker.heartbeat.interval.ms", "1000"),
];
/// Number of records that a clean shutdown has moved into segments. Later records are only in the write-ahead log.
const CHECKPOINTED: i64 = 30;
/// Time in which the scrubber finds any damage, and the node repairs it.
const SCRUBBED: Duration = Duration::from_secs(8);
/// `cargo test` runs one in this many cells. The number shares no factor with the table's dimensions, so the sample varies in
/// each.
const STRIDE: usize = 37;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum CellOutcome {
    Healed,
    NamedLoss,
    Cured(&'static str),
}

/// A cluster whose first node leads the only partition. The value of each record is its offset.
struct Trial<'a> {
    cluster: &'a Cluster,
    nodes: Vec<Option<Node<SimEnv>>>,
    end: i64,
}

fn value(offset: i64) -> String {
    format!("{offset:0>1000}")
}

impl<'a> Trial<'a> {
    async fn begin(cluster: &'a Cluster, configs: &[(&str, &str)]) -> Trial<'a> {
        let nodes = cluster.start_with(&SETTINGS).await;
        let mut request = create_request(TOPIC, -1, -1);
        let broker_ids = cluster.machines.iter().map(|machine| machine.id).collect();
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: Str::copy_from(name),
            value: Some(Str::copy_from(value)),
            ..Default::default()
        };
        request.topics[0].configs =
            [("internal.segment.bytes", "13000")].iter().chain(configs).map(config).collect();
        assert_eq!(
            cluster.connect(&nodes[0]).await.call(7, &request).await.topics[0].error_code,
            0
        );
        Trial { cluster, nodes: nodes.into_iter().map(Some).collect(), end: 0 }
    }

    fn admin(&self) -> Admin<SimEnv> {
        let address = |machine: &ottla_on_sim::ClusterMachine| machine.client_address().to_string();
        let bootstrap: Vec<_> = self.cluster.machines.iter().map(address).collect();
        Admin::new(ottla_client::Client::new(
            self.cluster.client.clone(),
            ClientOptions::new(&bootstrap.join(",")),
        ))
    }

    /// The index of the partition's leader.
    async fn leader(&self) -> Option<usize> {
        let node = self.nodes.iter().flatten().next()?;
        let answer = metadata(&mut self.cluster.connect(node).await, &[TOPIC]).await;
        usize::try_from(answer.topics[0].partitions.first()?.leader_id - 1).ok()
    }

    async fn write(&mut self, count: i64) {
        let deadline = self.cluster.client.now() + FORMING_MAX;
        let end = self.end + count;
        while self.end < end {
            assert!(
                self.cluster.client.now() < deadline,
                "offset {} is not acknowledged",
                self.end
            );
            let leader = self.leader().await.and_then(|at| self.nodes[at].as_ref());
            let records = batch(BatchOptions::default(), &[&value(self.end)]);
            let answer = match leader {
                Some(leader) => {
                    Some(self.cluster.connect(leader).await.produce(9, TOPIC, records).await)
                }
                None => None,
            };
            match answer.filter(|answer| answer.error_code == 0) {
                Some(answer) => assert_eq!(
                    answer.base_offset,
                    std::mem::replace(&mut self.end, answer.base_offset + 1)
                ),
                None => self.cluster.client.sleep(Duration::from_millis(200)).await,
            }
        }
    }

    async fn halt(&mut self, at: usize, moment: Moment) {
        if let (Some(Node { env, broker, .. }), Moment::Stopped) = (self.nodes[at].take(), moment) {
            ottla_on_sim::shutdown_on(&env, broker).await;
        }
        self.cluster.kill(at);
        self.cluster.revive(at);
    }

    async fn start(&mut self, at: usize, more: &[(&str, &str)]) -> Result<(), String> {
        let started = self.cluster.try_start(at, &[&SETTINGS, more].concat()).await;
        self.nodes[at] = Some(started.map_err(|error| error.to_string())?);
        Ok(())
    }

    /// Waits until the cluster is healthy, or only reports records that no replica has. Returns the reported problems.
    async fn settle(&self) -> Vec<String> {
        let admin = self.admin();
        let deadline = self.cluster.client.now() + FORMING_MAX;
        loop {
            let problems = admin.cluster_status().await.map(|status| status.problems());
            let is_loss = |one: &ottla_client::admin::ClusterProblem| {
                self.nodes.len() == 1
                    && (one.problem.contains("accept-loss") || one.problem.contains("set aside"))
            };
            match problems {
                Ok(problems) if problems.iter().all(is_loss) => {
                    return problems.into_iter().flat_map(|one| one.places).collect();
                }
                problems => assert!(self.cluster.client.now() < deadline, "{problems:?}"),
            }
            self.cluster.client.sleep(Duration::from_millis(500)).await;
        }
    }

    async fn log_end(&self) -> i64 {
        let asked = [(TopicPartition::new(TOPIC, 0), ottla_client::OffsetSpec::Latest)];
        let found =
            self.admin().list_offsets(&asked, ottla_client::Isolation::ReadUncommitted).await;
        found.unwrap()[&asked[0].0].offset
    }

    /// The offsets that a replica serves. Checks that each record has the right value.
    async fn offsets_of(&self, at: usize) -> BTreeSet<i64> {
        let mut client = self.cluster.connect(self.nodes[at].as_ref().unwrap()).await;
        let mut found = BTreeSet::new();
        let mut next = 0;
        let deadline = self.cluster.client.now() + SCRUBBED;
        while next < self.end {
            let wanted = FetchPartition {
                fetch_offset: next,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            };
            let topics = vec![FetchTopic {
                topic: TOPIC.into(),
                partitions: vec![wanted],
                ..Default::default()
            }];
            let request = FetchRequest {
                replica_id: -2,
                max_wait_ms: 100,
                min_bytes: 1,
                topics,
                ..Default::default()
            };
            let answer = client.call(12, &request).await.responses.remove(0).partitions.remove(0);
            assert!(
                self.cluster.client.now() < deadline,
                "node {}, offset {next}: {answer:?}",
                at + 1
            );
            next = next.max(answer.log_start_offset)
                + i64::from(answer.error_code == ErrorCode::OffsetOutOfRange.code());
            for (header, bytes) in
                batches(&answer.records.unwrap_or_default()).map_while(Result::ok)
            {
                header.verify_crc(&bytes).unwrap();
                for record in records(&header, &bytes, 1 << 20).unwrap().map(Result::unwrap) {
                    assert_eq!(record.value.unwrap(), value(record.offset));
                    found.insert(record.offset);
                }
                next = header.next_offset();
            }
            self.cluster.client.sleep(Duration::from_millis(10)).await;
        }
        found
    }

    /// Accepts each loss of records that `ottla cluster health` reports. Returns the lost offsets.
    async fn accept_losses(&self) -> BTreeSet<i64> {
        let mut lost = BTreeSet::new();
        for _ in 0..3 {
            let named = self.settle().await;
            if named.is_empty() {
                return lost;
            }
            for loss in self.admin().accept_loss(1, &TopicPartition::new(TOPIC, 0)).await.unwrap() {
                let offsets =
                    format!("(offsets {} to {})", loss.offsets.start, loss.offsets.end - 1);
                if loss.outcome == LossOutcome::Lost {
                    assert!(
                        named.iter().any(|place| place.ends_with(&offsets)),
                        "{loss:?} is not in {named:?}"
                    );
                    lost.extend(loss.offsets);
                }
            }
        }
        panic!("not healthy: {:?}", self.settle().await)
    }

    /// If a single node reports that it may have lost its last writes, clears that report as an operator would. Returns whether
    /// it did.
    async fn accept_lost_writes(&mut self, at: usize) -> bool {
        let env = self.cluster.machines[at].env();
        let mut aside = ottla_log::inspect::aside_logs(env.disk(), Path::new("/data")).unwrap();
        let Some(log) = aside.pop().filter(|log| log.reason == ottla_log::AsideReason::LostWrites)
        else {
            return false;
        };
        // In a cluster the other replicas still have the records, so the operator has nothing to accept.
        if self.nodes.len() > 1 {
            return false;
        }
        let problems = self.admin().cluster_status().await.unwrap().problems();
        assert!(problems.iter().any(|one| one.problem.contains("write-ahead log")), "{problems:?}");
        ottla_log::inspect::drop_aside(&env, &log).unwrap();
        self.end = self.log_end().await;
        assert!(self.end >= CHECKPOINTED);
        true
    }

    async fn assert_lacks_only(&self, lost: &BTreeSet<i64>) {
        for at in 0..self.nodes.len() {
            let served = self.offsets_of(at).await;
            let lacking: BTreeSet<i64> =
                (0..self.end).filter(|offset| !served.contains(offset)).collect();
            assert_eq!(&lacking, lost, "node {}", at + 1);
        }
    }

    /// Follows `docs/guide/recovery.md` after a node has refused to start. Returns the name of the fix.
    async fn fix(&mut self, at: usize, cell: Cell, backup: &SimDisk) -> &'static str {
        self.halt(at, Moment::Killed).await;
        assert_eq!(self.nodes.len(), 1, "a node of a cluster needs no person");
        let disk = self.cluster.sim.disk(NAMES[at]);
        let root = Path::new("/data");
        disk.clear_faults();
        let fix = match cell.file {
            DamagedFile::WriteAheadLog => {
                assert!(ottla_log::inspect::accept_lost_wal(&disk, root).unwrap().is_some());
                "accepting the lost file"
            }
            DamagedFile::MetadataSegment => {
                disk.remove_dir_all(root).unwrap();
                disk.copy_folder_from(backup, root).unwrap();
                self.end = CHECKPOINTED;
                "a backup"
            }
            other => panic!("{other:?} has another copy"),
        };
        self.start(at, &[]).await.unwrap();
        fix
    }
}

async fn walk(cluster: &Cluster, cell: Cell) -> CellOutcome {
    let mut trial = Trial::begin(cluster, &[]).await;
    trial.write(CHECKPOINTED).await;
    let at = usize::from(cell.place == DamagedPlace::Follower);
    trial.halt(at, Moment::Stopped).await;
    let backup = cluster.sim.disk(NAMES[at]).after(&LossPlan::kill());
    trial.start(at, &[]).await.unwrap();
    assert_eq!(trial.settle().await, [""; 0]);
    if trial.leader().await != Some(0) {
        trial.admin().elect_leaders(Election::Preferred, None).await.unwrap();
    }
    // A shutdown during the erasure that follows a start would leave no file of the write-ahead log.
    if cell.file == DamagedFile::WriteAheadLog && cell.moment == Moment::Stopped {
        cluster.client.sleep(Duration::from_secs(90)).await;
    }
    trial.write(5).await;
    // Let the scrubber run, which moves the new records into segments. Skip that if the write-ahead log is to be damaged.
    if cell.file != DamagedFile::WriteAheadLog {
        cluster.client.sleep(Duration::from_secs(4)).await;
    }
    if cell.moment != Moment::Running {
        trial.halt(at, cell.moment).await;
    }
    let struck = cell.strike(&cluster.client, &cluster.sim.disk(NAMES[at]));
    if cell.moment == Moment::Running {
        cluster.client.sleep(SCRUBBED).await;
        trial.halt(at, Moment::Killed).await;
    }
    let outcome = match trial.start(at, &[]).await {
        Ok(()) => CellOutcome::Healed,
        Err(refusal) => {
            println!("  {refusal}");
            CellOutcome::Cured(trial.fix(at, cell, &backup).await)
        }
    };
    let has_lost_writes = trial.accept_lost_writes(at).await;
    trial.write(3).await;
    cluster.client.sleep(SCRUBBED).await;
    let lost = trial.accept_losses().await;
    assert!(lost.is_subset(&struck.offsets), "lost {lost:?}, damaged {:?}", struck.offsets);
    trial.assert_lacks_only(&lost).await;
    // Kill and restart the node, to check that the repair is durable.
    trial.halt(at, Moment::Killed).await;
    trial.start(at, &[]).await.unwrap();
    assert_eq!(trial.settle().await, [""; 0]);
    trial.assert_lacks_only(&lost).await;
    match outcome {
        CellOutcome::Healed if has_lost_writes || !lost.is_empty() => CellOutcome::NamedLoss,
        other => other,
    }
}

#[test]
fn each_kind_of_damage_is_repaired_reported_or_fixable() {
    let wanted = std::env::var("OTTLA_DAMAGE_CELLS").ok();
    let is_wanted = |(number, cell): &(usize, Cell)| match wanted.as_deref() {
        None => number % STRIDE == 0,
        Some(text) => {
            text == "all" || text.split(',').all(|word| format!("{cell:?}").contains(word))
        }
    };
    let mut counts = BTreeMap::<_, usize>::new();
    let mut failed = Vec::new();
    for (number, cell) in Cell::all().enumerate().filter(is_wanted) {
        let nodes = if cell.place == DamagedPlace::OnlyCopy { 1 } else { 3 };
        let walked = std::panic::catch_unwind(|| {
            let cluster = Cluster::new(number as u64, &["broker,controller"; 3][..nodes]);
            cluster.sim.block_on(walk(&cluster, cell))
        });
        println!("{cell:?}: {:?}", walked.as_ref().ok());
        match walked {
            Ok(outcome) => *counts.entry(outcome).or_default() += 1,
            Err(_) => failed.push(cell),
        }
    }
    println!("{counts:?}");
    assert!(failed.is_empty() && !counts.is_empty(), "{failed:#?}");
}
