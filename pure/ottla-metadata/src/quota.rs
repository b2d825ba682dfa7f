//! Quotas: the limit that applies to a client, and the meters that measure its use. Each broker counts for itself.

use std::net::IpAddr;

use ottla_protocol::Str;
use ottla_trees::CollectTree;

use crate::image::{QuotaEntity, Quotas};

mod meters;

pub use meters::{QuotaWindow, RateMeter, TokenBucket};

/// The entity types that make up a quota entity.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// The things that a quota can limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Bytes of Produce requests a second (KIP-13).
    Produce,
    /// Fetched bytes a second (KIP-13).
    Fetch,
    /// Percent of one thread's time (KIP-124).
    RequestTime,
    /// Partitions created or deleted a second (KIP-599).
    Mutations,
    /// New connections of an address a second (KIP-612).
    Connections,
}

impl QuotaKind {
    pub const ALL: [QuotaKind; 5] =
        [Self::Produce, Self::Fetch, Self::RequestTime, Self::Mutations, Self::Connections];

    /// Kafka's key.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }
}

/// A quota's limit, and whether it is shared by all clients with the same user, the same client id, or both.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MatchedQuota {
    pub limit: f64,
    pub is_by_user: bool,
    pub is_by_client: bool,
}

/// The quota of a client, by Kafka's precedence: the user counts before the client id, and a name before the default.
pub fn of_client(
    quotas: &Quotas,
    kind: QuotaKind,
    user: &str,
    client_id: &str,
) -> Option<MatchedQuota> {
    let choices = |part, name| {
        let part = Str::from_static(part);
        [Some((part.clone(), Some(Str::copy_from(name)))), Some((part, None)), None]
    };
    let clients = choices(CLIENT_ID, client_id);
    choices(USER, user).iter().find_map(|user| {
        clients.iter().find_map(|client| {
            let entity: QuotaEntity = user.iter().chain(client).cloned().collect_map();
            let limit = *quotas.get(&entity)?.get(kind.key())?;
            Some(MatchedQuota { limit, is_by_user: user.is_some(), is_by_client: client.is_some() })
        })
    })
}

/// The limit for new connections of an address.
pub fn of_address(quotas: &Quotas, address: IpAddr) -> Option<f64> {
    let limit = |name: Option<Str>| {
        let entity = QuotaEntity::from([(Str::from_static(IP), name)]);
        quotas.get(&entity)?.get(QuotaKind::Connections.key()).copied()
    };
    quotas
        .spellings(address)
        .into_iter()
        .find_map(|name| limit(Some(name.clone())))
        .or_else(|| limit(None))
}

#[cfg(test)]
mod tests;
