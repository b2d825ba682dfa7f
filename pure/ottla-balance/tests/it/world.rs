//! Test fixture: builds a `BalanceView` of a cluster, and applies moves to it.

use ottla_balance::{
    BalanceView, BrokerView, DiskView, PartitionView, PlanGoals, ProposedMove, plan,
};
use ottla_protocol::Str;
use ottla_random::SplitMix;

pub(crate) const MIB: i64 = 1 << 20;

/// `count` distinct random broker ids, all below `brokers`.
pub(crate) fn any_replicas(rng: &mut SplitMix, brokers: usize, count: usize) -> Vec<i32> {
    let mut left: Vec<i32> = (0..brokers as i32).collect();
    (0..count.min(brokers)).map(|_| left.remove(rng.below(left.len()))).collect()
}

/// Brokers from id 0 on, in these racks, on disks of unknown size.
pub(crate) fn cluster(racks: &[usize]) -> BalanceView {
    let broker = |rack| BrokerView {
        rack: Some(Str::from(format!("r{rack}"))),
        is_up: true,
        ..BrokerView::default()
    };
    BalanceView { brokers: (0..).zip(racks.iter().map(broker)).collect(), ..BalanceView::default() }
}

/// Gives a broker disks of these sizes, in MiB.
pub(crate) fn set_disks(view: &mut BalanceView, id: i32, sizes: &[i64]) {
    let disk = |(at, size): (usize, &i64)| DiskView {
        path: format!("/d{at}").into(),
        total_bytes: size * MIB,
        ..DiskView::default()
    };
    broker(view, id).disks = sizes.iter().enumerate().map(disk).collect();
}

pub(crate) fn broker(view: &mut BalanceView, id: i32) -> &mut BrokerView {
    view.brokers.get_mut(&id).unwrap()
}

/// Adds a partition whose replicas are in sync, each on the first disk.
pub(crate) fn add<'a>(
    view: &'a mut BalanceView,
    topic: &str,
    replicas: &[i32],
    bytes: i64,
) -> &'a mut PartitionView {
    let all = view.topics.entry(Str::copy_from(topic)).or_default();
    let mut partition = PartitionView::new(all.len() as i32, replicas, replicas, &[], &[]);
    partition.replicas.iter_mut().for_each(|one| (one.bytes, one.disk) = (bytes, Some(0)));
    all.push_mut(partition)
}

/// Adds a topic whose replicas are placed round-robin on the first `brokers`.
pub(crate) fn add_even(
    view: &mut BalanceView,
    topic: &str,
    brokers: usize,
    factor: usize,
    sizes: &[i64],
) {
    let first = view.topics.values().map(Vec::len).sum::<usize>();
    for (at, bytes) in sizes.iter().enumerate() {
        let replicas = (0..factor).map(|next| ((first + at) * factor + next) % brokers);
        add(view, topic, &replicas.map(|id| id as i32).collect::<Vec<_>>(), *bytes);
    }
}

/// Takes a broker down: it leaves all ISRs that have another member.
pub(crate) fn stop(view: &mut BalanceView, id: i32) {
    broker(view, id).is_up = false;
    for partition in view.topics.values_mut().flatten() {
        let is_last = !partition.replicas.iter().any(|one| one.is_in_sync && one.broker != id);
        partition.replicas.iter_mut().for_each(|one| one.is_in_sync &= one.broker != id || is_last);
    }
}

pub(crate) fn ids(partition: &PartitionView) -> Vec<i32> {
    partition.replicas.iter().map(|one| one.broker).collect()
}

pub(crate) fn apply(view: &mut BalanceView, moves: &[ProposedMove]) {
    for one in moves {
        let partition = &mut view.topics.get_mut(&one.topic).unwrap()[one.partition as usize];
        let mut next = PartitionView::new(one.partition, &one.to, &one.to, &[], &[]).replicas;
        for replica in &mut next {
            (replica.bytes, replica.disk) = (one.bytes, Some(0));
            if let Some(old) = partition.replicas.iter().find(|old| old.broker == replica.broker) {
                (replica.disk, replica.is_damaged) = (old.disk, old.is_damaged);
                replica.is_in_sync = old.is_in_sync || old.is_adding;
            }
            if let Some((id, path)) = one.directories.iter().find(|(id, _)| *id == replica.broker) {
                replica.disk = view.brokers[id].disks.iter().position(|disk| disk.path == *path);
            }
        }
        partition.replicas = next;
    }
}

/// Plans and applies moves until a plan is empty: `at_once` copies at a time, and then the leader changes. Returns all moves.
pub(crate) fn settle(view: &mut BalanceView, at_once: usize) -> Vec<ProposedMove> {
    let mut all = Vec::new();
    let mut goals = PlanGoals::default();
    loop {
        let mut plan = plan(view, &goals);
        if plan.moves.is_empty() {
            return all;
        }
        if copies(&plan.moves) > 0 && at_once < usize::MAX {
            plan.moves.retain(|one| one.copies() > 0);
            plan.moves.truncate(at_once);
        }
        apply(view, &plan.moves);
        goals.relieved.extend(plan.relieved);
        plan.moves.iter().for_each(|one| goals.note_begun(one));
        all.extend(plan.moves);
        assert!(all.len() < 2_000, "the moves do not end: {:?}", &all[all.len() - 4..]);
    }
}

pub(crate) fn copies(moves: &[ProposedMove]) -> usize {
    moves.iter().map(ProposedMove::copies).sum()
}

/// For each broker, the sum of `of` over its replicas of these partitions. `of` gets the partition and the replica's position in
/// the replica list.
pub(crate) fn sums<'a>(
    view: &BalanceView,
    partitions: impl IntoIterator<Item = &'a PartitionView>,
    of: impl Fn(&PartitionView, usize) -> i64,
) -> Vec<i64> {
    let mut sums = vec![0; view.brokers.len()];
    for partition in partitions {
        for (at, one) in partition.replicas.iter().enumerate() {
            sums[one.broker as usize] += of(partition, at);
        }
    }
    sums
}

pub(crate) fn bytes(view: &BalanceView) -> Vec<i64> {
    sums(view, view.topics.values().flatten(), |partition, _| partition.bytes())
}

pub(crate) fn leaders(view: &BalanceView) -> Vec<i64> {
    sums(view, view.topics.values().flatten(), |_, at| i64::from(at == 0))
}

pub(crate) fn range(numbers: &[i64]) -> i64 {
    numbers.iter().max().unwrap() - numbers.iter().min().unwrap()
}

pub(crate) fn is_each_topic_even(view: &BalanceView) -> bool {
    view.topics.values().all(|topic| range(&sums(view, topic, |_, _| 1)) <= 1)
}

pub(crate) fn is_within_a_tenth(bytes: &[i64]) -> bool {
    let mean = bytes.iter().sum::<i64>() / bytes.len() as i64;
    bytes.iter().all(|one| (one - mean).abs() <= mean / 10)
}
