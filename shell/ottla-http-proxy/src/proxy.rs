//! Confluent's REST proxy, in its versions 2 and 3.

use std::sync::Arc;

use ottla_http::route::{HttpRoute, RouteRight};
use ottla_http::spelling;
use ottla_protocol::acl::AclOperation;

mod producers;

mod encoder;

mod instance;

mod state;

mod v2;

mod v3;

pub(crate) use encoder::RequestEncoder;
pub(crate) use state::ProxyState;

/// The maximum size of a request body that has no records. Such a body is parsed into JSON values, which can take twenty times its
/// size.
const SETTINGS_BYTES_MAX: usize = 1 << 20;

pub(crate) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let limited = |route: HttpRoute| match route.right {
        RouteRight::Topic(AclOperation::Write) => HttpRoute { checks_query: true, ..route },
        _ => HttpRoute { checks_query: true, body_bytes_max: SETTINGS_BYTES_MAX, ..route },
    };
    v2::routes(state).into_iter().chain(v3::routes(state)).map(limited).collect()
}

/// Whether an unknown top-level field of a produce request looks like a record's field that the caller meant for all records.
fn is_of_record(name: &str) -> bool {
    let name = spelling::normalized(name);
    ["key", "value", "partition", "partitionid", "header", "timestamp"].contains(&name.as_str())
}
