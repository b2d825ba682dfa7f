//! ACL checks of the APIs for client metrics. As in Kafka, they need no rights.

use ottla_protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};

use super::{Admitted, Authorize};
use crate::api::access::RequestAccess;

impl Authorize for GetTelemetrySubscriptionsRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }
}

impl Authorize for PushTelemetryRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }
}
