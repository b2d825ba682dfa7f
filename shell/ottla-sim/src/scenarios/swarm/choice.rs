//! The options that a seed chooses for a run of the swarm scenario, which simulates a whole cluster. Each run gets a random subset
//! of all faults and workloads, because many bugs appear only if some of them are absent.

use ottla_config::keys::ottla::METADATA_VERSIONS;
use ottla_env::sim::Random;

use super::operator_actions::OperatorWork;
use super::queue::QueueWork;
use super::tier::TierWork;
use crate::temporary_faults::{TemporaryFault, is_chosen};

/// Percentage of clusters that begin at an older metadata version.
const UPGRADED_PERCENT: u64 = 25;
/// Percentage of clusters whose brokers have two log directories, with replicas that move between them.
const DIRECTORIES_PERCENT: u64 = 35;
/// Percentages of clusters with a client that pretends to be a replica, and with separate controllers.
const FAKE_REPLICA_PERCENT: u64 = 15;
const SPLIT_PERCENT: u64 = 20;

/// Percentage of clusters with temporary faults that do not end the process.
const TEMPORARY_PERCENT: u64 = 40;

/// A fault of a machine or of the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SwarmFault {
    /// A machine loses its power, at any moment or between two write operations on its disk.
    PowerCut,
    /// All machines lose their power at the same time.
    PowerCutOfAll,
    /// The process is killed, and its written data stays.
    Kill,
    /// The process is stopped cleanly.
    Stop,
    /// Some calls to the disk fail.
    DiskError,
    /// The disk is nearly full.
    DiskFull,
    /// A bit of a segment is flipped while the process is down.
    BitFlip,
    /// The disk is slow.
    SlowDisk,
    /// Two machines cannot reach each other.
    Cut,
    /// One machine cannot reach another, which can still reach the first.
    OneWayCut,
    /// One machine is disconnected from all others.
    Isolation,
    /// Each machine can reach only its neighbours in a ring.
    Ring,
    /// Several machines are disconnected one after the other, and reconnected in another order.
    Swizzle,
    /// Packets between two machines are slow.
    SlowLink,
    /// Connections are reset.
    Reset,
    /// A wall clock jumps.
    ClockJump,
    /// A wall clock runs fast or slow.
    ClockDrift,
    /// A machine is paused for a while, as by SIGSTOP.
    Pause,
}

impl SwarmFault {
    const ALL: [SwarmFault; 18] = [
        SwarmFault::PowerCut,
        SwarmFault::PowerCutOfAll,
        SwarmFault::Kill,
        SwarmFault::Stop,
        SwarmFault::DiskError,
        SwarmFault::DiskFull,
        SwarmFault::BitFlip,
        SwarmFault::SlowDisk,
        SwarmFault::Cut,
        SwarmFault::OneWayCut,
        SwarmFault::Isolation,
        SwarmFault::Ring,
        SwarmFault::Swizzle,
        SwarmFault::SlowLink,
        SwarmFault::Reset,
        SwarmFault::ClockJump,
        SwarmFault::ClockDrift,
        SwarmFault::Pause,
    ];

    /// Percentage of runs in which the fault may happen.
    fn percent(self, nodes: usize) -> u64 {
        match self {
            // A single node has no other replica to repair the record from, so most invariants cannot be checked in such a run.
            SwarmFault::BitFlip if nodes == 1 => 5,
            SwarmFault::Ring if nodes < 4 => 0,
            _ => 35,
        }
    }
}

/// A workload of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientWork {
    /// Idempotent producers.
    Idempotent,
    /// Producers without idempotence, whose retries may duplicate records.
    Plain,
    /// Members of a group that join, leave and die.
    Group,
    /// A consumer that reads everything.
    Reader,
    /// DeleteRecords.
    Trim,
    /// A topic with retention by size.
    Retention,
    /// A topic that is deleted and created again with the same name.
    Fleeting,
    /// A topic that gets more partitions, and changes of its configuration.
    Growth,
}

impl ClientWork {
    const ALL: [ClientWork; 8] = [
        ClientWork::Idempotent,
        ClientWork::Plain,
        ClientWork::Group,
        ClientWork::Reader,
        ClientWork::Trim,
        ClientWork::Retention,
        ClientWork::Fleeting,
        ClientWork::Growth,
    ];
}

