//! Tests the steps of `docs/guide/recovery.md` for cloned nodes, controllers that are restored from backups, and lost quorums.

use std::path::Path;

use ottla_broker::storage::{SavedMetadata, give_up_metadata, recover_quorum, save_metadata};
use ottla_config::BrokerConfig;
use ottla_env::sim::{Call, DiskFault, Errno, SimDisk};
use ottla_env::{Disk, FileKind};
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{InitProducerIdRequest, UpdateFeaturesRequest};
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::batch;

const TOPIC: &str = "kept";
const APART: [&str; 3] = ["controller", "broker", "broker"];
const DATA: &str = "/data";
const VOTERS: &str = "controller.quorum.voters";

/// A copy of a directory tree: the path of each entry, and the contents of each file. Directories have `None` as their contents.
type Backup = Vec<(std::path::PathBuf, Option<Vec<u8>>)>;

fn read_tree(disk: &SimDisk, folder: &Path, backup: &mut Backup) {
    backup.push((folder.to_path_buf(), None));
    for entry in disk.read_dir(folder).unwrap() {
        let path = folder.join(entry.name);
        match entry.kind == FileKind::File {
            true => backup.push((path.clone(), Some(disk.read_file(&path, u64::MAX).unwrap()))),
            false => read_tree(disk, &path, backup),
        }
    }
}

impl Cluster {
    fn backup(&self, at: usize) -> Backup {
        let mut backup = Vec::new();
        read_tree(self.machines[at].env().disk(), Path::new(DATA), &mut backup);
        backup
    }

    /// Kills the node and replaces its data directory.
    fn restore(&self, at: usize, backup: &Backup) {
        self.halt(at);
        let env = self.machines[at].env();
        if env.disk().try_exists(Path::new(DATA)).unwrap() {
            env.disk().remove_dir_all(Path::new(DATA)).unwrap();
        }
        for (path, bytes) in backup {
            match bytes {
                Some(bytes) => env.disk().replace_file(path, bytes).unwrap(),
                None => env.disk().create_dir_all(path).unwrap(),
            }
        }
    }

    /// Kills the node, and leaves its machine ready for the next process.
    fn halt(&self, at: usize) {
        self.kill(at);
        self.revive(at);
    }

    fn config(&self, at: usize) -> BrokerConfig {
        BrokerConfig::build(self.settings(at).layers()).unwrap()
    }

