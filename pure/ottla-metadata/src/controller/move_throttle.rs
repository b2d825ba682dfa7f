//! Removes the replication throttle that `ottla cluster rebalance` and `decommission` set, once their reassignments have ended. The
//! commands remove it themselves, but they may be interrupted.

use ottla_protocol::Str;
use ottla_protocol::messages::ConfigRecord;

use crate::image::{MetadataImage, ResourceType};
use crate::record::MetadataRecord;

const KEY: &str = "ottla.move.throttled.rate";
/// The throttle is removed after this long without a reassignment. It is not removed at once, because the command sets it before
/// its reassignments begin.
pub(super) const IDLE_MAX_MS: i64 = 10_000;

/// Whether the throttle is set, and no partition is being reassigned.
pub(super) fn is_idle(image: &MetadataImage) -> bool {
    image.configs.all_brokers().contains_key(KEY) && image.topics.reassigning().next().is_none()
}

pub(super) fn removal() -> MetadataRecord {
    let record = ConfigRecord {
        resource_type: ResourceType::Broker.code(),
        name: Str::from_static(KEY),
        value: None,
        ..Default::default()
    };
    record.into()
}
