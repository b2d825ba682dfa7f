//! Tests transactions in both protocols, before and with KIP-890: commits, aborts, offsets, late requests, and restarts.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeLogDirsRequest,
    DescribeTransactionsRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
    InitProducerIdRequest, OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use ottla_protocol::records::{BatchOptions, batches, records};
use ottla_protocol::{ErrorCode, Str};

use crate::world::{Client, Node, Place, batch, produce_request};

const ID: &str = "copier";
const GROUP: &str = "readers";
/// The last Produce versions with topic names, for the transaction protocols before and with KIP-890.
pub(crate) const OLDER: i16 = 11;
const NEWER: i16 = 12;

/// A transactional producer with one connection.
pub(crate) struct Writer<E: Env> {
    client: Client<E>,
    env: E,
    version: i16,
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl<E: Env> Writer<E> {
    pub(crate) async fn begin(node: &Node<E>, version: i16) -> Writer<E> {
        let mut client = node.connect().await;
        let keys = vec![Str::from(ID)];
        let find =
            FindCoordinatorRequest { key_type: 1, coordinator_keys: keys, ..Default::default() };
        assert_eq!(client.call(4, &find).await.coordinators[0].error_code, 0);
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from(ID)),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let env = node.env.clone();
        loop {
            let answer = client.call(4, &request).await;
            if answer.error_code == ErrorCode::ConcurrentTransactions.code() {
                env.sleep(Duration::from_millis(20)).await;
                continue;
            }
            assert_eq!(answer.error_code, 0);
            let id = answer.producer_id;
            let epoch = answer.producer_epoch;
            return Writer { client, env, version, id, epoch, sequence: 0 };
        }
    }

    fn request(&self, value: &str) -> ProduceRequest {
        let options = BatchOptions {
            transactional: true,
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: self.sequence,
            ..BatchOptions::default()
        };
        let transactional_id = Some(Str::from(ID));
        ProduceRequest { transactional_id, ..produce_request("t", batch(options, &[value])) }
    }

    /// Writes a record, after adding the partition if the protocol wants it.
    pub(crate) async fn write(&mut self, value: &str) {
        if self.version == OLDER {
            let topic = AddPartitionsToTxnTopic {
                name: Str::from("t"),
                partitions: vec![0],
                ..Default::default()
            };
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: Str::from(ID),
                v3_and_below_producer_id: self.id,
                v3_and_below_producer_epoch: self.epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            let answer = self.client.call(3, &request).await;
            let answer = &answer.results_by_topic_v3_and_below[0].results_by_partition[0];
            assert_eq!(answer.partition_error_code, 0);
        }
        assert_eq!(self.produce(value).await, ErrorCode::None);
        self.sequence += 1;
    }

    async fn produce(&mut self, value: &str) -> ErrorCode {
        let answer = self.client.call(self.version, &self.request(value)).await;
        ErrorCode::from_code_or_unknown(answer.responses[0].partition_responses[0].error_code)
    }

    async fn commit_offset(&mut self, offset: i64) {
        if self.version == OLDER {
            let request = AddOffsetsToTxnRequest {
                transactional_id: Str::from(ID),
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: Str::from(GROUP),
                ..Default::default()
            };
            assert_eq!(self.client.call(3, &request).await.error_code, 0);
        }
        // Like real clients, look up the group's coordinator only at this point.
        let find = FindCoordinatorRequest {
            coordinator_keys: vec![Str::from(GROUP)],
            ..Default::default()
        };
        assert_eq!(self.client.call(4, &find).await.coordinators[0].error_code, 0);
        let partition =
            TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
        let topic = TxnOffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: Str::from(ID),
            group_id: Str::from(GROUP),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let version = if self.version == OLDER { 3 } else { 5 };
        let answer = self.client.call(version, &request).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }

    /// Ends the transaction, and waits until its markers are written.
    pub(crate) async fn end(&mut self, committed: bool) {
        self.decide(committed).await;
        let expected = if committed { "CompleteCommit" } else { "CompleteAbort" };
        let describe = DescribeTransactionsRequest {
            transactional_ids: vec![Str::from(ID)],
            ..Default::default()
        };
        while self.client.call(0, &describe).await.transaction_states[0].transaction_state
            != expected
        {
            self.env.sleep(Duration::from_millis(20)).await;
        }
    }

