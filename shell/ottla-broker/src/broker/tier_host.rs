//! Gives tiered storage what it needs from the rest of the node.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_env::Env;
use ottla_log::DataDir;
use ottla_metadata::image::{MetadataImage, ResourceType};
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica_manager::TierHost;

use crate::node::Node;

pub(super) struct WeakNode<E: Env>(pub(super) Weak<Node<E>>);

impl<E: Env> TierHost<E> for WeakNode<E> {
    fn image(&self) -> Option<Arc<MetadataImage>> {
        Some(self.0.upgrade()?.metadata.image())
    }

    fn main_directory(&self) -> Option<DataDir<E>> {
        Some(self.0.upgrade()?.data_dirs.main().clone())
    }

    fn set_generations(
        &self,
        value: String,
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + '_>> {
        let config = AlterableConfig {
            name: Str::from_static("ottla.tier.generations"),
            value: Some(value.into()),
            ..AlterableConfig::default()
        };
        let resource = AlterConfigsResource {
            resource_type: ResourceType::Broker.code(),
            configs: vec![config],
            ..AlterConfigsResource::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let channel = self.0.upgrade().map(|node| Arc::clone(&node.channel));
        Box::pin(async move {
            let answer = channel.ok_or("the node stops")?.call(request, ANSWER_MAX).await;
            let responses = answer.map_err(|error| error.to_string())?.responses;
            match responses.iter().find(|one| one.error_code != 0) {
                Some(failed) => Err(ErrorCode::from_code_or_unknown(failed.error_code).to_string()),
                None => Ok(()),
            }
        })
    }
}

const ANSWER_MAX: Duration = Duration::from_secs(10);