/// The kind of clients that a run concentrates on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Focus {
    /// Producers, readers and administrators.
    Records,
    /// Transactional producers, and copiers that read, write and commit offsets.
    Transactions,
    /// Consumer groups of KIP-848.
    Consumers,
    /// A compacted topic and transactions. The log cleaner works all the time, also on the internal topics.
    Compaction,
    /// The workers of a share group.
    Queues,
    /// An operator who works on disks, settings and replicas, and makes mistakes.
    Operator,
    /// One of the other kinds, with tiered topics and an object store that fails.
    Tier,
}

/// The percentage of runs that have only the kind of clients that their `Focus` selects. Such runs are quicker.
const ALONE_PERCENT: u64 = 60;

/// Transactional clients.
#[derive(Debug, Clone, Copy)]
pub(super) struct TransactionWork {
    /// Number of transactional ids. Each has two clients, which fence each other.
    pub(super) producers: u64,
    pub(super) copiers: u64,
    /// Percentage of transactions with the newer protocol (KIP-890).
    newer_percent: u64,
}

impl TransactionWork {
    /// Draws the protocol of a transaction.
    pub(super) fn is_newer(self, random: &mut Random) -> bool {
        random.chance(self.newer_percent)
    }
}

/// Settings of the log cleaner.
#[derive(Debug, Clone, Copy)]
pub(super) struct CompactionWork {
    roll_ms: u64,
    /// Memory for the map of keys.
    map_bytes: u64,
    delete_retention_ms: u64,
}

impl CompactionWork {
    fn new(nodes: usize, random: &mut Random) -> CompactionWork {
        CompactionWork {
            roll_ms: [300, 1_500][random.index(2)],
            map_bytes: [600, 1 << 20][random.index(2)],
            // In a cluster, tombstones and transaction markers are never deleted. As in Kafka, a replica that is down for longer
            // than `delete.retention.ms` would miss them.
            delete_retention_ms: if nodes == 1 { 2_000 } else { 1 << 40 },
        }
    }

    /// Settings of each node.
    pub(super) fn settings(self) -> [(&'static str, String); 6] {
        [
            ("log.roll.ms", self.roll_ms.to_string()),
            // This makes idle logs roll their segments too.
            ("log.cleaner.max.compaction.lag.ms", (4 * self.roll_ms).to_string()),
            ("log.cleaner.backoff.ms", "200".to_owned()),
            ("log.cleaner.min.cleanable.ratio", "0.01".to_owned()),
            ("log.cleaner.dedupe.buffer.size", self.map_bytes.to_string()),
            ("log.cleaner.delete.retention.ms", self.delete_retention_ms.to_string()),
        ]
    }
}

/// Options of a run.
#[derive(Debug, Clone)]
pub(super) struct SwarmOptions {
    pub(super) nodes: usize,
    pub(super) faults: Vec<SwarmFault>,
    pub(super) work: Vec<ClientWork>,
    /// Duration of the phase with faults.
    pub(super) faults_ms: u64,
    /// Longest time between two faults.
    pub(super) calm_ms: u64,
    /// Longest duration of a fault.
    pub(super) lasts_ms: u64,
    /// Longest time between two sends of a producer.
    pub(super) pace_ms: u64,
    pub(super) partitions: i32,
    pub(super) producers: u64,
    pub(super) members: u64,
    /// Longest padding of a record.
    pub(super) padding: usize,
    pub(super) segment_bytes: u64,
    /// Metadata version at the start, if not the newest. The cluster is upgraded during the run.
    pub(super) begins_at: Option<&'static str>,
    /// Whether a client pretends to be a replica.
    pub(super) has_fake_replica: bool,
    /// Number of separate controllers. 0: all nodes are both brokers and controllers.
    pub(super) controllers: usize,
    /// Set if replicas move between two log directories of each broker.
    pub(super) moves: Option<Moves>,
    /// Appends of at least this size are direct appends, which write to the segment instead of the write-ahead log.
    pub(super) large_write_bytes: usize,
    /// Temporary faults that do not end the process.
    pub(super) temporary_faults: Vec<TemporaryFault>,
    pub(super) transactions: Option<TransactionWork>,
    /// Number of members of the consumer group of KIP-848.
    pub(super) consumers: u64,
    pub(super) compaction: Option<CompactionWork>,
    pub(super) operator: Option<OperatorWork>,
    pub(super) queue: Option<QueueWork>,
    pub(super) tier: Option<TierWork>,
}

/// How replicas move between log directories.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moves {
    /// Longest time between two moves.
    pub(super) pause_ms: u64,
    /// Limit for the speed of copying.
    pub(super) bytes_per_second: Option<u64>,
}

