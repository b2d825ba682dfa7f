//! Tests of the addresses that a controller advertises to the other voters.

use ottla_config::{Layers, Setting};
use ottla_protocol::Uuid;

use super::*;
use crate::replica::{NodeId, ReplicaKey};
use crate::voter_sources;

pub(crate) fn config(settings: &[(&str, &str)]) -> BrokerConfig {
    let usual = [("controller.listener.names", "CONTROLLER"), ("node.id", "4")];
    let all = usual.iter().chain(settings);
    let flags: Vec<Setting> = all.map(|(key, value)| Setting::flag(*key, *value)).collect();
    BrokerConfig::build(Layers::new(flags)).unwrap_or_else(|errors| panic!("{errors:?}"))
}

pub(crate) fn bound() -> Vec<(String, SocketAddr)> {
    vec![("CONTROLLER".to_owned(), ([0, 0, 0, 0], 9093).into())]
}

fn founder(config: &BrokerConfig) -> Option<String> {
    let me = ReplicaKey::new(NodeId(4), Uuid::ONE);
    let set = voter_sources::founder(config, me, &own(config, &bound()))?;
    set.endpoint(NodeId(4), "CONTROLLER").map(host_and_port)
}

/// Goal: an address that is valid only on this machine, such as 127.0.0.1, never gets into the voter set. Without a usable address,
/// the quorum has this node as its only voter, and others cannot join.
#[test]
fn a_wildcard_address_is_never_a_voters_address() {
    let listeners = ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093");
    assert_eq!(founder(&config(&[listeners])), None);
    let advertised = ("advertised.listeners", "PLAINTEXT://k4:9092,CONTROLLER://k4:9093");
    assert_eq!(founder(&config(&[listeners, advertised])).as_deref(), Some("k4:9093"));
    let named = ("listeners", "PLAINTEXT://:9092,CONTROLLER://k4:9093");
    assert_eq!(founder(&config(&[named])).as_deref(), Some("k4:9093"));
}

/// Goal: a node that listens on all interfaces uses its address from `controller.quorum.voters`.
#[test]
fn the_configured_voters_determine_the_own_address() {
    let config = config(&[
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("controller.quorum.voters", "4@k4:9093,5@k5:9093"),
    ]);
    assert_eq!(host_and_port(&own(&config, &bound())["CONTROLLER"]), "k4:9093");
    assert!(!config.founds_quorum(), "a node with a list of voters founds no quorum alone");
    assert_eq!(voter_sources::configured(&config, &own(&config, &bound()), false).len(), 2);
}
