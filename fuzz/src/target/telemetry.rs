//! The metrics that a client pushes (KIP-714), in OpenTelemetry's Protobuf.

use crate::FuzzTarget;

/// The memory allowance. A report keeps up to 256 KiB, and its lists and the copy of its names each need as much again.
const REPORT: usize = 1 << 20;

pub const TELEMETRY: FuzzTarget =
    FuzzTarget { name: "telemetry", constant: REPORT, run: telemetry, seeds: pushes };

/// Checks the names and labels that result from a push. Prometheus rejects a whole scrape for one invalid name or duplicate label.
fn telemetry(data: &[u8]) {
    let is_plain = |name: &str| name.bytes().all(|one| one.is_ascii_alphanumeric() || one == b'_');
    for (name, labels) in ottla_broker::fuzzing::telemetry(data).unwrap_or_default() {
        assert!(is_plain(&name), "{name:?}");
        assert!(labels.is_sorted_by(|one, next| one < next), "{labels:?}");
        for label in labels {
            assert!(is_plain(&label) && label.starts_with(char::is_alphabetic), "{label:?}");
            assert!(!["client_id", "user", "job", "instance"].contains(&&*label), "{label:?}");
        }
    }
}

fn pushes() -> Vec<Vec<u8>> {
    let attribute = |name: &str| [nested(1, name.as_bytes()), nested(2, &nested(1, b"a"))].concat();
    let as_double = [&[4 << 3 | 1][..], &1.5f64.to_le_bytes()].concat();
    let as_int = [&[6 << 3 | 1][..], &7i64.to_le_bytes()].concat();
    let push = |(kind, value): (u8, Vec<u8>)| {
        let point = [nested(7, &attribute("node.id")), nested(7, &attribute("user")), value];
        let points = nested(kind, &nested(1, &point.concat()));
        let metric = [nested(1, b"org.apache.kafka.producer.rate"), points].concat();
        let resource = nested(1, &nested(1, &attribute("group")));
        let push = nested(1, &[resource, nested(2, &nested(2, &metric))].concat());
        let labels = vec!["group".to_owned(), "node_id".to_owned()];
        let expected = vec![("producer_rate".to_owned(), labels)];
        assert_eq!(ottla_broker::fuzzing::telemetry(&push), Some(expected));
        push
    };
    [(5, as_double), (7, as_int)].map(push).to_vec()
}

/// Encodes a length-delimited Protobuf field of less than 128 bytes.
fn nested(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8][..], bytes].concat()
}
