//! Tests a client whose cluster advertises an address at which another cluster answers.

use std::time::Duration;

use ottla_client::{
    Admin, Client, ClientOptions, CoordinatorKind, Error, Lane, NewTopic, Producer,
    ProducerOptions, ProducerRecord, Target,
};
use ottla_env::sim::{Sim, SimEnv};
use ottla_on_sim::SimCluster;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::{ErrorCode, Str};

/// Two clusters of one node, "a" and "b". Both advertise `shared:9092`, and the client's bootstrap address is `named:9092`.
struct TwoClusters {
    sim: Sim,
}

impl TwoClusters {
    fn run(scenario: impl AsyncFnOnce(&TwoClusters)) {
        let world = TwoClusters { sim: Sim::new(1) };
        let sim = &world.sim;
        let clusters = [("a", A), ("b", B)].map(|(name, id)| {
            SimCluster::combined(sim, [name.to_owned()])
                .set("ottla.cluster.id", id)
                .set("advertised.listeners", "PLAINTEXT://shared:9092")
                .set("offsets.topic.num.partitions", 1)
                .set("offsets.topic.replication.factor", 1)
        });
        sim.block_on(async {
            for (cluster, name) in clusters.iter().zip(["a", "b"]) {
                world.point(name, name);
                cluster.start_all(sim, &[]).await;
                Admin::new(world.client()).create_topic(&NewTopic::new("t"), false).await.unwrap();
            }
            scenario(&world).await;
        });
    }

    /// Lets the two names lead to these nodes, and ends the client's connections.
    fn point(&self, named: &str, shared: &str) {
        self.sim.set_alias("named", Some(named));
        self.sim.set_alias("shared", Some(shared));
        self.sim.node("client");
        for node in ["a", "b"] {
            self.sim.reset_connections("client", node);
        }
    }

    fn client(&self) -> Client<SimEnv> {
        Client::new(self.sim.node("client"), ClientOptions::new("named:9092"))
    }
}

const A: &str = "4L6g3nShT-eMCtK--X86sw";
const B: &str = "5L6g3nShT-eMCtK--X86sw";

/// The id of the cluster that gets a request for broker 1.
async fn reached(client: &Client<SimEnv>) -> Result<String, Error> {
    let request = MetadataRequest::default();
    let mut response = client.call(Target::Broker(1), Lane(7), &request, Duration::ZERO).await;
    if matches!(response, Err(Error::Disconnected { .. })) {
        response = client.call(Target::Broker(1), Lane(7), &request, Duration::ZERO).await;
    }
    Ok(response?.cluster_id.unwrap().to_string())
}

#[test]
fn no_request_goes_to_another_cluster() {
    TwoClusters::run(async |world| {
        world.point("a", "b");
        let client = world.client();
        assert_eq!(client.metadata(None).await.unwrap().cluster_id.as_deref(), Some(A));
        // The second request could use the advertised address.
        assert_eq!(client.metadata(None).await.unwrap().cluster_id.as_deref(), Some(A));
        let error = reached(&client).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::InconsistentClusterId));
        for part in ["named:9092", "shared:9092", A, B, "advertised.listeners"] {
            assert!(error.to_string().contains(part), "{error}");
        }
        let producer = Producer::new(client, ProducerOptions::default()).unwrap();
        let sent = producer.send_and_wait(ProducerRecord::new("t", "stray")).await;
        assert_eq!(sent.unwrap_err().code(), Some(ErrorCode::InconsistentClusterId));
    });
}

#[test]
fn a_broker_that_is_known_only_as_a_coordinator_is_checked_too() {
    TwoClusters::run(async |world| {
        world.point("a", "b");
        let client = world.client();
        client.coordinator(CoordinatorKind::Group, &Str::from("g")).await.unwrap();
        let error = reached(&client).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::InconsistentClusterId));
    });
}

#[test]
fn a_new_cluster_at_the_bootstrap_address_is_followed() {
    TwoClusters::run(async |world| {
        world.point("a", "a");
        let client = world.client();
        client.metadata(None).await.unwrap();
        assert_eq!(reached(&client).await.unwrap(), A);
        world.point("b", "b");
        assert_eq!(reached(&client).await.unwrap(), B);
    });
}

#[test]
fn an_address_that_was_right_before_is_retried() {
    TwoClusters::run(async |world| {
        world.point("a", "a");
        let client = world.client();
        client.metadata(None).await.unwrap();
        assert_eq!(reached(&client).await.unwrap(), A);
        world.point("a", "b");
        let error = reached(&client).await.unwrap_err();
        assert!(error.is_retriable() && error.to_string().contains(B), "{error}");
        world.point("a", "a");
        assert_eq!(reached(&client).await.unwrap(), A);
    });
}