    /// Runs a command on the machine of a stopped node.
    async fn on_machine<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        at: usize,
        command: impl FnOnce(SimEnv, BrokerConfig) -> F,
    ) -> T {
        let (sender, outcome) = oneshot::channel();
        let running = command(self.machines[at].env(), self.config(at));
        self.machines[at].env().spawn("command", async move { drop(sender.send(running.await)) });
        let outcome = outcome.await.unwrap();
        self.halt(at);
        outcome
    }

    /// Starts and kills a node with these settings left out, and the first `servers` nodes as bootstrap servers.
    async fn start_without(&self, at: usize, keys: &[&str], servers: usize) -> Result<(), String> {
        let mut settings =
            keys.iter().fold(self.settings(at), |settings, key| settings.without(key));
        let servers: Vec<_> =
            (0..servers).map(|at| self.controller_address(at).to_string()).collect();
        if !servers.is_empty() {
            settings = settings.with(&[("controller.quorum.bootstrap.servers", servers.join(","))]);
        }
        let start = async |env, _| NodeLaunch::new(env, settings.layers()).start().await.map(drop);
        self.on_machine(at, start).await.map_err(|error| error.to_string())
    }

    /// Does what `ottla storage save-metadata` does.
    async fn save(&self, at: usize) -> SavedMetadata {
        let saved = self.on_machine(at, async |env, config| save_metadata(&env, &config).await);
        SavedMetadata::decode(saved.await.unwrap().encode(0).unwrap()).unwrap()
    }

    /// Does what `ottla storage recover-quorum` does.
    async fn recover(&self, at: usize, saved: &SavedMetadata) -> Result<(), String> {
        let saved = saved.clone();
        let recover =
            async move |env, config| recover_quorum(&env, &config, &saved).await.map(drop);
        self.on_machine(at, recover).await
    }

    /// Creates a topic with one partition on these brokers.
    pub(super) async fn create_on(&self, node: &Node<SimEnv>, name: &str, broker_ids: &[i32]) {
        let mut request = create_request(name, -1, -1);
        let assignment =
            CreatableReplicaAssignment { broker_ids: broker_ids.to_vec(), ..Default::default() };
        request.topics[0].assignments = vec![assignment];
        assert_eq!(self.connect(node).await.call(7, &request).await.topics[0].error_code, 0);
    }

    /// Waits until the topic has a leader and this many replicas in sync. Returns the leader and its epoch.
    async fn until_led(&self, node: &Node<SimEnv>, in_sync: usize) -> (i32, i32) {
        let deadline = self.client.now() + FORMING_MAX;
        loop {
            let answer = metadata(&mut self.connect(node).await, &[TOPIC]).await;
            let partition = &answer.topics[0].partitions[0];
            if partition.leader_id >= 0 && partition.isr_nodes.len() == in_sync {
                return (partition.leader_id, partition.leader_epoch);
            }
            assert!(self.client.now() < deadline, "{answer:?}");
            self.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// A new idempotent producer writes one record at `leader`. Returns the producer's id and the record's offset.
    async fn write_as_new_producer(&self, leader: &Node<SimEnv>) -> (i64, i64) {
        let mut client = self.connect(leader).await;
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let producer = client.call(4, &request).await;
        assert_eq!(producer.error_code, 0);
        let producer_id = producer.producer_id;
        let options =
            BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..Default::default() };
        let answer = client.produce(9, TOPIC, batch(options, &["value"])).await;
        assert_eq!(answer.error_code, 0, "{answer:?}");
        (producer_id, answer.base_offset)
    }

    async fn until_failed(&self, node: &Node<SimEnv>) -> String {
        self.client.timeout(FORMING_MAX, node.broker.failed()).await.expect("the node ends")
    }

    /// Starts these nodes at the same time.
    pub(super) async fn start_these(
        &self,
        indexes: &[usize],
        settings: &[(&str, &str)],
    ) -> Vec<Node<SimEnv>> {
        let mut nodes = Vec::new();
        for started in indexes.iter().map(|at| self.begin(*at, settings)).collect::<Vec<_>>() {
            let started = self.client.timeout(FORMING_MAX, started).await.expect("in time");
            nodes.push(
                started.expect("the machine is up").unwrap_or_else(|error| panic!("{error}")),
            );
        }
        nodes
    }
}

/// Goal: a clone of a running broker is rejected, and the original keeps leading in the same epoch. Once the original's process
/// is gone, the clone registers at its own address without waiting for the original's session to expire.
#[test]
fn a_copy_of_a_running_broker_is_refused() {
    Cluster::new(81, &APART).run(async |cluster| {
        let nodes = cluster.start_these(&[0, 1], &[]).await;
        cluster.create_on(&nodes[1], TOPIC, &[2]).await;
        cluster.restore(2, &cluster.backup(1));
        let copy = [("node.id", "2"), ("initial.broker.registration.timeout.ms", "20000")];
        let refusal = cluster.try_start(2, &copy).await.err().unwrap().to_string();
        assert!(refusal.contains("node.id 2") && refusal.contains("a copy"), "{refusal}");
        let steps = cluster.sim.steps();
        assert!(steps < 50_000, "{steps} steps: the two end each other's fetches of the metadata");
        assert_eq!(cluster.until_led(&nodes[1], 1).await, (2, 0));
        assert_eq!(cluster.write_as_new_producer(&nodes[1]).await, (0, 0));

        cluster.halt(2);
        cluster.kill(1);
        let killed = cluster.client.now();
        cluster.start_these(&[2], &copy).await;
        assert!(cluster.client.now() - killed < Duration::from_secs(2));
    });
}

