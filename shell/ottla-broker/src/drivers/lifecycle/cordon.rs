//! A decommissioned node is cordoned: it gets no new replicas (`cordoned.log.dirs`, KIP-1066). Its heartbeats report the cordoned
//! data directories, because some controllers consider only those. The node also logs a warning for the operator.

use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::image::{ALL_LOG_DIRS, CORDONED_LOG_DIRS, ResourceType};
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::{Str, Uuid};

use super::LifecycleDriver;

/// Time limit for the controller to change the setting.
const ANSWER_MAX: Duration = Duration::from_secs(5);
const DELETE: i8 = 1;

impl<E: Env> LifecycleDriver<E> {
    fn is_closed(&self) -> bool {
        self.config.get().log.cordoned_dirs.iter().any(|dir| dir == ALL_LOG_DIRS)
    }

    /// The data directories that take no new replicas, for a heartbeat. `None` if `metadata.version` is below 4.3.
    pub(super) fn cordoned_log_dirs(&self) -> Option<Vec<Uuid>> {
        let is_known = self.metadata.image().features.has_cordoned_directories();
        let dirs = || if self.is_closed() { self.data_dirs.online() } else { Vec::new() };
        is_known.then(dirs)
    }

    /// Handles `cordoned.log.dirs` at the start. A new node that has reused the id of a decommissioned node deletes the setting.
    /// Any other node logs a warning.
    pub(super) async fn check_cordon(&self, is_new: bool) {
        if !self.is_closed() {
            return;
        }
        let id = self.node.node_id;
        if !is_new {
            tracing::warn!(
                "this node is decommissioned and gets no new replicas; to change that, run `ottla \
                 cluster recommission {id}`"
            );
            return;
        }
        let config = AlterableConfig {
            name: Str::from_static(CORDONED_LOG_DIRS),
            config_operation: DELETE,
            ..AlterableConfig::default()
        };
        let resource = AlterConfigsResource {
            resource_type: ResourceType::Broker.code(),
            resource_name: Str::from(id.to_string()),
            configs: vec![config],
            ..AlterConfigsResource::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let answer = self.channel.call(request, ANSWER_MAX).await;
        let is_open = answer.is_ok_and(|answer| answer.responses.iter().all(|r| r.error_code == 0));
        if !is_open {
            tracing::warn!(
                "this node gets no new replicas, because an earlier node {id} was decommissioned; \
                 to change that, run `ottla cluster recommission {id}`"
            );
        }
    }
}
