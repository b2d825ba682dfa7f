//! A mirror's metrics in Prometheus' text format.

use ottla_env::MonoTime;
use ottla_prometheus::{PageText, series};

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
        let mut page = Vec::new();
        for (name, help, value) in rows {
            if let Some(value) = value {
                describe(&mut page, name, help);
                series(&mut page, [PREFIX, name], [], &value);
            }
        }
        if with_partitions {
            describe(
                &mut page,
                PARTITION_LAG,
                "Offsets of a source partition that are still to be copied.",
            );
            for (source, progress) in &self.lock().partitions {
                if let Some(lag) = progress.lag() {
                    let labels: [(_, &dyn PageText); 2] =
                        [("topic", &source.topic), ("partition", &source.partition)];
                    series(&mut page, [PREFIX, PARTITION_LAG], labels, &lag);
                }
            }
        }
        String::from_utf8_lossy(&page).into_owned()
    }
}

fn describe(page: &mut Vec<u8>, name: &str, help: &str) {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    ottla_prometheus::describe(page, [PREFIX, name], help, Some(kind));
}

const PREFIX: &str = "ottla_mirror_";
const PARTITION_LAG: &str = "partition_lag_records";
