//! State of a member that the consumer shares with its heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::MonoTime;
use ottla_protocol::{Str, Uuid};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{MemberEvent, WantedTopics};

/// Partition numbers by topic id, in order.
pub(super) type PartitionsById = BTreeMap<Uuid, Vec<i32>>;

pub(super) struct SharedMember {
    inner: Mutex<MemberFields>,
    /// Notified to send the next heartbeat at once.
    beat: Notify,
    /// Wakes the consumer's poll.
    wake: Arc<Notify>,
}

/// Content of the last heartbeat that the coordinator has answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reported {
    pub(super) topics: WantedTopics,
    pub(super) owned: PartitionsById,
    /// [`MemberFields::confirmed`] at that time.
    pub(super) confirmed: u64,
}

/// The kinds of subscriptions that the coordinator may know, because a heartbeat had them.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SentKinds {
    pub(super) names: bool,
    pub(super) pattern: bool,
}

pub(super) struct MemberFields {
    pub(super) member_id: Str,
    /// The member epoch. It is 0 while the member is not in the group.
    pub(super) epoch: i32,
    pub(super) topics: WantedTopics,
    /// Partitions that the consumer reads.
    pub(super) owned: PartitionsById,
    /// What the coordinator is known to have received. With `None`, the next heartbeat sends all fields again.
    pub(super) reported: Option<Reported>,
    pub(super) sent: SentKinds,
    /// Partitions that the consumer is to read.
    pub(super) target: PartitionsById,
    /// Number of the assignment in `target`. Each one that arrives gets the next number.
    pub(super) assignment: u64,
    /// Number of the last assignment that the consumer has taken over. The coordinator must hear of each, also if it
    /// changes nothing: a partition may have been assigned and revoked again between two polls.
    pub(super) confirmed: u64,
    /// An event that the next poll must handle. No heartbeat is sent while the member is lost or refused.
    pub(super) event: Option<MemberEvent>,
    pub(super) polled: MonoTime,
}

impl SharedMember {
    pub(super) fn new(
        member_id: Str,
        topics: WantedTopics,
        now: MonoTime,
        wake: Arc<Notify>,
    ) -> SharedMember {
        let fields = MemberFields {
            member_id,
            epoch: 0,
            topics,
            owned: PartitionsById::new(),
            reported: None,
            sent: SentKinds::default(),
            target: PartitionsById::new(),
            assignment: 0,
            confirmed: 0,
            event: None,
            polled: now,
        };
        SharedMember { inner: Mutex::new(fields), beat: Notify::new(), wake }
    }

    /// Reads or changes the state in one step.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut MemberFields) -> T) -> T {
        step(&mut self.inner.lock())
    }

    /// The member id and its epoch.
    pub(super) fn identity(&self) -> (Str, i32) {
        self.with(|fields| (fields.member_id.clone(), fields.epoch))
    }

    pub(super) fn subscribe(&self, topics: WantedTopics) {
        self.with(|fields| fields.topics = topics);
        self.beat_now();
    }

    pub(super) fn poll(&self, now: MonoTime) -> Option<MemberEvent> {
        self.with(|fields| {
            fields.polled = now;
            fields.event.clone()
        })
    }

    /// The current assignment and its number.
    pub(super) fn target(&self) -> (PartitionsById, u64) {
        self.with(|fields| (fields.target.clone(), fields.assignment))
    }

    pub(super) fn rejoin(&self) {
        self.with(|fields| {
            fields.epoch = 0;
            fields.event = None;
            fields.reported = None;
            fields.owned.clear();
            fields.target.clear();
        });
        self.beat_now();
    }

    /// Records that the consumer has taken over the assignment with this number. Returns the current epoch.
    pub(super) fn confirm(&self, owned: PartitionsById, number: u64) -> i32 {
        let (epoch, has_changed) = self.with(|fields| {
            let has_changed = fields.owned != owned || fields.confirmed != number;
            fields.owned = owned;
            fields.confirmed = number;
            // A newer assignment may have arrived meanwhile: the next poll takes it over.
            let is_current = number == fields.assignment;
            fields.event.take_if(|event| is_current && *event == MemberEvent::Assigned);
            (fields.epoch, has_changed)
        });
        if has_changed {
            self.beat_now();
        }
        epoch
    }

    pub(super) fn beat_now(&self) {
        self.beat.notify_one();
    }

    /// Completes when the next heartbeat must not wait.
    pub(super) async fn until_due(&self) {
        self.beat.notified().await;
    }

    /// Wakes the consumer's poll, so that it checks the state.
    pub(super) fn wake_poll(&self) {
        self.wake.notify_one();
    }
}
