//! The events of a client history: requests, responses and settings. `S` is a string, or its number in a [`crate::History`]. In the
//! events, `v` is a record's unique value, `o` an offset and `at` a partition.

/// Topic and partition of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct RecordPlace<S> {
    /// The topic's name.
    pub topic: S,
    /// The topic's id. Empty if the client used only the name: then the id of the last `topic_created` with that name
    /// counts. If a topic is deleted and created again, events should have the id, or no request should be in flight in
    /// between.
    pub id: S,
    /// -1 if the client does not choose the partition.
    pub p: i32,
}

/// One event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event<S> {
    /// Time in nanoseconds, by one clock for all clients.
    pub t: u64,
    /// The client: a consumer, an administrator, or one session of a producer. A producer's guarantees end with its
    /// session.
    pub who: S,
    /// The event itself.
    pub what: What<S>,
}

/// Kinds of events. Offsets are Kafka's. `since` is the time at which the request was sent, or [`UNKNOWN`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum What<S> {
    /// `who` is an idempotent producer: no duplicates, and each partition keeps the order.
    Idempotent,
    /// `who` has at most one request in flight and never retries, so it keeps the order.
    Ordered,
    /// A value will be sent for the first time. Each value is sent by one event only.
    Send { at: RecordPlace<S>, v: S },
    /// The value was acknowledged at offset `o`, or -1 if the response had none.
    Ack { at: RecordPlace<S>, o: i64, v: S },
    /// The produce request got no response, or an ambiguous error, so the value may or may not be in the log.
    Fail { at: RecordPlace<S>, v: S },
    /// The produce request got an error that means that the value is not in the log and never will be.
    Refused { at: RecordPlace<S>, v: S },
    /// A consumer got this record.
    Read { at: RecordPlace<S>, o: i64, v: S, since: u64 },
    /// The consumer continues at another offset by its own choice. Without a topic, this covers all its partitions.
    Seek { at: RecordPlace<S> },
    /// The final read, which reads every log from its beginning at the end of a run, found this record.
    Final { at: RecordPlace<S>, o: i64, v: S },
    /// The final read of a partition started at offset `start` and reached the end at `end`.
    End { at: RecordPlace<S>, start: i64, end: i64 },
    /// The client is about to commit offset `o`.
    TryCommit { group: S, at: RecordPlace<S>, o: i64 },
    /// The commit was acknowledged.
    Commit { group: S, at: RecordPlace<S>, o: i64 },
    /// Response to an offset fetch; -1 if there is no committed offset.
    Committed { group: S, at: RecordPlace<S>, o: i64, since: u64 },
    /// The group's offsets may disappear: they or the group are being deleted.
    Forget { group: S },
    /// A member gets a partition.
    Assign { group: S, member: S, generation: i64, at: RecordPlace<S> },
    /// A member gives up a partition.
    Revoke { group: S, member: S, generation: i64, at: RecordPlace<S> },
    /// The client is about to send DeleteRecords for the records below `o`.
    TryDelete { at: RecordPlace<S>, o: i64 },
    /// DeleteRecords was acknowledged.
    Deleted { at: RecordPlace<S>, o: i64 },
    /// A follower deletes its log and restarts it at offset `o`, without producer state. Only the simulator can report this.
    BeganAnew { at: RecordPlace<S>, o: i64 },
    /// The topic was created.
    TopicCreated { topic: S, id: S },
    /// The client is about to delete the topic.
    TryDeleteTopic { topic: S, id: S },
    /// The deletion was acknowledged.
    TopicDeleted { topic: S, id: S },
    /// From this time on retention may delete old records of the topic. The last `keep` offsets stay.
    Retention { topic: S, keep: i64 },
    /// The topic is compacted: its offsets may have gaps.
    Compacted { topic: S },
    /// The topic has transactions, whose markers leave gaps. The final read gets only committed records.
    Transactional { topic: S },
    /// The value belongs to this transaction: all of its values become visible, or none.
    Part { txn: S, v: S },
    /// The client got a response that a correct broker never sends.
    Wrong { text: S },
}

/// Stands for a time that the history does not have.
pub const UNKNOWN: u64 = 0;

impl<S> RecordPlace<S> {
    /// Converts each string of the place with `f`.
    pub fn map<T>(self, f: &mut impl FnMut(S) -> T) -> RecordPlace<T> {
        RecordPlace { topic: f(self.topic), id: f(self.id), p: self.p }
    }
}

impl<'a> RecordPlace<&'a str> {
    /// A partition of a topic whose id is unknown.
    pub fn named(topic: &'a str, p: i32) -> RecordPlace<&'a str> {
        RecordPlace { topic, id: "", p }
    }
}

impl<S> What<S> {
    /// Converts each string of the event with `f`.
    pub fn map<T>(self, mut f: impl FnMut(S) -> T) -> What<T> {
        let f = &mut f;
        match self {
            What::Idempotent => What::Idempotent,
            What::Ordered => What::Ordered,
            What::Send { at, v } => What::Send { at: at.map(f), v: f(v) },
            What::Ack { at, o, v } => What::Ack { at: at.map(f), o, v: f(v) },
            What::Fail { at, v } => What::Fail { at: at.map(f), v: f(v) },
            What::Refused { at, v } => What::Refused { at: at.map(f), v: f(v) },
            What::Read { at, o, v, since } => What::Read { at: at.map(f), o, v: f(v), since },
            What::Seek { at } => What::Seek { at: at.map(f) },
            What::Final { at, o, v } => What::Final { at: at.map(f), o, v: f(v) },
            What::End { at, start, end } => What::End { at: at.map(f), start, end },
            What::TryCommit { group, at, o } => {
                What::TryCommit { group: f(group), at: at.map(f), o }
            }
            What::Commit { group, at, o } => What::Commit { group: f(group), at: at.map(f), o },
            What::Committed { group, at, o, since } => {
                What::Committed { group: f(group), at: at.map(f), o, since }
            }
            What::Forget { group } => What::Forget { group: f(group) },
            What::Assign { group, member, generation, at } => {
                let group = f(group);
                let member = f(member);
                let at = at.map(f);
                What::Assign { group, member, generation, at }
            }
            What::Revoke { group, member, generation, at } => {
                let group = f(group);
                let member = f(member);
                let at = at.map(f);
                What::Revoke { group, member, generation, at }
            }
            What::TryDelete { at, o } => What::TryDelete { at: at.map(f), o },
            What::Deleted { at, o } => What::Deleted { at: at.map(f), o },
            What::BeganAnew { at, o } => What::BeganAnew { at: at.map(f), o },
            What::TopicCreated { topic, id } => What::TopicCreated { topic: f(topic), id: f(id) },
            What::TryDeleteTopic { topic, id } => {
                What::TryDeleteTopic { topic: f(topic), id: f(id) }
            }
            What::TopicDeleted { topic, id } => What::TopicDeleted { topic: f(topic), id: f(id) },
            What::Retention { topic, keep } => What::Retention { topic: f(topic), keep },
            What::Compacted { topic } => What::Compacted { topic: f(topic) },
            What::Transactional { topic } => What::Transactional { topic: f(topic) },
            What::Part { txn, v } => What::Part { txn: f(txn), v: f(v) },
            What::Wrong { text } => What::Wrong { text: f(text) },
        }
    }
}
