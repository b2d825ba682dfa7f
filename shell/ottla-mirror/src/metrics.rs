//! A mirror's metrics in Prometheus' text format.

use std::fmt::Write as _;

use ottla_env::MonoTime;

use crate::progress::MirrorProgress;

impl MirrorProgress {
    /// The lines for a page of metrics.
    pub fn metrics(&self, now: MonoTime, with_partitions: bool) -> String {
        let all = self.summary(now);
        let rows = [
            ("records_total", "Records that were committed in the target.", Some(all.records)),
            ("bytes_total", "Bytes of these records' batches.", Some(all.bytes)),
            ("lag_records", "Offsets that are still to be copied.", all.lag),
            (
                "lag_seconds",
                "The target has all records that are older than this.",
                all.lag.map(|_| all.behind.as_secs()),
            ),
            ("lost_records_total", "Offsets that the target will never have.", Some(all.lost)),
            (
                "truncations_total",
                "Times that the source lost copied records.",
                Some(all.truncations),
            ),
            (
                "blocked",
                "Topics, partitions and groups that cannot be copied.",
                Some(all.blocked as u64),
            ),
            ("source_up", "1 while the source works.", Some(all.is_source_up.into())),
            ("target_up", "1 while the target works.", Some(all.is_target_up.into())),
            ("standby", "1 while another instance copies.", Some(all.is_standby.into())),
        ];
        let mut page = String::new();
        for (name, help, value) in rows {
            if let Some(value) = value {
                describe(&mut page, name, help);
                let _ = writeln!(page, "ottla_mirror_{name} {value}");
            }
        }
        if with_partitions {
            describe(
                &mut page,
                PARTITION_LAG,
                "Offsets of a source partition that are still to be copied.",
            );
            for (source, progress) in &self.lock().partitions {
                let topic = source.topic.escape_default();
                if let Some(lag) = progress.lag() {
                    let labels = format!("topic=\"{topic}\",partition=\"{}\"", source.partition);
                    let _ = writeln!(page, "ottla_mirror_{PARTITION_LAG}{{{labels}}} {lag}");
                }
            }
        }
        page
    }
}

fn describe(page: &mut String, name: &str, help: &str) {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let _ = writeln!(page, "# HELP ottla_mirror_{name} {help}\n# TYPE ottla_mirror_{name} {kind}");
}

const PARTITION_LAG: &str = "partition_lag_records";
