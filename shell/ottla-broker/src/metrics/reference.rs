//! Writes `docs/reference/metrics.md` from the catalogue.

use super::catalogue::SECTIONS;

const INTRODUCTION: &str = "# Metrics

Generated from `shell/ottla-broker/src/metrics/catalogue.rs`. [Monitoring](../guide/monitoring.md) explains how to use them.

Where a row has two names, the first is Strimzi's and the second Confluent's. Quantiles and values called recent cover about
the last minute, and are 0 if nothing happened in it.
";

/// The reference page of all metrics, in Markdown.
pub fn metrics_reference() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (title, metrics) in SECTIONS {
        page += &format!("\n## {title}\n\n| name | type | labels | meaning |\n|--|--|--|--|\n");
        for metric in *metrics {
            let names = metric.names.join("`<br>`");
            let labels = metric.labels.join(", ");
            let kind = format!("{:?}", metric.kind).to_lowercase();
            page += &format!("| `{names}` | {kind} | {labels} | {} |\n", metric.help);
        }
    }
    page
}
