//! The voters of the quorum: from the configuration with `kraft.version` 0, otherwise from the log (KIP-853).

use bytes::Bytes;
use ottla_config::BrokerConfig;
use ottla_protocol::messages::{VotersRecord, voters_record};
use ottla_protocol::records::control::ControlRecord;
use ottla_protocol::records::{BatchError, BatchHeader, records};
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;

use crate::endpoints::{is_reachable, listener_name};
use crate::replica::{Endpoint, Endpoints, NodeId, ReplicaKey};
use crate::settings::BATCH_BYTES_MAX;
use crate::voters::{Voter, VoterSet};

/// Lowest and highest `kraft.version` that this node supports.
pub const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// The voters in the configuration. Only this node if `is_alone`.
pub(crate) fn configured(config: &BrokerConfig, own: &Endpoints, is_alone: bool) -> VoterSet {
    let listener = listener_name(config);
    let voters = config.quorum.voters.iter().map(|voter| {
        let endpoint = Endpoint { host: voter.host.clone(), port: voter.port };
        named(voter.id, Endpoints::from([(listener.clone(), endpoint)]))
    });
    let voters = VoterSet::new(voters);
    if is_alone {
        return VoterSet::new([named(config.node_id, own.clone())]);
    }
    voters
}

/// The voter set with which this node starts a new quorum that others can join. `None` if other nodes could not connect to this
/// node. The caller must check that the configuration allows a new quorum.
pub(crate) fn founder(config: &BrokerConfig, me: ReplicaKey, own: &Endpoints) -> Option<VoterSet> {
    let can_be_joined = own.contains_key(&listener_name(config))
        && is_reachable(config)
        && me.directory_id.is_some();
    let voter = Voter { key: me, endpoints: own.clone(), kraft_versions: KRAFT_VERSIONS };
    can_be_joined.then(|| VoterSet::new([voter]))
}

fn named(id: i32, endpoints: Endpoints) -> Voter {
    let key = ReplicaKey { id: NodeId(id), directory_id: None };
    Voter { key, endpoints, kraft_versions: KRAFT_VERSIONS }
}

/// `controller.quorum.bootstrap.servers` without this node's own address.
pub fn bootstrap(config: &BrokerConfig, own: &Endpoints) -> Vec<Endpoint> {
    let servers = config.quorum.bootstrap_servers.iter();
    let servers = servers.map(|server| Endpoint { host: server.host.clone(), port: server.port });
    servers.filter(|server| !own.values().any(|own| own == server)).collect()
}

/// The set of voters in a batch of the log, with the offset of its record. Most batches have none.
pub fn of_batch(
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<Option<(i64, VoterSet)>, BatchError> {
    if !header.is_control() {
        return Ok(None);
    }
    let mut found = None;
    for record in records(header, batch, BATCH_BYTES_MAX)? {
        let record = record?;
        if let ControlRecord::KRaftVoters(voters) = ControlRecord::parse(&record)? {
            // The history of voter sets relies on the order of these offsets, and only those of the batches are checked.
            if !(header.base_offset..=header.last_offset()).contains(&record.offset) {
                return Err(BatchError::InvalidRecord("its offset is outside its batch"));
            }
            found = Some((record.offset, of_record(&voters)));
        }
    }
    Ok(found)
}

/// The leader and the voters of the election that a batch of the log announces. Most batches announce none.
pub fn of_election(header: &BatchHeader, batch: &Bytes) -> Result<Option<Vec<NodeId>>, BatchError> {
    if !header.is_control() {
        return Ok(None);
    }
    for record in records(header, batch, BATCH_BYTES_MAX)? {
        if let ControlRecord::LeaderChange(change) = ControlRecord::parse(&record?)? {
            let voters = change.voters.iter().map(|voter| voter.voter_id);
            return Ok(Some(voters.chain([change.leader_id]).map(NodeId).collect()));
        }
    }
    Ok(None)
}

pub fn of_record(record: &VotersRecord) -> VoterSet {
    VoterSet::new(record.voters.iter().map(|voter| {
        let endpoints = voter.endpoints.iter().map(|endpoint| {
            let host = endpoint.host.as_str().to_owned();
            (endpoint.name.as_str().to_owned(), Endpoint { host, port: endpoint.port })
        });
        let versions = &voter.k_raft_version_feature;
        Voter {
            key: ReplicaKey::new(NodeId(voter.voter_id), voter.voter_directory_id),
            endpoints: endpoints.collect_map(),
            kraft_versions: (versions.min_supported_version, versions.max_supported_version),
        }
    }))
}

pub fn record_of(set: &VoterSet) -> VotersRecord {
    let voters = set.iter().map(|voter| {
        let endpoints = voter.endpoints.iter().map(|(name, at)| voters_record::Endpoint {
            name: Str::copy_from(name),
            host: Str::copy_from(&at.host),
            port: at.port,
            ..Default::default()
        });
        let (min_supported_version, max_supported_version) = voter.kraft_versions;
        voters_record::Voter {
            voter_id: voter.key.id.0,
            voter_directory_id: voter.key.directory_id.unwrap_or(Uuid::ZERO),
            endpoints: endpoints.collect(),
            k_raft_version_feature: voters_record::KRaftVersionFeature {
                min_supported_version,
                max_supported_version,
                ..Default::default()
            },
            ..Default::default()
        }
    });
    VotersRecord { voters: voters.collect(), ..VotersRecord::default() }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::{BatchOptions, control};

    use super::*;

    #[test]
    fn a_voter_set_with_an_offset_outside_its_batch_is_an_error() {
        let sets = [(); 2].map(|()| ControlRecord::KRaftVoters(VotersRecord::default()));
        let batch = control::batch(BatchOptions::default(), 0, &sets).unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(of_batch(&header, &batch).unwrap().map(|(offset, _)| offset), Some(1));
        assert!(of_batch(&BatchHeader { last_offset_delta: 0, ..header }, &batch).is_err());
    }
}
