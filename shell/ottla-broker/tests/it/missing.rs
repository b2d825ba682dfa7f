//! Tests replicas whose segment files an operator has removed. The missing offsets are called a gap.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_env::Disk;
use ottla_env::sim::Sim;

use crate::deletes::delete_before;
use crate::replication::{Cluster, NODES, name, values};

const RECORDS: i64 = 4;

/// Three replicas with one record in each segment.
async fn filled(sim: &Sim) -> Cluster<'_> {
    let cluster = Cluster::start(sim).await;
    cluster.create_topic(3, &[("segment.bytes", "1048576")]).await;
    produce(&cluster, 0..RECORDS).await;
    cluster
}

/// A cluster with an empty topic on the nodes at `places`. A replica with a gap may become leader.
async fn placed<'a>(sim: &'a Sim, places: &[usize]) -> Cluster<'a> {
    let cluster = Cluster::start(sim).await;
    let settings = [("segment.bytes", "1048576"), ("unclean.leader.election.enable", "true")];
    cluster.create_topic(3, &settings).await;
    cluster.reassign(places).await;
    cluster
}

async fn produce(cluster: &Cluster<'_>, offsets: Range<i64>) {
    for offset in offsets {
        cluster.produce(&offset.to_string().repeat(600_000)).await;
    }
}

async fn stop(cluster: &mut Cluster<'_>, at: usize) {
    cluster.set_aside(at).shutdown().await;
    cluster.cut_power(at);
}

fn segment(base_offset: i64) -> PathBuf {
    format!("/data/t-0/{base_offset:020}.log").into()
}

/// The offsets of the records that a node serves, once it has committed the last one.
async fn served(sim: &Sim, cluster: &Cluster<'_>, at: usize) -> Vec<i64> {
    let deadline = sim.now() + Duration::from_secs(60);
    while cluster.fetch(at, RECORDS).await.high_watermark < RECORDS {
        assert!(sim.now() < deadline, "the records are not committed");
        sim.sleep(Duration::from_millis(200)).await;
    }
    let mut offsets = Vec::new();
    for offset in 0..RECORDS {
        let found = values(cluster.fetch(at, offset).await.records.unwrap_or_default());
        let is_there = found.first().is_some_and(|value| value[..1] == offset.to_string());
        offsets.extend(is_there.then_some(offset));
    }
    offsets
}

/// The losses of records that a node's manifest lists, each with its offsets and its state.
fn on_record(sim: &Sim, at: usize) -> Vec<String> {
    let bytes = sim.disk(&name(at)).read_file_if_any(Path::new("/data/ottla.manifest"), 1 << 20);
    let text = String::from_utf8(bytes.unwrap().unwrap_or_default()).unwrap();
    let losses = text.lines().filter(|line| line.starts_with("loss="));
    losses.map(|line| line.splitn(4, ' ').last().unwrap().to_owned()).collect()
}

/// Waits until a node has moved records to a `-stray` folder. Returns their offsets.
async fn until_aside(sim: &Sim, at: usize) -> Range<i64> {
    let deadline = sim.now() + Duration::from_secs(60);
    loop {
        let logs = ottla_log::inspect::aside_logs(&sim.disk(&name(at)), Path::new("/data"));
        if let Some(log) = logs.unwrap().pop() {
            return log.offsets;
        }
        assert!(sim.now() < deadline, "nothing is set aside");
        sim.sleep(Duration::from_millis(200)).await;
    }
}

/// Stops a node cleanly, removes segments, and starts it.
async fn remove(sim: &Sim, cluster: &mut Cluster<'_>, at: usize, base_offsets: &[i64]) {
    stop(cluster, at).await;
    for base_offset in base_offsets {
        sim.disk(&name(at)).remove_file(&segment(*base_offset)).unwrap();
    }
    cluster.restart(at).await;
}

/// Waits until a node's manifest lists no lost records.
async fn until_whole(sim: &Sim, cluster: &Cluster<'_>, at: usize) {
    let deadline = sim.now() + Duration::from_secs(60);
    while !on_record(sim, at).is_empty() {
        assert!(sim.now() < deadline, "the loss does not end");
        sim.sleep(Duration::from_millis(200)).await;
    }
    cluster.partition(|now| now.isr_nodes.len() == NODES).await;
}

