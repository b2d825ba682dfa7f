//! Registers this broker with the controller, which assigns its broker epoch.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::controller::report_later_logs;
use ottla_metadata::image::{Features, ListenerEndpoint, MetadataImage, PartitionId, SUPPORTED};
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::{Feature, Listener};
use ottla_protocol::private_fields::BrokerCrashed;
use ottla_protocol::{ErrorCode, RawTaggedField, Str, Uuid};
use ottla_trees::IndirectSort;

use super::{LifecycleDriver, LifecycleError, NO_EPOCH};
use crate::log::RunStage;

/// Time limit for one attempt.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Pause after a retriable error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Pause after the first DUPLICATE_BROKER_REGISTRATION. The controller may be about to notice the end of this node's
/// previous process.
const FIRST_DUPLICATE_PAUSE: Duration = Duration::from_millis(50);
/// `metadata.version` 3.5-IV0: Kafka reads version 4 of committed offsets since 3.5 (KIP-915).
const READS_OUR_OFFSETS: i16 = 9;

/// How the broker handles the controller's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RegistrationOutcome {
    Registered,
    /// Another live broker has this id. It may be this node's previous process, whose session has not timed out yet.
    Duplicate,
    OtherCluster,
    Again,
    Refused,
}

fn outcome_of(code: ErrorCode) -> RegistrationOutcome {
    match code {
        ErrorCode::None => RegistrationOutcome::Registered,
        ErrorCode::DuplicateBrokerRegistration => RegistrationOutcome::Duplicate,
        ErrorCode::InconsistentClusterId => RegistrationOutcome::OtherCluster,
        ErrorCode::InvalidRegistration
        | ErrorCode::InvalidRequest
        | ErrorCode::UnsupportedVersion
        | ErrorCode::ClusterAuthorizationFailed => RegistrationOutcome::Refused,
        _ => RegistrationOutcome::Again,
    }
}

impl<E: Env> LifecycleDriver<E> {
    /// Registers this broker. Retries after retriable errors, but only for `time_limit` if another live broker has its id.
    pub(super) async fn register(&self, time_limit: Duration) -> Result<(), LifecycleError> {
        let node_id = self.node.node_id;
        let began = self.env.now();
        let mut is_warned = false;
        let mut silent_controller = None;
        let endpoints = self.endpoints(false).await;
        loop {
            let answer = self.channel.register(self.registration(&endpoints), ANSWER_MAX).await;
            let (code, epoch, message) = match answer {
                Ok(epoch) => (ErrorCode::None, epoch, None),
                Err(refusal) => (refusal.code, NO_EPOCH, refusal.message),
            };
            match outcome_of(code) {
                RegistrationOutcome::Registered => {
                    self.broker_epoch.send_replace(epoch);
                    self.note_run(RunStage::Running).await;
                    tracing::info!(node_id, epoch, "registered this broker with the controller");
                    warn_of_features(&self.metadata.image());
                    return Ok(());
                }
                RegistrationOutcome::Duplicate if self.env.now() - began >= time_limit => {
                    return Err(LifecycleError::DuplicateId { node_id });
                }
                RegistrationOutcome::Duplicate if !is_warned => {
                    is_warned = true;
                    tracing::warn!(
                        node_id,
                        "another live broker has this node.id. If that is this node from before \
                         its restart, its session times out and this node continues by itself. If \
                         it is another machine, stop this node: it needs another node.id, and an \
                         empty data directory if its data is a copy"
                    );
                    self.env.sleep(FIRST_DUPLICATE_PAUSE).await;
                    continue;
                }
                RegistrationOutcome::OtherCluster => return Err(self.other_cluster_error(None)),
                RegistrationOutcome::Refused => {
                    let features = unsupported_features(&self.metadata.image().features);
                    let details = message.map(|message| message.to_string()).or(features);
                    let details =
                        details.map_or_else(String::new, |details| format!(": {details}"));
                    return Err(LifecycleError::Refused(format!("{}{details}", code.name())));
                }
                RegistrationOutcome::Again if code == ErrorCode::RequestTimedOut => {
                    self.warn_of_silent_controller(&mut silent_controller);
                    continue;
                }
                RegistrationOutcome::Duplicate | RegistrationOutcome::Again => {}
            }
            self.env.sleep(RETRY_PAUSE).await;
        }
    }

    /// Warns once for each active controller that does not answer. If the quorum has no leader at all, `quorum_watch` warns
    /// instead.
    fn warn_of_silent_controller(&self, warned: &mut Option<i32>) {
        let view = self.raft.watch().borrow().clone();
        if let (Some(leader), Some(address)) = (view.leader, view.leader_address)
            && warned.replace(leader) != Some(leader)
        {
            tracing::warn!(
                leader,
                address,
                "the active controller does not answer this broker's registration; check that it \
                 runs and that this node can reach its address. The broker keeps trying"
            );
        }
    }

    /// Longest wait for another live broker with this id, as long as Kafka's brokers try to register. Twice the
    /// session timeout alone may be too short: the session of this node's previous process starts again with each new
    /// controller.
    pub(crate) fn time_limit(&self) -> Duration {
        let config = self.config.get();
        let ms = |value: i32| Duration::from_millis(u64::try_from(value).unwrap_or(0));
        let session = ms(config.node.broker_session_timeout_ms) * 2;
        session.max(ms(config.node.initial_broker_registration_timeout_ms))
    }

