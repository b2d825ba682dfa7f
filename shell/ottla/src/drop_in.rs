//! The parts that stand in for Kafka's container images, its start scripts, ZooKeeper and the schema registry.

pub(crate) mod container;
pub(crate) mod logins;
pub(crate) mod zookeeper;

pub(crate) mod schema_registry;
pub(crate) mod server_scripts;