impl Moves {
    fn new(random: &mut Random) -> Option<Moves> {
        let is_chosen = random.chance(DIRECTORIES_PERCENT);
        is_chosen.then(|| Moves {
            pause_ms: [200, 1_000, 4_000][random.index(3)],
            bytes_per_second: [None, Some(200_000), Some(30_000)][random.index(3)],
        })
    }
}

impl SwarmOptions {
    /// Chooses the options of a run. Newer options draw from the separate generator `later`, so that adding one does not change the
    /// other options of existing seeds.
    pub(super) fn new(nodes: usize, random: &mut Random, later: &mut Random) -> SwarmOptions {
        let faults =
            SwarmFault::ALL.into_iter().filter(|fault| random.chance(fault.percent(nodes)));
        let mut faults: Vec<SwarmFault> = faults.collect();
        if faults.is_empty() {
            faults.push(SwarmFault::PowerCut);
        }
        let mut work: Vec<ClientWork> =
            ClientWork::ALL.into_iter().filter(|_| random.chance(50)).collect();
        if !work.contains(&ClientWork::Plain) && !work.contains(&ClientWork::Idempotent) {
            work.push(ClientWork::Idempotent);
        }
        let choice = SwarmOptions {
            nodes,
            faults,
            work,
            faults_ms: random.between(2_000, 40_000),
            calm_ms: [300, 2_000, 8_000][random.index(3)],
            lasts_ms: [300, 3_000, 15_000][random.index(3)],
            pace_ms: [5, 50, 400][random.index(3)],
            partitions: random.between(1, 4) as i32,
            producers: random.between(1, 3),
            members: random.between(1, 4),
            padding: [20, 400, 3_000][random.index(3)],
            segment_bytes: random.between(1 << 13, 1 << 17),
            begins_at: random
                .chance(UPGRADED_PERCENT)
                .then(|| METADATA_VERSIONS[random.index(METADATA_VERSIONS.len() - 1)]),
            has_fake_replica: nodes > 1 && random.chance(FAKE_REPLICA_PERCENT),
            controllers: if nodes > 1 && random.chance(SPLIT_PERCENT) {
                [1, 1, 3][random.index(3)]
            } else {
                0
            },
            moves: Moves::new(later),
            large_write_bytes: 0,
            temporary_faults: Vec::new(),
            transactions: None,
            consumers: 0,
            compaction: None,
            operator: None,
            queue: None,
            tier: None,
        };
        // This uses no random number, so that older seeds keep their other options.
        let large_write_bytes = [1, 3_000, 128 << 10, 128 << 10][(choice.faults_ms % 4) as usize];
        SwarmOptions { large_write_bytes, ..choice }
    }

    /// Chooses temporary faults, with random numbers of their own.
    pub(super) fn and_temporary_faults(mut self, random: &mut Random) -> SwarmOptions {
        if is_chosen(random, TEMPORARY_PERCENT) {
            self.temporary_faults =
                TemporaryFault::ALL.into_iter().filter(|_| random.chance(40)).collect();
            self.temporary_faults
                .push(TemporaryFault::ALL[random.index(TemporaryFault::ALL.len())]);
        }
        self
    }

    /// Adds the clients of the run's focus, with random numbers of their own.
    pub(super) fn and_focus(mut self, focus: Focus, random: &mut Random) -> SwarmOptions {
        if focus == Focus::Records {
            return self;
        }
        if focus == Focus::Operator {
            return self.and_operator(random);
        }
        if focus == Focus::Tier {
            return self.and_tier(random);
        }
        if random.chance(ALONE_PERCENT) {
            self.work.clear();
            self.moves = None;
            self.has_fake_replica = false;
        }
        if focus == Focus::Queues {
            // Begin at the newest metadata version, because an upgrade of that version does not enable share groups.
            return SwarmOptions { queue: Some(QueueWork::new(random)), begins_at: None, ..self };
        }
        let has_both = random.chance(20);
        if focus == Focus::Compaction {
            self.compaction = Some(CompactionWork::new(self.nodes, random));
            // Make the run longer, because the log cleaner has work only after the first flush of records to segments.
            self.faults_ms += 15_000;
        }
        if focus != Focus::Consumers || has_both {
            self.transactions = Some(TransactionWork {
                producers: random.between(1, 3),
                copiers: [0, 1, 2, 2][random.index(4)],
                newer_percent: [0, 50, 100][random.index(3)],
            });
        }
        if focus == Focus::Consumers || has_both {
            self.consumers = random.between(1, 4);
            // Begin at the newest metadata version, because an upgrade of that version does not enable the groups of KIP-848.
            self.begins_at = None;
        }
        self
    }

