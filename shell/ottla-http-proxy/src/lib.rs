//! Records over HTTP: Confluent's REST proxy, server-sent events, and queues.
//!
//! A module uses only modules that stand before it in this file.

use ottla_http::RouteTable;

mod time_text;

mod proxy;

mod events;

mod queues;

pub fn add_routes(table: &mut RouteTable) {
    let state = proxy::ProxyState::new();
    let callers = queues::QueueCallers::new();
    table.routes.extend(proxy::routes(&state));
    table.routes.extend(events::routes(&events::TopicTails::new()));
    table.routes.extend(queues::routes(&callers));
    table.sweeps.push(Box::new(move |now| {
        callers.sweep(now);
        state.sweep(now);
    }));
}
