//! Builds the input of the balancer's planner from the metadata and from the brokers' load reports.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::{BalanceView, BrokerFuture, BrokerLoad, BrokerView, PartitionView};
use ottla_config::BrokerConfig;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_protocol::private_fields::SlowBroker;
use ottla_trees::CollectTree;

use crate::size_settings::SizeSettings;

/// A partition of up to this size is copied so fast that its producers only retry for a moment.
const BRIEF_COPY_BYTES: i64 = 64 << 20;

pub(super) fn of(
    image: &MetadataImage,
    config: &BrokerConfig,
    loads: &BTreeMap<i32, BrokerLoad>,
    slow: &[SlowBroker],
) -> BalanceView {
    let brokers = image.brokers.iter().map(|broker| {
        let future =
            if image.is_closed(broker) { BrokerFuture::Leaves } else { BrokerFuture::Stays };
        let is_up = broker.is_active() && loads.contains_key(&broker.id);
        let is_slow = slow.iter().any(|one| one.node_id == broker.id);
        let rack = broker.rack.clone();
        (broker.id, BrokerView { rack, is_up, is_slow, future, disks: Vec::new() })
    });
    let topics = image.topics.iter().map(|topic| (topic.name.clone(), partitions(topic)));
    // The controller adds its own checksums, because brokers of Apache Kafka and of older releases report none.
    let settings = SizeSettings::of(config);
    let checksums = image.topics.iter().map(|topic| {
        (
            topic.name.clone(),
            BTreeSet::from([settings.checksum(topic.id, image.configs.topic(&topic.name))]),
        )
    });
    let mut view = BalanceView {
        brokers: brokers.collect_map(),
        topics: topics.collect_map(),
        size_settings: checksums.collect_map(),
    };
    loads.iter().for_each(|(id, load)| view.add_load(*id, load));
    for (name, partitions) in &mut view.topics {
        let own = image.configs.topic(name).get("min.insync.replicas");
        let own = own.and_then(|text| text.trim().parse().ok());
        let min_isr: i32 = own.unwrap_or(config.topic_defaults.min_insync_replicas);
        // `min.insync.replicas` is capped by the number of replicas. A reassignment raises that number before the new replica is in
        // sync, so producers with `acks=all` are rejected until the copy is complete.
        for partition in partitions {
            let is_capped =
                usize::try_from(min_isr).is_ok_and(|min| partition.replicas.len() < min);
            partition.stalls_in_moves = is_capped && partition.bytes() > BRIEF_COPY_BYTES;
        }
    }
    view
}

fn partitions(topic: &TopicImage) -> Vec<PartitionView> {
    let all = topic.partitions.iter().map(|(index, one)| {
        let adding = &one.adding_replicas;
        let removing = &one.removing_replicas;
        PartitionView::new(*index, &one.replicas, &one.isr, adding, removing)
    });
    all.collect()
}
