//! A quorum of one in simulation, for the tests in this folder.

use std::sync::Arc;

use ottla_client::{ClientOptions, Connection};
use ottla_config::{BrokerConfig, Layers, Setting};
use ottla_env::sim::SimEnv;
use ottla_log::{DataDirOptions, DataDirs, FlushMode};

use super::RaftDriver;
use crate::host::{OpeningLink, QuorumHost, QuorumMeasure};

/// A node without certificates, logins and metrics.
struct PlainHost;

impl QuorumHost<SimEnv> for PlainHost {
    fn connect<'a>(
        &'a self,
        env: &'a SimEnv,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> OpeningLink<'a, SimEnv> {
        Box::pin(Connection::open(env, address, options))
    }

    fn measure(&self, _: QuorumMeasure) {}
}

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
    let opened = RaftDriver::open(
        env.clone(),
        &config,
        data_dirs.main().clone(),
        Arc::new(PlainHost),
        &[],
        true,
    );
    opened.await.expect("a quorum of one needs no other voter")
}
