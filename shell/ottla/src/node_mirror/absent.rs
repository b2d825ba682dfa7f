//! Replaces `node_mirror` in a build without a mirror, where `features::check` refuses its settings.

use std::convert::Infallible;

use ottla_broker::Broker;
use ottla_config::BrokerConfig;
use ottla_env::os::OsEnv;
use ottla_http::MirrorPage;

pub(crate) use {AbsentMirror as NodeMirror, AbsentMirror as RunningMirror};

pub(crate) struct AbsentMirror;

impl AbsentMirror {
    pub(crate) fn read(_: &OsEnv, _: &BrokerConfig) -> Result<AbsentMirror, String> {
        Ok(AbsentMirror)
    }

    pub(crate) fn start(self, _: &Broker<OsEnv>) -> AbsentMirror {
        self
    }

    pub(crate) fn page(&self, _: &OsEnv) -> Option<MirrorPage> {
        None
    }

    pub(crate) async fn watch(&mut self) -> Infallible {
        std::future::pending().await
    }

    pub(crate) async fn stop(self) {}
}
