//! The settings that limit the speed at which replicas move (KIP-73).

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::{Admin, ConfigChange, Resource};
use crate::client::Target;
use crate::error::Result;
use crate::topic_partition::TopicPartition;

const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// The replicas and brokers that a throttle applies to.
#[derive(Debug, Clone, Default)]
pub struct ThrottledMoves {
    /// For each topic, the throttled leader replicas and follower replicas, in the format of the topic's settings.
    topics: BTreeMap<Str, [BTreeSet<String>; 2]>,
    /// The brokers to throttle. `None` stands for the cluster-wide default.
    brokers: BTreeSet<Option<i32>>,
}

impl ThrottledMoves {
    /// All replicas of these topics, on all brokers. This suits moves that are not planned yet.
    pub fn of_topics(topics: impl IntoIterator<Item = Str>) -> ThrottledMoves {
        let all = || BTreeSet::from(["*".to_owned()]);
        let topics = topics.into_iter().map(|topic| (topic, [all(), all()])).collect_map();
        ThrottledMoves { topics, brokers: BTreeSet::from([None]) }
    }

    /// Adds a partition whose replicas move between these brokers.
    pub fn add(&mut self, partition: &TopicPartition, from: &[i32], to: &[i32]) {
        let lists = self.topics.entry(partition.topic.clone()).or_default();
        for id in from.iter().chain(to) {
            lists[usize::from(!from.contains(id))].insert(format!("{}:{id}", partition.partition));
            self.brokers.insert(Some(*id));
        }
    }
}

impl<E: Env> Admin<E> {
    /// Limits the bytes a second that each broker sends and fetches for these moves, or with `None` removes the limit.
    /// The lists of a topic replace its earlier ones. Returns the brokers that were left out because they do not run.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn throttle_moves(
        &self,
        moves: &ThrottledMoves,
        rate: Option<u64>,
    ) -> Result<Vec<i32>> {
        for (topic, lists) in &moves.topics {
            self.throttle_topic(topic, rate.and(Some(lists))).await?;
        }
        self.set_rates(moves.brokers.iter().copied(), &RATES, rate).await
    }

    /// Limits the bytes a second that these brokers copy between their data directories. Result and errors are those of
    /// [`Admin::throttle_moves`].
    pub async fn throttle_directories(
        &self,
        brokers: &BTreeSet<i32>,
        rate: u64,
    ) -> Result<Vec<i32>> {
        self.set_rates(brokers.iter().copied().map(Some), &[DIRECTORY_RATE], Some(rate)).await
    }

    /// Removes all throttles of these topics and brokers. Result and errors are those of [`Admin::throttle_moves`].
    pub async fn clear_throttles(
        &self,
        topics: &BTreeSet<Str>,
        brokers: &BTreeSet<i32>,
    ) -> Result<Vec<i32>> {
        for topic in topics {
            self.throttle_topic(topic, None).await?;
        }
        let keys = [RATES[0], RATES[1], DIRECTORY_RATE];
        self.set_rates(brokers.iter().copied().map(Some), &keys, None).await
    }

    async fn throttle_topic(
        &self,
        topic: &Str,
        lists: Option<&[BTreeSet<String>; 2]>,
    ) -> Result<()> {
        let changes = [0, 1].map(|at| {
            let list = lists.map(|lists| Vec::from_iter(lists[at].iter().cloned()).join(","));
            ConfigChange::to(REPLICAS[at], list.as_deref())
        });
        match self.alter_configs(&Resource::Topic(topic.clone()), &changes, false).await {
            // A topic that was deleted meanwhile must not leave the others throttled.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
            outcome => outcome,
        }
    }

    async fn set_rates(
        &self,
        brokers: impl Iterator<Item = Option<i32>>,
        keys: &[&'static str],
        rate: Option<u64>,
    ) -> Result<Vec<i32>> {
        let rate = rate.map(|rate| rate.to_string());
        let changes: Vec<_> =
            keys.iter().map(|key| ConfigChange::to(key, rate.as_deref())).collect();
        let running = &self.client.cluster().brokers;
        let mut left_out = Vec::new();
        for broker in brokers {
            let target = match broker {
                Some(id) if running.contains_key(&id) => Target::Broker(id),
                Some(id) if !running.is_empty() => {
                    left_out.push(id);
                    continue;
                }
                // A client that is connected to the controllers knows no brokers, so send the change to the controller.
                _ => Target::Controller,
            };
            self.alter_configs_at(target, &Resource::Broker(broker), &changes, false).await?;
        }
        Ok(left_out)
    }
}
