//! Gives the driver of the metadata quorum (`ottla-quorum`) access to the node's credentials and metrics.

use std::sync::Arc;

use ottla_client::ClientOptions;
use ottla_env::Env;
use ottla_quorum::{OpeningLink, QuorumHost, QuorumMeasure};

use super::NodeHandles;
use crate::meters::NodeMeters;
use crate::security::keyring::{Keyring, PeerRole};

pub(crate) struct HostingNode {
    keyring: Arc<Keyring>,
    meters: Arc<NodeMeters>,
}

impl HostingNode {
    pub(crate) fn new<E: Env>(handles: &NodeHandles<E>) -> Self {
        Self { keyring: Arc::clone(handles.config.keyring()), meters: Arc::clone(&handles.meters) }
    }
}

impl<E: Env> QuorumHost<E> for HostingNode {
    fn connect<'a>(
        &'a self,
        env: &'a E,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> OpeningLink<'a, E> {
        Box::pin(self.keyring.connect(env, PeerRole::Controller, address, options))
    }

    fn measure(&self, event: QuorumMeasure) {
        let quorum = &self.meters.quorum;
        let now = || self.meters.now();
        match event {
            QuorumMeasure::Appended { offsets, leads } => quorum.appended(now(), offsets, leads),
            QuorumMeasure::Committed { high_watermark } => quorum.committed(now(), high_watermark),
            QuorumMeasure::LeaderChanged { has_leader } => quorum.leader_changed(now(), has_leader),
            QuorumMeasure::Requested => quorum.requests.add(1),
            QuorumMeasure::Exchanged { sent, received, is_answered } => {
                quorum.exchanged((sent, received), is_answered)
            }
        }
    }
}
