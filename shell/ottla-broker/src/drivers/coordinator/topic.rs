//! Creates the coordinator's topic. It never deletes one.

use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::ErrorCode;

use super::{CoordinatedTopic, CoordinatorDriver};

/// Creates the topic with Kafka's settings, if it does not exist. A cluster needs enough brokers for its replicas. A node
/// that is configured as the only one gets a single replica.
pub(super) async fn ensure<E: Env, K: CoordinatedTopic>(
    driver: &CoordinatorDriver<E, K>,
) -> Result<(), ErrorCode> {
    if driver.metadata.image().topics.contains(K::TOPIC) {
        return Ok(());
    }
    let topic = K::new_topic(&driver.config.get());
    let replicas = topic.replication_factor;
    let made = driver.channel.ensure_topics(vec![topic]).await;
    match made.into_iter().next() {
        Some(Ok(())) => Ok(()),
        Some(Err(refusal)) => {
            warn_of_missing_topic(driver, replicas, &refusal);
            Err(ErrorCode::CoordinatorNotAvailable)
        }
        None => Err(ErrorCode::CoordinatorNotAvailable),
    }
}

/// Logs why the topic cannot be created, with a pause between warnings: clients retry often.
fn warn_of_missing_topic<E: Env, K: CoordinatedTopic>(
    driver: &CoordinatorDriver<E, K>,
    replicas: i16,
    refusal: &Refusal,
) {
    if !driver.topic_warning.is_over(&driver.env) {
        return;
    }
    let error = refusal.code.name();
    let message = refusal.message.as_deref().unwrap_or_default();
    tracing::warn!(
        error,
        message,
        replicas,
        brokers = driver.live_brokers(),
        "cannot create {}, so {} have no coordinator; start at least as many brokers as it needs \
         replicas, or lower {}",
        K::TOPIC,
        K::SUBJECT,
        K::REPLICATION_KEY
    );
}
