//! PushTelemetry (key 72): v0. Takes the metrics of a client, which replace its earlier ones (KIP-714).

use std::sync::Arc;

use ottla_env::{Env, contained};
use ottla_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use ottla_protocol::records::{Compression, decompress};
use ottla_protocol::{ErrorCode, Uuid};

use crate::api::context::RequestContext;
use crate::node::Node;
use crate::telemetry::ClientReport;

/// A payload may grow to this many times `telemetry.max.bytes` when it is decompressed.
const UNPACKED_FACTOR: usize = 4;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let error = take(node, context, &request).err().unwrap_or(ErrorCode::None);
    PushTelemetryResponse { error_code: error.code(), ..Default::default() }
}

fn take<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    request: &PushTelemetryRequest,
) -> Result<(), ErrorCode> {
    let client = context.telemetry_client(request.client_instance_id);
    if client.instance_id.is_zero() || client.instance_id == Uuid::ONE {
        return Err(ErrorCode::InvalidRequest);
    }
    let terms = node.telemetry.terms(&node.metadata.image(), &client);
    let codec = match request.subscription_id == terms.id {
        true => Compression::from_code(request.compression_type.cast_unsigned())
            .or(Err(ErrorCode::UnsupportedCompressionType)),
        false => Err(ErrorCode::UnknownSubscriptionId),
    };
    let codec = codec.inspect_err(|_| node.telemetry.allow_new_subscription(&client))?;
    node.telemetry.admit_push(&client, &terms, request.terminating, node.env.now())?;
    let limit = usize::try_from(node.config.get().node.telemetry_max_bytes).unwrap_or(0);
    if request.metrics.len() > limit {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    if !request.metrics.is_empty() {
        let report = contained(|| {
            let payload =
                decompress(codec, &request.metrics, limit.saturating_mul(UNPACKED_FACTOR));
            ClientReport::parse(&payload.ok()?, &client, &terms)
        });
        node.telemetry.keep(&client, report.ok().flatten().ok_or(ErrorCode::InvalidRecord)?);
    }
    Ok(())
}
