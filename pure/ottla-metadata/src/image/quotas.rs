//! Client quotas. `quota.rs` finds the one that applies to a client.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound;

use ottla_protocol::Str;
use ottla_protocol::messages::ClientQuotaRecord;
use ottla_trees::{CollectTree, SharedMap};

/// Parts of an entity by type, such as user and client id. `None` stands for the default entity of that
/// type.
pub type QuotaEntity = BTreeMap<Str, Option<Str>>;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Quotas {
    by_entity: SharedMap<QuotaEntity, BTreeMap<Str, f64>>,
    /// The names of the `ip` entities by address. An IPv6 address has many spellings.
    spellings: SharedMap<(IpAddr, Str), ()>,
}

impl Quotas {
    pub fn get(&self, entity: &QuotaEntity) -> Option<&BTreeMap<Str, f64>> {
        self.by_entity.get(entity)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<Str, f64>)> {
        self.by_entity.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.by_entity.is_empty()
    }

    /// The address that the name of an `ip` entity stands for.
    pub fn address(name: &str) -> Option<IpAddr> {
        name.trim_matches(['[', ']']).parse().ok().map(|ip: IpAddr| ip.to_canonical())
    }

    /// The names of the entities that stand for an address.
    pub fn spellings(&self, address: IpAddr) -> Vec<&Str> {
        let address = address.to_canonical();
        let first = (address, Str::default());
        let later = self.spellings.iter_from(Bound::Included(&first));
        later.map_while(move |((ip, name), ())| (*ip == address).then_some(name)).collect()
    }

    pub(super) fn apply(&mut self, record: &ClientQuotaRecord) {
        let parts = record.entity.iter();
        let entity: QuotaEntity = parts
            .map(|part| (part.entity_type.detach(), part.entity_name.as_ref().map(Str::detach)))
            .collect_map();
        let name = entity.get("ip").cloned().flatten();
        let spelling = name.and_then(|name| Some((Self::address(&name)?, name)));
        let mut quotas = self.by_entity.remove(&entity).unwrap_or_default();
        match record.remove {
            true => quotas.remove(record.key.as_str()),
            false => quotas.insert(record.key.detach(), record.value),
        };
        if let Some(spelling) = spelling {
            match quotas.is_empty() {
                true => self.spellings.remove(&spelling),
                false => self.spellings.insert(spelling, ()),
            };
        }
        if !quotas.is_empty() {
            self.by_entity.insert(entity, quotas);
        }
    }
}
