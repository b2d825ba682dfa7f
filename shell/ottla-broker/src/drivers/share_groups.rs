//! Sends commands to share groups in the group coordinator. A command may start a job: requests to the share coordinators that
//! initialize, change or delete the group's stored state. This module runs those jobs.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::share::command::{
    ShareGroupAnswer, ShareGroupCommand, StateJob, StateJobOutcome,
};
use ottla_coordinator::share_state::wire::StateAnswers;
use ottla_coordinator::{
    GroupReply, GroupShard, JobStamp, RequestToken, ShardCommand, ShareStateKey, StateOperation,
};
use ottla_env::{Env, WarningPause};
use ottla_metadata::controller::Refusal;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;
use tokio::sync::oneshot;

use crate::drivers::coordinator::LiveShard;
use crate::drivers::groups::GroupCoordinator;
use crate::drivers::leader_offsets::LeaderOffsets;
use crate::drivers::share_state::link::ShareStateLink;
use crate::log::TransactionRule;

/// A command that needs a job waits at most this long for the group's previous job, and retries after each `BUSY_PAUSE`.
const BUSY_MAX: Duration = Duration::from_secs(10);
const BUSY_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct ShareGroupDriver<E: Env> {
    groups: Arc<GroupCoordinator<E>>,
    link: Arc<ShareStateLink<E>>,
    leader_offsets: Arc<LeaderOffsets<E>>,
    failure_warning: WarningPause,
}

/// Receives the share coordinators' responses once the group has recorded them. They are empty if there was no job.
pub(crate) type StateJobEnd = oneshot::Receiver<Result<StateAnswers, Refusal>>;

type Answered = Result<(ShareGroupAnswer, Option<(StateJob, JobStamp)>), Refusal>;

impl<E: Env> ShareGroupDriver<E> {
    pub(crate) fn new(
        groups: Arc<GroupCoordinator<E>>,
        link: Arc<ShareStateLink<E>>,
        leader_offsets: Arc<LeaderOffsets<E>>,
    ) -> Arc<Self> {
        Arc::new(Self { groups, link, leader_offsets, failure_warning: WarningPause::new() })
    }

