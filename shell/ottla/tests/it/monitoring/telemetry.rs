//! Metrics that clients push (KIP-714).

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    ApiVersionsRequest, GetTelemetrySubscriptionsRequest, PushTelemetryRequest,
};
use ottla_protocol::records::{Compression, compress};

use super::{MonitoredNode, value};

const SUBSCRIPTION: i8 = 16;

#[test]
fn subscribed_metrics_are_shown_and_their_text_stays_text() {
    let node = MonitoredNode::start("text");
    let is_listed =
        || node.call(&ApiVersionsRequest::default()).api_keys.iter().any(|api| api.api_key == 71);
    assert_eq!(
        node.alter(&[(SUBSCRIPTION, "others", "match=client_id=(")]),
        [ErrorCode::InvalidConfig]
    );
    assert!(!is_listed());
    node.alter(&[
        (SUBSCRIPTION, "some", "metrics=org.apache.kafka."),
        (SUBSCRIPTION, "others", "metrics=*"),
    ]);
    node.alter(&[(SUBSCRIPTION, "others", "match=client_id=c.+")]);
    assert!(is_listed());
    let labels = [("user", "admin"), ("__name__", "up"), ("a.b", "\"\n"), ("a_b", "again")];
    let request = first_push(
        &node,
        [gauge("org.apache.kafka.x y\nz", &labels), gauge("unasked", &[])].concat(),
    );
    assert_eq!(push(&node, &request), ErrorCode::None);
    let expected = format!(
        "# HELP kafka_client_x_y_z Pushed by clients.\n\
         kafka_client_x_y_z{{client_id=\"c\",client_instance_id=\"{}\",\
         client_software_name=\"unknown\",client_software_version=\"unknown\",\
         user=\"ANONYMOUS\",a_b=\"\\\"\\n\"}} 1.5\n",
        request.client_instance_id
    );
    let page = node.get("/metrics/clients");
    assert_eq!(page.split_once("# HELP ottla_metrics_withheld_series").unwrap().0, expected);
    assert_eq!(push(&node, &request), ErrorCode::ThrottlingQuotaExceeded);
    let last = PushTelemetryRequest { terminating: true, ..request };
    assert_eq!(
        [push(&node, &last), push(&node, &last)],
        [ErrorCode::None, ErrorCode::InvalidRequest]
    );
    let outdated = first_push(&node, Vec::new());
    node.alter(&[(SUBSCRIPTION, "some", "interval.ms=1000")]);
    assert_eq!(push(&node, &outdated), ErrorCode::UnknownSubscriptionId);
}

#[test]
fn damaged_and_large_payloads_cost_no_more_than_the_limits() {
    let node = MonitoredNode::start("text");
    node.alter(&[(SUBSCRIPTION, "all", "metrics=*")]);
    let send = |payload: &[u8], compression_type| {
        push(&node, &PushTelemetryRequest { compression_type, ..first_push(&node, payload.into()) })
    };
    let whole = gauge("m", &[("a", "b")]);
    for at in 1..whole.len() {
        assert_eq!(send(&whole[..at], 0), ErrorCode::InvalidRecord);
    }
    let bomb = compress(Compression::Zstd, None, &vec![0; 8 << 20]).unwrap();
    assert_eq!(send(&bomb, 4), ErrorCode::InvalidRecord);
    assert_eq!(send(&whole, 9), ErrorCode::UnsupportedCompressionType);
    assert_eq!(send(&vec![0; 2 << 20], 0), ErrorCode::TelemetryTooLarge);
    let many: Vec<u8> = (0..2000).flat_map(|at| gauge(&format!("m{at}"), &[("a", "b")])).collect();
    (0..70).for_each(|_| assert_eq!(send(&many, 0), ErrorCode::None));
    let page = node.get("/metrics");
    let of_clients = node.get("/metrics/clients");
    let shown = of_clients.lines().filter(|line| line.starts_with("kafka_client_")).count();
    assert_eq!(value(&page, "ottla_client_metrics_dropped_total") as usize + shown, 70 * 2000);
    assert_eq!(value(&page, r#"ottla_memory_bytes{purpose="client_metrics"}"#) as usize >> 20, 15);
}

/// The first push of a new client.
fn first_push(node: &MonitoredNode, payload: Vec<u8>) -> PushTelemetryRequest {
    let terms = node.call(&GetTelemetrySubscriptionsRequest::default());
    PushTelemetryRequest {
        client_instance_id: terms.client_instance_id,
        subscription_id: terms.subscription_id,
        metrics: payload.into(),
        ..Default::default()
    }
}

fn push(node: &MonitoredNode, request: &PushTelemetryRequest) -> ErrorCode {
    ErrorCode::from_code_or_unknown(node.call(request).error_code)
}

/// OpenTelemetry's `MetricsData` with one gauge of 1.5, in less than 128 bytes.
fn gauge(name: &str, labels: &[(&str, &str)]) -> Vec<u8> {
    let field = |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
    let mut point = [&[4 << 3 | 1][..], &1.5_f64.to_le_bytes()].concat();
    for (key, text) in labels {
        point.extend(field(
            7,
            &[field(1, key.as_bytes()), field(2, &field(1, text.as_bytes()))].concat(),
        ));
    }
    let metric = [field(1, name.as_bytes()), field(5, &field(1, &point))].concat();
    field(1, &field(2, &field(2, &metric)))
}