    /// A run with an operator has few faults and few clients, so that most of its time is spent on starting and stopping nodes.
    fn and_operator(mut self, random: &mut Random) -> SwarmOptions {
        self.faults.retain(|fault| *fault != SwarmFault::BitFlip || self.nodes > 1);
        self.faults.push(SwarmFault::Kill);
        self.faults_ms = random.between(200, 3_000);
        (self.temporary_faults, self.begins_at, self.has_fake_replica) = (Vec::new(), None, false);
        (self.producers, self.members, self.pace_ms) = (1, 1, 1_000);
        (self.partitions, self.padding) = (self.partitions.min(2), 400);
        self.segment_bytes = random.between(1 << 11, 1 << 14);
        self.controllers = usize::from(self.nodes > 1 && random.chance(65));
        self.moves = random.chance(60).then(|| Moves {
            pause_ms: [1_500, 8_000][random.index(2)],
            bytes_per_second: [None, Some(30_000)][random.index(2)],
        });
        let operator =
            OperatorWork::new(self.nodes, self.controllers, self.moves.is_some(), random);
        self.work = vec![ClientWork::Idempotent, ClientWork::Fleeting];
        // If the operator may lose records, the invariants of readers, groups and transactions do not hold, so those clients
        // are left out.
        if operator.gamble.is_none() {
            let more = [ClientWork::Group, ClientWork::Reader, ClientWork::Trim];
            self.work.extend(more.into_iter().filter(|_| random.chance(25)));
            self.transactions = random.chance(35).then(|| TransactionWork {
                producers: 1,
                copiers: 0,
                newer_percent: [0, 50, 100][random.index(3)],
            });
        }
        SwarmOptions { operator: Some(operator), ..self }
    }

    /// A run with the tier is short and has small segments, so that few records make many objects.
    fn and_tier(self, random: &mut Random) -> SwarmOptions {
        let focus = match random.below(100) {
            0..30 => Focus::Records,
            30..50 => Focus::Transactions,
            50..55 => Focus::Consumers,
            55..70 => Focus::Queues,
            _ => Focus::Operator,
        };
        let mut choice = self.and_focus(focus, random);
        choice.segment_bytes = random.between(1 << 11, 1 << 14);
        if choice.operator.is_none() {
            choice.faults_ms = random.between(3_000, 16_000);
            choice.pace_ms = [150, 400][random.index(2)];
            choice.padding = [400, 400, 2_000][random.index(3)];
            (choice.producers, choice.members) = (1, choice.members.min(2));
            choice.partitions = choice.partitions.min(2);
            choice.calm_ms = choice.calm_ms.min(4_000);
            if !choice.has(ClientWork::Plain) && !choice.has(ClientWork::Idempotent) {
                choice.work.push(ClientWork::Idempotent);
            }
        }
        SwarmOptions { tier: Some(TierWork::new(&choice, random)), ..choice }
    }

    /// Whether acknowledged records may be lost, because the operator risks them.
    pub(super) fn may_lose_records(&self) -> bool {
        self.operator.as_ref().is_some_and(|operator| operator.gamble.is_some())
    }

    pub(super) fn has(&self, work: ClientWork) -> bool {
        self.work.contains(&work)
    }
}

impl std::fmt::Display for SwarmOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}, {:?}, {} ms", self.work, self.faults, self.faults_ms)?;
        self.begins_at.map_or(Ok(()), |level| write!(f, ", begins at {level}"))?;
        if self.has_fake_replica {
            write!(f, ", a stranger")?;
        }
        if self.controllers > 0 {
            write!(f, ", {} controllers", self.controllers)?;
        }
        if let Some(moves) = &self.moves {
            write!(f, ", two directories, {} ms", moves.pause_ms)?;
        }
        write!(f, ", large from {}", self.large_write_bytes)?;
        if let Some(transactions) = &self.transactions {
            write!(f, ", {transactions:?}")?;
        }
        if let Some(compaction) = &self.compaction {
            write!(f, ", {compaction:?}")?;
        }
        if let Some(operator) = &self.operator {
            write!(f, ", {operator:?}")?;
        }
        if let Some(queue) = &self.queue {
            write!(f, ", {queue:?}")?;
        }
        if let Some(tier) = &self.tier {
            write!(f, ", {tier:?}")?;
        }
        if self.consumers > 0 {
            write!(f, ", {} consumers", self.consumers)?;
        }
        if !self.temporary_faults.is_empty() {
            write!(f, ", lives on through {:?}", self.temporary_faults)?;
        }
        Ok(())
    }
}