    /// Sends a command to a share group, and returns its reply together with a receiver for the end of its job. The job runs in a
    /// task of its own, even if the caller is dropped.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        group: &Str,
        command: ShareGroupCommand,
    ) -> Result<(ShareGroupAnswer, StateJobEnd), Refusal> {
        let live = self.groups.shard_of(group).await.map_err(Refusal::bare)?;
        let (answer, answered) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let driver = Arc::clone(self);
        let group = group.clone();
        let is_from_beginning =
            matches!(&command, ShareGroupCommand::Heartbeat(beat) if beat.starts_at_beginning);
        self.groups.env.spawn("share group", async move {
            let (token, reply) = driver.step(&live, &group, command).await;
            let mut is_unsure = reply.is_err();
            let (reply, job) = match reply.map_err(Refusal::bare).flatten() {
                Ok((answer, job)) => (Ok(answer), job),
                Err(refusal) => (Err(refusal), None),
            };
            // The caller may be gone.
            let _gone = answer.send(reply);
            let finish =
                |outcome| driver.step(&live, &group, ShareGroupCommand::Finish(token, outcome));
            let mut answers = Ok(StateAnswers::new());
            if let Some((mut job, stamp)) = job {
                if is_from_beginning {
                    driver.begin_at_log_starts(&mut job).await;
                }
                let (got, outcome) = driver.carry_out(&group, job, stamp).await;
                let (_, recorded) = finish(outcome).await;
                is_unsure = recorded.is_err();
                answers = recorded.map_err(Refusal::bare).flatten().map(|_| got);
            }
            if is_unsure {
                // After a failed write the group may still consider the job to be running. End it as failed, which needs no record.
                let _ended_or_unloaded = finish(StateJobOutcome::default()).await;
            }
            let _gone = end.send(answers);
        });
        let answer = answered.await.unwrap_or(Err(Refusal::bare(ErrorCode::NotCoordinator)))?;
        Ok((answer, ended))
    }

    /// Alters or deletes offsets. Returns the response of the share coordinators for each partition that was changed.
    pub(crate) async fn change(
        self: &Arc<Self>,
        group: &Str,
        command: ShareGroupCommand,
    ) -> Result<StateAnswers, Refusal> {
        let env = &self.groups.env;
        let deadline = env.now() + BUSY_MAX;
        let mut may_retry = true;
        while env.now() < deadline {
            let (answer, ended) = self.ask(group, command.clone()).await?;
            if answer != ShareGroupAnswer::Busy {
                let answers =
                    ended.await.unwrap_or(Err(Refusal::bare(ErrorCode::NotCoordinator)))?;
                // FENCED_STATE_EPOCH means that an earlier group of this name has left state with a higher epoch. The group's epoch
                // has been raised above that by now, so retry once.
                let mut refusals = answers.values().filter_map(|answer| answer.as_ref().err());
                if !(std::mem::take(&mut may_retry)
                    && refusals.any(|one| one.code == ErrorCode::FencedStateEpoch))
                {
                    return Ok(answers);
                }
                continue;
            }
            env.sleep(BUSY_PAUSE).await;
        }
        let message = "An earlier change of the group's state has not ended yet.";
        Err(Refusal::new(ErrorCode::CoordinatorLoadInProgress, message))
    }

    /// Runs one command. A job must be finished on the shard that began it, because its token means something else after a reload.
    async fn step(
        &self,
        live: &Arc<LiveShard<E, GroupShard>>,
        group: &Str,
        command: ShareGroupCommand,
    ) -> (RequestToken, Result<Answered, ErrorCode>) {
        let image = self.groups.metadata.image();
        let group = group.clone();
        let mut own = RequestToken(0);
        let command = |token| {
            own = token;
            ShardCommand::Share { token, image, group, command }
        };
        let asked = self.groups.ask_shard_with_end(live, TransactionRule::Any, command);
        let reply = match asked.await {
            Ok((GroupReply::Share(reply), offset)) => {
                // The stamp lets the share coordinator order the jobs of a group. A later job with different work writes a record
                // first, so its stamp has a higher offset.
                let topic_id = live.partition().topic_id();
                let leader_epoch = live.epoch();
                let stamp = JobStamp { topic_id, leader_epoch, offset };
                Ok(reply.map(|(answer, job)| (answer, job.map(|job| (job, stamp)))))
            }
            Ok(_) => Err(ErrorCode::UnknownServerError),
            Err(code) => Err(code),
        };
        (own, reply)
    }

    /// Replaces the start offset 0, which stands for the first record, by the log start offset. Otherwise the records that were
    /// removed before the group existed would count as removed unread.
    async fn begin_at_log_starts(&self, job: &mut StateJob) {
        let partitions = job.initialize.iter().flat_map(|(id, starts)| {
            starts.iter().filter(|(_, start)| **start == 0).map(|(index, _)| (*id, *index))
        });
        let partitions = partitions.collect();
        for ((id, index), log_start) in
            self.leader_offsets.log_starts(&self.groups.metadata.image(), partitions).await
        {
            if let Some(starts) = job.initialize.get_mut(&id) {
                starts.insert(index, log_start);
            }
        }
    }

    async fn carry_out(
        &self,
        group: &Str,
        job: StateJob,
        stamp: JobStamp,
    ) -> (StateAnswers, StateJobOutcome) {
        let stamp = Some(stamp);
        let key = |topic_id: Uuid, partition: i32| ShareStateKey {
            group: group.clone(),
            topic_id,
            partition,
        };
        let deletions = job.delete.iter().flat_map(|(id, all)| {
            all.iter().map(|index| (key(*id, *index), StateOperation::Delete { stamp }))
        });
        let mut answers = self.link.ask(deletions.collect()).await;
        let has_failed = |answers: &StateAnswers, id: &Uuid| {
            answers.range((*id, i32::MIN)..=(*id, i32::MAX)).any(|(_, answer)| answer.is_err())
        };
        let deleted =
            job.delete.keys().filter(|id| !has_failed(&answers, id)).copied().collect_set();

        let state_epoch = job.state_epoch;
        let mut questions = Vec::new();
        for (id, starts) in job.initialize.iter().filter(|(id, _)| !has_failed(&answers, id)) {
            questions.extend(starts.iter().map(|(index, start_offset)| {
                (
                    key(*id, *index),
                    StateOperation::Initialize {
                        state_epoch,
                        start_offset: *start_offset,
                        is_once: true,
                        stamp,
                    },
                )
            }));
        }
        answers.extend(self.link.ask(questions).await);
        let initialized = job.initialize.iter().filter(|(id, _)| !has_failed(&answers, id));
        let initialized = initialized
            .map(|(id, starts)| (*id, starts.keys().copied().collect_set()))
            .collect_map();

        let failures = || {
            answers.iter().filter_map(|(place, answer)| Some((place, answer.as_ref().err()?.code)))
        };
        let fenced = failures().filter(|(_, code)| *code == ErrorCode::FencedStateEpoch);
        let fenced =
            fenced.map(|((id, index), _)| (key(*id, *index), StateOperation::Summarize)).collect();
        let fenced_by = self
            .link
            .ask(fenced)
            .await
            .into_values()
            .flatten()
            .map(|stored| stored.state_epoch)
            .max();
        let failure = failures().next().map(|(_, code)| code.name());
        if let Some(error) = failure
            && self.failure_warning.is_over(&self.groups.env)
        {
            tracing::warn!(
                %group, error,
                "cannot change the state of a share group; its members get no new partitions until that succeeds"
            );
        }
        let outcome =
            StateJobOutcome { deleted, initialized, is_complete: failure.is_none(), fenced_by };
        (answers, outcome)
    }
}
