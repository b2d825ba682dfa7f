//! ApiVersions (key 18): v0-5. The APIs that the client's listener serves, and the features of the cluster.
//!
//! - A request with an unknown version gets UNSUPPORTED_VERSION and the range of this API, encoded in version 0. The
//!   client can then ask again.
//! - v3+ (KIP-511): the request names the client's software. INVALID_REQUEST if the name has other characters than
//!   letters, digits, `-` and `.`.
//! - v5 (KIP-1242): the request names the cluster and the node that the client expects. REBOOTSTRAP_REQUIRED if this
//!   node is another one.
//! - v0-3 omit supported features whose lowest level is 0 (KAFKA-17492).

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::image::{Features, KRAFT_VERSION, SUPPORTED, Supported};
use ottla_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str};

use crate::api::answer::{self, EncodedResponse, Envelope, RequestError};
use crate::api::body;
use crate::api::context::RequestContext;
use crate::api::table;
use crate::node::Node;

pub(crate) fn serve<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    body: Bytes,
) -> Result<EncodedResponse, RequestError> {
    let own = table::row::<E>(ApiKey::ApiVersions, context.is_controller);
    if own.is_none_or(|own| !own.versions.contains(&context.version)) {
        let envelope = Envelope { version: 0, ..Envelope::new(ApiKey::ApiVersions, context) };
        return envelope.encode(&refusal(own));
    }
    let request: ApiVersionsRequest = body::read(body, context.version)?;
    let response = response(node, context, &request);
    answer::encode(ApiKey::ApiVersions, context, &response)
}

/// The response to a request with an unsupported version.
fn refusal<E: Env>(own: Option<&table::ApiRow<E>>) -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: own.map(advertised).into_iter().collect(),
        ..ApiVersionsResponse::default()
    }
}

fn response<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    if let Some(error) = find_error(node, context.version, request) {
        return ApiVersionsResponse { error_code: error.code(), ..ApiVersionsResponse::default() };
    }
    if context.version >= 3 {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        let connections = &node.meters.connections;
        context
            .traits
            .software
            .get_or_init(|| connections.introduce(&context.listener, name, version));
    }
    let served = table::rows::<E>().iter();
    let served = served.filter(|row| row.served_on.includes(context.is_controller));
    let mut api_keys: Vec<ApiVersion> = served.map(advertised).collect();
    api_keys.sort_by_key(|api| api.api_key);
    let image = node.metadata.image();
    // Advertise the APIs for client metrics only if the cluster has a subscription. Kafka advertises them only if a plugin wants
    // the metrics.
    if !node.telemetry.is_wanted(&image) {
        let hidden = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry].map(ApiKey::code);
        api_keys.retain(|api| !hidden.contains(&api.api_key));
    }
    let is_listed = |feature: &&Supported| context.version >= 4 || feature.min > 0;
    ApiVersionsResponse {
        api_keys,
        supported_features: SUPPORTED.iter().filter(is_listed).map(supported).collect(),
        finalized_features_epoch: (image.next_offset - 1).max(0),
        finalized_features: finalized_features(node, &image.features),
        ..ApiVersionsResponse::default()
    }
}

fn supported(feature: &Supported) -> SupportedFeatureKey {
    SupportedFeatureKey {
        name: Str::from_static(feature.name),
        min_version: feature.min,
        max_version: feature.max,
        ..SupportedFeatureKey::default()
    }
}

/// The level of `kraft.version` comes from the quorum, not from the image. Kafka omits it if it is 0.
fn finalized_features<E: Env>(node: &Node<E>, features: &Features) -> Vec<FinalizedFeatureKey> {
    let quorum = (Str::from_static(KRAFT_VERSION), node.raft.kraft_version());
    let quorum = Some(quorum).filter(|(_, level)| *level > 0);
    let own = quorum.iter().map(|(name, level)| (name, *level));
    features.served().chain(own).map(finalized).collect()
}

fn finalized((name, level): (&Str, i16)) -> FinalizedFeatureKey {
    FinalizedFeatureKey {
        name: name.clone(),
        max_version_level: level,
        min_version_level: level,
        ..FinalizedFeatureKey::default()
    }
}

fn advertised<E: Env>(row: &table::ApiRow<E>) -> ApiVersion {
    debug_assert!(
        [row.versions.start(), row.versions.end()]
            .iter()
            .all(|one| row.key.versions().contains(one)),
        "the protocol lacks a version of {}",
        row.key.name()
    );
    ApiVersion {
        api_key: row.key.code(),
        min_version: *row.versions.start(),
        max_version: *row.versions.end(),
        ..ApiVersion::default()
    }
}

/// The error of an invalid request.
fn find_error<E: Env>(
    node: &Node<E>,
    version: i16,
    request: &ApiVersionsRequest,
) -> Option<ErrorCode> {
    let named = is_word(&request.client_software_name) && is_word(&request.client_software_version);
    if version >= 3 && !named {
        return Some(ErrorCode::InvalidRequest);
    }
    // A client that knows the node also knows its cluster, so the request must have both or neither.
    let named_node = request.node_id != -1;
    if version >= 5 && request.cluster_id.is_some() != named_node {
        return Some(ErrorCode::InvalidRequest);
    }
    let other_cluster =
        request.cluster_id.as_ref().is_some_and(|cluster| **cluster != *node.identity.cluster_id);
    let other_node = named_node && request.node_id != node.identity.node_id;
    (version >= 5 && (other_cluster || other_node)).then_some(ErrorCode::RebootstrapRequired)
}

/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`
fn is_word(text: &str) -> bool {
    let outer = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    outer(text.chars().next()) && outer(text.chars().next_back()) && text.chars().all(inner)
}

#[cfg(test)]
mod tests;
