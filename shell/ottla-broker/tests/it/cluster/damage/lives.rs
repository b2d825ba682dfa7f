//! Damage tests that need several steps or several nodes, and so do not fit into the table of `cells.rs`.

use super::*;

const FIRST_SEGMENT: &str = "/data/t-0/00000000000000000000.log";

impl Trial<'_> {
    /// Restarts all nodes cleanly, which moves all records from the write-ahead log into segments.
    async fn restart_all(&mut self) {
        for at in 0..self.nodes.len() {
            self.halt(at, Moment::Stopped).await;
            self.start(at, &[]).await.unwrap();
            assert_eq!(self.settle().await, [""; 0]);
        }
    }

    fn flip(&self, at: usize, byte: u64) {
        let path = Path::new(FIRST_SEGMENT);
        self.cluster.sim.disk(NAMES[at]).flip_bit(path, byte, 3).unwrap();
    }
}

#[test]
fn three_replicas_with_damage_in_three_places_end_whole() {
    Cluster::combined(1).run(async |cluster| {
        let mut trial = Trial::begin(cluster, &[]).await;
        trial.write(30).await;
        trial.restart_all().await;
        (0..3).for_each(|at| trial.flip(at, 1500 + 3000 * at as u64));
        cluster.client.sleep(SCRUBBED).await;
        assert_eq!(trial.settle().await, [""; 0]);
        trial.assert_lacks_only(&BTreeSet::new()).await;
    });
}

#[test]
fn damage_in_the_same_batch_of_all_replicas_loses_that_batch() {
    Cluster::combined(2).run(async |cluster| {
        let mut trial = Trial::begin(cluster, &[]).await;
        trial.write(30).await;
        trial.restart_all().await;
        (0..3).for_each(|at| trial.flip(at, 1500));
        cluster.client.sleep(SCRUBBED).await;
        let problems = trial.admin().cluster_status().await.unwrap().problems();
        let places: Vec<_> = problems.into_iter().flat_map(|one| one.places).collect();
        assert_eq!(places, [1, 2, 3].map(|id| format!("{id}:t-0 (offsets 1 to 1)")));
        for id in 1..=3 {
            trial.admin().accept_loss(id, &TopicPartition::new(TOPIC, 0)).await.unwrap();
        }
        trial.write(3).await;
        trial.restart_all().await;
        trial.assert_lacks_only(&BTreeSet::from([1])).await;
    });
}

#[test]
fn three_replicas_that_lack_three_different_files_end_whole() {
    for seed in 0..3 {
        Cluster::combined(seed).run(async |cluster| {
            let mut trial = Trial::begin(cluster, &[]).await;
            trial.write(30).await;
            for at in 0..3 {
                trial.halt(at, Moment::Stopped).await;
            }
            for (at, name) in NAMES[..3].iter().enumerate() {
                let disk = cluster.sim.disk(name);
                let folder = Path::new("/data/t-0");
                let names = disk.read_dir(folder).unwrap().into_iter().map(|entry| entry.name);
                let name =
                    names.filter(|name| name.ends_with(".log")).nth((at + seed as usize) % 3);
                disk.remove_file(&folder.join(name.unwrap())).unwrap();
            }
            trial.nodes = cluster.start_with(&SETTINGS).await.into_iter().map(Some).collect();
            assert_eq!(trial.settle().await, [""; 0]);
            trial.assert_lacks_only(&BTreeSet::new()).await;
        });
    }
}

/// Nothing is committed while the third node is down, so no replica serves these records to a consumer.
#[test]
fn a_replica_supplies_records_above_its_high_watermark() {
    Cluster::combined(3).run(async |cluster| {
        let mut trial = Trial::begin(cluster, &[("min.insync.replicas", "3")]).await;
        trial.write(1).await;
        trial.halt(2, Moment::Stopped).await;
        let mut client = cluster.connect(trial.nodes[0].as_ref().unwrap()).await;
        for offset in 1..30 {
            let records = batch(BatchOptions::default(), &[&value(offset)]);
            let mut request = crate::world::produce_request(TOPIC, records);
            request.acks = 1;
            let answer = client.call(9, &request).await;
            assert_eq!(answer.responses[0].partition_responses[0].base_offset, offset);
        }
        cluster.client.sleep(SCRUBBED).await;
        trial.halt(1, Moment::Stopped).await;
        let disk = cluster.sim.disk(NAMES[1]);
        let path = Path::new(FIRST_SEGMENT);
        let whole = disk.read_file(path, 1 << 20).unwrap();
        trial.flip(1, 4500);
        trial.start(1, &[]).await.unwrap();
        cluster.client.sleep(SCRUBBED).await;
        assert!(cluster.sim.disk(NAMES[1]).read_file(path, 1 << 20).unwrap() == whole);
    });
}

/// The second node has lost the end of its write-ahead log, and the third was down while a topic was created. These two must
/// not form a majority, because the topic would be lost.
#[test]
fn a_voter_that_may_have_lost_records_elects_none_that_lacks_them() {
    Cluster::combined(4).run(async |cluster| {
        let mut trial = Trial::begin(cluster, &[]).await;
        trial.halt(2, Moment::Killed).await;
        cluster.client.sleep(Duration::from_secs(10)).await;
        cluster.create_on(trial.nodes[0].as_ref().unwrap(), "later", &[1]).await;
        trial.halt(0, Moment::Killed).await;
        trial.halt(1, Moment::Killed).await;
        let disk = cluster.sim.disk(NAMES[1]);
        let wal = Path::new("/data/wal");
        for entry in disk.read_dir(wal).unwrap().iter().filter(|one| one.name.ends_with(".wal")) {
            disk.remove_file(&wal.join(&entry.name)).unwrap();
        }
        let _second = cluster.begin(1, &SETTINGS);
        let mut third = cluster.begin(2, &SETTINGS);
        assert!(cluster.client.timeout(Duration::from_secs(15), &mut third).await.is_err());
        let first = cluster.start_these(&[0], &SETTINGS).await;
        let answer = metadata(&mut cluster.connect(&first[0]).await, &["later"]).await;
        assert_eq!(answer.topics[0].error_code, 0);
    });
}

#[test]
fn damaged_metadata_is_kept_while_the_others_have_no_majority() {
    Cluster::combined(5).run(async |cluster| {
        let mut trial = Trial::begin(cluster, &[]).await;
        trial.halt(2, Moment::Stopped).await;
        trial.halt(1, Moment::Stopped).await;
        let disk = cluster.sim.disk(NAMES[2]);
        let folder = Path::new("/data/__cluster_metadata-0");
        for entry in disk.read_dir(folder).unwrap().iter().filter(|one| one.name != "quorum-state")
        {
            disk.remove_file(&folder.join(&entry.name)).unwrap();
        }
        let refusal = trial.start(2, &[("initial.broker.registration.timeout.ms", "10000")]).await;
        assert!(refusal.unwrap_err().contains("the metadata log lacks"));
        assert_eq!(ottla_log::inspect::aside_logs(&disk, Path::new("/data")).unwrap(), []);
    });
}
