//! Quotas of users, clients and addresses (KIP-546).

use std::collections::BTreeSet;

use ottla_client::Target;
use ottla_protocol::Str;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, describe_client_quotas_response,
};
use ottla_trees::IndirectSort;

use super::{ChosenEntity, EntityChoice, KeyChanges};
use crate::scripts::call::{OsAdmin, ScriptCall};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::java;
use crate::scripts::layout::{escape_control, joined};
use crate::scripts::requests;

pub(super) async fn describe(
    call: &ScriptCall,
    admin: &OsAdmin,
    entities: &[ChosenEntity<'_>],
) -> ScriptOutcome {
    let mut lines = BTreeSet::new();
    for mut entry in current(admin, entities).await? {
        entry.entity.indirect_sort_by_key(|part| part.entity_type != "user");
        let parts = entry.entity.iter().map(|part| {
            let kind =
                if part.entity_type == "user" { "user-principal" } else { &part.entity_type };
            part.entity_name.as_ref().map_or(format!("the default {kind}"), |name| {
                format!("{kind} '{}'", escape_control(name))
            })
        });
        // Emulate Kafka's order: its values pass through a `HashMap` in the broker, and a smaller one in the client.
        java::hash_order(&mut entry.values, 16, |one| &one.key);
        java::hash_order(&mut entry.values, 1, |one| &one.key);
        let values =
            entry.values.iter().map(|one| format!("{}={}", one.key, java::double(one.value)));
        lines.insert(format!(
            "Quota configs for {} are {}",
            joined(parts, ", "),
            joined(values, ", ")
        ));
    }
    lines.iter().for_each(|line| call.line(line));
    Ok(())
}

pub(super) async fn alter(
    admin: &OsAdmin,
    entities: &[ChosenEntity<'_>],
    changes: &KeyChanges<'_>,
) -> ScriptOutcome {
    let mut ops = Vec::new();
    for (key, text) in changes {
        if text.is_none()
            && !current(admin, entities)
                .await?
                .iter()
                .flat_map(|entry| &entry.values)
                .any(|one| one.key == *key)
        {
            return fail(format!("Invalid config(s): {key} is not set"));
        }
        let value = text.unwrap_or("0").trim().parse().ok().filter(|value: &f64| value.is_finite());
        let value = value.ok_or_else(|| format!("the quota {key} must be a number"))?;
        ops.push(OpData {
            key: Str::copy_from(key),
            value,
            remove: text.is_none(),
            ..Default::default()
        });
    }
    let entity = entities.iter().map(component);
    let entity = entity.map(|part| EntityData {
        entity_type: part.entity_type,
        entity_name: part.r#match,
        ..Default::default()
    });
    let entries = vec![EntryData { entity: entity.collect(), ops, ..Default::default() }];
    let request = AlterClientQuotasRequest { entries, ..Default::default() };
    let answered = requests::ask(admin, Target::Any, &request, |answer| {
        answer.entries.iter().map(|one| (one.error_code, one.error_message.as_deref())).collect()
    });
    answered.await.map(|_| ())
}

async fn current(
    admin: &OsAdmin,
    entities: &[ChosenEntity<'_>],
) -> ScriptOutcome<Vec<describe_client_quotas_response::EntryData>> {
    let components = entities.iter().map(component).collect();
    let request = DescribeClientQuotasRequest { components, strict: true, ..Default::default() };
    let answered = requests::ask(admin, Target::Any, &request, |answer| {
        vec![(answer.error_code, answer.error_message.as_deref())]
    });
    Ok(answered.await?.entries.unwrap_or_default())
}

fn component(&(kind, choice): &ChosenEntity<'_>) -> ComponentData {
    let (match_type, name) = match choice {
        EntityChoice::Named(name) => (0, Some(Str::copy_from(name))),
        EntityChoice::Default => (1, None),
        EntityChoice::All => (2, None),
    };
    let entity_type = Str::from(if kind == "client" { "client-id" } else { kind });
    ComponentData { entity_type, match_type, r#match: name, ..Default::default() }
}