#[test]
fn a_broker_that_was_replaced_while_it_was_cut_off_ends() {
    Cluster::new(82, &APART).run(async |cluster| {
        let nodes = cluster.start_these(&[0, 1], &[]).await;
        cluster.create_on(&nodes[1], TOPIC, &[2]).await;
        cluster.restore(2, &cluster.backup(1));
        cluster.sim.cut("n1", "n2");
        let copy = cluster.start_these(&[2], &[("node.id", "2")]).await;
        let led = cluster.until_led(&copy[0], 1).await;
        cluster.sim.heal("n1", "n2");
        let why = cluster.until_failed(&nodes[1]).await;
        assert!(why.contains("has registered with node.id 2"), "{why}");
        assert_eq!(cluster.until_led(&copy[0], 1).await, led);
    });
}

#[test]
fn a_copy_of_a_running_voter_is_refused() {
    for is_founded in [false, true] {
        let roles = ["broker,controller", "broker,controller", "broker,controller", "broker"];
        Cluster { is_founded, ..Cluster::new(83, &roles) }.run(async |cluster| {
            let nodes = cluster.start_these(&[0, 1, 2], &[]).await;
            cluster.until_voters(&nodes[0], &[1, 2, 3]).await;
            cluster.restore(3, &cluster.backup(2));
            let ip = cluster.machines[3].env().ip();
            let listeners =
                format!("PLAINTEXT://{ip}:{CLIENT_PORT},CONTROLLER://{ip}:{CONTROLLER_PORT}");
            let copy = [("node.id", "3"), ("process.roles", roles[2]), ("listeners", &listeners)];
            let refusal = cluster.try_start(3, &copy).await.err().unwrap().to_string();
            let original = cluster.controller_address(2);
            assert!(refusal.contains(&format!("has node.id 3, at {original}")), "{refusal}");
        });
    }
}

/// Goal: the round trips of TLS and SCRAM do not use up the time that a voter has for finding its original.
#[test]
fn a_copy_of_a_running_voter_is_refused_although_its_login_is_slow() {
    let roles = ["broker,controller", "broker,controller", "broker,controller", "broker"];
    Cluster::new(83, &roles).run(async |cluster| {
        let mut settings = super::secured::settings("SCRAM-SHA-256");
        let _nodes = cluster.start_these(&[0, 1, 2], &settings).await;
        cluster.restore(3, &cluster.backup(2));
        let one_way = Duration::from_millis(50);
        cluster.sim.set_network_delay(one_way, one_way);
        let ip = cluster.machines[3].env().ip();
        let listeners =
            format!("PLAINTEXT://{ip}:{CLIENT_PORT},CONTROLLER://{ip}:{CONTROLLER_PORT}");
        settings.extend([("node.id", "3"), ("process.roles", roles[2]), ("listeners", &listeners)]);
        let refusal = cluster.try_start(3, &settings).await.err().unwrap().to_string();
        let original = cluster.controller_address(2);
        assert!(refusal.contains(&format!("has node.id 3, at {original}")), "{refusal}");
    });
}

/// Goal: a voter refuses to start if its list of voters was removed. Otherwise it would lead a quorum of its own, and
/// acknowledge records that the cluster never gets. The same holds if it is only listed as the first bootstrap server.
#[test]
fn a_voter_without_its_list_of_voters_is_refused() {
    Cluster::combined(92).run(async |cluster| {
        let _nodes = cluster.start().await;
        cluster.halt(0);
        for servers in [0, 1, 3] {
            let refusal = cluster.start_without(0, &[VOTERS], servers).await.unwrap_err();
            assert!(refusal.contains("set controller.quorum.voters as before"), "{refusal}");
        }
        cluster.start_one(0).await;
    });
}

