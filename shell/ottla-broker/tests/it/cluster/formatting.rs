//! Tests how nodes with empty data directories find out which cluster they belong to.

use super::*;

/// Goal: three nodes with the same list of voters and no cluster id form one cluster, and keep its id after a
/// restart.
#[test]
fn voters_agree_on_a_cluster_id() {
    Cluster::combined(51).without_id().run(async |cluster| {
        let nodes = cluster.start().await;
        let id = nodes[0].broker.cluster_id().to_owned();
        assert_eq!(id.len(), 22);
        assert!(nodes.iter().all(|node| node.broker.cluster_id() == id));
        cluster.kill(1);
        cluster.revive(1);
        let back = cluster.start_one(1).await;
        assert_eq!(back.broker.cluster_id(), id);
    });
}

/// Goal: the same settings on empty disks give a new cluster id, so that the new cluster cannot be mistaken for the lost one.
#[test]
fn voters_that_have_lost_all_disks_get_another_cluster_id() {
    Cluster::combined(55).without_id().run(async |cluster| {
        let lost = cluster.start().await[0].broker.cluster_id().to_owned();
        (0..3).for_each(|at| cluster.kill(at));
        (0..3).for_each(|at| cluster.revive(at));
        for node in cluster.start_with(&[("log.dirs", "/empty")]).await {
            assert_ne!(node.broker.cluster_id(), lost);
        }
    });
}

/// Goal: a voter with an empty disk that starts before the others waits for them, and takes their cluster id.
#[test]
fn an_empty_voter_that_starts_first_joins_the_cluster_of_the_others() {
    Cluster::combined(56).without_id().run(async |cluster| {
        let named = [("ottla.cluster.id", CLUSTER_ID)];
        for started in [0, 1, 2].map(|at| cluster.begin(at, &named)) {
            cluster
                .client
                .timeout(FORMING_MAX, started)
                .await
                .expect("in time")
                .expect("it is up")
                .expect("a start");
        }
        (0..3).for_each(|at| cluster.kill(at));
        (0..3).for_each(|at| cluster.revive(at));
        let empty = cluster.begin(0, &[("log.dirs", "/empty")]);
        cluster.client.sleep(Duration::from_secs(10)).await;
        let _others = [1, 2].map(|at| cluster.begin(at, &[]));
        let started = cluster.client.timeout(FORMING_MAX * 2, empty).await;
        assert_eq!(
            started.expect("in time").expect("it is up").expect("a start").broker.cluster_id(),
            CLUSTER_ID
        );
    });
}

/// Goal: without the voter that has the lowest node id, the next one chooses the cluster id.
#[test]
fn voters_agree_on_a_cluster_id_without_the_first() {
    Cluster::combined(57).without_id().run(async |cluster| {
        let mut nodes = Vec::new();
        for started in [1, 2].map(|at| cluster.begin(at, &[("ottla.begin.without", "1")])) {
            let started = cluster.client.timeout(FORMING_MAX, started).await;
            nodes.push(started.expect("in time").expect("it is up").expect("a start"));
        }
        nodes.push(cluster.start_one(0).await);
        assert!(nodes.iter().all(|node| node.broker.cluster_id() == nodes[0].broker.cluster_id()));
    });
}

/// Goal: a broker that has only a list of voters gets the cluster id from them.
#[test]
fn a_broker_gets_the_cluster_id_from_the_controllers() {
    const ROLES: [&str; 4] =
        ["broker,controller", "broker,controller", "broker,controller", "broker"];
    Cluster::new(52, &ROLES).without_id().run(async |cluster| {
        let named = [("ottla.cluster.id", CLUSTER_ID)];
        let starting: Vec<_> = (0..3).map(|at| cluster.begin(at, &named)).collect();
        let mut nodes = Vec::new();
        for started in starting {
            let started = cluster.client.timeout(FORMING_MAX, started).await;
            let node = started.expect("in time").expect("it is up").expect("a start");
            assert_eq!(node.broker.cluster_id(), CLUSTER_ID);
            nodes.push(node);
        }
        let broker = cluster.start_one(3).await;
        assert_eq!(broker.broker.cluster_id(), CLUSTER_ID);
        cluster.until_live(&broker, &[1, 2, 3, 4]).await;
    });
}

/// Goal: if a broker finds no controller, its error names the addresses that it tried.
#[test]
fn the_error_names_the_controllers_that_did_not_answer() {
    Cluster::new(53, &["controller", "broker"]).without_id().run(async |cluster| {
        let short_timeout = [("initial.broker.registration.timeout.ms", "3000")];
        let Err(StartError::Format(error)) = cluster.try_start(1, &short_timeout).await else {
            panic!("the broker must not start without a cluster id");
        };
        let asked = cluster.controller_address(0).to_string();
        assert!(error.to_string().contains(&asked), "{error}");
    });
}

/// Goal: if the configuration has only bootstrap servers, the first of them bootstraps the cluster. The others wait for it and
/// join, in any order of their starts.
#[test]
fn the_first_bootstrap_server_creates_the_cluster() {
    let roles = ["broker,controller", "broker,controller", "broker"];
    let cluster = Cluster { is_founded: true, ..Cluster::new(54, &roles) };
    cluster.without_id().run(async |cluster| {
        let starting: Vec<_> = [2, 1, 0].iter().map(|at| cluster.begin(*at, &[])).collect();
        let mut nodes = Vec::new();
        for started in starting {
            let started = cluster.client.timeout(FORMING_MAX, started).await;
            nodes.push(started.expect("in time").expect("it is up").expect("a start"));
        }
        let id = nodes[2].broker.cluster_id().to_owned();
        assert!(nodes.iter().all(|node| node.broker.cluster_id() == id));
        cluster.until_live(&nodes[0], &[1, 2, 3]).await;
    });
}
