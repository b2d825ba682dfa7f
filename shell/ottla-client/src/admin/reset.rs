//! Finds the offsets of positions such as "the end" or "ten records back", and plans the reset of a group's offsets.

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::{Admin, ShareGroupOffset};
use crate::error::{Error, Result};
use crate::offsets::{Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

/// A position in a partition. A position outside the partition is clamped to its start or end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetGoal {
    /// The log start offset: the first offset that clients can read.
    Beginning,
    /// The end of the partition, where new records appear.
    End,
    /// Exactly this offset.
    Offset(i64),
    /// This many offsets before the end.
    BeforeEnd(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Time(i64),
    /// This many offsets after the committed one, or before it if negative.
    Shift(i64),
    /// The committed offset as it is, or the end if there is none.
    Current,
}

/// The planned change of one committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetMove {
    /// The offset that is committed now, if there is one.
    pub before: Option<i64>,
    /// The offset to commit.
    pub after: i64,
    /// The goal lies outside the partition, so `after` was clamped to the partition's start or end.
    pub is_clamped: bool,
}

type OffsetGoals = [(TopicPartition, OffsetGoal)];

impl<E: Env> Admin<E> {
    /// Plans the reset of a group's offsets, and changes nothing. [`Admin::set_group_offsets`] commits the new offsets.
    ///
    /// # Errors
    /// Those of [`Admin::group_offsets`] and [`Admin::find_offsets`].
    pub async fn plan_reset(
        &self,
        group: &Str,
        goals: &OffsetGoals,
    ) -> Result<BTreeMap<TopicPartition, OffsetMove>> {
        let committed = self.group_offsets(group).await?;
        let before = committed.into_iter().map(|(one, committed)| (one, committed.offset));
        self.moves(goals, &before.collect_map(), Isolation::ReadUncommitted).await
    }

    /// The same for a share group, from the result of [`Admin::share_group_offsets`].
    /// [`Admin::set_share_group_offsets`] sets the new offsets.
    ///
    /// # Errors
    /// Those of [`Admin::find_offsets`].
    pub async fn plan_share_reset(
        &self,
        offsets: &BTreeMap<TopicPartition, ShareGroupOffset>,
        goals: &OffsetGoals,
    ) -> Result<BTreeMap<TopicPartition, OffsetMove>> {
        let before = offsets.iter().filter_map(|(one, offset)| Some((one.clone(), offset.start?)));
        self.moves(goals, &before.collect_map(), Isolation::ReadUncommitted).await
    }

    /// Resolves positions to offsets, for a reader without committed offsets.
    ///
    /// # Errors
    /// Those of [`Admin::list_offsets`], and [`Error::Invalid`] for a shift without a committed offset.
    pub async fn find_offsets(
        &self,
        goals: &OffsetGoals,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let moves = self.moves(goals, &BTreeMap::new(), isolation).await?;
        Ok(moves.into_iter().map(|(partition, one)| (partition, one.after)).collect_map())
    }

    async fn moves(
        &self,
        goals: &OffsetGoals,
        committed: &BTreeMap<TopicPartition, i64>,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, OffsetMove>> {
        let all = |spec| Vec::from_iter(goals.iter().map(|(one, _)| (one.clone(), spec)));
        let times = Vec::from_iter(goals.iter().filter_map(|(one, goal)| match goal {
            // Clamp to 0, because negative timestamps have special meanings in ListOffsets.
            OffsetGoal::Time(ms) => Some((one.clone(), OffsetSpec::Timestamp(0.max(*ms)))),
            _ => None,
        }));
        let starts = self.list_offsets(&all(OffsetSpec::Earliest), isolation).await?;
        let timed = self.list_offsets(&times, isolation).await?;
        let ends = self.list_offsets(&all(OffsetSpec::Latest), isolation).await?;
        let mut moves = BTreeMap::new();
        for (one, goal) in goals {
            // `list_offsets` succeeds only with an offset for each partition.
            let start = starts[one].offset;
            let end = ends[one].offset;
            let before = committed.get(one).copied();
            let wanted = match *goal {
                OffsetGoal::Beginning => start,
                OffsetGoal::End => end,
                OffsetGoal::Offset(offset) => offset,
                OffsetGoal::BeforeEnd(count) => end.saturating_sub(count),
                OffsetGoal::Time(_) if timed[one].offset < 0 => i64::MAX,
                OffsetGoal::Time(_) => timed[one].offset,
                OffsetGoal::Shift(by) => before.ok_or_else(|| unshiftable(one))?.saturating_add(by),
                OffsetGoal::Current => before.unwrap_or(end),
            };
            let after =
                if *goal == OffsetGoal::Current { wanted } else { wanted.max(start).min(end) };
            moves.insert(one.clone(), OffsetMove { before, after, is_clamped: after != wanted });
        }
        Ok(moves)
    }
}

fn unshiftable(partition: &TopicPartition) -> Error {
    Error::Invalid(format!("cannot shift the offset of {partition}: the group has committed none"))
}
