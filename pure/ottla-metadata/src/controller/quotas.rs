//! AlterClientQuotas. An error of one entity does not affect the others.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ClientQuotaRecord,
    alter_client_quotas_response, client_quota_record,
};
use ottla_trees::CollectTree;

use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, RECORDS_MAX};
use crate::MetadataRecord;
use crate::image::{MetadataImage, QuotaEntity, Quotas};
use crate::quota::{CLIENT_ID, IP, QuotaKind, USER};

/// Limit for the names in the records of one request, in bytes, so that they fit into one batch.
const TEXT_BYTES_MAX: usize = 4 << 20;

pub(super) fn alter(
    image: &MetadataImage,
    request: &AlterClientQuotasRequest,
) -> ControllerDecision {
    let text = |entry: &EntryData| {
        let names = entry.entity.iter().filter_map(|part| part.entity_name.as_ref());
        names.map(|name| name.len()).sum::<usize>() * entry.ops.len()
    };
    if request.entries.iter().map(|entry| entry.ops.len()).sum::<usize>() > RECORDS_MAX
        || request.entries.iter().map(text).sum::<usize>() > TEXT_BYTES_MAX
    {
        let message = format!(
            "A request can change {RECORDS_MAX} quotas with {TEXT_BYTES_MAX} bytes of names at most."
        );
        return ControllerDecision::refuse(ErrorCode::PolicyViolation, message);
    }
    let mut decided = BTreeMap::new();
    for entry in &request.entries {
        let parts = entry.entity.iter();
        let entity: QuotaEntity =
            parts.map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect_map();
        let changes = match decided.contains_key(&entity) {
            true => Err("The request names this entity twice.".to_owned()),
            false => changes(&image.quotas, &entity, &entry.ops),
        };
        decided.insert(entity, (entry, changes));
    }
    let mut records = Vec::new();
    let mut entries = Vec::new();
    for (entry, changes) in decided.into_values() {
        let refusal = changes.map_or_else(Refusal::invalid_request, |changes| {
            if !request.validate_only {
                records.extend(changes);
            }
            Refusal::bare(ErrorCode::None)
        });
        entries.push(quota_result(entry, &refusal));
    }
    let response = AlterClientQuotasResponse { entries, ..Default::default() };
    ControllerDecision { records, reply: ControllerReply::AlterClientQuotas(response) }
}

/// The result for one entry of an AlterClientQuotas request.
pub fn quota_result(
    entry: &EntryData,
    refusal: &Refusal,
) -> alter_client_quotas_response::EntryData {
    let entity = entry.entity.iter().map(|part| alter_client_quotas_response::EntityData {
        entity_type: part.entity_type.clone(),
        entity_name: part.entity_name.clone(),
        ..Default::default()
    });
    alter_client_quotas_response::EntryData {
        error_code: refusal.code.code(),
        error_message: refusal.message.clone(),
        entity: entity.collect(),
        ..Default::default()
    }
}

fn changes(
    quotas: &Quotas,
    entity: &QuotaEntity,
    ops: &[OpData],
) -> Result<Vec<MetadataRecord>, String> {
    let present = quotas.get(entity);
    // Only new entities are checked. Apache Kafka may have stored a host name as an `ip` entity, and it must be possible to remove
    // that.
    if present.is_none() {
        check_entity(entity)?;
    }
    let mut keys = BTreeSet::new();
    let mut records = Vec::new();
    for op in ops {
        if !keys.insert(&op.key) {
            return Err("The request names a quota of this entity twice.".to_owned());
        }
        if !op.remove {
            check_value(op, entity.contains_key(IP))?;
        }
        let wanted = (!op.remove).then_some(op.value);
        if wanted != present.and_then(|present| present.get(&op.key)).copied() {
            let parts = entity.iter().map(|(part, name)| client_quota_record::EntityData {
                entity_type: part.clone(),
                entity_name: name.clone(),
                ..Default::default()
            });
            let record = ClientQuotaRecord {
                entity: parts.collect(),
                key: op.key.clone(),
                value: wanted.unwrap_or(0.0),
                remove: op.remove,
                ..Default::default()
            };
            records.push(record.into());
        }
    }
    Ok(records)
}

fn check_entity(entity: &QuotaEntity) -> Result<(), &'static str> {
    if entity.is_empty() || entity.keys().any(|part| ![USER, CLIENT_ID, IP].contains(&&**part)) {
        return Err("The entity must be a user, a client-id, both of them, or an ip.");
    }
    if entity.values().flatten().any(|name| name.is_empty()) {
        return Err("A name is empty; the default entity has no name.");
    }
    match entity.get(IP) {
        Some(_) if entity.len() > 1 => Err("An ip cannot be combined with a user or a client-id."),
        Some(Some(name)) if Quotas::address(name).is_none() => {
            Err("The ip must be an address like 10.0.0.1 or 2001:db8::1.")
        }
        _ => Ok(()),
    }
}

fn check_value(op: &OpData, is_address: bool) -> Result<(), String> {
    let fits = |kind: &QuotaKind| (*kind == QuotaKind::Connections) == is_address;
    let kinds = QuotaKind::ALL.into_iter().filter(fits);
    let Some(kind) = kinds.clone().find(|kind| kind.key() == &*op.key) else {
        let keys: Vec<_> = kinds.map(QuotaKind::key).collect();
        return Err(format!("This entity can have only these quotas: {}.", keys.join(", ")));
    };
    let key = kind.key();
    if op.value.is_nan() || op.value <= 0.0 {
        return Err(format!("{key} must be greater than 0."));
    }
    let most = match kind {
        QuotaKind::Produce | QuotaKind::Fetch => i64::MAX,
        QuotaKind::Connections => i32::MAX.into(),
        QuotaKind::RequestTime | QuotaKind::Mutations => return Ok(()),
    };
    if op.value > most as f64 || op.value.fract() > 1e-6 {
        return Err(format!("{key} must be a whole number up to {most}."));
    }
    Ok(())
}
