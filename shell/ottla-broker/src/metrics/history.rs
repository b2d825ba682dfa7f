//! Takes the samples of the console's plots, and sums up the lag of groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;

use super::Monitor;
use super::survey::{self, ClusterSurvey, SurveyedGroup};
use crate::activity::{ActivitySample, GroupBacklog, SurveyScope, TopicBacklog};

impl<E: Env> Monitor<E> {
    /// The current metadata.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.node.metadata.image()
    }

    /// Adds a sample to the node's history. It reads three counters of each topic.
    pub fn sample(&self, at_ms: i64) {
        let (meters, now) = (&self.node.meters, self.node.env.now());
        let mut history = meters.history.lock();
        let seconds =
            (now - std::mem::replace(&mut history.sampled_at, now)).as_secs_f32().max(1e-3);
        let mut rates = [0.0; 3];
        for topic in self.node.partitions.topics() {
            let totals =
                [&topic.meters.records_in, &topic.meters.bytes_in, &topic.meters.bytes_out];
            for ((rate, growth), total) in rates.iter_mut().zip(&topic.meters.growth).zip(totals) {
                *rate += growth.sample(total.get(), seconds);
            }
        }
        let produce = meters.requests.used().into_iter().find(|(name, _)| *name == "Produce");
        let times =
            produce.map(|(_, api)| api.times[api.times.len() - 1].read()).unwrap_or_default();
        let recent = times.clone().since(&std::mem::replace(&mut history.produce_times, times));
        let produce_ms = [500, 990].map(|per_mille| recent.quantile(per_mille) as f32 / 1e3);
        let ([records_in, bytes_in, bytes_out], worst_lag_ms) =
            (rates, history.worst_lag_ms as f32);
        history.add(ActivitySample {
            at_ms,
            records_in,
            bytes_in,
            bytes_out,
            produce_ms,
            worst_lag_ms,
        });
    }

    /// The groups, and the brokers whose answers are missing. Later samples have the worst lag that this finds.
    pub async fn group_backlogs(
        &self,
        scope: SurveyScope,
    ) -> (BTreeMap<Str, GroupBacklog>, BTreeSet<i32>) {
        if !self.image().topics.contains("__consumer_offsets") {
            return Default::default();
        }
        let survey = survey::take(self, scope).await;
        let groups: BTreeMap<_, _> =
            survey.groups.iter().map(|(id, group)| (id.clone(), backlog(&survey, group))).collect();
        let worst =
            groups.values().flat_map(|group| &group.topics).filter_map(|topic| topic.millis).max();
        self.node.meters.history.lock().worst_lag_ms = worst.unwrap_or(0);
        (groups, survey.silent)
    }
}

fn backlog(survey: &ClusterSurvey, group: &SurveyedGroup) -> GroupBacklog {
    let mut topics: Vec<TopicBacklog> = Vec::new();
    for (&place, &committed) in &group.offsets {
        let (topic, (records, millis)) =
            (&survey.partitions[place].topic, survey.lag(place, committed));
        match topics.last_mut().filter(|last| last.topic == *topic) {
            // Clients may commit any number, so the sums must not overflow.
            Some(sum) => {
                sum.committed_sum = sum.committed_sum.saturating_add(committed);
                sum.records = sum.records.into_iter().chain(records).reduce(i64::saturating_add);
                sum.millis = sum.millis.max(millis);
            }
            None => topics.push(TopicBacklog {
                topic: topic.clone(),
                committed_sum: committed,
                records,
                millis,
            }),
        }
    }
    GroupBacklog { members: group.members, topics }
}
