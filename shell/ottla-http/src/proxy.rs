//! Confluent's REST proxy, in its versions 2 and 3.

use std::sync::Arc;

use ottla_protocol::acl::AclOperation;

use crate::route::{HttpRoute, RouteRight};

mod producers;

mod instance;

mod state;

mod v2;

mod v3;

pub(crate) use state::ProxyState;

/// Largest body without records. Its JSON becomes values, which can take twenty times its size.
const SETTINGS_BYTES_MAX: usize = 1 << 20;

pub(crate) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let limited = |route: HttpRoute| match route.right {
        RouteRight::Topic(AclOperation::Write) => route,
        _ => HttpRoute { body_bytes_max: SETTINGS_BYTES_MAX, ..route },
    };
    v2::routes(state).into_iter().chain(v3::routes(state)).map(limited).collect()
}
