//! Tests the fetch session cache (KIP-227).

use std::sync::Arc;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica_manager::PartitionWatchers;

use super::{
    CachedPartition, CachedPartitionKey, CachedPartitions, FetchContext, FetchSessions, FetchStart,
    IdleMark, NO_SESSION, NextStart, SessionLease, SessionReader, SessionRequest,
    UnreadablePartitions,
};

const START: MonoTime = MonoTime(0);

fn key(partition: i32) -> CachedPartitionKey {
    CachedPartitionKey { topic: Str::from_static("t"), topic_id: Uuid::ZERO, partition }
}

fn cached_partitions(partitions: std::ops::Range<i32>) -> CachedPartitions {
    let cached = |offset| CachedPartition {
        fetch_offset: offset,
        max_bytes: 1,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        gaps: None,
        next_offset: offset,
        sent: None,
        idle: None,
    };
    partitions.map(|partition| (key(partition), cached(0))).collect()
}

fn request(id: i32, epoch: i32) -> SessionRequest {
    SessionRequest {
        id,
        epoch,
        uses_topic_ids: false,
        added: CachedPartitions::new(),
        forgotten: Vec::new(),
    }
}

fn create(sessions: &Arc<FetchSessions>, size: i32, now: MonoTime) -> i32 {
    create_for(sessions, size, false, now)
}

fn create_for(sessions: &Arc<FetchSessions>, size: i32, is_follower: bool, now: MonoTime) -> i32 {
    let counter = std::cell::Cell::new(sessions.len() as u64 * 7);
    sessions.create(cached_partitions(0..size), false, is_follower, now, || {
        counter.set(counter.get() + 1);
        counter.get()
    })
}

/// Goal: a session accepts only the next epoch. A request with a wrong one does not change it.
#[test]
fn epochs_must_be_consecutive() {
    let sessions = FetchSessions::new(10, 0);
    let id = create(&sessions, 3, START);
    for epoch in 1..4 {
        let Ok(FetchContext::Incremental(lease)) = sessions.new_context(request(id, epoch), START)
        else {
            panic!()
        };
        assert_eq!(lease.partitions.len(), 3);
        let busy = sessions.new_context(request(id, epoch + 1), START).err();
        assert_eq!(busy, Some(ErrorCode::InvalidFetchSessionEpoch));
    }
    let old = sessions.new_context(request(id, 3), START).err();
    assert_eq!(old, Some(ErrorCode::InvalidFetchSessionEpoch));
    let unknown = sessions.new_context(request(id + 1, 4), START).err();
    assert_eq!(unknown, Some(ErrorCode::FetchSessionIdNotFound));
    let by_id = SessionRequest { uses_topic_ids: true, ..request(id, 4) };
    assert_eq!(sessions.new_context(by_id, START).err(), Some(ErrorCode::FetchSessionTopicIdError));
    assert!(sessions.new_context(request(id, 4), START).is_ok());
}

/// Goal: partitions can be added and removed, and a session without partitions is closed.
#[test]
fn partitions_can_be_added_and_removed() {
    let sessions = FetchSessions::new(10, 0);
    let id = create(&sessions, 2, START);
    let change = SessionRequest {
        added: cached_partitions(1..4),
        forgotten: vec![key(0)],
        ..request(id, 1)
    };
    let mut lease = begin(&sessions, change, FIRST_FETCH);
    assert_eq!(visited(&mut lease), [1, 2, 3]);
    drop(lease);
    let all = SessionRequest { forgotten: (1..4).map(key).collect(), ..request(id, 2) };
    assert!(
        matches!(sessions.new_context(all, START), Ok(FetchContext::Sessionless(none)) if none.is_empty())
    );
    assert_eq!(sessions.len(), 0);
}

const AGE_MAX: Duration = Duration::from_secs(1);
const FIRST_FETCH: FetchStart = FetchStart {
    time: START,
    metadata_offset: 7,
    metadata_changed_offset: 5,
    reader: SessionReader { follower: None, reads_committed: false, awaits_commits: false },
};

