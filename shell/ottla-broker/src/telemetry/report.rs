//! Turns a client's payload, OpenTelemetry's `MetricsData`, into series with names that Prometheus accepts. Kafka's
//! clients send only gauges and sums; other kinds are skipped.

use std::collections::BTreeMap;

use super::protobuf::{ProtobufValue, each, fields, text};
use super::subscriptions::{ClientSubscription, TelemetryClient};
use crate::meters::shortened;

/// Limits for the memory of one report, and for the labels that a client gives to one series.
const BYTES_MAX: usize = 256 << 10;
const LABELS_MAX: usize = 12;
/// Memory of a series or a label besides its text.
const ENTRY_BYTES: usize = 96;
/// The broker sets these labels, and Prometheus sets `TARGET_LABELS`. A client cannot set either.
const OWN_LABELS: [&str; 5] =
    ["client_id", "client_instance_id", "client_software_name", "client_software_version", "user"];
const TARGET_LABELS: [&str; 2] = ["job", "instance"];

// Paths of field numbers in OpenTelemetry's metrics.proto and common.proto.
const RESOURCES: &[u64] = &[1];
const RESOURCE_ATTRIBUTES: &[u64] = &[1, 1];
const RESOURCE_METRICS: &[u64] = &[2, 2];
const GAUGE_POINTS: &[u64] = &[5, 1];
const SUM_POINTS: &[u64] = &[7, 1];
const POINT_ATTRIBUTES: &[u64] = &[7];
const ATTRIBUTE_VALUE: &[u64] = &[2];
const NAME: u64 = 1;
const AS_DOUBLE: u64 = 4;
const AS_INT: u64 = 6;

/// Names and values, ordered by name.
type SeriesLabels = Vec<(String, String)>;

/// One push of a client.
#[derive(Default)]
pub(crate) struct ClientReport {
    /// The labels that all its series have.
    pub(crate) labels: SeriesLabels,
    pub(crate) series: BTreeMap<(String, SeriesLabels), f64>,
    pub(super) bytes: usize,
    pub(super) dropped: usize,
}

impl ClientReport {
    /// Keeps the metrics that were asked for. `None` if the payload is damaged.
    pub(crate) fn parse(
        payload: &[u8],
        client: &TelemetryClient<'_>,
        terms: &ClientSubscription,
    ) -> Option<Self> {
        let own =
            |name: &&str| Some(((*name).to_owned(), shortened(&client.property(name)?).to_owned()));
        let labels = OWN_LABELS.iter().filter_map(own).collect();
        let mut report = Self { bytes: memory_of(&labels), labels, ..Self::default() };
        each(payload, RESOURCES, &mut |resource| {
            let mut labels = Vec::new();
            each(resource, RESOURCE_ATTRIBUTES, &mut |attribute| {
                add_label(&mut labels, attribute)
            })?;
            each(resource, RESOURCE_METRICS, &mut |metric| {
                let name = text(metric, NAME)?;
                if terms.wants(name) {
                    let name = plain_name(name.strip_prefix("org.apache.kafka.").unwrap_or(name));
                    for path in [GAUGE_POINTS, SUM_POINTS] {
                        each(metric, path, &mut |point| report.add(&name, &labels, point))?;
                    }
                }
                Some(())
            })
        })?;
        Some(report)
    }

    fn add(&mut self, name: &str, labels: &SeriesLabels, point: &[u8]) -> Option<()> {
        if self.bytes >= BYTES_MAX {
            self.dropped += 1;
            return Some(());
        }
        let mut labels = labels.clone();
        let mut value = None;
        each(point, POINT_ATTRIBUTES, &mut |attribute| add_label(&mut labels, attribute))?;
        fields(point, |number, field| {
            match (number, field) {
                (AS_DOUBLE, ProtobufValue::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
                (AS_INT, ProtobufValue::Fixed64(bits)) => value = Some(bits.cast_signed() as f64),
                _ => {}
            }
            Some(())
        })?;
        // Points without a value count too, so that the limit also bounds the work.
        self.bytes += ENTRY_BYTES + name.len() + memory_of(&labels);
        // Drop values that are not finite. The Java client sends NaN for an average without samples, which would turn every sum
        // into NaN.
        if let Some(value) = value.filter(|value| value.is_finite()) {
            self.series.insert((name.to_owned(), labels), value);
        }
        Some(())
    }
}

fn add_label(labels: &mut SeriesLabels, attribute: &[u8]) -> Option<()> {
    let name = plain_name(text(attribute, NAME)?);
    let mut value = String::new();
    each(attribute, ATTRIBUTE_VALUE, &mut |any| {
        fields(any, |number, field| {
            match (number, field) {
                (1, ProtobufValue::Nested(bytes)) => {
                    value = shortened(str::from_utf8(bytes).ok()?).to_owned()
                }
                (_, ProtobufValue::Varint(number)) => value = number.cast_signed().to_string(),
                _ => {}
            }
            Some(())
        })
    })?;
    let is_free = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && !OWN_LABELS.iter().chain(&TARGET_LABELS).any(|taken| *taken == name);
    // To Prometheus an empty label is no label.
    if is_free
        && !value.is_empty()
        && labels.len() < LABELS_MAX
        && let Err(at) = labels.binary_search_by(|(known, _)| known.cmp(&name))
    {
        labels.insert(at, (name, value));
    }
    Some(())
}

fn plain_name(name: &str) -> String {
    shortened(name).replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

fn memory_of(labels: &SeriesLabels) -> usize {
    labels.iter().map(|(name, value)| ENTRY_BYTES + name.len() + value.len()).sum()
}