/// Goal: a follower fetches all that it lacks, also before and between the segments that it still has.
#[test]
fn a_follower_fetches_missing_segments_again() {
    for removed in [&[0][..], &[1], &[3], &[0, 1, 2, 3]] {
        let sim = Sim::new(41);
        sim.block_on(async {
            let mut cluster = filled(&sim).await;
            let at = (cluster.leader().await + 1) % NODES;
            remove(&sim, &mut cluster, at, removed).await;
            until_whole(&sim, &cluster, at).await;
            // A missing middle segment counts as damage, which the follower repairs while it stays in the ISR.
            let deadline = sim.now() + Duration::from_secs(60);
            while served(&sim, &cluster, at).await != [0, 1, 2, 3] {
                assert!(sim.now() < deadline, "without {removed:?}");
                sim.sleep(Duration::from_millis(200)).await;
            }
            cluster.reassign(&[at]).await;
            cluster.partition(|now| now.replica_nodes.len() == 1).await;
            for offset in 0..RECORDS {
                let found = values(cluster.fetch(at, offset).await.records.unwrap_or_default());
                let first = found.first().map(|value| value[..1].to_owned());
                assert_eq!(first, Some(offset.to_string()), "without {removed:?}");
            }
        });
    }
}

/// Stops a node cleanly, accepts the loss of its missing records as an operator would, and starts it.
async fn accept(sim: &Sim, cluster: &mut Cluster<'_>, at: usize) {
    stop(cluster, at).await;
    ottla_log::inspect::accept(&sim.disk(&name(at)), Path::new("/data"), None).unwrap();
    cluster.restart(at).await;
}

/// Goal: if a follower's log ends inside a gap of the leader that the operator has accepted, the follower takes the leader's
/// log, and moves its own records to a `-stray` folder.
#[test]
fn a_follower_does_not_go_on_from_within_a_gap() {
    let cases: [(&[i64], &[i64], Range<i64>); 3] =
        [(&[1], &[0, 2, 3], 1..2), (&[1, 2], &[0, 3], 1..2), (&[0, 1, 2], &[3], 0..2)];
    for (removed, left, aside) in cases {
        let sim = Sim::new(42);
        sim.block_on(async {
            let mut cluster = placed(&sim, &[0, 1]).await;
            produce(&cluster, 0..2).await;
            stop(&mut cluster, 1).await;
            produce(&cluster, 2..RECORDS).await;
            remove(&sim, &mut cluster, 0, removed).await;
            accept(&sim, &mut cluster, 0).await;
            cluster.partition(|now| now.leader_id == 1).await;
            cluster.restart(1).await;
            cluster.partition(|now| now.isr_nodes.len() == 2).await;
            // A follower serves consumers only the records after its last gap.
            let behind = &left[usize::from(left[0] == 0)..];
            assert_eq!(served(&sim, &cluster, 1).await, behind, "without {removed:?}");
            assert_eq!(until_aside(&sim, 1).await, aside, "without {removed:?}");
        });
    }
}

/// Goal: a leader gets its missing records from an intact follower when that returns, without an operator's help.
#[test]
fn a_leader_that_lacks_files_gets_them_back() {
    for removed in [&[0][..], &[1], &[3], &[0, 2]] {
        let sim = Sim::new(43);
        sim.block_on(async {
            let mut cluster = placed(&sim, &[0, 1]).await;
            produce(&cluster, 0..RECORDS).await;
            stop(&mut cluster, 1).await;
            remove(&sim, &mut cluster, 0, removed).await;
            cluster.partition(|now| now.leader_id == 1).await;
            cluster.restart(1).await;
            sim.sleep(Duration::from_secs(20)).await;
            cluster.partition(|now| now.isr_nodes.len() == 2).await;
            for at in 0..2 {
                assert_eq!(served(&sim, &cluster, at).await, [0, 1, 2, 3], "without {removed:?}");
                assert_eq!(on_record(&sim, at), [""; 0]);
            }
        });
    }
}

#[test]
fn a_new_replica_copies_no_gap_until_it_is_accepted_or_filled() {
    for is_put_back in [false, true] {
        let sim = Sim::new(44);
        sim.block_on(async {
            let mut cluster = filled(&sim).await;
            cluster.reassign(&[0]).await;
            stop(&mut cluster, 0).await;
            let bytes = sim.disk(&name(0)).read_file(&segment(1), 1 << 20).unwrap();
            sim.disk(&name(0)).remove_file(&segment(1)).unwrap();
            cluster.restart(0).await;
            cluster.begin_reassignment(&[0, 1]).await;
            sim.sleep(Duration::from_secs(10)).await;
            assert_eq!(cluster.fetch(1, 0).await.high_watermark, 1);
            if is_put_back {
                stop(&mut cluster, 0).await;
                sim.disk(&name(0)).replace_file(&segment(1), &bytes).unwrap();
                cluster.restart(0).await;
            } else {
                accept(&sim, &mut cluster, 0).await;
            }
            cluster.partition(|now| now.isr_nodes.len() == 2).await;
            assert_eq!(served(&sim, &cluster, 1).await.contains(&1), is_put_back);
            stop(&mut cluster, 1).await;
            assert_eq!(
                on_record(&sim, 1),
                Vec::from_iter((!is_put_back).then_some("1 2 accepted"))
            );
        });
    }
}