fn begin(
    sessions: &Arc<FetchSessions>,
    request: SessionRequest,
    fetch: FetchStart,
) -> SessionLease {
    let Ok(FetchContext::Incremental(mut lease)) = sessions.new_context(request, fetch.time) else {
        panic!()
    };
    lease.expire_idle_marks(fetch, AGE_MAX);
    lease
}

/// The partitions that a read would visit, in its order.
fn visited(lease: &mut SessionLease) -> Vec<i32> {
    lease.active.activate_changed();
    let partition = |place| lease.partitions.get_index(place).unwrap().0.partition;
    lease.active.places().map(partition).collect()
}

/// Ends a fetch that has found all partitions idle. `replicas` are those of all partitions, by number.
fn end_idle(mut lease: SessionLease, replicas: &[Arc<PartitionWatchers>]) {
    for partition in visited(&mut lease) {
        let watchers = Arc::clone(&replicas[usize::try_from(partition).unwrap()]);
        let changes = watchers.changes();
        lease.partitions[&key(partition)].idle = Some(IdleMark { watchers, changes });
    }
    lease.deactivate_idle();
}

/// A session whose first incremental fetch has found all its partitions idle.
fn idle_session(size: i32) -> (Arc<FetchSessions>, i32, Vec<Arc<PartitionWatchers>>) {
    let sessions = FetchSessions::new(10, 0);
    let id = create(&sessions, size, START);
    let replicas = Vec::from_iter((0..size).map(|_| Arc::<PartitionWatchers>::default()));
    end_idle(begin(&sessions, request(id, 1), FIRST_FETCH), &replicas);
    (sessions, id, replicas)
}

#[test]
fn an_idle_mark_ends_with_a_change_a_request_new_metadata_another_reader_or_its_time() {
    // Each row: the next fetch, then which of three partitions are still idle. The first is named in the request, and the second
    // has changed.
    let reader = SessionReader { reads_committed: true, ..FIRST_FETCH.reader };
    let table = [
        (FetchStart { time: START + Duration::from_millis(999), ..FIRST_FETCH }, vec![2]),
        (FetchStart { time: START + AGE_MAX, ..FIRST_FETCH }, vec![]),
        (FetchStart { metadata_offset: 8, ..FIRST_FETCH }, vec![2]),
        (FetchStart { metadata_offset: 8, metadata_changed_offset: 8, ..FIRST_FETCH }, vec![]),
        (FetchStart { reader, ..FIRST_FETCH }, vec![]),
    ];
    for (fetch, expected) in table {
        let (sessions, id, replicas) = idle_session(3);
        replicas[1].wake_all();
        let next = SessionRequest { added: cached_partitions(0..1), ..request(id, 2) };
        let mut lease = begin(&sessions, next, fetch);
        let is_idle =
            |at: &i32| lease.partitions[&key(*at)].idle.as_ref().is_some_and(IdleMark::holds);
        assert_eq!(Vec::from_iter((0..3).filter(is_idle)), expected, "{fetch:?}");
        let others = Vec::from_iter((0..3).filter(|at| !expected.contains(at)));
        assert_eq!(visited(&mut lease), others, "{fetch:?}");
    }
}

/// Goal: a fetch visits the partitions that have changed and no others, each time they change, also after their places have moved.
#[test]
fn a_fetch_visits_only_the_partitions_that_have_changed() {
    let (sessions, id, replicas) = idle_session(1_000);
    // Each row: the partitions that change, those that the request removes, and those that the fetch visits.
    let table = [
        (vec![], vec![], vec![]),
        (vec![500, 3], vec![], vec![3, 500]),
        (vec![3], vec![], vec![3]),
        (vec![999, 7], vec![7], vec![999]),
        (vec![7], vec![], vec![]),
        (vec![999, 8], vec![], vec![8, 999]),
    ];
    for (epoch, (changed, removed, expected)) in (2..).zip(table) {
        changed.into_iter().for_each(|at: usize| replicas[at].wake_all());
        let forgotten = removed.into_iter().map(key).collect();
        let mut lease =
            begin(&sessions, SessionRequest { forgotten, ..request(id, epoch) }, FIRST_FETCH);
        assert_eq!(visited(&mut lease), expected, "epoch {epoch}");
        end_idle(lease, &replicas);
    }
}

