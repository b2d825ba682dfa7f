//! The two protocols by which consumers share the partitions of a group.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::Str;
use tokio::sync::Notify;

use super::ConsumerOptions;
use super::coordinated::{CoordinatedMembership, WantedTopics};
use super::membership::Membership;
use crate::client::{Client, Lane};
use crate::error::{Error, Result};
use crate::offsets::Committer;

/// How the members of a group get their partitions. A group can have members of both kinds for a while.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// One member assigns the partitions, by the first assignor of [`ConsumerOptions::assignors`] that all know.
    #[default]
    Classic,
    /// The coordinator assigns the partitions, and members go on reading the partitions that do not move (KIP-848). The cluster
    /// sets the session timeout and the heartbeat interval.
    Consumer {
        /// An assignor that the cluster offers, such as "uniform" or "range". `None` is its default.
        assignor: Option<Str>,
    },
}

/// The consumer's membership in its group.
pub(super) enum GroupMembership<E: Env> {
    Classic(Membership<E>),
    Coordinated(CoordinatedMembership<E>),
}

impl<E: Env> GroupMembership<E> {
    pub(super) fn join(
        client: Client<E>,
        options: &ConsumerOptions,
        protocol: &GroupProtocol,
        group: Str,
        topics: WantedTopics,
        wake: Arc<Notify>,
    ) -> Result<Self> {
        Ok(match (protocol, topics) {
            (GroupProtocol::Classic, WantedTopics::Named(topics)) => {
                GroupMembership::Classic(Membership::new(client, options, group, topics, wake))
            }
            (GroupProtocol::Classic, WantedTopics::Matching(_)) => {
                let text = "a subscription to a pattern needs GroupProtocol::Consumer";
                return Err(Error::Invalid(text.to_owned()));
            }
            (GroupProtocol::Consumer { assignor }, topics) => {
                let group = (group, assignor.clone());
                let joined = CoordinatedMembership::join(client, options, group, topics, wake);
                GroupMembership::Coordinated(joined)
            }
        })
    }

    /// Replaces the subscription. Returns false if the member has to join anew for that.
    pub(super) fn subscribe(&self, topics: &WantedTopics) -> bool {
        match self {
            GroupMembership::Classic(_) => false,
            GroupMembership::Coordinated(member) => {
                member.subscribe(topics.clone());
                true
            }
        }
    }

    pub(super) fn lane(&self) -> Lane {
        match self {
            GroupMembership::Classic(member) => member.lane(),
            GroupMembership::Coordinated(member) => member.lane(),
        }
    }

    /// The member and its generation or epoch, for commits.
    pub(super) fn committer(&self) -> Committer {
        match self {
            GroupMembership::Classic(member) => member.committer().clone(),
            GroupMembership::Coordinated(member) => member.committer(),
        }
    }

    /// Generation or epoch in which partitions were last assigned; -1 if there is none.
    pub(super) fn owned_since(&self) -> i32 {
        match self {
            GroupMembership::Classic(member) => member.owned_since(),
            GroupMembership::Coordinated(member) => member.owned_since(),
        }
    }

    /// Asks for the member's current epoch.
    pub(super) fn refresh(&self) {
        if let GroupMembership::Coordinated(member) = self {
            member.refresh();
        }
    }

    pub(super) async fn leave(&mut self) {
        match self {
            GroupMembership::Classic(member) => member.leave().await,
            GroupMembership::Coordinated(member) => member.leave().await,
        }
    }
}
