//! Tests that common deployments are safe, or report that they are not.

use std::time::Duration;

use ottla_client::{Admin, Client, ClientOptions, NodeBuild};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_on_sim::NodeLaunch;
use tokio::sync::oneshot;

use super::{Cluster, FORMING_MAX, create, metadata};

/// Simulated time in which a controller asks several times to become a voter, if it asks at all.
const QUIET: Duration = Duration::from_secs(8);

impl Cluster {
    fn admin_at(&self, at: usize) -> Admin<SimEnv> {
        let options = ClientOptions::new(&format!("{}:9092", self.machines[at].env().ip()));
        Admin::new(Client::new(self.client.clone(), options))
    }

    async fn until_true(&self, what: &str, holds: impl AsyncFn() -> bool) {
        let deadline = self.client.now() + FORMING_MAX;
        while !holds().await {
            assert!(self.client.now() < deadline, "not in time: {what}");
            self.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Starts a node whose only setting about the quorum is this one. It runs until its machine is killed.
    fn begin_with_only(&self, at: usize, key: &str, value: &str) -> oneshot::Receiver<()> {
        let settings =
            self.machines.settings(at).without("controller.quorum.voters").set(key, value);
        NodeLaunch::new(self.machines[at].env(), settings.layers()).task_name("start").spawn()
    }
}

/// Goal: three controllers become three voters with only bootstrap servers, or with only a list of initial controllers. A
/// removed voter stays out. Only the list of initial controllers makes it join again at its next start.
#[test]
fn listed_controllers_become_voters_and_can_be_removed() {
    for (key, rejoins) in
        [("controller.quorum.bootstrap.servers", false), ("ottla.initial.controllers", true)]
    {
        Cluster::combined(5).run(async |cluster| {
            let servers = [0, 1, 2].map(|at| cluster.controller_address(at).to_string()).join(",");
            let list = if rejoins { cluster.machines.voters() } else { servers };
            for started in [0, 1, 2].map(|at| cluster.begin_with_only(at, key, &list)) {
                started.await.unwrap();
            }
            let admin = cluster.admin_at(0);
            let voters = async || admin.describe_quorum().await.unwrap().voters;
            cluster.until_true("three voters", async || voters().await.len() == 3).await;
            cluster.client.sleep(QUIET).await;
            let third = voters().await.into_iter().find(|voter| voter.id == 3).unwrap();
            admin.remove_voter(3, third.directory_id).await.unwrap();
            cluster.client.sleep(QUIET).await;
            assert_eq!(voters().await.len(), 2, "{key}");
            cluster.kill(2);
            cluster.revive(2);
            cluster.begin_with_only(2, key, &list).await.unwrap();
            cluster.client.sleep(QUIET).await;
            assert_eq!(voters().await.len(), 2 + usize::from(rejoins), "{key}");
        });
    }
}

/// Goal: a broker that is cut off does not report itself as in sync, and another broker takes over the cluster-wide metrics.
#[test]
fn a_broker_that_is_cut_off_is_not_synced_and_another_reports_cluster_metrics() {
    for roles in [&["broker,controller"; 3][..], &["broker", "broker", "controller"]] {
        Cluster::new(6, roles).run(async |cluster| {
            let nodes = cluster.start().await;
            let monitors = [0, 1].map(|at| nodes[at].broker.monitor());
            let states = || {
                [0, 1].map(|at| {
                    (monitors[at].check_synced().is_ok(), monitors[at].speaks_for_cluster())
                })
            };
            cluster
                .until_true("one speaker", async || states() == [(true, true), (true, false)])
                .await;
            cluster.sim.cut("n1", "n2");
            cluster.sim.cut("n1", "n3");
            cluster
                .until_true("the next speaker", async || states() == [(false, true), (true, true)])
                .await;
        });
    }
}

#[test]
fn a_broker_with_an_empty_disk_names_the_fix() {
    Cluster::new(7, &["broker", "controller"]).run(async |cluster| {
        let mut nodes = cluster.start().await;
        assert_eq!(
            create(&mut cluster.connect(&nodes[0]).await, "t", 2, 1).await.topics[0].error_code,
            0
        );
        cluster.client.sleep(QUIET).await;
        nodes.remove(0).broker.shutdown().await;
        cluster.kill(0);
        cluster.revive(0);
        let empty = cluster.try_start(0, &[("log.dirs", "/empty")]).await.unwrap();
        let monitor = empty.broker.monitor();
        let admin = cluster.admin_at(0);
        let reason = monitor.check_synced().unwrap_err();
        assert!(
            reason.starts_with("2 partitions") && reason.contains("elect --unclean"),
            "{reason}"
        );
        let status = admin.cluster_status().await.unwrap();
        assert_eq!(status.partitions.on_lost_disks, ["t-0", "t-1"]);
        let builds = status.nodes.iter().map(|node| node.build.clone());
        assert_eq!(
            Vec::from_iter(builds),
            vec![Some(NodeBuild::own()); 2],
            "also the controller's"
        );

        let both = [0, 1].map(|index| ottla_client::TopicPartition::new("t", index));
        admin.elect_leaders(ottla_client::admin::Election::Unclean, Some(&both)).await.unwrap();
        cluster.until_true("the cure works", async || monitor.check_synced().is_ok()).await;
    });
}

/// Goal: a single rolling restart can switch the brokers to a new inter-broker listener.
#[test]
fn a_broker_follows_leaders_that_lack_its_listener() {
    Cluster::new(8, &["broker", "broker", "controller"]).run(async |cluster| {
        let mut nodes = cluster.start().await;
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, "t", 2, 2).await.topics[0].error_code, 0);
        nodes.remove(1).broker.shutdown().await;
        cluster.kill(1);
        cluster.revive(1);
        let ip = cluster.machines[1].env().ip();
        let listeners = format!("PLAINTEXT://{ip}:9092,NEW://{ip}:9094");
        let settings = [
            ("listeners", listeners.as_str()),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,NEW:PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "NEW"),
        ];
        let changed = cluster.try_start(1, &settings).await.unwrap();
        let monitor = changed.broker.monitor();
        cluster.until_true("it catches up", async || monitor.check_synced().is_ok()).await;
        let answer = metadata(&mut cluster.connect(&changed).await, &["t"]).await;
        assert!(
            answer.topics[0].partitions.iter().all(|one| one.isr_nodes.len() == 2),
            "{answer:?}"
        );
    });
}
