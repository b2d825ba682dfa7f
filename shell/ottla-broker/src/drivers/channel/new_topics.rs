//! Creates topics for this node itself: auto-created ones, and the coordinators' internal ones.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::controller::{ControllerCommand, ControllerReply, NewInternalTopic, Refusal};
use ottla_metadata::image::MetadataImage;
use ottla_metadata::topic_name;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::{ErrorCode, Str};

use super::ControllerChannel;

/// Time limit for the controller to create the topics. A client may be waiting.
const LIMIT: Duration = Duration::from_secs(10);
/// Time limit for this node to apply the metadata of topics that a controller on another node created.
const KNOWN_MAX: Duration = Duration::from_secs(5);

impl<E: Env> ControllerChannel<E> {
    /// Creates those of the topics that do not exist, and waits until this node knows them. Returns one result for
    /// each topic, in order.
    pub(crate) async fn ensure_topics(
        &self,
        topics: Vec<NewInternalTopic>,
    ) -> Vec<Result<(), Refusal>> {
        let refused = |code| vec![Err(Refusal::bare(code)); topics.len()];
        if self.controller.is_active() {
            match self
                .controller
                .submit(ControllerCommand::EnsureTopics(topics.clone()), true)
                .await
            {
                Ok(ControllerReply::EnsureTopics(answers)) => return answers,
                Ok(_) => return refused(ErrorCode::UnknownServerError),
                Err(ErrorCode::NotController) => {}
                Err(code) => return refused(code),
            }
        }
        let request = CreateTopicsRequest {
            topics: topics.iter().map(|topic| self.creatable(topic)).collect(),
            timeout_ms: i32::try_from(LIMIT.as_millis()).unwrap_or(i32::MAX),
            ..Default::default()
        };
        let response = match self.call(request, LIMIT).await {
            Ok(response) => response,
            Err(code) => return refused(code),
        };
        let outcome = |name: &Str| {
            let result = response.topics.iter().find(|result| result.name == *name);
            let result = result.ok_or_else(|| Refusal::bare(ErrorCode::UnknownServerError))?;
            match ErrorCode::from_code_or_unknown(result.error_code) {
                ErrorCode::None | ErrorCode::TopicAlreadyExists => Ok(()),
                code => Err(Refusal { code, message: result.error_message.clone() }),
            }
        };
        let outcomes = topics.iter().map(|topic| outcome(&topic.name)).collect::<Vec<_>>();
        self.wait_until_known(&topics, &outcomes).await;
        outcomes
    }

    /// Waits until this node's metadata has the created topics.
    async fn wait_until_known(
        &self,
        topics: &[NewInternalTopic],
        outcomes: &[Result<(), Refusal>],
    ) {
        let created: Vec<Str> = topics
            .iter()
            .zip(outcomes)
            .filter(|(_, outcome)| outcome.is_ok())
            .map(|(topic, _)| topic.name.clone())
            .collect();
        let mut images = self.metadata.watch_image();
        let known = async move {
            let all =
                |image: &Arc<MetadataImage>| created.iter().all(|name| image.topics.contains(name));
            let _ = images.wait_for(all).await;
        };
        let _ = self.env.timeout(KNOWN_MAX, known).await;
    }

    /// The topic as an entry of CreateTopics. As in Kafka, a default that is set on this node wins, and the controller supplies the others.
    fn creatable(&self, topic: &NewInternalTopic) -> CreatableTopic {
        let config = self.config.get();
        let live = self.metadata.image().live_brokers().count();
        // The controller chooses the partitions and replicas of the schemas topic itself.
        let has_default = |key| topic.name != topic_name::SCHEMAS && config.layers.is_set(key);
        let configured = match topic.replication_factor {
            -1 if has_default("default.replication.factor") => {
                i16::try_from(config.topic.default_replication_factor).unwrap_or(1)
            }
            factor => factor,
        };
        let num_partitions = match topic.num_partitions {
            -1 if has_default("num.partitions") => config.topic.num_partitions,
            count => count,
        };
        let configs = topic.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: Str::from(*name),
            value: Some(Str::from(value.clone())),
            ..Default::default()
        });
        CreatableTopic {
            name: topic.name.clone(),
            num_partitions,
            replication_factor: match configured {
                -1 => -1,
                factor => config.clamp_replicas(factor, live),
            },
            configs: configs.collect(),
            ..Default::default()
        }
    }
}
