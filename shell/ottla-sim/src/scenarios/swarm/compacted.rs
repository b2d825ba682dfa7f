//! Checks the compacted topic after the last fault. Each replica is compacted on its own, so their batches differ. Each
//! must have the last value of every key.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ottla_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use ottla_env::sim::SimEnv;
use ottla_judge::watch::{KeyedValue, LastValues};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::{BATCH_HEADER_SIZE, Compression, RecordRefs, batches, decompress};

use super::recorder::name_of;
use super::work::TABLE;
use super::{SwarmRun, replicas};
use crate::wire::RawConnection;

/// Larger than any batch of the workload.
const UNPACKED_MAX: usize = 1 << 20;
/// The key of a marker that aborts: version 0, type 0.
const ABORT_KEY: &[u8] = &[0; 4];

impl SwarmRun<'_> {
    pub(super) async fn check_table(
        &self,
        env: &SimEnv,
        admin: &Admin<SimEnv>,
    ) -> Result<(), String> {
        if self.setup.choice.compaction.is_none() {
            return Ok(());
        }
        let partition = TopicPartition::new(TABLE, 0);
        let asked = [(partition.clone(), OffsetSpec::Latest)];
        let ends = admin.list_offsets(&asked, Isolation::ReadUncommitted).await;
        let end = ends.map_err(|error| format!("end of {partition}: {error}"))?[&partition].offset;
        let mut first = None;
        for (node, address) in self.replicas_of(env, &partition).await? {
            let replica = format!("{partition} of node {node}");
            let found = read(env, address, &partition, end).await;
            let found = found.map_err(|text| format!("{replica}: {text}"))?;
            if let Some(wrong) = self.setup.table.lock().holds(&replica, &found) {
                return Err(wrong.to_string());
            }
            let first = first.get_or_insert_with(|| found.clone());
            if LastValues::table(first) != LastValues::table(&found) {
                return Err(format!("{replica} has other last values than the first replica"));
            }
        }
        Ok(())
    }
}

/// The committed records of one replica below `end`.
async fn read(
    env: &SimEnv,
    address: SocketAddr,
    partition: &TopicPartition,
    end: i64,
) -> Result<Vec<(i64, KeyedValue)>, String> {
    let mut connection =
        RawConnection::open(env, address).await.map_err(|error| error.to_string())?;
    let mut found = Vec::new();
    let mut next = 0;
    let mut waits = 0;
    while next < end {
        let request = FetchRequest { isolation_level: 1, ..replicas::request(partition, next) };
        let answer = replicas::fetch(&mut connection, &request).await?;
        if answer.error_code != 0 {
            return Err(format!("error {} at {next}", answer.error_code));
        }
        let stable = answer.last_stable_offset;
        match take_committed(answer, &mut found).map_err(|error| error.to_string())? {
            Some(after) if after > next => next = after,
            _ if waits < replicas::WAITS_MAX => waits += 1,
            _ => return Err(format!("a reader stays at {next} of {end}; {stable} is stable")),
        }
    }
    Ok(found)
}

/// Leaves out aborted records by the rules of Java's consumer. Returns the offset after the last batch.
fn take_committed(
    answer: PartitionData,
    found: &mut Vec<(i64, KeyedValue)>,
) -> Result<Option<i64>, Box<dyn std::error::Error>> {
    let mut ahead = answer.aborted_transactions.unwrap_or_default();
    let mut aborting = BTreeSet::new();
    let mut next = None;
    for (header, batch) in batches(&answer.records.unwrap_or_default()).map_while(Result::ok) {
        header.verify_crc(&batch)?;
        next = Some(header.next_offset());
        let begun = ahead.extract_if(.., |one| one.first_offset <= header.last_offset());
        aborting.extend(begun.map(|one| one.producer_id));
        let packed = &batch[BATCH_HEADER_SIZE..];
        let unpacked = match header.compression()? {
            Compression::None => None,
            codec => Some(decompress(codec, packed, UNPACKED_MAX)?),
        };
        for record in RecordRefs::new(&header, unpacked.as_deref().unwrap_or(packed)) {
            let record = record?;
            if header.is_control() {
                aborting.retain(|id| *id != header.producer_id || record.key != Some(ABORT_KEY));
            } else if !(header.is_transactional() && aborting.contains(&header.producer_id)) {
                let key = name_of(record.key.unwrap_or_default()).to_owned();
                let value = record.value.map(|value| name_of(value).to_owned());
                found.push((record.offset, KeyedValue { key, value }));
            }
        }
    }
    Ok(next)
}
