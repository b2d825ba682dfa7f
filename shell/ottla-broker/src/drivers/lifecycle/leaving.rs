//! The controlled shutdown: a broker waits for the controller to move its leaderships, as long as that can happen.

use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};

use super::{LifecycleDriver, NO_EPOCH};
use crate::log::RunStage;

/// How long the last live broker waits for the controller to record its shutdown.
const LAST_WORD_MAX: Duration = Duration::from_secs(1);

impl<E: Env> LifecycleDriver<E> {
    /// Asks the controller to move this broker's leaderships to others before the broker stops. Waits for at most
    /// `limit`. Returns `false` if the controller has not confirmed the shutdown by then.
    pub(crate) async fn leave(&self, limit: Duration) -> bool {
        let image = self.metadata.image();
        let others = image.live_brokers().any(|broker| broker.id != self.node.node_id);
        let hands_over = self.config.get().node.controlled_shutdown_enable;
        let is_silent = self.broker_epoch() == NO_EPOCH || self.metadata.failed().is_some();
        // The last broker has no leaderships to transfer, but it still reports its shutdown. Otherwise the controller could not
        // later distinguish a backup that was taken while this node ran from a crash of the node. If the last broker is itself a
        // controller, no quorum is left to report to.
        let is_last = !others && image.brokers.len() > 1 && !self.config.get().is_controller();
        let tells = others || (is_last && !planted(Plant::LastBrokerLeavesSilently));
        if !tells || !hands_over || is_silent {
            return true;
        }
        self.note_run(RunStage::Stopping).await;
        self.wants_shutdown.send_replace(true);
        let mut may_shut_down = self.may_shut_down.subscribe();
        let agreed = async move { may_shut_down.wait_for(|may| *may).await.is_ok() };
        let reason = tokio::select! {
            biased;
            agreed = agreed => return agreed,
            () = self.until_last() => return false,
            () = self.until_without_controller() => "no controller answers",
            () = self.env.sleep(limit) => "the controller did not finish in time",
        };
        tracing::warn!(
            reason,
            "this broker stops before the controller has moved its leaderships; its partitions \
             have no leader until the controller notices"
        );
        false
    }

    /// Completes [`LAST_WORD_MAX`] after all other brokers have begun to stop.
    async fn until_last(&self) {
        let has_successor = |image: &MetadataImage| {
            image.brokers.iter().any(|broker| broker.id != self.node.node_id && broker.is_active())
        };
        let _stopped =
            self.metadata.watch_image().wait_for(|image| !has_successor(image)).await.is_err();
        self.env.sleep(LAST_WORD_MAX).await;
    }

    /// Completes when no controller has answered for as long as the quorum needs to replace a dead leader. The
    /// controllers have then probably stopped too.
    async fn until_without_controller(&self) {
        let config = self.config.get();
        let ms = config.quorum.fetch_timeout_ms.saturating_add(config.quorum.election_timeout_ms);
        let time_limit = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let mut answers = self.heartbeat_answers.subscribe();
        while let Ok(Ok(())) = self.env.timeout(time_limit, answers.changed()).await {}
    }
}
