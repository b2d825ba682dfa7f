//! Confluent's REST proxy, in its versions 2 and 3.

use std::sync::Arc;

use crate::route::HttpRoute;

mod producers;

mod instance;

mod state;

mod v2;

mod v3;

pub(crate) use state::ProxyState;

pub(crate) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    v2::routes(state).into_iter().chain(v3::routes(state)).collect()
}
