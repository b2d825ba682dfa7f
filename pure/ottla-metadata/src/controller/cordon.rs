//! Updates a broker's registration as soon as its `cordoned.log.dirs` changes (KIP-1066). The broker's next
//! heartbeat would do the same, but requests may arrive before that.

use ottla_protocol::Str;
use ottla_protocol::messages::ConfigRecord;

use super::fencing;
use crate::image::{ALL_LOG_DIRS, CORDONED_LOG_DIRS, MetadataImage, ResourceType};
use crate::record::MetadataRecord;

/// Adds a change of the broker's registration for each change of `cordoned.log.dirs` in `records`. The value `*` cordons all
/// directories, and any other value cordons none here. The broker then reports single cordoned directories itself, because only it
/// knows their paths.
pub(super) fn follow(image: &MetadataImage, records: &mut Vec<MetadataRecord>) {
    if !image.features.has_cordoned_directories() {
        return;
    }
    let changes = records.iter().filter_map(|record| {
        let MetadataRecord::Config(config) = record else { return None };
        let is_cordon = config.resource_type == ResourceType::Broker.code()
            && config.name == *CORDONED_LOG_DIRS;
        if !is_cordon {
            return None;
        }
        let id = config.resource_name.parse().ok()?;
        let broker = image.brokers.get(id)?;
        let cordoned = match config.value.as_deref() {
            Some(ALL_LOG_DIRS) => broker.log_dirs.clone(),
            _ => Vec::new(),
        };
        (cordoned != broker.cordoned_log_dirs).then(|| {
            let change = fencing::change(id, broker.epoch, |record| {
                record.cordoned_log_dirs = Some(cordoned);
            });
            MetadataRecord::from(change)
        })
    });
    let changes: Vec<MetadataRecord> = changes.collect();
    records.extend(changes);
}

/// The record that deletes `cordoned.log.dirs` of a broker, if it is set.
pub(super) fn lift(image: &MetadataImage, id: i32) -> Option<MetadataRecord> {
    image.configs.broker(id).get(CORDONED_LOG_DIRS)?;
    let record = ConfigRecord {
        resource_type: ResourceType::Broker.code(),
        resource_name: Str::from(id.to_string()),
        name: Str::from_static(CORDONED_LOG_DIRS),
        value: None,
        ..Default::default()
    };
    Some(record.into())
}
