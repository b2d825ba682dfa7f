//! Writes a page of metrics in Prometheus' text format. The page is passed on in pieces, because it has tens of megabytes on a
//! large node. A *family* is all series with the same metric name.

use ottla_env::BucketCounts;
pub(super) use ottla_prometheus::PageText;
use ottla_prometheus::{describe, series};

use super::catalogue::{Metric, MetricKind, WITHHELD};

const PIECE_BYTES: usize = 64 << 10;
/// The labels whose values ACLs hide from a client.
const NAME_LABELS: [&str; 3] = ["topic", "group", "consumergroup"];
const RESERVED_ENDS: [&str; 2] = ["_count", "_sum"];
/// The quantiles, spelled as by the JMX exporter's usual rules, each with its value in thousandths.
const QUANTILES: [(&str, u64); 6] =
    [("0.50", 500), ("0.75", 750), ("0.95", 950), ("0.98", 980), ("0.99", 990), ("0.999", 999)];

/// Selects the series of a page.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PageOptions {
    pub dialects: Dialects,
    /// Leaves out all series with the label `partition`.
    pub without_partitions: bool,
    /// Only counts the series that may name a topic or a group, because the caller must not see them.
    pub withholds_names: bool,
}

/// Which names to use for metrics that have both a Strimzi name and a Confluent name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Dialects {
    #[default]
    Both,
    Strimzi,
    Confluent,
}

/// Takes the pieces of a page. It may block.
pub(super) type PageSink<'a> = &'a mut (dyn FnMut(Vec<u8>) + Send);

/// A page that is being written.
pub(super) struct MetricsPage<'a> {
    options: PageOptions,
    piece: Vec<u8>,
    sink: PageSink<'a>,
    /// The name and the labels of the current family.
    name: &'static str,
    labels: &'static [&'static str],
    /// The family is the `_count` of a metric with quantiles.
    is_count: bool,
    /// The series of the current family are only counted.
    is_withheld: bool,
    withheld: u64,
}

impl<'a> MetricsPage<'a> {
    pub(super) fn new(options: PageOptions, sink: PageSink<'a>) -> Self {
        Self {
            options,
            piece: Vec::new(),
            sink,
            name: "",
            labels: &[],
            is_count: false,
            is_withheld: false,
            withheld: 0,
        }
    }

    /// Calls `rows` to write the series of a metric, once for each of its names.
    pub(super) fn family(&mut self, metric: &Metric, rows: impl Fn(&mut Self)) {
        if self.options.without_partitions && metric.labels.contains(&"partition") {
            return;
        }
        self.is_withheld = self.options.withholds_names
            && metric.labels.iter().any(|label| NAME_LABELS.contains(label));
        let names = match self.options.dialects {
            Dialects::Both => metric.names,
            Dialects::Strimzi => &metric.names[..1],
            Dialects::Confluent => &metric.names[metric.names.len() - 1..],
        };
        for name in names {
            let kind = match metric.kind {
                MetricKind::Counter if name.ends_with("_total") => "counter",
                // Prometheus reserves these suffixes for other types, but dashboards rely on the names. So declare no type.
                MetricKind::Gauge if RESERVED_ENDS.iter().any(|end| name.ends_with(end)) => {
                    "untyped"
                }
                MetricKind::Gauge => "gauge",
                MetricKind::Summary => "summary",
                MetricKind::Histogram => "histogram",
                // Collectors would add `_total` to such a counter, and Prometheus 3 would respell a summary's `0.50`.
                MetricKind::Counter | MetricKind::Quantiles => "untyped",
            };
            describe(&mut self.piece, [name, ""], metric.help, Some(kind));
            (self.name, self.labels, self.is_count) = (name, metric.labels, false);
            rows(self);
            // The count of an untyped metric is a family of its own.
            if metric.kind == MetricKind::Quantiles {
                let help = format!("Events since the start. The recent ones are in {name}.");
                describe(&mut self.piece, [name, "_count"], &help, Some("untyped"));
                self.is_count = true;
                rows(self);
            }
        }
    }

    /// A metric without labels.
    pub(super) fn single(&mut self, metric: &Metric, value: impl PageText) {
        self.family(metric, |page| page.row(&[], &value));
    }

    /// One series of the current family. `labels` are the values, in the catalogue's order.
    pub(super) fn row(&mut self, labels: &[&dyn PageText], value: impl PageText) {
        self.part("", labels, None, &value);
    }

    /// Writes the quantiles of the `recent` times, converted from microseconds to milliseconds. In the `_count` family it writes
    /// `count` instead.
    pub(super) fn quantiles(
        &mut self,
        labels: &[&dyn PageText],
        recent: &BucketCounts,
        count: u64,
    ) {
        if self.is_count {
            return self.part("_count", labels, None, &count);
        }
        for (name, per_mille) in QUANTILES {
            self.part(
                "",
                labels,
                Some(("quantile", &name)),
                &(recent.quantile(per_mille) as f64 / 1e3),
            );
        }
    }

    /// A histogram with a bucket for each of these powers of two. Bounds and sum are divided by `per_unit`.
    pub(super) fn histogram(
        &mut self,
        labels: &[&dyn PageText],
        counts: &BucketCounts,
        powers: std::ops::Range<u32>,
        per_unit: f64,
    ) {
        for bound in powers.map(|power| 1_u64 << power) {
            self.part(
                "_bucket",
                labels,
                Some(("le", &(bound as f64 / per_unit))),
                &counts.count_to(bound),
            );
        }
        self.part("_bucket", labels, Some(("le", &"+Inf")), &counts.count());
        self.part("_sum", labels, None, &(counts.sum as f64 / per_unit));
        self.part("_count", labels, None, &counts.count());
    }

    /// A series of the current family with a suffix, or with one more label.
    pub(super) fn part(
        &mut self,
        suffix: &str,
        values: &[&dyn PageText],
        more: Option<(&str, &dyn PageText)>,
        value: &dyn PageText,
    ) {
        debug_assert_eq!(values.len(), self.labels.len(), "labels of {}", self.name);
        let labels = self.labels.iter().copied().zip(values.iter().copied());
        self.line([self.name, suffix], labels.chain(more), value);
    }

    /// The first line of a family that is not in the catalogue. Its name and its labels may be anything.
    pub(super) fn help(&mut self, name: [&str; 2], text: &str) {
        self.is_withheld = self.options.withholds_names;
        if !self.is_withheld {
            describe(&mut self.piece, name, text, None);
        }
    }

    /// Writes any series. The caller must ensure that the names are valid. The values of labels may be any text.
    pub(super) fn line<'t>(
        &mut self,
        name: [&str; 2],
        labels: impl Iterator<Item = (&'t str, &'t dyn PageText)>,
        value: &dyn PageText,
    ) {
        if self.is_withheld {
            self.withheld += 1;
            return;
        }
        let out = &mut self.piece;
        series(out, name, labels, value);
        if out.len() >= PIECE_BYTES {
            (self.sink)(std::mem::replace(out, Vec::with_capacity(PIECE_BYTES + 1024)));
        }
    }

    /// Ends the page with the count of the series that it lacks, so that an alert can tell that from a lack of topics and groups.
    pub(super) fn finish(mut self, name: &str) {
        let withheld = self.withheld;
        self.family(WITHHELD, |page| page.row(&[&name], withheld));
        (self.sink)(self.piece);
    }
}
