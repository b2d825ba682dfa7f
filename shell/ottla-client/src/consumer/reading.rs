//! The steps of a consumer's poll: it updates the group membership, commits, finds start positions, and returns records.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_cursor::LogPosition;
use ottla_env::{Env, MonoTime, compile_once};
use ottla_protocol::{ErrorCode, Str};

use super::coordinated::MemberEvent;
use super::decode::{BatchOpener, open_batch};
use super::group_protocol::GroupMembership;
use super::membership::MembershipStep;
use super::{ConsumedRecord, Consumer, fetch};
use crate::assignor::Assignor;
use crate::error::{Error, Result};
use crate::offsets::{self, Committed, CommittedReader, OffsetSpec};
use crate::topic_partition::TopicPartition;

impl<E: Env> Consumer<E> {
    /// Returns the next records, or none when `timeout` has passed. Joining the group and finding positions may take
    /// longer.
    ///
    /// # Errors
    /// Errors that a retry does not solve. The caller may always poll again.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ConsumedRecord>> {
        let deadline = self.client.env().now() + timeout;
        loop {
            self.prepare().await?;
            // The positions move here. Nothing may be awaited before the records are returned: if the caller dropped
            // this call, the next commit would cover records that nobody got.
            let records = self.take_fetched(&mut open_batch)?;
            if !records.is_empty() || self.client.env().now() >= deadline {
                return Ok(records);
            }
            self.wait_for_news(deadline).await?;
        }
    }

    /// The part of a poll that waits. Returns whether [`Consumer::take_fetched`] has batches to read.
    ///
    /// # Errors
    /// Those of [`Consumer::poll`].
    #[doc(hidden)]
    pub async fn wait_for_batches(&mut self, deadline: MonoTime) -> Result<bool> {
        loop {
            self.prepare().await?;
            if self.assigned.values().any(super::AssignedPartition::holds_records) {
                return Ok(true);
            }
            self.start_fetches();
            if self.client.env().now() >= deadline {
                return Ok(false);
            }
            self.wait_for_news(deadline).await?;
        }
    }

    /// The part of a poll that decompresses and decodes. When a broker uses this consumer, it calls this off its network threads,
    /// and accounts for the memory in `open`.
    ///
    /// # Errors
    /// If the next batch is damaged.
    #[doc(hidden)]
    pub fn take_fetched(&mut self, open: BatchOpener<'_>) -> Result<Vec<ConsumedRecord>> {
        let records = self.take_records(open);
        self.start_fetches();
        records
    }

    async fn prepare(&mut self) -> Result<()> {
        self.update_membership().await?;
        self.commit_if_due().await;
        self.find_positions().await?;
        while let Ok(answer) = self.answers.try_recv() {
            self.take_answer(answer)?;
        }
        self.refresh_leaders().await?;
        self.locate_positions().await
    }

    async fn wait_for_news(&mut self, deadline: MonoTime) -> Result<()> {
        let until = self.wait_until(deadline);
        tokio::select! {
            biased;
            answer = self.answers.recv() => answer.map_or(Ok(()), |answer| self.take_answer(answer)),
            () = self.wake.notified() => Ok(()),
            () = self.client.env().sleep_until(until) => Ok(()),
        }
    }

    async fn update_membership(&mut self) -> Result<()> {
        match &self.membership {
            None => Ok(()),
            Some(GroupMembership::Classic(_)) => self.update_classic().await,
            Some(GroupMembership::Coordinated(_)) => self.update_coordinated().await,
        }
    }

    /// Takes over what the coordinator of a KIP-848 group has decided.
    async fn update_coordinated(&mut self) -> Result<()> {
        let Some(GroupMembership::Coordinated(member)) = &mut self.membership else {
            return Ok(());
        };
        match member.poll() {
            None => return Ok(()),
            Some(MemberEvent::Lost) => {
                tracing::warn!("the group has removed this consumer: it joins again");
                self.assigned.clear();
                member.rejoin();
                return Ok(());
            }
            Some(MemberEvent::Refused(error)) => {
                self.assigned.clear();
                member.rejoin();
                return Err(error);
            }
            Some(MemberEvent::Assigned) => {}
        }
        let (assigned, taken) = member.assignment().await;
        if self.assigned.keys().any(|partition| !assigned.contains(partition)) {
            self.commit_before_revoking().await;
        }
        self.set_assigned(&assigned);
        if let Some(GroupMembership::Coordinated(member)) = &mut self.membership {
            member.confirm(taken);
        }
        Ok(())
    }

    async fn update_classic(&mut self) -> Result<()> {
        let Some(GroupMembership::Classic(membership)) = &mut self.membership else {
            return Ok(());
        };
        let MembershipStep::Join { keep } = membership.step()? else { return Ok(()) };
        let cooperative = self.options.assignors.iter().all(|a| Assignor::is_cooperative(*a));
        if !keep {
            membership.forget();
            self.assigned.clear();
        } else if !cooperative {
            // Other members may get these partitions in this round.
            self.commit_before_revoking().await;
            self.assigned.clear();
            if let Some(GroupMembership::Classic(membership)) = &mut self.membership {
                membership.release();
            }
        }
        loop {
            let Some(GroupMembership::Classic(membership)) = &mut self.membership else {
                return Ok(());
            };
            let joined = compile_once(membership.join(&self.options)).await?;
            if self.assigned.keys().any(|partition| !joined.assigned.contains(partition)) {
                self.commit_before_revoking().await;
            }
            self.set_assigned(&joined.assigned);
            if !joined.must_rejoin {
                if let Some(GroupMembership::Classic(membership)) = &mut self.membership {
                    membership.confirm();
                }
                return Ok(());
            }
        }
    }

    async fn commit_before_revoking(&mut self) {
        if self.options.auto_commit.is_some() && !self.assigned.is_empty() {
            self.commit_or_warn().await;
        }
    }

    async fn commit_if_due(&mut self) {
        let Some(interval) = self.options.auto_commit else { return };
        let now = self.client.env().now();
        if self.options.group.is_some() && now >= self.next_commit {
            self.next_commit = now + interval;
            self.commit_or_warn().await;
        }
    }

    /// Commits, and logs a failure. A later commit makes up for it, or the records are read again.
    async fn commit_or_warn(&mut self) {
        if let Err(error) = self.commit().await {
            tracing::warn!(%error, "could not commit offsets; records may be read again");
        }
    }

    /// Finds the positions of new partitions: by the group's committed offsets first, then by the settings.
    async fn find_positions(&mut self) -> Result<()> {
        let now = self.client.env().now();
        let open = |(_, state): &(&TopicPartition, &super::AssignedPartition)| {
            state.cursor.is_none() && state.not_before <= now
        };
        let mut missing: Vec<TopicPartition> =
            self.assigned.iter().filter(open).map(|(partition, _)| partition.clone()).collect();
        if missing.is_empty() {
            return Ok(());
        }
        if let Some(group) = &self.options.group {
            let by_group: Vec<TopicPartition> = missing
                .iter()
                .filter(|partition| self.assigned[partition].spec.is_none())
                .cloned()
                .collect();
            if !by_group.is_empty() {
                match self.committed_positions(group, &by_group).await? {
                    Some(found) => self.continue_at(found),
                    None => {
                        self.wait_for_offsets(&by_group);
                        missing.retain(|partition| !by_group.contains(partition));
                    }
                }
            }
            missing.retain(|partition| self.assigned[partition].cursor.is_none());
        }
        let mut wanted = Vec::with_capacity(missing.len());
        for partition in missing {
            let spec = self.assigned[&partition].spec.or(self.options.reset);
            wanted.push((partition.clone(), spec.ok_or_else(|| no_position(&partition))?));
        }
        self.seek_found(&wanted).await
    }

    fn continue_at(&mut self, found: BTreeMap<TopicPartition, Committed>) {
        for (partition, committed) in found {
            if let Some(state) = self.assigned.get_mut(&partition) {
                state.seek(LogPosition::with_epoch(committed.offset, committed.leader_epoch));
                state.committed = Some(committed.offset);
            }
        }
    }

    /// Asks for these positions again a little later. The other partitions are read meanwhile.
    fn wait_for_offsets(&mut self, partitions: &[TopicPartition]) {
        let at = self.client.env().now() + self.client.options().retry_backoff;
        for partition in partitions {
            if let Some(state) = self.assigned.get_mut(partition) {
                state.not_before = at;
            }
        }
    }

    /// Reads the group's committed offsets. Returns `None` if they must be read again later, because an open transaction may change
    /// them or the member's epoch is stale. The partitions must not start at any other position meanwhile.
    async fn committed_positions(
        &self,
        group: &Str,
        partitions: &[TopicPartition],
    ) -> Result<Option<BTreeMap<TopicPartition, Committed>>> {
        let member = match &self.membership {
            Some(GroupMembership::Coordinated(member)) => Some(member.committer()),
            _ => None,
        };
        let is_member = member.is_some();
        let is_stable = self.reads_committed();
        let reader = CommittedReader {
            member,
            is_stable,
            tells_unstable: true,
            needs_reliable_epochs: true,
        };
        let found = offsets::committed(&self.client, group, Some(partitions), &reader).await;
        match found {
            Err(error) if error.code() == Some(ErrorCode::UnstableOffsetCommit) => Ok(None),
            Err(error) if is_member && has_changed(&error) => {
                self.membership.iter().for_each(GroupMembership::refresh);
                Ok(None)
            }
            found => found.map(Some),
        }
    }

    async fn seek_found(&mut self, wanted: &[(TopicPartition, OffsetSpec)]) -> Result<()> {
        if wanted.is_empty() {
            return Ok(());
        }
        let isolation = self.options.isolation;
        let found = offsets::list(&self.client, wanted, isolation).await?;
        for (partition, found) in found {
            let Some(state) = self.assigned.get_mut(&partition) else { continue };
            // No record has such a late timestamp, so continue at the end offset, which the next poll looks up.
            if found.offset < 0 {
                state.reset(OffsetSpec::Latest)
            } else {
                state.seek(LogPosition::at(found.offset))
            }
        }
        Ok(())
    }

    /// Takes records from the fetched batches, beginning after the partition at which the last poll stopped.
    fn take_records(&mut self, open: BatchOpener<'_>) -> Result<Vec<ConsumedRecord>> {
        let mut records = Vec::new();
        let mut postponed = None;
        let keys: Vec<TopicPartition> = self.assigned.keys().cloned().collect();
        let first =
            self.last_partition.as_ref().map_or(0, |last| keys.partition_point(|key| key <= last));
        for at in 0..keys.len() {
            let key = &keys[(first + at) % keys.len()];
            let limit = self.options.poll_records_max;
            let Some(state) = self.assigned.get_mut(key) else { continue };
            let (Some(fetched), Some(cursor), false) =
                (&mut state.fetched, &mut state.cursor, state.paused)
            else {
                continue;
            };
            while records.len() < limit {
                let next = match fetched.next_record(cursor, open) {
                    Ok(next) => next,
                    // Records before the damaged batch are returned first.
                    Err(_) if !records.is_empty() => {
                        state.fetched = None;
                        return Ok(records);
                    }
                    Err(error) => {
                        let at = cursor.position().offset;
                        state.fetched = None;
                        return Err(fetch::damaged(key, at, &error));
                    }
                };
                let Some(record) = next else {
                    match fetched.is_postponed() {
                        true => postponed = postponed.or(Some(first + at)),
                        false => state.fetched = None,
                    }
                    break;
                };
                records.push(record);
            }
            if records.len() >= limit {
                self.last_partition = Some(key.clone());
                break;
            }
        }
        // The next poll begins at the postponed batch. Otherwise busy partitions could starve a large batch.
        if let Some(at) = postponed {
            self.last_partition = Some(keys[(at + keys.len() - 1) % keys.len()].clone());
        }
        Ok(records)
    }

    /// Requests the metadata of topics that are read, if it is missing or too old. Tries only once: if that fails, these
    /// partitions are fetched a little later.
    async fn refresh_leaders(&mut self) -> Result<()> {
        let now = self.client.env().now();
        let due = self.assigned.iter().filter(|(_, state)| state.needs_leader(now));
        // Partitions are in order, so those of a topic are neighbours.
        let mut topics: Vec<Str> = Vec::new();
        for (partition, _) in due {
            if topics.last() != Some(&partition.topic) {
                topics.push(partition.topic.clone());
            }
        }
        if topics.is_empty() || self.client.fresh(&topics).is_some() {
            return Ok(());
        }
        let Err(error) = self.client.request_metadata(Some(&topics), false).await else {
            return Ok(());
        };
        let at = self.client.env().now() + self.client.options().retry_backoff;
        let waiting = self.assigned.values_mut().filter(|state| state.needs_leader(now));
        waiting.for_each(|state| state.not_before = at);
        if error.is_retriable() { Ok(()) } else { Err(error) }
    }

    /// The time of the next step if nothing happens before.
    fn wait_until(&self, deadline: MonoTime) -> MonoTime {
        let now = self.client.env().now();
        let later = self.assigned.values().map(|state| state.not_before).filter(|at| *at > now);
        let commit = self.options.auto_commit.map(|_| self.next_commit).filter(|at| *at > now);
        let member = match &self.membership {
            Some(GroupMembership::Coordinated(member)) => member.next_step(),
            _ => None,
        };
        later.chain(commit).chain(member).fold(deadline, MonoTime::min)
    }
}

/// Whether the error says that the member's epoch is stale, or that the coordinator does not know the member.
fn has_changed(error: &Error) -> bool {
    let codes =
        [ErrorCode::StaleMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch];
    error.code().is_some_and(|code| codes.contains(&code))
}

fn no_position(partition: &TopicPartition) -> Error {
    Error::Invalid(format!(
        "the group has no committed offset for {partition}, and no reset position is set: \
         choose earliest or latest"
    ))
}
