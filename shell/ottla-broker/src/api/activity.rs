//! Builds two tagged fields with this node's reports: its activity for the console, and how long its requests have waited, by
//! cause.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::RawTaggedField;
use ottla_replica_manager::HostedTopic;
use ottla_replica_manager::meters::RecentGrowth;

use crate::activity::{NodeActivity, TopicActivity};
use crate::node::Node;

/// The activity report. It takes milliseconds on a large node, so it is built on the blocking pool. `None` if the node stops.
pub(super) async fn field<E: Env>(node: &Arc<Node<E>>) -> Option<RawTaggedField> {
    let reader = Arc::clone(node);
    let reading = node.env.run_blocking(move || {
        let history = reader.meters.history.lock().samples.iter().copied().collect();
        let now_ms = reader.env.wall_ms();
        let topics = reader.partitions.topics();
        let topics = topics.iter().map(|topic| (topic.name.to_string(), of_topic(topic))).collect();
        NodeActivity { now_ms, history, topics }.field()
    });
    reading.await.ok()
}

/// The report on waits. It visits each partition, so it is built on the blocking pool. `None` if the node stops.
pub(super) async fn waits_field<E: Env>(node: &Arc<Node<E>>) -> Option<RawTaggedField> {
    // A node without an HTTP server measures no times until this report is first requested.
    node.meters.start_clock(node.env.clone());
    let reader = Arc::clone(node);
    let reading = node.env.run_blocking(move || {
        for topic in reader.partitions.topics() {
            topic.partitions().for_each(|partition| partition.note_slowest_replica());
        }
        reader.meters.wait_report(reader.identity.node_id, reader.env.now()).field()
    });
    reading.await.ok()
}

fn of_topic<E: Env>(topic: &HostedTopic<E>) -> TopicActivity {
    let [records_in, bytes_in, bytes_out] =
        topic.meters.growth.each_ref().map(RecentGrowth::per_second);
    let mut sum = TopicActivity { records_in, bytes_in, bytes_out, ..Default::default() };
    for partition in topic.partitions().filter(|partition| partition.is_leader()) {
        let offsets = partition.log.offsets();
        sum.records = sum.records.saturating_add(offsets.high_watermark - offsets.log_start_offset);
        sum.bytes += partition.log.size_in_bytes();
    }
    sum
}
