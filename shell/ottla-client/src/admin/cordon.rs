//! Cordons and uncordons a broker: a cordoned ("closed") broker gets no new replicas. The state is Kafka's own setting (KIP-1066),
//! which Kafka's tools show and its controllers respect.

use ottla_env::Env;
use ottla_protocol::ErrorCode;

use super::{Admin, ConfigChange, Resource};
use crate::client::Target;
use crate::error::Result;

pub(super) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
pub(super) const ALL_LOG_DIRS: &str = "*";

impl<E: Env> Admin<E> {
    /// Cordons a broker, so that it gets no new replicas, or uncordons it. With Ottla this also works while the broker is down.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn set_broker_closed(&self, id: i32, is_closed: bool) -> Result<()> {
        let broker = Resource::Broker(Some(id));
        let change = [ConfigChange::to(CORDONED_LOG_DIRS, is_closed.then_some(ALL_LOG_DIRS))];
        match self.alter_configs_at(Target::Controller, &broker, &change, false).await {
            // Apache Kafka accepts the change only from the broker itself.
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
                self.alter_configs(&broker, &change, false).await
            }
            outcome => outcome,
        }
    }
}