/// Goal: a broker refuses to start if its bootstrap servers and roles were removed. Without `process.roles` it would also be a
/// controller, and lead a quorum of its own.
#[test]
fn a_broker_without_its_bootstrap_servers_is_refused() {
    Cluster::new(94, &APART[..2]).run(async |cluster| {
        let _controller = cluster.start_one(0).await;
        cluster.start_without(1, &[VOTERS], 1).await.unwrap();
        let keys = [VOTERS, "process.roles", "controller.listener.names"];
        let refusal = cluster.start_without(1, &keys, 0).await.unwrap_err();
        assert!(refusal.contains("the configuration names none"), "{refusal}");
        cluster.start_without(1, &[VOTERS], 1).await.unwrap();
    });
}

/// Goal: a voter starts without a configured list of voters at `kraft.version` 1, although `quorum-state` still has that list
/// until the next election.
#[test]
fn a_voter_needs_no_list_once_the_log_has_the_voters() {
    Cluster::combined(93).run(async |cluster| {
        let nodes = cluster.start().await;
        cluster.client.sleep(FORMING_MAX).await;
        let raise = FeatureUpdateKey {
            feature: Str::from("kraft.version"),
            max_version_level: 1,
            upgrade_type: 1,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![raise], ..Default::default() };
        assert_eq!(cluster.connect(&nodes[1]).await.call(1, &request).await.error_code, 0);
        cluster.until_voters(&nodes[1], &[1, 2, 3]).await;
        cluster.halt(0);
        cluster.start_without(0, &[VOTERS], 1).await.unwrap();
    });
}

/// Goal: a broker does not follow a controller that has lost committed metadata. `restarts` decides whether the lost records
/// have an earlier epoch than the controller's new records, the same, or a later one. The controller's new log is the longer
/// one, so the broker cannot tell from offsets alone.
#[test]
fn a_broker_refuses_a_controller_from_a_backup_or_without_a_disk() {
    for (has_backup, restarts) in [(true, 0), (true, 1), (true, 4), (false, 0), (false, 4)] {
        Cluster::new(84, &APART[..2]).run(async |cluster| {
            let mut nodes = cluster.start().await;
            let backup = if has_backup { cluster.backup(0) } else { Vec::new() };
            for _ in 0..restarts {
                cluster.halt(0);
                nodes[0] = cluster.start_one(0).await;
            }
            cluster.create_on(&nodes[1], TOPIC, &[2]).await;
            // Create a second topic. With that metadata batch, the broker also stores that the first topic is committed.
            cluster.create_on(&nodes[1], "next", &[2]).await;
            cluster.halt(1);
            cluster.restore(0, &backup);
            let _controller = cluster.start_one(0).await;
            cluster.client.sleep(FORMING_MAX).await;
            let refusal = cluster.try_start(1, &[]).await.err().unwrap().to_string();
            assert!(
                refusal.contains("Do not delete this node's metadata")
                    && refusal.contains("recover-quorum"),
                "{refusal}"
            );
        });
    }
}

/// Goal: a broker rejects a controller that has lost its disk, even if the broker's metadata log no longer has the offsets that
/// the controller has. Only the epochs can be compared then.
#[test]
fn a_broker_refuses_a_controller_that_stays_in_an_old_epoch() {
    Cluster::new(85, &APART[..2]).run(async |cluster| {
        let nodes = cluster
            .start_with(&[("metadata.log.max.record.bytes.between.snapshots", "3000")])
            .await;
        cluster.halt(0);
        let _second_epoch = cluster.start_one(0).await;
        for number in 0..8 {
            create(&mut cluster.connect(&nodes[1]).await, &format!("t{number}"), 200, 1).await;
        }
        cluster.restore(0, &Vec::new());
        let _controller = cluster.start_one(0).await;
        let why = cluster.until_failed(&nodes[1]).await;
        assert!(why.contains("it leads epoch 1, and this node has records of epoch 2"), "{why}");
    });
}