/// Goal: the order of reading rotates, and no partition loses its turn when others are removed or added.
#[test]
fn partitions_keep_their_turn() {
    let sessions = FetchSessions::new(10, 0);
    let id = create(&sessions, 5, START);
    let mut lease = begin(&sessions, request(id, 1), FIRST_FETCH);
    lease.active.set_start(NextStart::After(1));
    assert_eq!(visited(&mut lease), [2, 3, 4, 0, 1]);
    drop(lease);
    let forgotten = vec![key(0), key(2)];
    let change = SessionRequest { added: cached_partitions(5..6), forgotten, ..request(id, 2) };
    assert_eq!(visited(&mut begin(&sessions, change, FIRST_FETCH)), [3, 4, 5, 1]);
}

/// Goal: a full cache creates no session until another is unused, or is smaller than the new one.
#[test]
fn the_cache_is_bounded() {
    let sessions = FetchSessions::new(2, 0);
    let first = create(&sessions, 5, START);
    create(&sessions, 5, START);
    assert_eq!(create(&sessions, 9, START), NO_SESSION);
    let later = START + Duration::from_secs(121);
    drop(sessions.new_context(request(first, 1), later).unwrap());
    let third = create(&sessions, 1, later);
    assert_ne!(third, NO_SESSION, "the unused session is evicted");
    assert_eq!(create(&sessions, 4, later), NO_SESSION);
    assert_ne!(create(&sessions, 6, later), NO_SESSION, "the smaller old session is evicted");
    assert_eq!(sessions.len(), 2);
    assert!(sessions.new_context(request(first, 2), later).is_err());
}

/// Goal: consumers that fill the cache neither keep a follower out, nor evict it.
#[test]
fn followers_come_before_consumers() {
    let sessions = FetchSessions::new(1, 0);
    create(&sessions, 5, START);
    let follower = create_for(&sessions, 1, true, START);
    assert_ne!(follower, NO_SESSION);
    assert_eq!(create_for(&sessions, 1, true, START), NO_SESSION);
    let later = START + Duration::from_secs(121);
    drop(sessions.new_context(request(follower, 1), later).unwrap());
    assert_eq!(create(&sessions, 9, later), NO_SESSION);
    assert!(sessions.new_context(request(follower, 2), later).is_ok());
}

/// Goal: a client can close its session, or replace it by a new one, even while it is in use.
#[test]
fn a_client_closes_its_session() {
    for epoch in [-1, 0] {
        let sessions = FetchSessions::new(2, 0);
        let id = create(&sessions, 1, START);
        let lease = sessions.new_context(request(id, 1), START).unwrap();
        sessions.new_context(request(id, epoch), START).unwrap();
        drop(lease);
        assert_eq!(sessions.len(), 0);
    }
}

/// The omitted partitions that a session remembers after `request`, each with the delay after which it may complete that fetch.
fn left_out(
    sessions: &Arc<FetchSessions>,
    request: SessionRequest,
    now: MonoTime,
) -> Vec<(i32, Duration)> {
    let Ok(FetchContext::Incremental(lease)) = sessions.new_context(request, now) else { panic!() };
    let early = |one: &super::LeftOut| (one.key.partition, one.early_answer_at(now).since(now));
    lease.left_out.all().iter().map(early).collect()
}

