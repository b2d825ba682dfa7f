//! DescribeClientQuotas (key 48): v0-1. Returns the quotas of the entities that match a filter (KIP-546).

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::image::QuotaEntity;
use ottla_metadata::quota::{CLIENT_ID, IP, USER};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use ottla_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

/// The ways in which a component of the filter matches a name.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    if let Err((error, message)) = check(&request.components) {
        return DescribeClientQuotasResponse {
            error_code: error.code(),
            error_message: Some(message.into()),
            entries: None,
            ..Default::default()
        };
    }
    let image = node.metadata.image();
    let found = image.quotas.iter().filter(|(entity, _)| matches(&request, entity));
    let entries = found.map(|(entity, values)| {
        let entity = entity.iter().map(|(part, name)| EntityData {
            entity_type: part.clone(),
            entity_name: name.clone(),
            ..Default::default()
        });
        let values = values.iter().map(|(key, value)| ValueData {
            key: key.clone(),
            value: *value,
            ..Default::default()
        });
        EntryData { entity: entity.collect(), values: values.collect(), ..Default::default() }
    });
    DescribeClientQuotasResponse {
        entries: Some(entries.collect()),
        error_message: None,
        ..Default::default()
    }
}

fn matches(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    let has = |wanted: &ComponentData| {
        let name = entity.get(&wanted.entity_type);
        name.is_some_and(|name| wanted.match_type == ANY || *name == wanted.r#match)
    };
    request.components.iter().all(has)
        && (!request.strict || entity.len() == request.components.len())
}

fn check(components: &[ComponentData]) -> Result<(), (ErrorCode, &'static str)> {
    let invalid = |message| Err((ErrorCode::InvalidRequest, message));
    let mut seen = BTreeSet::new();
    for component in components {
        let part = &*component.entity_type;
        if part.is_empty() || !seen.insert(part) {
            return invalid("Each component of the filter needs an entity type of its own.");
        }
        if ![USER, CLIENT_ID, IP].contains(&part) {
            return Err((
                ErrorCode::UnsupportedVersion,
                "The entity types are user, client-id and ip.",
            ));
        }
        if !matches!(
            (component.match_type, &component.r#match),
            (EXACT, Some(_)) | (DEFAULT | ANY, None)
        ) {
            return invalid("Match type 0 needs a name, and the match types 1 and 2 take none.");
        }
    }
    if seen.contains(IP) && seen.len() > 1 {
        return invalid("An ip cannot be combined with a user or a client-id.");
    }
    Ok(())
}