/// Goal: a broker rejects the snapshot of a controller that was restored from an old backup, and has run for so long that it
/// can only offer a snapshot. The broker keeps its own metadata, also in a second start, and later accepts a snapshot of the
/// right log.
#[test]
fn a_broker_refuses_the_snapshot_of_a_controller_from_a_backup() {
    Cluster::new(89, &APART[..2]).run(async |cluster| {
        let often = [("metadata.log.max.snapshot.interval.ms", "1000")];
        let nodes = cluster.start().await;
        let backup = cluster.backup(0);
        cluster.create_on(&nodes[1], TOPIC, &[2]).await;
        cluster.create_on(&nodes[1], "next", &[2]).await;
        (0..2).for_each(|at| cluster.halt(at));
        let own_disk = cluster.backup(0);
        let run_from = async |disk| {
            cluster.restore(0, disk);
            let controller = cluster.start_these(&[0], &often).await;
            cluster.client.sleep(FORMING_MAX).await;
            controller
        };
        let _from_backup = run_from(&backup).await;
        for _ in 0..2 {
            let refusal = cluster.try_start(1, &[]).await.err().unwrap().to_string();
            assert!(refusal.contains("its snapshot at offset"), "{refusal}");
            cluster.halt(1);
        }
        let _controller = run_from(&own_disk).await;
        cluster.until_led(&cluster.start_one(1).await, 1).await;
    });
}

/// Goal: a recovered quorum does not trust the leader and ISR in the saved metadata. Method: the old controller runs on after
/// the metadata was saved, and another broker becomes leader and gets a record. After the recovery, the former leader starts
/// first.
#[test]
fn a_recovered_quorum_trusts_no_old_in_sync_replicas() {
    Cluster::new(90, &APART).run(async |cluster| {
        let nodes = cluster.start().await;
        cluster.create_on(&nodes[1], TOPIC, &[2, 3]).await;
        (0..3).for_each(|at| cluster.halt(at));
        let saved = cluster.save(0).await;
        let old = cluster.start_these(&[0, 2], &[]).await;
        assert_eq!(cluster.until_led(&old[1], 1).await.0, 3);
        assert_eq!(cluster.write_as_new_producer(&old[1]).await.1, 0);
        (0..3).for_each(|at| cluster.halt(at));
        cluster.recover(0, &saved).await.unwrap();
        let mut nodes = cluster.start_these(&[0, 1], &[]).await;
        cluster.client.sleep(FORMING_MAX).await;
        nodes.push(cluster.start_one(2).await);
        cluster.assert_continues(&nodes, 2).await;
    });
}

/// Goal: a running broker gets a snapshot without its topic, and a disk error keeps it from moving the log to a `-stray`
/// folder. The broker keeps running, and its next start moves the log.
#[test]
fn a_log_that_a_snapshot_lacks_survives_a_failed_call() {
    Cluster::new(91, &APART[..2]).run(async |cluster| {
        let nodes = cluster.start().await;
        cluster.halt(0);
        let saved = cluster.save(0).await;
        let _old = cluster.start_one(0).await;
        cluster.create_on(&nodes[1], TOPIC, &[2]).await;
        cluster.write_as_new_producer(&nodes[1]).await;
        cluster.halt(0);
        cluster.recover(0, &saved).await.unwrap();
        let set_aside = || {
            let entries = cluster.machines[1].env().disk().read_dir(Path::new(DATA)).unwrap();
            entries.iter().filter(|entry| entry.name.ends_with("-stray")).count()
        };
        let lack = DiskFault::new(Errno::ProcessFiles).on(&[Call::Open]).at("ottla.aside");
        nodes[1].env.disk().plan(lack);
        let _recovered = cluster.start_one(0).await;
        cluster.client.sleep(FORMING_MAX).await;
        let answer = metadata(&mut cluster.connect(&nodes[1]).await, &[]).await;
        assert_eq!((answer.brokers.len(), set_aside()), (1, 0));
        assert!(!nodes[1].env.is_node_failed());
        cluster.halt(1);
        let _broker = cluster.start_one(1).await;
        assert_eq!(set_aside(), 1);
    });
}

