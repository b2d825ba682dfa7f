//! Adds the committed offsets to a survey, which is a snapshot of all groups with their members and their lag.

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use ottla_protocol::private_fields::{QueueProgress, RemovedUnread};

use super::GroupSurvey;
use crate::admin::{Admin, PartitionLag};
use crate::error::Error;
use crate::offsets::Committed;
use crate::topic_partition::TopicPartition;

impl<E: Env> Admin<E> {
    pub(super) async fn add_committed(&self, survey: &mut GroupSurvey) {
        let requests = survey.requests(|group| !group.is("share"), offsets_request);
        for (_, answer) in self.round(requests, &mut survey.failed).await {
            survey.add_offsets(answer);
        }
        let requests = survey.requests(|group| group.is("share"), starts_request);
        for (_, answer) in self.round(requests, &mut survey.failed).await {
            survey.add_starts(answer);
        }
    }

    /// Adds only the stored counts of removed records, to groups that have their offsets already. A partition is missing there if
    /// its last commit was negative.
    pub(super) async fn add_removed(&self, survey: &mut GroupSurvey) {
        let requests = survey.requests(|_| true, offsets_request);
        for (_, answer) in self.round(requests, &mut survey.failed).await {
            for found in answer.groups {
                let Some(group) = survey.answered(&found.group_id, found.error_code) else {
                    continue;
                };
                for topic in &found.topics {
                    for one in &topic.partitions {
                        let partition = TopicPartition::new(&topic.name, one.partition_index);
                        let rows = &mut group.partitions;
                        let found = rows.binary_search_by(|row| row.partition.cmp(&partition));
                        let at = found.unwrap_or_else(|at| {
                            rows.insert(at, PartitionLag::new(partition, None, None));
                            at
                        });
                        rows[at].stored_removed =
                            RemovedUnread::among(&one.unknown_tagged_fields).unwrap_or(0);
                    }
                }
            }
        }
    }
}

fn offsets_request(names: Vec<Str>) -> OffsetFetchRequest {
    let group = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
    OffsetFetchRequest {
        groups: names.into_iter().map(group).collect(),
        unknown_tagged_fields: vec![RemovedUnread::question()],
        ..Default::default()
    }
}

fn starts_request(names: Vec<Str>) -> DescribeShareGroupOffsetsRequest {
    let groups = names.into_iter().map(|group_id| DescribeShareGroupOffsetsRequestGroup {
        group_id,
        topics: None,
        ..Default::default()
    });
    DescribeShareGroupOffsetsRequest {
        groups: groups.collect(),
        unknown_tagged_fields: vec![QueueProgress::question()],
    }
}

impl GroupSurvey {
    fn add_offsets(&mut self, answer: OffsetFetchResponse) {
        for found in answer.groups {
            let Some(group) = self.answered(&found.group_id, found.error_code) else { continue };
            for topic in found.topics {
                group.partitions.extend(topic.partitions.into_iter().map(|one| {
                    let committed = (one.committed_offset >= 0).then(|| Committed {
                        offset: one.committed_offset,
                        leader_epoch: one.committed_leader_epoch,
                        metadata: one.metadata.unwrap_or_default(),
                    });
                    let partition = TopicPartition::new(&topic.name, one.partition_index);
                    let mut row = PartitionLag::new(partition, committed, None);
                    row.stored_removed =
                        RemovedUnread::among(&one.unknown_tagged_fields).unwrap_or(0);
                    row
                }));
            }
        }
    }

    fn add_starts(&mut self, answer: DescribeShareGroupOffsetsResponse) {
        for found in answer.groups {
            let Some(group) = self.answered(&found.group_id, found.error_code) else { continue };
            for topic in found.topics {
                if let Some(one) = topic.partitions.iter().find(|one| one.error_code != 0) {
                    group.error.get_or_insert_with(|| {
                        Error::answer(one.error_code, "read the state of the share group", None)
                    });
                }
                group.partitions.extend(topic.partitions.iter().map(|one| {
                    let progress = QueueProgress::among(&one.unknown_tagged_fields);
                    let start = (one.error_code == 0 && one.start_offset >= 0).then(|| Committed {
                        offset: progress.map_or(one.start_offset, |known| known.first_unfinished),
                        leader_epoch: one.leader_epoch,
                        metadata: Str::default(),
                    });
                    let partition = TopicPartition::new(&topic.topic_name, one.partition_index);
                    let mut row = PartitionLag::new(partition, start, None);
                    row.unfinished =
                        Some(one.lag).filter(|lag| *lag >= 0 && row.committed.is_some());
                    row.finished = progress.map(|known| known.finished);
                    row.stored_removed = progress.map_or(0, |known| known.removed_unread);
                    row
                }));
            }
        }
    }
}
