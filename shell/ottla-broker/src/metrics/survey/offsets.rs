//! Collects the offsets of the partitions that one broker leads, and the timestamps of their records. This is part of the *survey*,
//! which gathers the cluster-wide metrics for one scrape.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::extensions::{NextRecord, TIME_ASKER, reflected};
use ottla_env::Env;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;

use super::{ClusterSurvey, SurveyedPartition};
use crate::api::handlers::list_offsets::{CONSUMER, EARLIEST, LATEST};
use crate::api::record_times;
use crate::metrics::Monitor;

/// The maximum number of partitions in one request. A larger request would delay the producers that share the other broker's
/// thread.
const PARTITIONS_MAX: usize = 2000;
/// Time that a scrape may spend on reading records of one broker. Later scrapes go on where it stopped.
const READ_MAX: Duration = Duration::from_millis(300);

/// The log start offsets and high watermarks, by the partition's index in the survey.
pub(super) async fn bounds<E: Env>(
    monitor: &Monitor<E>,
    survey: &ClusterSurvey,
    broker: i32,
) -> Vec<(usize, (i64, i64))> {
    let places = 0..survey.partitions.len();
    let led: Vec<usize> =
        places.filter(|place| survey.partitions[*place].state.leader == broker).collect();
    if broker == monitor.node.identity.node_id {
        let own = led.into_iter().filter_map(|place| {
            let SurveyedPartition { topic, index, .. } = &survey.partitions[place];
            let partition = monitor.node.partitions.partition(topic, *index)?;
            let offsets = partition.knows_committed_end().then(|| partition.log.offsets())?;
            Some((place, (offsets.log_start_offset, offsets.high_watermark)))
        });
        return own.collect();
    }
    let mut found = Vec::new();
    for some in led.chunks(PARTITIONS_MAX) {
        let [first, last] = [EARLIEST, LATEST]
            .map(|position| request(survey, some.iter().map(|place| (*place, position))));
        let Some(starts) = ask(monitor, survey, broker, first).await else { break };
        let Some(ends) = ask(monitor, survey, broker, last).await else { break };
        let starts = BTreeMap::from_iter(starts);
        found
            .extend(ends.into_iter().filter_map(|(place, end)| {
                Some((place, (starts.get(&place)?.offset, end.offset)))
            }));
    }
    found
}

/// The timestamps of the records at these offsets, as far as the broker finds them in time.
pub(super) async fn times<E: Env>(
    monitor: &Monitor<E>,
    survey: &ClusterSurvey,
    broker: i32,
    asked: &[(usize, i64)],
) -> Vec<((usize, i64), NextRecord)> {
    let env = &monitor.node.env;
    let mut found = Vec::new();
    let mut left = READ_MAX;
    for some in asked.chunks(PARTITIONS_MAX) {
        let positions = some.iter().map(|(place, offset)| (*place, reflected(*offset)));
        let request = ListOffsetsRequest {
            replica_id: TIME_ASKER,
            timeout_ms: i32::try_from(left.as_millis()).unwrap_or(0),
            ..request(survey, positions)
        };
        let began = env.now();
        let Some(answers) = ask(monitor, survey, broker, request).await else { break };
        left = left.saturating_sub(env.now() - began);
        found.extend(
            answers
                .iter()
                .map(|(place, answer)| ((*place, answer.offset), NextRecord::in_answer(answer))),
        );
    }
    found
}

fn request(
    survey: &ClusterSurvey,
    positions: impl Iterator<Item = (usize, i64)>,
) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for (place, timestamp) in positions {
        let SurveyedPartition { topic, index, .. } = &survey.partitions[place];
        let asked =
            ListOffsetsPartition { partition_index: *index, timestamp, ..Default::default() };
        match topics.last_mut().filter(|last| last.name == *topic) {
            Some(last) => last.partitions.push(asked),
            None => topics.push(ListOffsetsTopic {
                name: topic.clone(),
                partitions: vec![asked],
                ..Default::default()
            }),
        }
    }
    ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() }
}

/// Sends ListOffsets to a broker. Returns the results without an error, each with its partition's index in the survey. This node
/// sends the request to itself only for timestamps.
async fn ask<E: Env>(
    monitor: &Monitor<E>,
    survey: &ClusterSurvey,
    broker: i32,
    request: ListOffsetsRequest,
) -> Option<Vec<(usize, ListOffsetsPartitionResponse)>> {
    let response = match broker == monitor.node.identity.node_id {
        true => record_times::answer(&monitor.node, request).await,
        false => {
            monitor.peers.connection(broker, 0).await?.call(&request, Duration::ZERO).await.ok()?
        }
    };
    let mut found = Vec::new();
    for topic in response.topics {
        let answers =
            topic.partitions.into_iter().filter(|one| one.error_code == 0 && one.offset >= 0);
        found.extend(survey.placed(&topic.name, answers.map(|one| (one.partition_index, one))));
    }
    Some(found)
}
