//! Records over HTTP: Confluent's REST proxy, server-sent events, the current values of keys, and queues.
//!
//! A module uses only modules that stand before it in this file.

use ottla_http::RouteTable;

mod time_text;

mod proxy;

mod events;

mod keys;

mod queues;

pub fn add_routes(table: &mut RouteTable) {
    let state = proxy::ProxyState::new();
    let callers = queues::QueueCallers::new();
    table.routes.extend(proxy::routes(&state));
    table.starts.push(ottla_http_records::views::start);
    table.routes.extend(events::routes());
    table.routes.extend(keys::routes(&state));
    table.routes.extend(queues::routes(&callers));
    table.sweeps.push(Box::new(move |now| {
        callers.sweep(now);
        state.sweep(now);
    }));
}