    fn registration(&self, endpoints: &[ListenerEndpoint]) -> BrokerRegistrationRequest {
        let listeners = endpoints.iter().map(|endpoint| Listener {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..Default::default()
        });
        let features = SUPPORTED.iter().map(|feature| Feature {
            name: Str::from(feature.name),
            min_supported_version: feature.min,
            max_supported_version: feature.max,
            ..Default::default()
        });
        let config = self.config.get();
        let image = self.metadata.image();
        let log_dirs = self.data_dirs.online();
        // If the logs have kept every acknowledged record through a crash, the crash counts as a clean shutdown (KIP-966).
        let previous = self.data_dirs.intact_run();
        let crashed =
            previous.is_some_and(|run| run.stage == RunStage::Running).then(BrokerCrashed::field);
        let mut tagged = ottla_metadata::log_report::fields(&[]);
        tagged.extend(crashed.into_iter().chain(self.later_logs(&image)));
        tagged.indirect_sort_by_key(|field| field.tag);
        BrokerRegistrationRequest {
            broker_id: self.node.node_id,
            cluster_id: Str::copy_from(&self.node.cluster_id),
            incarnation_id: self.node.incarnation_id,
            listeners: listeners.collect(),
            features: features.collect(),
            rack: config.node.broker_rack.as_deref().map(Str::copy_from),
            log_dirs,
            previous_broker_epoch: previous.map_or(NO_EPOCH, |run| run.broker_epoch),
            unknown_tagged_fields: tagged,
            ..Default::default()
        }
    }

    /// Reports the logs whose leader epoch is higher than in the metadata. That happens if the metadata was restored from a backup.
    fn later_logs(&self, image: &MetadataImage) -> Option<RawTaggedField> {
        let logs = self.data_dirs.partitions().into_iter().filter_map(|log| {
            let id = PartitionId { topic_id: log.id().topic_id, partition: log.id().partition };
            if id.topic_id == Uuid::ONE {
                return None;
            }
            Some((id, log.leader_epoch()?))
        });
        report_later_logs(image, logs)
    }
}

fn warn_of_features(image: &MetadataImage) {
    if (1..READS_OUR_OFFSETS).contains(&image.features.metadata_version()) {
        tracing::warn!(
            "the cluster's metadata.version is below 3.5, and Apache Kafka before 3.5 cannot read the group offsets \
             that this node commits; use Kafka 3.5 or later beside this node, and to go back"
        );
    }
}

/// Names the cluster's feature levels that this node does not support, and the command that lowers them. The
/// controller's error does not name them.
fn unsupported_features(features: &Features) -> Option<String> {
    let own = |name: &str| SUPPORTED.iter().find(|own| own.name == name);
    let is_beyond = |(name, level): &(&Str, i16)| {
        own(name.as_str()).is_none_or(|own| *level < own.min || *level > own.max)
    };
    let unsupported_features: Vec<(&Str, i16)> = features.finalized().filter(is_beyond).collect();
    let named: Vec<String> =
        unsupported_features.iter().map(|(name, level)| format!("{name}={level}")).collect();
    let lowered: Vec<String> = unsupported_features
        .iter()
        .map(|(name, _)| {
            let level = own(name.as_str()).map_or(0, |own| own.max);
            format!(" --feature {name}={level}")
        })
        .collect();
    (!named.is_empty()).then(|| {
        format!(
            "the cluster uses {}, which this node does not support. Upgrade this node. Only if the \
             cluster has stored nothing that needs the feature, you may lower it instead: run \
             `kafka-features.sh --bootstrap-server HOST:PORT downgrade{}` with the address of a \
             broker of the cluster. Then start this node again",
            named.join(", "),
            lowered.concat()
        )
    })
}

/// Registers the broker again after the controller has lost its registration.
pub(super) async fn register_again<E: Env>(driver: &Arc<LifecycleDriver<E>>) {
    tracing::warn!(
        epoch = driver.broker_epoch(),
        "the controller does not know this broker's registration; the broker registers again"
    );
    if let Err(error) = driver.register(driver.time_limit()).await {
        // Without a registration the broker must not serve, because the roles in the metadata may be meant for another process with
        // its id.
        driver.env.fail_node(&format!("this broker cannot register again: {error}"));
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::MetadataRecord;
    use ottla_metadata::controller::Controller;
    use ottla_protocol::messages::FeatureLevelRecord;

    use super::*;

    #[test]
    fn unsupported_features_are_named() {
        let level = |name: &'static str, feature_level| -> MetadataRecord {
            FeatureLevelRecord { name: Str::from(name), feature_level, ..Default::default() }.into()
        };
        let known = [level("metadata.version", 33), level("group.version", 1)];
        let features = |records: &[MetadataRecord]| {
            Controller::from_snapshot(records, 9).unwrap().image().features.clone()
        };
        assert_eq!(unsupported_features(&features(&known)), None);
        let [version, group] = known;
        let text =
            unsupported_features(&features(&[version, group, level("no.version", 2)])).unwrap();
        assert!(text.contains("no.version=2") && !text.contains("group.version"), "{text}");
        assert!(text.contains("downgrade --feature no.version=0`"), "{text}");
    }

    #[test]
    fn only_lasting_errors_end_the_start() {
        assert_eq!(outcome_of(ErrorCode::None), RegistrationOutcome::Registered);
        assert_eq!(
            outcome_of(ErrorCode::DuplicateBrokerRegistration),
            RegistrationOutcome::Duplicate
        );
        assert_eq!(outcome_of(ErrorCode::InconsistentClusterId), RegistrationOutcome::OtherCluster);
        assert_eq!(outcome_of(ErrorCode::InvalidRegistration), RegistrationOutcome::Refused);
        assert_eq!(outcome_of(ErrorCode::UnsupportedVersion), RegistrationOutcome::Refused);
        assert_eq!(outcome_of(ErrorCode::RequestTimedOut), RegistrationOutcome::Again);
        assert_eq!(outcome_of(ErrorCode::UnknownServerError), RegistrationOutcome::Again);
    }
}
