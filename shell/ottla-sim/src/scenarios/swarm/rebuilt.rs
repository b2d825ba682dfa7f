//! Checks that state which a broker rebuilds from the log (producers, transactions, leader epochs) equals the live state. Replicas
//! that were truncated, fetched again or moved must report the same as the other replicas, and the whole cluster must report the
//! same after a restart as before.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::SocketAddr;

use ottla_client::admin::Resource;
use ottla_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use ottla_env::sim::SimEnv;
use ottla_judge::watch::Equal;
use ottla_protocol::Str;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{
    DescribeProducersRequest, FetchRequest, OffsetForLeaderEpochRequest,
};
use ottla_protocol::records::batches;

use super::closing::CHECK_INTERVAL;
use super::work::{GROUP, TRIMMED};
use super::{SwarmRun, replicas};
use crate::wire::RawConnection;

const DESCRIBE_PRODUCERS_NEWEST: i16 = 0;
const OFFSET_FOR_EPOCH_NEWEST: i16 = 4;
const READ_COMMITTED: i8 = 1;
/// Time that a fetch waits for records from the tier.
const DOWNLOAD_MS: i32 = 2_000;
/// Number of leader epochs whose ends are compared.
const EPOCHS: i32 = 30;

/// Descriptions of all that the cluster knows, by subject.
type ClusterDescription = BTreeMap<String, String>;
/// The last leader epoch to ask about, for each partition.
type LastEpochs = BTreeMap<TopicPartition, i32>;

impl SwarmRun<'_> {
    pub(super) async fn check_rebuilt(&mut self) -> Result<(), String> {
        let mut epochs = LastEpochs::new();
        let live = self.until_agreed(&mut epochs).await?;
        self.cluster.stop_all().await;
        (0..self.cluster.len()).for_each(|node| self.cluster.start(node));
        self.until_healthy().await.map_err(|text| format!("after the last restart: {text}"))?;
        let rebuilt = self.until_agreed(&mut epochs).await?;
        for subject in live.keys().chain(rebuilt.keys()) {
            let before = live.get(subject);
            let after = rebuilt.get(subject);
            if before != after {
                return Err(format!(
                    "rebuilt: {subject}: {before:?}, and after a restart {after:?}"
                ));
            }
        }
        Ok(())
    }

    /// Waits until no transaction is open and the replicas of each partition agree.
    async fn until_agreed(&self, epochs: &mut LastEpochs) -> Result<ClusterDescription, String> {
        let began = self.sim.now();
        let admin = self.admin();
        loop {
            match self.knowledge(&admin, epochs).await {
                Ok(knowledge) => return Ok(knowledge),
                Err(text) if self.left(began).is_zero() => return Err(format!("rebuilt: {text}")),
                Err(_not_yet) => self.sim.sleep(4 * CHECK_INTERVAL).await,
            }
        }
    }

    async fn knowledge(
        &self,
        admin: &Admin<SimEnv>,
        epochs: &mut LastEpochs,
    ) -> Result<ClusterDescription, String> {
        let mut known = ClusterDescription::new();
        // Check transactions first, because the end of a transaction changes the state of its partitions.
        for listed in admin.list_transactions().await.map_err(text)? {
            let found = admin.describe_transaction(&listed.transactional_id).await.map_err(text)?;
            if *found.state == *"Ongoing" || found.state.starts_with("Prepare") {
                return Err(format!("a transaction does not end: {found:?}"));
            }
            let state = (found.producer_id, found.producer_epoch, found.state, found.timeout_ms);
            known.insert(format!("transaction {}", found.transactional_id), format!("{state:?}"));
        }
        let offsets = admin.group_offsets(&Str::from(GROUP)).await.map_err(text)?;
        known.insert(format!("offsets of {GROUP}"), format!("{offsets:?}"));
        // Replicas may differ in the producers whose records were deleted.
        for name in self.setup.names().into_iter().filter(|name| *name != TRIMMED) {
            let configs =
                admin.describe_configs(&Resource::Topic(name.into())).await.map_err(text)?;
            let configs: Vec<_> =
                configs.into_iter().map(|entry| (entry.name, entry.value)).collect();
            known.insert(format!("settings of {name}"), format!("{configs:?}"));
            for found in admin.describe_topic(&Str::from(name)).await.map_err(text)?.partitions {
                let partition = TopicPartition::new(name, found.index);
                let last = *epochs.entry(partition.clone()).or_insert(found.leader_epoch);
                let ends =
                    epoch_ends(&mut self.connect_to(found.leader).await?, &partition, last).await?;
                known.insert(format!("ends of the epochs of {partition}"), format!("{ends:?}"));
                let state = self.agreed_state(admin, &partition, &found.replicas).await?;
                known.insert(partition.to_string(), state);
            }
        }
        Ok(known)
    }

    async fn agreed_state(
        &self,
        admin: &Admin<SimEnv>,
        partition: &TopicPartition,
        replicas: &[i32],
    ) -> Result<String, String> {
        let asked = [(partition.clone(), OffsetSpec::Earliest)];
        let starts = admin.list_offsets(&asked, Isolation::ReadUncommitted).await.map_err(text)?;
        let start = starts.get(partition).map_or(0, |found| found.offset);
        let mut states = BTreeMap::new();
        for id in replicas {
            let mut connection = self.connect_to(*id).await?;
            let is_tiered = self.store.is_some();
            let offsets = offsets_and_aborted(&mut connection, partition, start, is_tiered).await;
            let offsets = offsets.map_err(|text| format!("{partition} on n{id}: {text}"))?;
            let mut producers = producers(&mut connection, partition).await?;
            // A log that was moved by hand or truncated far forgets the producers of the records that it no longer has, as
            // after retention. So the producers cannot be compared in these runs.
            if is_tiered && self.setup.choice.operator.is_some() {
                producers.clear();
            }
            states.insert(*id, format!("{offsets}, {producers}"));
        }
        match Equal::all(&partition.to_string(), &states) {
            Some(wrong) => Err(wrong.text),
            None => Ok(states.into_values().next().unwrap_or_default()),
        }
    }

    async fn connect_to(&self, id: i32) -> Result<RawConnection<SimEnv>, String> {
        let at = usize::try_from(id - 1).ok();
        let address: Option<&SocketAddr> = at.and_then(|at| self.cluster.addresses().get(at));
        let address = address.ok_or_else(|| format!("there is no broker {id}"))?;
        RawConnection::open(&self.clients[0], *address).await.map_err(text)
    }
}