/// Goal: after a controller was restored from a backup and the operator has deleted the brokers' newer metadata, no producer id
/// and no epoch is reused. The replica that the old ISR prefers does not lead without the records that it has missed.
#[test]
fn nothing_goes_back_with_a_controller_from_a_backup() {
    Cluster::new(86, &APART).run(async |cluster| {
        let apart = [("metadata.log.dir", "/metadata")];
        let _controller = cluster.start_one(0).await;
        let mut brokers = cluster.start_these(&[1, 2], &apart).await;
        cluster.create_on(&brokers[0], TOPIC, &[2, 3]).await;
        let backup = cluster.backup(0);
        cluster.halt(1);
        cluster.until_led(&brokers[1], 1).await;
        for _ in 0..3 {
            cluster.halt(2);
            brokers[1] = cluster.start_these(&[2], &apart).await.remove(0);
        }
        let (_, old_epoch) = cluster.until_led(&brokers[1], 1).await;
        assert_eq!(cluster.write_as_new_producer(&brokers[1]).await, (0, 0));
        for at in [1, 2] {
            cluster.halt(at);
            cluster.machines[at].env().disk().remove_dir_all(Path::new("/metadata")).unwrap();
        }
        cluster.restore(0, &backup);
        let _controller = cluster.start_one(0).await;
        for at in [1, 2] {
            brokers[at - 1] = cluster.start_these(&[at], &apart).await.remove(0);
        }
        let (leader, epoch) = cluster.until_led(&brokers[1], 2).await;
        assert!(leader == 3 && epoch > old_epoch, "{leader} leads in epoch {epoch}");
        let (producer_id, offset) = cluster.write_as_new_producer(&brokers[1]).await;
        assert!(producer_id >= 1000 && offset == 1, "producer {producer_id}, offset {offset}");
    });
}

/// Goal: a broker's copy of the metadata can replace that of the only controller, whether the controller has an empty disk or
/// has run from a backup.
#[test]
fn a_quorum_is_recovered_from_a_broker() {
    for has_backup in [false, true] {
        Cluster::new(87, &APART).run(async |cluster| {
            let nodes = cluster.start().await;
            let backup = if has_backup { cluster.backup(0) } else { Vec::new() };
            cluster.create_on(&nodes[1], TOPIC, &[2, 3]).await;
            assert_eq!(cluster.write_as_new_producer(&nodes[1]).await, (0, 0));
            (1..3).for_each(|at| cluster.halt(at));
            cluster.restore(0, &backup);
            if has_backup {
                let _from_backup = cluster.start_one(0).await;
                cluster.client.sleep(Duration::from_secs(5)).await;
                cluster.halt(0);
            }
            let saved = cluster.save(2).await;
            assert!(
                cluster.recover(1, &saved).await.unwrap_err().contains("cannot begin a quorum")
            );
            cluster.recover(0, &saved).await.unwrap();
            let nodes = cluster.start().await;
            cluster.assert_continues(&nodes, 2).await;
            cluster.halt(0);
            assert!(
                cluster.recover(0, &saved).await.unwrap_err().contains("save the metadata anew")
            );
        });
    }
}

/// Goal: a quorum is recovered from the last of its three voters. With a static list of voters, all are recovered from that
/// copy. Otherwise only the first is, and the others join it.
#[test]
fn a_quorum_is_recovered_from_its_last_voter() {
    for is_founded in [false, true] {
        Cluster { is_founded, ..Cluster::combined(88) }.run(async |cluster| {
            let nodes = cluster.start().await;
            cluster.until_voters(&nodes[0], &[1, 2, 3]).await;
            cluster.create_on(&nodes[2], TOPIC, &[3]).await;
            assert_eq!(cluster.write_as_new_producer(&nodes[2]).await, (0, 0));
            cluster.halt(2);
            (0..2).for_each(|at| cluster.restore(at, &Vec::new()));
            let saved = cluster.save(2).await;
            for at in 0..3 {
                assert_eq!(cluster.recover(at, &saved).await.is_ok(), at == 0 || !is_founded);
            }
            let nodes = cluster.start().await;
            cluster.until_voters(&nodes[0], &[1, 2, 3]).await;
            cluster.assert_continues(&nodes, 1).await;
        });
    }
}