    /// Ends the transaction. Its markers may be written later.
    async fn decide(&mut self, committed: bool) {
        let request = EndTxnRequest {
            transactional_id: Str::from(ID),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        let answer = self.client.call(if self.version == OLDER { 4 } else { 5 }, &request).await;
        assert_eq!(answer.error_code, 0);
        if self.version == NEWER {
            assert_eq!((answer.producer_id, answer.producer_epoch), (self.id, self.epoch + 1));
            (self.epoch, self.sequence) = (answer.producer_epoch, 0);
        }
    }
}

/// The values that a consumer sees, and the number of aborted transactions that it is told about.
async fn read<E: Env>(node: &Node<E>, isolation_level: i8) -> (Vec<String>, usize) {
    let mut client = node.connect().await;
    let mut values = Vec::new();
    let mut aborted = BTreeSet::new();
    let mut next = 0;
    loop {
        let partition = FetchPartition {
            fetch_offset: next,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic =
            FetchTopic { topic: Str::from("t"), partitions: vec![partition], ..Default::default() };
        let request = FetchRequest {
            max_bytes: 1 << 20,
            isolation_level,
            topics: vec![topic],
            ..Default::default()
        };
        let answer = client.call(11, &request).await;
        let answer = &answer.responses[0].partitions[0];
        for one in answer.aborted_transactions.iter().flatten() {
            aborted.insert((one.producer_id, one.first_offset));
        }
        let before = next;
        for batch in batches(&answer.records.clone().unwrap_or_default()) {
            let (header, batch) = batch.unwrap();
            next = header.next_offset();
            // Each transaction here has one record.
            let is_aborted = aborted.contains(&(header.producer_id, header.base_offset));
            if header.is_control() || is_aborted {
                continue;
            }
            let of_batch = records(&header, &batch, 1 << 20).unwrap();
            let value = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
            values.extend(of_batch.map(|record| value(record.unwrap().value.unwrap())));
        }
        if next == before {
            return (values, aborted.len());
        }
    }
}

/// The committed offset. `None` while a transaction may replace it.
async fn committed_offset<E: Env>(node: &Node<E>) -> Option<i64> {
    let topic = OffsetFetchRequestTopics {
        name: Str::from("t"),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: Str::from(GROUP),
        topics: Some(vec![topic]),
        member_epoch: -1,
        ..Default::default()
    };
    let request =
        OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
    let answer = node.connect().await.call(8, &request).await;
    let answer = &answer.groups[0].topics[0].partitions[0];
    let is_unstable = answer.error_code == ErrorCode::UnstableOffsetCommit.code();
    assert!(is_unstable || answer.error_code == 0);
    (!is_unstable).then_some(answer.committed_offset)
}

async fn transactions<E: Env>(place: Place<E>) {
    for version in [OLDER, NEWER] {
        let folder = place.folder.join(version.to_string());
        let place = Place { folder, ..place.clone() };
        let node = place.start(&[]).await;
        node.create_topic("t", &[]).await;
        let mut writer = Writer::begin(&node, version).await;
        if version == OLDER {
            assert_eq!(writer.produce("unannounced").await, ErrorCode::TransactionAbortable);
        }
        writer.write("a").await;
        writer.commit_offset(1).await;
        assert_eq!(read(&node, 1).await, (vec![], 0), "nothing is committed yet");
        assert_eq!((read(&node, 0).await.0.len(), committed_offset(&node).await), (1, None));
        writer.end(true).await;
        assert_eq!(
            (read(&node, 1).await, committed_offset(&node).await),
            ((vec!["a".into()], 0), Some(1))
        );

        writer.write("b").await;
        writer.commit_offset(2).await;
        writer.end(false).await;
        assert_eq!(
            (read(&node, 1).await, committed_offset(&node).await),
            ((vec!["a".into()], 1), Some(1))
        );

        // The next producer aborts what the last one has left open, also after a restart.
        writer.write("c").await;
        node.broker.shutdown().await;
        let node = place.start(&[]).await;
        let mut next = Writer::begin(&node, version).await;
        writer.client = node.connect().await;
        assert_eq!(writer.produce("zombie").await, ErrorCode::InvalidProducerEpoch);
        next.write("d").await;
        next.end(true).await;
        assert_eq!(read(&node, 1).await, (vec!["a".into(), "d".into()], 2));
        node.broker.shutdown().await;
    }
}

#[test]
fn transactions_are_atomic_in_both_protocols() {
    everywhere!(transactions);
}

/// The markers of one transaction arrive while the first records of the next one wait for their verification by the
/// coordinator.
async fn transactions_follow_at_once<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut writer = Writer::begin(&node, NEWER).await;
    let mut values = Vec::new();
    for round in 0..50 {
        let value = round.to_string();
        loop {
            match writer.produce(&value).await {
                ErrorCode::None => break,
                // Clients retry after these two errors.
                ErrorCode::ConcurrentTransactions | ErrorCode::NotEnoughReplicas => {}
                error => panic!("transaction {round}: {error:?}"),
            }
        }
        writer.sequence += 1;
        writer.decide(true).await;
        values.push(value);
    }
    writer.write("last").await;
    writer.end(true).await;
    values.push("last".to_owned());
    assert_eq!(read(&node, 1).await, (values, 0));
    node.broker.shutdown().await;
}

#[test]
fn a_transaction_may_begin_right_after_a_commit() {
    everywhere!(transactions_follow_at_once);
}

/// Goal: in the protocol before KIP-890, the requests that begin a transaction get no error while the markers of the previous
/// transaction are still being written.
async fn older_transactions_follow_at_once<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut writer = Writer::begin(&node, OLDER).await;
    for round in 0..10 {
        writer.write("record").await;
        writer.decide(true).await;
        writer.commit_offset(round).await;
        writer.decide(true).await;
    }
    writer.write("last").await;
    writer.end(true).await;
    assert_eq!((read(&node, 1).await.0.len(), committed_offset(&node).await), (11, Some(9)));
    node.broker.shutdown().await;
}

