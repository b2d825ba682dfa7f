//! A survey: a snapshot of all groups with their members and their lag. The number of requests depends only on the number of
//! brokers.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_env::{Env, compile_once};
use ottla_protocol::Str;
use ottla_protocol::messages::ListGroupsRequest;
use ottla_trees::IndirectSort;

use super::round::FailedBrokers;
use super::{Admin, GroupDescription, GroupListing, GroupMember, PartitionLag, UnreadRecords};
use crate::error::{Error, Result};

mod committed;
mod ends;
mod members;

/// The groups of a cluster at one moment.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct GroupSurvey {
    /// Ordered by name.
    pub groups: Vec<GroupOverview>,
    /// The brokers that did not respond. Their groups may be missing, and so may the lag in the partitions that they lead.
    pub failed: FailedBrokers,
}

/// A group of any type, with its members and its partitions.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct GroupOverview {
    /// The group's id, type, state and coordinator.
    pub listing: GroupListing,
    /// The assignor in use. Empty for a group without members.
    pub assignor: Str,
    /// The current members. Empty if no client is in the group.
    pub members: Vec<GroupMember>,
    /// The group's partitions, in order. The committed offset of a share group is its start offset.
    pub partitions: Vec<PartitionLag>,
    /// Says why members or partitions are missing.
    pub error: Option<Error>,
}

impl<E: Env> Admin<E> {
    /// Takes a snapshot of the groups whose names are wanted. Brokers are asked only once, and those that fail are listed in the
    /// result.
    ///
    /// # Errors
    /// If no broker responds.
    pub async fn survey_groups(
        &self,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<GroupSurvey> {
        let requests = self.for_all(ListGroupsRequest::default()).await?;
        self.survey_asked(requests, is_wanted).await
    }

    /// Like [`Admin::survey_groups`], for the groups that one broker coordinates.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn survey_groups_of(&self, broker: i32) -> Result<GroupSurvey> {
        let mut requests = self.for_all(ListGroupsRequest::default()).await?;
        requests.retain(|(id, _)| *id == broker);
        self.survey_asked(requests, &|_| true).await
    }

    async fn survey_asked(
        &self,
        requests: Vec<(i32, ListGroupsRequest)>,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<GroupSurvey> {
        let mut listings = Vec::new();
        let mut failed = FailedBrokers::new();
        for (broker, answer) in self.round(requests, &mut failed).await {
            if answer.error_code != 0 {
                failed.insert(broker, Error::answer(answer.error_code, "list groups", None));
            }
            let wanted = answer.groups.into_iter().filter(|listed| is_wanted(&listed.group_id));
            listings.extend(wanted.map(|listed| GroupListing::of(listed, broker)));
        }
        self.survey(listings, failed).await
    }

    /// Like [`Admin::survey_groups`], for groups from [`Admin::list_groups`].
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn survey_listed(&self, listings: Vec<GroupListing>) -> Result<GroupSurvey> {
        self.survey(listings, FailedBrokers::new()).await
    }

    /// Like [`Admin::survey_listed`], for described groups that commit offsets. It retries the requests for the offsets, and works
    /// with brokers of any version.
    ///
    /// # Errors
    /// Those of [`Admin::group_lags`].
    #[doc(hidden)]
    pub async fn survey_described(&self, groups: &[GroupDescription]) -> Result<GroupSurvey> {
        let listing = |group: &GroupDescription| GroupListing {
            group: group.group.clone(),
            protocol_type: group.protocol_type.clone(),
            state: group.state.clone(),
            kind: Str::default(),
            coordinator: group.coordinator,
        };
        let mut survey =
            GroupSurvey::of(groups.iter().map(listing).collect(), FailedBrokers::new());
        for (described, rows) in groups.iter().zip(self.offsets_and_ends(groups).await?) {
            if let Some(group) = survey.answered(&described.group, 0) {
                group.assignor = described.protocol.clone();
                group.members.clone_from(&described.members);
                group.partitions = rows;
            }
        }
        self.add_removed(&mut survey).await;
        self.add_ends(&mut survey).await?;
        Ok(survey)
    }

    async fn survey(
        &self,
        listings: Vec<GroupListing>,
        failed: FailedBrokers,
    ) -> Result<GroupSurvey> {
        compile_once(async move {
            let mut survey = GroupSurvey::of(listings, failed);
            self.add_committed(&mut survey).await;
            self.add_members(&mut survey).await;
            // Read the end offsets last. Otherwise a busy group would seem to have committed beyond them.
            self.add_ends(&mut survey).await?;
            Ok(survey)
        })
        .await
    }
}

impl GroupSurvey {
    fn of(mut listings: Vec<GroupListing>, failed: FailedBrokers) -> GroupSurvey {
        listings.indirect_sort_by(|one, other| one.group.cmp(&other.group));
        // While a coordinator moves, two brokers may list a group.
        listings.dedup_by(|one, other| one.group == other.group);
        let groups = listings.into_iter().map(|listing| GroupOverview {
            listing,
            assignor: Str::default(),
            members: Vec::new(),
            partitions: Vec::new(),
            error: None,
        });
        GroupSurvey { groups: groups.collect(), failed }
    }

