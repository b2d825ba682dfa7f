//! Clients of streams groups for the tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::{
    GroupClient, GroupReply, ShardCommand, StreamsCommand, StreamsHeartbeat, StreamsOptions,
    StreamsReply, TransactionalProducer,
};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    Subtopology, TaskIds, TopicInfo, Topology,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, StreamsGroupHeartbeatRequest as Beat,
    StreamsGroupHeartbeatResponse as Answer,
};
use ottla_protocol::{ErrorCode, Str};

use crate::compactions::visible;
use crate::world::{GROUP, REBALANCE_MS, World, error, settings};

pub(crate) const ACTIVE: usize = 0;
pub(crate) const STANDBY: usize = 1;

/// Subtopology and partition, with the role.
pub(crate) type Holdings = BTreeMap<(Str, i32), usize>;

/// A shard with one streams group, and the settings of that group.
pub(crate) struct StreamsWorld {
    pub(crate) world: World,
    pub(crate) options: StreamsOptions,
    pub(crate) topology: Topology,
    pub(crate) version: i16,
    /// The internal topics that the last heartbeat found missing.
    pub(crate) missing: Vec<CreatableTopic>,
}

/// One thread of an application.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamsThread {
    pub(crate) id: Str,
    pub(crate) process: Str,
    pub(crate) instance: Option<Str>,
    pub(crate) epoch: i32,
    pub(crate) running: Holdings,
    /// The tasks in the last response that had any.
    pub(crate) told: Holdings,
}

impl StreamsWorld {
    /// A group whose topology reads the topic `in`, and has the changelog topic `log`. Neither topic exists yet, and assignments
    /// are computed without delay.
    pub(crate) fn bare() -> Self {
        let options = StreamsOptions {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 0,
            initial_rebalance_delay_ms: 0,
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            standby_replicas: 0,
            rack_aware_tags: Vec::new(),
        };
        let part =
            Subtopology { state_changelog_topics: vec![internal("log")], ..part("0", &["in"]) };
        let topology = Topology { subtopologies: vec![part], ..Default::default() };
        Self { world: World::new(settings()), options, topology, version: 1, missing: Vec::new() }
    }

    pub(crate) fn with_tasks(count: i32) -> Self {
        let mut streams = Self::bare();
        streams.world.create_topic(1, "in", count);
        streams.world.create_topic(2, "log", count);
        streams
    }

    fn ask(&mut self, command: StreamsCommand) -> StreamsReply {
        let token = self.world.token();
        let image = Arc::clone(&self.world.image);
        self.world.handle(ShardCommand::Streams { token, image, command });
        match self.world.answer(token) {
            Some(GroupReply::Streams(reply)) => reply,
            other => panic!("not an answer of a streams group: {other:?}"),
        }
    }

    pub(crate) fn send(&mut self, request: Beat) -> Answer {
        let version = self.version;
        let client = GroupClient::default();
        let options = self.options.clone();
        let beat = Box::new(StreamsHeartbeat { version, client, options, request });
        match self.ask(StreamsCommand::Heartbeat(beat)) {
            StreamsReply::Heartbeat(answer, missing) => {
                self.missing = missing;
                *answer
            }
            other => panic!("not an answer to a heartbeat: {other:?}"),
        }
    }

    pub(crate) fn describe(&mut self) -> DescribedGroup {
        match self.ask(StreamsCommand::Describe(Str::from(GROUP))) {
            StreamsReply::Describe(group) => *group,
            other => panic!("not a description: {other:?}"),
        }
    }

    /// The thread's next heartbeat: a join at epoch 0.
    pub(crate) fn request(&self, thread: &StreamsThread) -> Beat {
        let list = |role: usize| {
            let tasks = thread.running.iter().filter(|(_, own)| **own == role);
            let tasks = tasks.map(|((id, partition), _)| TaskIds {
                subtopology_id: id.clone(),
                partitions: vec![*partition],
                ..Default::default()
            });
            Some(tasks.collect())
        };
        let joins = thread.epoch == 0;
        Beat {
            group_id: Str::from(GROUP),
            member_id: thread.id.clone(),
            member_epoch: thread.epoch,
            instance_id: thread.instance.clone(),
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            topology: joins.then(|| self.topology.clone()),
            process_id: joins.then(|| thread.process.clone()),
            active_tasks: list(ACTIVE),
            standby_tasks: list(STANDBY),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        }
    }

    /// Sends the thread's next heartbeat, with a change. The thread follows the response at once.
    pub(crate) fn beat_with(
        &mut self,
        thread: &mut StreamsThread,
        change: impl FnOnce(&mut Beat),
    ) -> Answer {
        let mut request = self.request(thread);
        change(&mut request);
        let answer = self.send(request);
        if answer.error_code == 0 {
            thread.hear(&answer);
            thread.running = thread.told.clone();
        }
        answer
    }