impl Cluster {
    /// Checks that the topic has its one record, and that its leader epoch and the next producer id are above all earlier ones.
    async fn assert_continues(&self, nodes: &[Node<SimEnv>], replicas: usize) {
        let (leader, epoch) = self.until_led(&nodes[2], replicas).await;
        let leader = &nodes[usize::try_from(leader - 1).unwrap()];
        let (producer_id, offset) = self.write_as_new_producer(leader).await;
        assert!(
            epoch >= 1000 && producer_id >= 1000 && offset == 1,
            "{epoch} {producer_id} {offset}"
        );
    }
}

/// Goal: the steps of "A node that refuses to start" keep the only replica of a partition, on a voter and on a broker.
#[test]
fn a_node_gives_up_its_metadata_and_keeps_its_partitions() {
    for (is_founded, at) in [(false, 2), (true, 2), (false, 3)] {
        let roles = ["broker,controller", "broker,controller", "broker,controller", "broker"];
        Cluster { is_founded, ..Cluster::new(97, &roles) }.run(async |cluster| {
            let nodes = cluster.start_these(&[0, 1, 2, 3], &[]).await;
            cluster.until_voters(&nodes[1], &[1, 2, 3]).await;
            cluster.create_on(&nodes[at], TOPIC, &[at as i32 + 1]).await;
            assert_eq!(cluster.write_as_new_producer(&nodes[at]).await.1, 0);
            cluster.halt(at);
            let env = cluster.machines[at].env();
            let folder = Path::new("/data/__cluster_metadata-0");
            env.disk().remove_dir_all(folder).unwrap();
            let give_up = async |env, config| give_up_metadata(&env, &config).map(drop);
            assert_eq!(cluster.on_machine(at, give_up).await, Ok(()));
            let back = cluster.start_these(&[at], &[]).await;
            cluster.until_led(&back[0], 1).await;
            assert_eq!(cluster.write_as_new_producer(&back[0]).await.1, 1);
            // Kill another voter, so that a majority needs the node that has just returned.
            cluster.client.sleep(Duration::from_secs(2)).await;
            cluster.kill(1);
            cluster.client.sleep(Duration::from_secs(10)).await;
            cluster.create_on(&back[0], "later", &[at as i32 + 1]).await;
        });
    }
}

/// Goal: a voter that has discarded its metadata does not vote for a candidate that lacks committed records.
#[test]
fn a_voter_that_gave_up_its_metadata_gives_no_vote() {
    for is_founded in [false, true] {
        Cluster { is_founded, ..Cluster::combined(98) }.run(async |cluster| {
            let nodes = cluster.start().await;
            cluster.until_voters(&nodes[0], &[1, 2, 3]).await;
            cluster.halt(2);
            cluster.client.sleep(Duration::from_secs(10)).await;
            cluster.create_on(&nodes[0], TOPIC, &[1]).await;
            cluster.halt(0);
            cluster.halt(1);
            let give_up = async |env, config| give_up_metadata(&env, &config).map(drop);
            assert_eq!(cluster.on_machine(1, give_up).await, Ok(()));
            let _second = cluster.begin(1, &[]);
            let mut third = cluster.begin(2, &[]);
            assert!(cluster.client.timeout(Duration::from_secs(15), &mut third).await.is_err());
            let first = cluster.start_these(&[0], &[]).await;
            cluster.until_led(&first[0], 1).await;
        });
    }
}
