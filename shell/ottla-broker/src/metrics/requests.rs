//! Metrics of requests and connections.

use ottla_env::Env;

use super::Monitor;
use super::catalogue as m;
use super::page::MetricsPage;
use crate::meters::Counter;

/// In the order of `ApiMeter::times`.
const TIMES: [&m::Metric; 6] = [
    m::QUEUE_TIME,
    m::LOCAL_TIME,
    m::REMOTE_TIME,
    m::RESPONSE_QUEUE_TIME,
    m::SEND_TIME,
    m::TOTAL_TIME,
];

pub(super) fn write<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let node = &monitor.node;
    let apis = node.meters.requests.used();
    let now = node.env.now();
    page.family(m::REQUESTS, |page| {
        for (name, api) in &apis {
            let counts = api.by_version.iter().map(Counter::get).enumerate();
            for (version, count) in counts.filter(|(_, count)| *count > 0) {
                page.row(&[name, &version], count);
            }
        }
    });
    page.family(m::ERRORS, |page| {
        for (name, errors) in
            [("Produce", &node.meters.produce_errors), ("Fetch", &node.meters.fetch_errors)]
        {
            errors.read().for_each(|(error, count)| page.row(&[&name, &error.name()], count));
        }
    });
    for (at, metric) in TIMES.into_iter().enumerate() {
        page.family(metric, |page| {
            for (name, api) in &apis {
                let recent = monitor.recent.values(now, metric, name, &api.times[at]);
                page.quantiles(&[name], &recent, api.by_version.iter().map(Counter::get).sum());
            }
        });
    }
    page.single(m::SESSIONS, node.sessions.len());
    page.single(m::EVICTIONS, node.sessions.evictions());
    write_connections(monitor, page);
}

fn write_connections<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let Monitor { node, recent, .. } = monitor;
    let connections = &node.meters.connections;
    let config = node.config.get();
    let now = node.env.now();
    let mut listeners = Vec::new();
    for listener in config.served_listeners() {
        let name = &listener.name;
        let meter = connections.listener(&listener.name);
        let closed = meter.closed.get();
        let opened = meter.opened.get();
        let values = [
            opened.saturating_sub(closed) as f64,
            opened as f64,
            recent.rate(now, m::OPEN_RATE, name, opened),
            recent.rate(now, m::CLOSE_RATE, name, closed),
            meter.blocked.read().sum as f64 * 1e3,
        ];
        listeners.push((name, values));
    }
    for (at, metric) in
        [m::CONNECTIONS, m::OPENED, m::OPEN_RATE, m::CLOSE_RATE, m::BLOCKED].iter().enumerate()
    {
        page.family(metric, |page| {
            listeners.iter().for_each(|(name, values)| page.row(&[name], values[at]))
        });
    }
    page.family(m::SOFTWARE, |page| {
        for (software, count) in connections.software() {
            page.row(&[&&*software.listener, &software.name, &software.version], count);
        }
    });
    page.single(m::RESPONSE_QUEUE, connections.backed_up.get());
}
