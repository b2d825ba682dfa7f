//! The check that the APIs of streams groups have in common.

use ottla_config::BrokerConfig;
use ottla_metadata::image::MetadataImage;

/// Whether the cluster and this broker serve streams groups. If not, their APIs answer UNSUPPORTED_VERSION.
pub(super) fn is_on(config: &BrokerConfig, image: &MetadataImage) -> bool {
    image.features.level("streams.version") >= 1
        && config.group.rebalance_protocols.iter().any(|name| name == "streams")
}