/// Goal: the follower does not truncate its log while it has the only copy of the leader's last records.
#[test]
fn a_follower_without_its_first_segment_and_a_leader_without_its_last_end_whole() {
    let sim = Sim::new(48);
    sim.block_on(async {
        let mut cluster = placed(&sim, &[0, 1]).await;
        produce(&cluster, 0..RECORDS).await;
        sim.sleep(Duration::from_secs(1)).await;
        stop(&mut cluster, 1).await;
        remove(&sim, &mut cluster, 0, &[RECORDS - 1]).await;
        cluster.partition(|now| now.leader_id == 1).await;
        sim.disk(&name(1)).remove_file(&segment(0)).unwrap();
        cluster.restart(1).await;
        cluster.partition(|now| now.isr_nodes.len() == 2).await;
        assert_eq!(served(&sim, &cluster, 1).await, [0, 1, 2, 3]);
    });
}

/// Goal: DeleteRecords to an offset inside a gap at the start of the log is durable on the follower before it is acknowledged.
/// So the deleted records do not return if the missing files are put back.
#[test]
fn a_deletion_within_a_gap_reaches_the_follower() {
    let sim = Sim::new(46);
    sim.block_on(async {
        let mut cluster = placed(&sim, &[0, 1]).await;
        produce(&cluster, 0..RECORDS).await;
        stop(&mut cluster, 0).await;
        let files =
            [0, 1].map(|base| (base, sim.disk(&name(0)).read_file(&segment(base), 1 << 20)));
        (0..2).for_each(|base| sim.disk(&name(0)).remove_file(&segment(base)).unwrap());
        remove(&sim, &mut cluster, 1, &[0, 1]).await;
        cluster.partition(|now| now.leader_id == 2).await;
        cluster.restart(0).await;
        cluster.partition(|now| now.leader_id == 2 && now.isr_nodes.len() == 2).await;
        let answer = cluster.client(1).await.call(2, &delete_before(1)).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
        cluster.cut_power(0);
        for (base, bytes) in files {
            sim.disk(&name(0)).replace_file(&segment(base), &bytes.unwrap()).unwrap();
        }
        cluster.restart(0).await;
        assert_eq!(cluster.fetch(0, RECORDS).await.log_start_offset, 1);
    });
}

/// Goal: a replica that lost an unclean election moves its diverging records to a `-stray` folder, although the new leader has
/// deleted its own records at the same offsets.
#[test]
fn a_gap_does_not_make_a_passed_over_replica_delete_its_records() {
    let sim = Sim::new(49);
    sim.block_on(async {
        let mut cluster = placed(&sim, &[0, 1]).await;
        produce(&cluster, 0..1).await;
        stop(&mut cluster, 1).await;
        produce(&cluster, 1..RECORDS).await;
        stop(&mut cluster, 0).await;
        sim.disk(&name(0)).remove_file(&segment(0)).unwrap();
        cluster.restart(1).await;
        cluster.partition(|now| now.leader_id == 2).await;
        produce(&cluster, 1..RECORDS).await;
        let answer = cluster.client(1).await.call(2, &delete_before(RECORDS - 1)).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
        cluster.restart(0).await;
        cluster.partition(|now| now.isr_nodes.len() == 2).await;
        let logs = ottla_log::inspect::aside_logs(&sim.disk(&name(0)), Path::new("/data")).unwrap();
        let mut aside: Vec<i64> = logs.into_iter().flat_map(|log| log.offsets).collect();
        aside.sort_unstable();
        assert_eq!(aside, Vec::from_iter(1..RECORDS));
    });
}

/// Goal: a consumer that reads from a follower skips no record that the leader has.
#[test]
fn a_follower_serves_no_consumer_before_a_gap_of_its_own() {
    let sim = Sim::new(47);
    sim.block_on(async {
        let mut cluster = placed(&sim, &[0, 1]).await;
        produce(&cluster, 0..RECORDS).await;
        stop(&mut cluster, 1).await;
        sim.disk(&name(1)).remove_file(&segment(1)).unwrap();
        ottla_log::inspect::accept(&sim.disk(&name(1)), Path::new("/data"), None).unwrap();
        cluster.restart(1).await;
        assert_eq!(served(&sim, &cluster, 1).await, [2, 3]);
    });
}