    pub(crate) fn beat(&mut self, thread: &mut StreamsThread) -> Answer {
        self.beat_with(thread, |_| {})
    }

    pub(crate) fn leave(&mut self, thread: &StreamsThread, member_epoch: i32) -> ErrorCode {
        error(self.send(Beat { member_epoch, ..self.request(thread) }).error_code)
    }

    /// Lets the threads send heartbeats until the group is stable.
    pub(crate) fn settle(&mut self, threads: &mut [StreamsThread]) {
        for _ in 0..6 {
            for thread in &mut *threads {
                let answer = self.beat(thread);
                assert_eq!(answer.error_message, None);
            }
            self.world.advance(self.options.assignment_interval_ms.into());
        }
        assert_eq!(self.describe().group_state, "Stable");
    }

    /// Commits an offset of `in`, in a transaction if `producer` is set.
    pub(crate) fn commit(
        &mut self,
        member_id: &Str,
        epoch: i32,
        partition_index: i32,
        producer: Option<i64>,
    ) -> ErrorCode {
        let partition = OffsetCommitRequestPartition { partition_index, ..Default::default() };
        let name = Str::from("in");
        let partitions = vec![partition];
        let request = OffsetCommitRequest {
            group_id: Str::from(GROUP),
            member_id: member_id.clone(),
            generation_id_or_member_epoch: epoch,
            topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        let token = self.world.token();
        self.world.handle(match producer.map(|id| TransactionalProducer { id, epoch: 0 }) {
            None => ShardCommand::OffsetCommit {
                token,
                version: 9,
                request,
                log_starts: Default::default(),
            },
            Some(producer) => ShardCommand::TransactionalOffsetCommit {
                token,
                version: 5,
                producer,
                request,
                log_starts: Default::default(),
            },
        });
        match self.world.answer(token) {
            Some(GroupReply::OffsetCommit(answer)) => {
                error(answer.topics[0].partitions[0].error_code)
            }
            other => panic!("not an answer to a commit: {other:?}"),
        }
    }

    /// Loads the shard from its log. From position `read` on, only the last record of each key is replayed, as if the log cleaner
    /// had overtaken the load there.
    pub(crate) fn load_compacted(&mut self, read: usize) {
        let log = &self.world.log;
        let last: BTreeMap<_, _> = log.iter().enumerate().map(|(at, one)| (&one.key, at)).collect();
        let loaded = self.world.replayed(|at| at < read || last[&log[at].key] == at);
        assert_eq!(visible(loaded.hard()), visible(self.world.shard.hard()), "{read} were read");
        self.world.restart_with(loaded);
    }
}

impl StreamsThread {
    pub(crate) fn new(id: &str, process: &str) -> Self {
        Self { id: Str::copy_from(id), process: Str::copy_from(process), ..Self::default() }
    }

    /// Applies a heartbeat response: starts new tasks, but revokes none yet.
    pub(crate) fn hear(&mut self, answer: &Answer) {
        self.epoch = answer.member_epoch;
        let (Some(active), Some(standby)) = (&answer.active_tasks, &answer.standby_tasks) else {
            return;
        };
        self.told.clear();
        for (role, list) in [(ACTIVE, active), (STANDBY, standby)] {
            for ids in list {
                let task = |partition: &i32| ((ids.subtopology_id.clone(), *partition), role);
                self.told.extend(ids.partitions.iter().map(task));
            }
        }
        for (task, role) in &self.told {
            let running = self.running.entry(task.clone()).or_insert(*role);
            *running = (*running).min(*role);
        }
    }

    pub(crate) fn partitions(&self, role: usize) -> Vec<i32> {
        self.running.iter().filter(|(_, own)| **own == role).map(|(task, _)| task.1).collect()
    }
}

/// Threads with these ids, each in a process of its own.
pub(crate) fn threads<const N: usize>(ids: [&str; N]) -> [StreamsThread; N] {
    ids.map(|id| StreamsThread::new(id, id))
}

pub(crate) fn part(id: &'static str, sources: &[&'static str]) -> Subtopology {
    let source_topics = sources.iter().map(|name| Str::from(*name)).collect();
    Subtopology { subtopology_id: Str::from(id), source_topics, ..Default::default() }
}

pub(crate) fn internal(name: &'static str) -> TopicInfo {
    TopicInfo { name: Str::from(name), ..Default::default() }
}

pub(crate) fn statuses(answer: &Answer) -> Vec<i8> {
    answer.status.as_ref().unwrap().iter().map(|status| status.status_code).collect()
}
