//! Computes recent rates and quantiles from the readings that earlier scrapes have stored. So no timer is needed, and any number of
//! scrapers get the same answers.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::{BucketCounts, Distribution, MonoTime};
use parking_lot::Mutex;

use super::catalogue::Metric;

/// A stored reading becomes the new baseline for rates and quantiles once it is this old.
const WINDOW_MIN: Duration = Duration::from_secs(30);

/// Earlier readings by metric and label. Clients cannot choose these labels.
#[derive(Default)]
pub(super) struct RecentPast {
    totals: Readings<u64>,
    distributions: Readings<BucketCounts>,
}

type Readings<T> = Mutex<BTreeMap<(&'static str, String), [(MonoTime, T); 2]>>;

impl RecentPast {
    /// The recent growth of `total` per second.
    pub(super) fn rate(&self, now: MonoTime, metric: &Metric, label: &str, total: u64) -> f64 {
        let (then, before) = window_start(&self.totals, now, metric, label, &total);
        total.saturating_sub(before) as f64 / (now - then).as_secs_f64().max(1e-3)
    }

    /// Returns the part of the distribution `all` that was added recently.
    pub(super) fn values(
        &self,
        now: MonoTime,
        metric: &Metric,
        label: &str,
        all: &Distribution,
    ) -> BucketCounts {
        let counts = all.read();
        let (_, before) = window_start(&self.distributions, now, metric, label, &counts);
        counts.since(&before)
    }
}

fn window_start<T: Clone + Default>(
    readings: &Readings<T>,
    now: MonoTime,
    metric: &Metric,
    label: &str,
    reading: &T,
) -> (MonoTime, T) {
    let mut readings = readings.lock();
    let [older, newer] = readings.entry((metric.names[0], label.to_owned())).or_default();
    if now - newer.0 >= WINDOW_MIN {
        *older = std::mem::replace(newer, (now, reading.clone()));
    }
    older.clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::catalogue::OPEN_RATE;

    #[test]
    fn a_burst_leaves_the_rate_within_a_minute() {
        let past = RecentPast::default();
        let rate = |second: u64| past.rate(MonoTime(second * 1_000_000_000), OPEN_RATE, "", 600);
        assert_eq!([10, 30, 30, 50, 60].map(rate), [60.0, 20.0, 20.0, 12.0, 0.0]);
    }
}
