//! Writes the first records of a cluster: its feature levels, and the other records that the directory was
//! formatted with.

use ottla_protocol::messages::{BeginTransactionRecord, EndTransactionRecord, FeatureLevelRecord};

use ottla_config::keys::ottla::metadata_version_level;

use super::{ControllerDecision, ControllerReply, ControllerSoftState, min_isr};
use crate::image::{
    ELIGIBLE_LEADER_REPLICAS, METADATA_VERSION, MetadataImage, SUPPORTED, Supported,
};
use crate::record::MetadataRecord;

/// Kafka's name of the transaction with the first records.
pub const BOOTSTRAP_NAME: &str = "Bootstrap records";

pub(super) fn handle(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    formatted: Vec<MetadataRecord>,
) -> ControllerDecision {
    if !image.features.is_empty() {
        let wanted = image.configs.min_isr_to_store(&soft.config, soft.node_id);
        let records = min_isr::follow_file(image, soft, soft.node_id, wanted);
        return ControllerDecision { records, reply: ControllerReply::Done };
    }
    let (levels, others): (Vec<_>, Vec<_>) =
        formatted.into_iter().partition(|r| matches!(r, MetadataRecord::FeatureLevel(_)));
    let mut levels: Vec<_> = levels.into_iter().filter_map(served_level).collect();
    if !levels.iter().any(|level| *level.name == *METADATA_VERSION) {
        levels = own_levels(soft);
    }
    let begin = BeginTransactionRecord { name: Some(BOOTSTRAP_NAME.into()), ..Default::default() };
    let mut records = vec![begin.into()];
    let is_eligible = levels.iter().any(|level| *level.name == *ELIGIBLE_LEADER_REPLICAS);
    records.extend(levels.into_iter().map(MetadataRecord::from));
    records.extend(others);
    if is_eligible {
        records.append(&mut min_isr::set_for_whole_cluster(image, soft));
    }
    records.push(EndTransactionRecord::default().into());
    ControllerDecision { records, reply: ControllerReply::Done }
}

/// Feature levels for a new cluster. `ottla.metadata.version` can lower them, so that older nodes can join.
fn own_levels(soft: &ControllerSoftState) -> Vec<FeatureLevelRecord> {
    let asked = metadata_version_level(&soft.config.ottla.metadata_version);
    let own = SUPPORTED.iter().find(|feature| feature.name == METADATA_VERSION);
    let version = own.map_or(0, |own| asked.unwrap_or(own.initial).clamp(own.min, own.max));
    let initial = |feature: &Supported| match feature.name {
        METADATA_VERSION => version,
        _ => feature.initial_at(version),
    };
    let levels = SUPPORTED.iter().map(|feature| (feature.name, initial(feature)));
    let levels = levels.filter(|(_, level)| *level > 0);
    levels.map(|(name, level)| record(name, level)).collect()
}

/// Limits a feature level that the directory was formatted with to the levels that this node supports.
fn served_level(formatted: MetadataRecord) -> Option<FeatureLevelRecord> {
    let MetadataRecord::FeatureLevel(formatted) = formatted else { return None };
    let own = SUPPORTED.iter().find(|own| *formatted.name == *own.name)?;
    let level = formatted.feature_level.min(own.max);
    (level > 0).then(|| record(own.name, level))
}

fn record(name: &'static str, feature_level: i16) -> FeatureLevelRecord {
    FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }
}
