//! Adds the broker's load figures to DescribeLogDirs, for the balancer, which evens out replicas and leaders across brokers. They
//! go into a tagged field, because Kafka's message has no place for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_balance::{LedTopic, LoadNotes};
use ottla_env::Env;
use ottla_replica_manager::HostedTopic;
use ottla_trees::CollectTree;

use crate::node::Node;
use crate::size_settings::SizeSettings;

pub(super) fn of<E: Env>(node: &Node<E>, here: &[Arc<HostedTopic<E>>]) -> LoadNotes {
    let dirs = &node.data_dirs;
    let lacking = dirs.losses().into_iter().map(|loss| loss.id);
    let damaged = dirs.damage().into_iter().map(|damage| damage.id).chain(lacking);
    let mut damaged: Vec<_> = damaged.map(|id| (id.topic.to_string(), id.partition)).collect();
    damaged.dedup();
    let led = here.iter().filter_map(|topic| {
        let bytes = topic.meters.bytes_in.get() + topic.meters.bytes_out.get();
        let led = topic.partitions().filter(|partition| partition.is_leader());
        let ends: BTreeMap<i32, i64> =
            led.map(|one| (one.index(), one.log.offsets().log_end)).collect();
        (!ends.is_empty()).then(|| (topic.name.to_string(), LedTopic { bytes, ends }))
    });
    let growth = dirs.iter().map(|dir| (dir.path().display().to_string(), dir.wal_growth_bytes()));
    let image = node.metadata.image();
    let settings = SizeSettings::of(&node.config.get());
    let checksums = here.iter().map(|topic| {
        (topic.name.to_string(), settings.checksum(topic.id, image.configs.topic(&topic.name)))
    });
    LoadNotes {
        clock_ms: node.env.now().as_millis(),
        damaged,
        led: led.collect(),
        wal_growth_bytes: growth.collect(),
        size_settings: checksums.collect_map(),
    }
}
