//! Stands in for `node_apply` in a build without the feature `tools`.

use ottla_broker::Broker;
use ottla_config::BrokerConfig;
use ottla_env::os::OsEnv;
use ottla_http::Extensions;

use crate::features::needs;

pub(crate) use {AbsentApply as NodeApply, AbsentApply as RunningApply};

pub(crate) enum AbsentApply {}

impl AbsentApply {
    pub(crate) fn read(config: &BrokerConfig) -> Result<Option<NodeApply>, String> {
        if std::env::var_os("KAFKA_CREATE_TOPICS").is_some() {
            tracing::warn!("{}", needs("KAFKA_CREATE_TOPICS", "tools"));
        }
        if config.ottla.apply_files.is_empty() {
            Ok(None)
        } else {
            Err(needs("ottla.apply.file", "tools"))
        }
    }

    pub(crate) fn start(self, _: &Broker<OsEnv>, _: &Extensions) -> RunningApply {
        self
    }

    pub(crate) async fn before_ready(&mut self) {}

    pub(crate) async fn follow_differences(self) {}
}
