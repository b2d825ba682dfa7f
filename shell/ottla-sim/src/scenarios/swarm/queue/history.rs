//! The history of all requests and responses of the share group's workers. A request took effect at some moment between its
//! sending and its response.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_client::ShareAck;
use ottla_env::MonoTime;
use ottla_judge::Violation;

/// A partition and an offset.
pub(super) type JobPosition = (i32, i64);

#[derive(Default)]
pub(in super::super) struct QueueHistory {
    /// The deliveries of each record, in the order of their responses.
    pub(super) deliveries: BTreeMap<JobPosition, Vec<JobDelivery>>,
    /// For each share session, the time at which its last successful request was sent. The session was open at least until
    /// then.
    pub(super) open_until: Vec<MonoTime>,
    /// The times of the fetches that failed. They may have acquired records that nobody saw.
    pub(super) failed_fetches: Vec<(MonoTime, MonoTime)>,
    /// For each broker and partition, the start and end times of the requests whose response said that the broker was not the
    /// leader.
    pub(super) followed: BTreeMap<(i32, i32), Vec<(MonoTime, MonoTime)>>,
    /// From this time on all brokers agree on the leaders.
    pub(super) agreed_since: Option<MonoTime>,
    /// The records of the topic at the end of the run.
    pub(super) jobs: BTreeMap<JobPosition, StoredJob>,
    pub(in super::super) violations: Vec<Violation>,
}

#[derive(Debug, Clone)]
pub(super) struct JobDelivery {
    pub(super) session: usize,
    pub(super) broker: i32,
    pub(super) count: i16,
    pub(super) asked: MonoTime,
    pub(super) got: MonoTime,
    /// The record's name, which is its value without the padding. `None` if the response lacked the record.
    pub(super) name: Option<String>,
    pub(super) acks: Vec<SentAck>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct SentAck {
    pub(super) kind: ShareAck,
    pub(super) sent: MonoTime,
    pub(super) outcome: AckOutcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AckOutcome {
    Confirmed(MonoTime),
    /// The acknowledgement was rejected, and had no effect.
    Refused,
    /// No response arrived. The acknowledgement may take effect at any time, or never.
    Unknown,
}

#[derive(Debug, Clone, Default)]
pub(super) struct StoredJob {
    pub(super) name: String,
    pub(super) key: Option<Bytes>,
    pub(super) made: MonoTime,
    /// The time at which the record is due. `None` if it has no delay, or the brokers' clocks may be wrong.
    pub(super) due: Option<MonoTime>,
    /// The earliest time at which a broker may regard the record as expired.
    pub(super) expires: Option<MonoTime>,
    /// The name of the record in the dead-letter topic that stands for this record, if there is one.
    pub(super) dead_letter: Option<String>,
}

impl QueueHistory {
    /// Numbers of confirmed acknowledgements, of deliveries, and of records at the end.
    pub(in super::super) fn counts(&self) -> [usize; 3] {
        let deliveries = || self.deliveries.values().flatten();
        let acks = deliveries().flat_map(|delivery| &delivery.acks);
        [
            acks.filter(|ack| ack.confirmed().is_some()).count(),
            deliveries().count(),
            self.jobs.len(),
        ]
    }
}

impl SentAck {
    pub(super) fn confirmed(&self) -> Option<MonoTime> {
        if let AckOutcome::Confirmed(at) = self.outcome { Some(at) } else { None }
    }

    /// Whether this is an accept or a reject that may have taken effect.
    pub(super) fn may_finish(&self) -> bool {
        matches!(self.kind, ShareAck::Accept | ShareAck::Reject)
            && self.outcome != AckOutcome::Refused
    }
}
