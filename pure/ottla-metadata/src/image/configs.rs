//! Configuration of topics, brokers and other resources, as text. ottla-config interprets it.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_protocol::messages::ConfigRecord;
use ottla_protocol::private_fields::StoredByController;
use ottla_trees::SharedMap;

use super::ReplayError;

pub use ottla_config::resolve::Overrides;

/// Types of resources with a configuration, with Kafka's codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum ResourceType {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

impl ResourceType {
    pub const ALL: [ResourceType; 5] =
        [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group];

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|resource_type| resource_type.code() == code)
    }

    pub fn code(self) -> i8 {
        self as i8
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    pub resource_type: ResourceType,
    /// Empty for the defaults of all brokers.
    pub name: String,
}

impl ConfigResource {
    pub fn is_all_brokers(&self) -> bool {
        self.resource_type == ResourceType::Broker && self.name.is_empty()
    }

    pub fn topic(name: &str) -> Self {
        Self { resource_type: ResourceType::Topic, name: name.to_owned() }
    }

    pub fn broker(id: i32) -> Self {
        Self { resource_type: ResourceType::Broker, name: id.to_string() }
    }

    /// Defaults for all brokers. A broker's own settings override them.
    pub fn all_brokers() -> Self {
        Self { resource_type: ResourceType::Broker, name: String::new() }
    }

    pub fn group(name: &str) -> Self {
        Self { resource_type: ResourceType::Group, name: name.to_owned() }
    }

    pub fn client_metrics(name: &str) -> Self {
        Self { resource_type: ResourceType::ClientMetrics, name: name.to_owned() }
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Configs {
    by_resource: SharedMap<ConfigResource, Arc<Overrides>>,
    /// Returned for a resource without settings, so that a lookup allocates nothing.
    none: Arc<Overrides>,
    /// The cluster's `min.insync.replicas` was stored by the controller, and by no user. This is the node whose file has raised it, or -1.
    pub min_isr_source: Option<i32>,
}

/// The key whose value for the whole cluster the controller stores by itself.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

impl Configs {
    /// Settings of a resource. Empty if it has none.
    pub fn get(&self, resource: &ConfigResource) -> &Arc<Overrides> {
        self.by_resource.get(resource).unwrap_or(&self.none)
    }

    pub fn topic(&self, name: &str) -> &Arc<Overrides> {
        self.get(&ConfigResource::topic(name))
    }

    pub fn broker(&self, id: i32) -> &Arc<Overrides> {
        self.get(&ConfigResource::broker(id))
    }

    pub fn all_brokers(&self) -> &Arc<Overrides> {
        self.get(&ConfigResource::all_brokers())
    }

    pub fn group(&self, name: &str) -> &Arc<Overrides> {
        self.get(&ConfigResource::group(name))
    }

    /// All resources that have settings.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Overrides>)> {
        self.by_resource.iter()
    }

    pub fn contains(&self, resource: &ConfigResource) -> bool {
        self.by_resource.contains_key(resource)
    }

    pub(super) fn apply(&mut self, record: &ConfigRecord) -> Result<(), ReplayError> {
        let resource_type = ResourceType::from_code(record.resource_type)
            .ok_or(ReplayError::UnknownResourceType(record.resource_type))?;
        let resource = ConfigResource { resource_type, name: record.resource_name.to_string() };
        if resource.is_all_brokers() && record.name == *MIN_INSYNC_REPLICAS {
            self.min_isr_source = StoredByController::among(&record.unknown_tagged_fields);
        }
        match &record.value {
            Some(value) => {
                let name = record.name.to_string();
                let value = value.to_string();
                match self.by_resource.get_mut(&resource) {
                    Some(overrides) => drop(Arc::make_mut(overrides).insert(name, value)),
                    None => {
                        let overrides = Arc::new(Overrides::from([(name, value)]));
                        self.by_resource.insert(resource, overrides);
                    }
                }
            }
            None => {
                if let Some(overrides) = self.by_resource.get_mut(&resource) {
                    Arc::make_mut(overrides).remove(record.name.as_str());
                    if overrides.is_empty() {
                        self.by_resource.remove(&resource);
                    }
                }
            }
        }
        Ok(())
    }

    /// The `min.insync.replicas` in a node's file, if it is above the value that is stored for the cluster, and so has no effect.
    pub fn unmet_min_isr(&self, config: &BrokerConfig) -> Option<i32> {
        min_isr_in_file(config)
            .filter(|wanted| self.stored_min_isr().is_some_and(|stored| stored < *wanted))
    }

    /// The `min.insync.replicas` in the file of this controller, if it is to replace the stored value.
    pub fn min_isr_to_store(&self, config: &BrokerConfig, node_id: i32) -> Option<i32> {
        min_isr_in_file(config).filter(|wanted| self.follows_min_isr(node_id, *wanted))
    }

    /// Any controller's file raises a value that no user has stored. Only the file that it comes from lowers it, so that a typing
    /// mistake can be corrected, and different files do not make it change back and forth.
    pub(crate) fn follows_min_isr(&self, node_id: i32, wanted: i32) -> bool {
        let known = self.min_isr_source.zip(self.stored_min_isr());
        known
            .is_some_and(|(source, stored)| wanted > stored || wanted < stored && source == node_id)
    }

    fn stored_min_isr(&self) -> Option<i32> {
        self.all_brokers().get(MIN_INSYNC_REPLICAS)?.trim().parse().ok()
    }

    pub(super) fn remove_resource(&mut self, resource: &ConfigResource) {
        self.by_resource.remove(resource);
    }
}

fn min_isr_in_file(config: &BrokerConfig) -> Option<i32> {
    config.layers.fixed(MIN_INSYNC_REPLICAS)?.value.trim().parse().ok()
}