    /// The groups that are furthest behind come first: by time, then by records, then by name.
    pub fn worst_first(&self) -> Vec<&GroupOverview> {
        let mut groups: Vec<_> = self.groups.iter().collect();
        groups.sort_by_cached_key(|group| Reverse((group.lag_ms().unwrap_or(0), group.lag())));
        groups
    }

    /// One request for each coordinator of the wanted groups.
    fn requests<R>(
        &self,
        is_wanted: impl Fn(&GroupOverview) -> bool,
        request: impl Fn(Vec<Str>) -> R,
    ) -> Vec<(i32, R)> {
        let mut names = BTreeMap::<i32, Vec<Str>>::new();
        for GroupOverview { listing, .. } in self.groups.iter().filter(|group| is_wanted(group)) {
            names.entry(listing.coordinator).or_default().push(listing.group.clone());
        }
        names.into_iter().map(|(broker, names)| (broker, request(names))).collect()
    }

    /// Finds the group that a response is about. If the response is an error, stores the error in the group and returns `None`.
    fn answered(&mut self, name: &Str, error_code: i16) -> Option<&mut GroupOverview> {
        let at = self.groups.binary_search_by(|group| group.listing.group.cmp(name)).ok()?;
        let group = &mut self.groups[at];
        if error_code != 0 {
            group
                .error
                .get_or_insert_with(|| Error::answer(error_code, "describe the group", None));
            return None;
        }
        Some(group)
    }
}

impl GroupOverview {
    /// The records that the group has not read yet. Partitions whose lag is unknown are left out. `None` if there is such a
    /// partition, and the others have no lag.
    pub fn lag(&self) -> Option<i64> {
        UnreadRecords::total(self.partitions.iter().map(PartitionLag::unread))
    }

    /// The sum of [`PartitionLag::uncommitted`]: records that [`GroupOverview::lag`] leaves out.
    pub fn uncommitted(&self) -> i64 {
        self.partitions.iter().filter_map(PartitionLag::uncommitted).fold(0, i64::saturating_add)
    }

    /// The sum of [`PartitionLag::removed_unread`]. `None` if it is unknown.
    pub fn removed_unread(&self) -> Option<i64> {
        UnreadRecords::total(self.partitions.iter().map(PartitionLag::removed_unread))
    }

    /// The age of the oldest record that the group has not read yet. `None` if no such age is known.
    pub fn lag_ms(&self) -> Option<i64> {
        UnreadRecords::oldest(self.partitions.iter().map(|row| row.behind_ms))
    }

    /// The partitions, topic by topic.
    pub fn topics(&self) -> impl Iterator<Item = (&Str, &[PartitionLag])> {
        let runs =
            self.partitions.chunk_by(|one, next| one.partition.topic == next.partition.topic);
        runs.map(|run| (&run[0].partition.topic, run))
    }

    /// Whether the group has this type: "classic", "consumer", "share" or "streams".
    pub fn is(&self, kind: &str) -> bool {
        let own = &self.listing.kind;
        if own.is_empty() { kind == "classic" } else { own.eq_ignore_ascii_case(kind) }
    }
}
