//! The media types of the REST proxy's API v2. They name the format of keys and values.

use ottla_http_records::payload::PayloadFormat;

pub(super) const V2: &str = "application/vnd.kafka.v2+json";

/// The media types for bodies with records, in the order of [`PayloadFormat::ALL`].
pub(super) const WITH_RECORDS: [&str; 6] = [
    "application/vnd.kafka.binary.v2+json",
    "application/vnd.kafka.json.v2+json",
    "application/vnd.kafka.string.v2+json",
    "application/vnd.kafka.avro.v2+json",
    "application/vnd.kafka.protobuf.v2+json",
    "application/vnd.kafka.jsonschema.v2+json",
];

pub(super) fn type_of(format: PayloadFormat) -> &'static str {
    PayloadFormat::ALL
        .iter()
        .zip(WITH_RECORDS)
        .find(|(own, _)| **own == format)
        .map_or(V2, |(_, name)| name)
}

/// The formats that a header `Content-Type` or `Accept` names.
pub(super) fn formats_in(header: &str) -> impl Iterator<Item = PayloadFormat> {
    let names = header.split(',').map(|entry| entry.split(';').next().unwrap_or_default().trim());
    names.filter_map(|name| {
        PayloadFormat::ALL.into_iter().find(|format| type_of(*format).eq_ignore_ascii_case(name))
    })
}
