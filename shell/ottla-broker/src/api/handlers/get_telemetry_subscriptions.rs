//! GetTelemetrySubscriptions (key 71): v0. Tells a client its instance id, which metrics to push and how often (KIP-714).

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use ottla_protocol::records::Compression::{Gzip, Lz4, Snappy, Zstd};
use ottla_protocol::{Str, Uuid};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let mut client = context.telemetry_client(request.client_instance_id);
    if client.instance_id.is_zero() {
        let mut random = [0; 16];
        node.env.fill_random(&mut random);
        client.instance_id = Uuid::from_random(random);
    }
    let terms = node.telemetry.terms(&node.metadata.image(), &client);
    if let Err(error) = node.telemetry.subscribe(&client, &terms, node.env.now()) {
        return GetTelemetrySubscriptionsResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }
    GetTelemetrySubscriptionsResponse {
        client_instance_id: client.instance_id,
        subscription_id: terms.id,
        accepted_compression_types: [Zstd, Lz4, Gzip, Snappy]
            .map(|codec| codec.code().cast_signed())
            .into(),
        push_interval_ms: terms.interval_ms.cast_signed(),
        telemetry_max_bytes: node.config.get().node.telemetry_max_bytes,
        // Kafka asks for deltas. Ottla asks for cumulative values: Prometheus needs them, and they survive a client's move to
        // another broker.
        delta_temporality: false,
        requested_metrics: terms.prefixes.into_iter().map(Str::from).collect(),
        ..Default::default()
    }
}
