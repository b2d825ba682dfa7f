//! Replaces `node_backup` in a build without backups, where `features::check` refuses their settings.

use ottla_broker::Broker;
use ottla_config::BrokerConfig;
use ottla_env::Task;
use ottla_env::os::OsEnv;

pub(crate) use AbsentBackup as NodeBackup;

pub(crate) enum AbsentBackup {}

impl AbsentBackup {
    pub(crate) fn read(_: &OsEnv, _: &BrokerConfig) -> Result<Option<AbsentBackup>, String> {
        Ok(None)
    }

    pub(crate) fn start(self, _: &Broker<OsEnv>) -> Task {
        match self {}
    }
}
