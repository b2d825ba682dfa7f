//! A quorum of one in simulation, for the tests in this folder.

use std::sync::Arc;

use ottla_config::{BrokerConfig, Layers, Setting};
use ottla_env::sim::SimEnv;

use super::RaftDriver;
use crate::drivers::NodeHandles;
use crate::identity::{ConfigCell, NodeIdentity};
use crate::log::{DataDirOptions, DataDirs, FlushMode};

/// Opens the metadata log. This node is the only voter, so it leads at once.
pub(super) async fn quorum_of_one(env: &SimEnv) -> Arc<RaftDriver<SimEnv>> {
    quorum_of_one_with(env, FlushMode::Wal).await
}

pub(super) async fn quorum_of_one_with(env: &SimEnv, flush: FlushMode) -> Arc<RaftDriver<SimEnv>> {
    let flags = [("node.id", "1"), ("log.dirs", "/data")];
    let flags = flags.map(|(key, value)| Setting::flag(key.to_owned(), value.to_owned()));
    let config = BrokerConfig::build(Layers::new(flags.to_vec())).expect("the settings are valid");
    let options = DataDirOptions { node_id: 1, flush, ..DataDirOptions::new("/data") };
    let data_dirs = DataDirs::open(env, vec![options], false).expect("the disk works");
    let identity = NodeIdentity::new(env, data_dirs.main());
    let keyring = crate::security::keyring::Keyring::open(env, &config).unwrap();
    let config = ConfigCell::new(config, keyring);
    let handles =
        NodeHandles { env: env.clone(), identity, config, data_dirs, meters: Default::default() };
    RaftDriver::open(&handles, &[], true).await.expect("a quorum of one needs no other voter")
}
