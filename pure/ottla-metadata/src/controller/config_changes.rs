//! Checks settings of a resource with ottla-config, and converts its errors.

use std::collections::BTreeMap;

use ottla_config::Scope;
use ottla_config::alter;
use ottla_trees::CollectTree;

use super::ControllerSoftState;
use super::refusal::Refusal;
use crate::image::{ConfigResource, Overrides, ResourceType};
use crate::topic_name;

impl From<alter::AlterRefusal> for Refusal {
    fn from(refusal: alter::AlterRefusal) -> Self {
        match refusal {
            alter::AlterRefusal::InvalidConfig(message) => Refusal::invalid_config(message),
            alter::AlterRefusal::InvalidRequest(message) => Refusal::invalid_request(message),
        }
    }
}

pub(super) fn scope_of(resource_type: ResourceType) -> Scope {
    match resource_type {
        ResourceType::Topic => Scope::Topic,
        ResourceType::Broker | ResourceType::BrokerLogger => Scope::Broker,
        ResourceType::ClientMetrics => Scope::ClientMetrics,
        ResourceType::Group => Scope::Group,
    }
}

/// The settings to store. Leaves out keys that Kafka has removed and old tools still send.
pub(super) fn stored(resource: &ConfigResource, settings: Overrides) -> Overrides {
    match resource.resource_type {
        ResourceType::Topic => alter::without_removed(settings).0,
        _ => settings,
    }
}

pub(super) fn validate_topic(
    soft: &ControllerSoftState,
    settings: &Overrides,
) -> Result<(), Refusal> {
    Ok(alter::check_topic(&soft.config, settings)?)
}

/// Checks a change of the resource's settings from `current` to `next`.
pub(super) fn validate(
    soft: &ControllerSoftState,
    resource: &ConfigResource,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refusal> {
    match resource.resource_type {
        ResourceType::Topic => {
            let invalid =
                |message| Refusal::new(ottla_protocol::ErrorCode::InvalidTopicException, message);
            topic_name::validate(&resource.name).map_err(invalid)?;
            validate_topic(soft, next)?;
            Ok(alter::check_topic_change(&soft.config, current, next)?)
        }
        ResourceType::Group => Ok(alter::check_group(&soft.config, next)?),
        ResourceType::ClientMetrics => Ok(alter::check_client_metrics(next)?),
        ResourceType::Broker => {
            let changed: BTreeMap<String, String> = next
                .iter()
                .filter(|(name, value)| current.get(*name) != Some(value))
                .map(|(name, value)| (name.clone(), value.clone()))
                .collect_map();
            Ok(alter::check_broker(&soft.config, resource.name.is_empty(), &changed, next)?)
        }
        ResourceType::BrokerLogger => Ok(()),
    }
}