/// Goal: new records end a fetch early after one millisecond, then after ever longer times, until the client reads the
/// partition again.
#[test]
fn a_session_remembers_partitions_that_were_left_out() {
    let sessions = FetchSessions::new(10, 0);
    let id = create(&sessions, 3, START);
    let ms = Duration::from_millis;
    let drops = SessionRequest { forgotten: vec![key(0), key(2)], ..request(id, 1) };
    assert_eq!(left_out(&sessions, drops, START), [(0, ms(1)), (2, ms(1))]);
    assert_eq!(left_out(&sessions, request(id, 2), START + ms(30)), [(0, ms(30)), (2, ms(30))]);
    let reads = SessionRequest { added: cached_partitions(2..3), ..request(id, 3) };
    assert_eq!(left_out(&sessions, reads, START + ms(60)), [(0, ms(60))]);
    assert_eq!(left_out(&sessions, request(id, 4), START + Duration::from_secs(6)), []);
}

/// Goal: a client that gives up a busy partition gets few early responses.
#[test]
fn a_partition_that_was_given_up_ends_few_fetches() {
    let sessions = FetchSessions::new(10, 0);
    let id = create(&sessions, 2, START);
    let max_wait = Duration::from_millis(500);
    let mut now = START;
    let mut early_answers = 0;
    for epoch in 1..100 {
        let forgotten = if epoch == 1 { vec![key(0)] } else { Vec::new() };
        let next = SessionRequest { forgotten, ..request(id, epoch) };
        let early = left_out(&sessions, next, now).first().map(|(_, after)| *after);
        let waits = early.unwrap_or(max_wait).min(max_wait);
        early_answers += u32::from(waits < max_wait);
        now = now + waits;
    }
    assert_eq!(early_answers, 10);
}

/// Goal: sessions stay within the node's memory for them, whether they are new or grow, and give it back.
#[test]
fn the_memory_of_all_sessions_is_bounded() {
    let sessions = FetchSessions::new(10, 0);
    let first = create(&sessions, 100, START);
    let one = sessions.slots.lock().bytes;
    sessions.slots.lock().bytes_max = 2 * one;
    let second = create(&sessions, 100, START);
    assert_eq!((sessions.len(), create(&sessions, 1, START)), (2, NO_SESSION));

    let grows = SessionRequest { added: cached_partitions(100..1_000), ..request(second, 1) };
    drop(sessions.new_context(grows, START).unwrap());
    let gone = sessions.new_context(request(second, 2), START).err();
    assert_eq!(gone, Some(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(sessions.slots.lock().bytes, one);

    let later = START + Duration::from_secs(121);
    assert_eq!(create(&sessions, 1_000, later), NO_SESSION);
    assert!(
        sessions.new_context(request(first, 1), later).is_ok(),
        "one that never fits evicts no other"
    );
    sessions.close(first);
    assert_eq!(sessions.slots.lock().bytes, 0);
}

#[test]
fn a_session_is_for_partitions_that_its_client_can_read() {
    use ErrorCode::{NotLeaderOrFollower, TopicAuthorizationFailed, UnknownTopicId};
    let rows = [
        (TopicAuthorizationFailed, 1, 1, false),
        (TopicAuthorizationFailed, 100, 101, true),
        (TopicAuthorizationFailed, 101, 102, false),
        (UnknownTopicId, 100, 100, true),
        (UnknownTopicId, 500, 1_000, true),
        (UnknownTopicId, 501, 1_000, false),
        (NotLeaderOrFollower, 1_000, 1_000, true),
    ];
    for (error, failed, all, expected) in rows {
        let mut unreadable = UnreadablePartitions::default();
        (0..failed).for_each(|partition| unreadable.count(&key(partition), error));
        assert_eq!(unreadable.allow_session(all), expected, "{error:?} for {failed} of {all}");
    }
    let mut unreadable = UnreadablePartitions::default();
    let long = CachedPartitionKey { topic: Str::from("t".repeat(250)), ..key(0) };
    unreadable.count(&long, ErrorCode::UnknownTopicOrPartition);
    assert!(!unreadable.allow_session(1_000));
}