#[test]
fn a_producer_of_the_older_protocol_needs_no_retry_after_a_commit() {
    crate::world::on_sim(older_transactions_follow_at_once);
}

/// The first segments of the coordinators' partitions, with their lengths.
fn internal_segments<E: Env>(place: &Place<E>) -> Vec<(PathBuf, u64)> {
    let segment = |topic| {
        let path = place.folder.join(format!("{topic}-0/{:020}.log", 0));
        let file = place.env.disk().open(&path, &OpenOptions::read_only()).unwrap();
        (path, file.len().unwrap())
    };
    ["__transaction_state", "__consumer_offsets"].map(segment).into()
}

/// The group coordinator and the transaction coordinator both lose their last records: the marker that aborts some offsets, and
/// the epochs of later producers.
async fn missing_records_of_coordinators<E: Env>(place: Place<E>) {
    let settings =
        [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
    let node = place.start(&settings).await;
    node.create_topic("t", &[]).await;
    let mut writer = Writer::begin(&node, OLDER).await;
    writer.commit_offset(1).await;
    writer.end(true).await;
    writer.commit_offset(2).await;
    node.broker.shutdown().await;
    let kept = internal_segments(&place);

    let node = place.start(&settings).await;
    let mut writer = Writer::begin(&node, OLDER).await;
    writer.write("a").await;
    writer.end(true).await;
    node.broker.shutdown().await;
    for (path, length) in kept {
        let file = place.env.disk().open(&path, &OpenOptions::read_write()).unwrap();
        file.set_len(length).unwrap();
    }

    // The missing records may still be restored, so the coordinators stay unavailable.
    let node = place.start(&settings).await;
    let describe = DescribeTransactionsRequest {
        transactional_ids: vec![Str::from(ID)],
        ..Default::default()
    };
    let answer = node.connect().await.call(0, &describe).await;
    assert_eq!(answer.transaction_states[0].error_code, ErrorCode::CoordinatorNotAvailable.code());
    let unknown_tagged_fields = vec![NodeFinding::field(&[])];
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), unknown_tagged_fields };
    let answer = node.connect().await.call(4, &request).await;
    let findings = NodeFinding::among(&answer.unknown_tagged_fields).unwrap();
    let is_named = |one: &NodeFinding| {
        one.problem.starts_with("coordinators") && one.place.starts_with("__transaction_state-")
    };
    assert!(findings.iter().any(is_named), "{findings:?}");
    node.broker.shutdown().await;
    assert_eq!(ottla_log::inspect::accept(place.env.disk(), &place.folder, None).unwrap().len(), 2);

    let node = place.start(&settings).await;
    assert_eq!(committed_offset(&node).await, Some(1));
    let mut writer = Writer::begin(&node, OLDER).await;
    writer.write("b").await;
    writer.end(true).await;
    assert_eq!(read(&node, 1).await, (vec!["a".into(), "b".into()], 0));
    node.broker.shutdown().await;

    // The new records come after the gap, so they survive a restart.
    let node = place.start(&settings).await;
    let next = Writer::begin(&node, OLDER).await;
    assert_eq!((next.id, next.epoch), (writer.id, writer.epoch + 1));
    node.broker.shutdown().await;
}

#[test]
fn coordinators_distrust_the_records_before_a_gap() {
    everywhere!(missing_records_of_coordinators);
}

/// A coordinator that was restored from a backup may reuse a producer epoch. The second producer begins with the same sequence
/// number.
async fn an_epoch_is_given_twice<E: Env>(place: Place<E>) {
    let node = place.start(&[]).await;
    node.create_topic("t", &[]).await;
    let mut writer = Writer::begin(&node, OLDER).await;
    writer.write("a").await;
    writer.sequence = 0;
    assert_eq!(writer.produce("a").await, ErrorCode::None, "a retry within the transaction");
    writer.end(true).await;
    writer.sequence = 1;
    writer.write("b").await;
    writer.sequence = 0;
    assert_eq!(writer.produce("other").await, ErrorCode::OutOfOrderSequenceNumber);
    writer.end(true).await;
    assert_eq!(read(&node, 1).await, (vec!["a".into(), "b".into()], 0));
    node.broker.shutdown().await;
}

#[test]
fn a_batch_is_no_retry_of_an_ended_transaction() {
    everywhere!(an_epoch_is_given_twice);
}