/// Reads a replica as a consumer of committed records would.
async fn offsets_and_aborted(
    connection: &mut RawConnection<SimEnv>,
    partition: &TopicPartition,
    mut next: i64,
    is_tiered: bool,
) -> Result<String, String> {
    let mut aborted = BTreeSet::new();
    let mut max_wait_ms = 0;
    loop {
        let request = replicas::request(partition, next);
        let request = FetchRequest { isolation_level: READ_COMMITTED, max_wait_ms, ..request };
        let answer = replicas::fetch(connection, &request).await?;
        if answer.error_code != 0 {
            return Err(format!("error {} at {next}", answer.error_code));
        }
        let listed = answer.aborted_transactions.iter().flatten();
        aborted.extend(listed.map(|aborted| (aborted.first_offset, aborted.producer_id)));
        let records = answer.records.unwrap_or_default();
        match batches(&records).map_while(Result::ok).last() {
            Some((header, _)) => (next, max_wait_ms) = (header.next_offset(), 0),
            None if is_tiered && next < answer.last_stable_offset => {
                if std::mem::replace(&mut max_wait_ms, DOWNLOAD_MS) > 0 {
                    return Err(format!("the tier gives no record at {next}"));
                }
            }
            None => {
                let start = answer.log_start_offset;
                let end = answer.high_watermark;
                let stable = answer.last_stable_offset;
                return Ok(format!("from {start} to {end}, stable {stable}, aborted {aborted:?}"));
            }
        }
    }
}

async fn producers(
    connection: &mut RawConnection<SimEnv>,
    partition: &TopicPartition,
) -> Result<String, String> {
    let topic = TopicRequest {
        name: partition.topic.clone(),
        partition_indexes: vec![partition.partition],
        ..TopicRequest::default()
    };
    let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
    let answer = connection.call(&request, DESCRIBE_PRODUCERS_NEWEST).await.map_err(text)?;
    let partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
    let states = partitions.flat_map(|partition| partition.active_producers).map(|state| {
        let last = (state.last_sequence, state.last_timestamp, state.coordinator_epoch);
        (state.producer_id, (state.producer_epoch, last, state.current_txn_start_offset))
    });
    Ok(format!("producers {:?}", states.collect::<BTreeMap<_, _>>()))
}

/// The end offsets of the leader epochs up to `last`. Only a leader answers.
async fn epoch_ends(
    connection: &mut RawConnection<SimEnv>,
    partition: &TopicPartition,
    last: i32,
) -> Result<Vec<i64>, String> {
    let asked = ((last - EPOCHS).max(0)..=last).map(|leader_epoch| OffsetForLeaderPartition {
        partition: partition.partition,
        current_leader_epoch: -1,
        leader_epoch,
        ..OffsetForLeaderPartition::default()
    });
    let topic = OffsetForLeaderTopic {
        topic: partition.topic.clone(),
        partitions: asked.collect(),
        ..OffsetForLeaderTopic::default()
    };
    let request =
        OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let answer = connection.call(&request, OFFSET_FOR_EPOCH_NEWEST).await.map_err(text)?;
    let ends = answer.topics.into_iter().flat_map(|topic| topic.partitions);
    ends.map(|end| match end.error_code {
        0 => Ok(end.end_offset),
        code => Err(format!("the leader of {partition} answers with error {code}")),
    })
    .collect()
}

fn text(error: impl Display) -> String {
    error.to_string()
}
