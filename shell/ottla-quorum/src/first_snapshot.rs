//! Builds the voter set for the bootstrap snapshot that `ottla storage format` writes.

use std::net::{Ipv4Addr, SocketAddr};

use ottla_config::{BrokerConfig, VoterAddress};
use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_raft::replica::Endpoints;
use ottla_raft::voter_sources::KRAFT_VERSIONS;
use ottla_raft::{Endpoint, NodeId, ReplicaKey, Voter, VoterSet, endpoints};

use crate::driver::open::own_endpoints;
pub use crate::driver::snapshot::write_first;

/// This node as the only voter, with the ports of its configuration.
pub async fn standalone<E: Env>(env: &E, config: &BrokerConfig, directory: Uuid) -> VoterSet {
    let unbound = |port| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    let ports: Vec<_> =
        config.controller_listeners().map(|one| (one.name.clone(), unbound(one.port))).collect();
    VoterSet::new([voter(config.node_id, directory, own_endpoints(env, config, &ports).await)])
}

/// The voters of `--initial-controllers`.
pub fn listed(config: &BrokerConfig, listed: &[(VoterAddress, Uuid)]) -> VoterSet {
    VoterSet::new(listed.iter().map(|(address, directory)| {
        let endpoint = Endpoint { host: address.host.clone(), port: address.port };
        voter(address.id, *directory, [(endpoints::listener_name(config), endpoint)].into())
    }))
}

fn voter(id: i32, directory: Uuid, endpoints: Endpoints) -> Voter {
    Voter { key: ReplicaKey::new(NodeId(id), directory), endpoints, kraft_versions: KRAFT_VERSIONS }
}
