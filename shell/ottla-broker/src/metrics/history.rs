//! Takes the samples of the console's plots.

use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::image::MetadataImage;

use super::Monitor;
use crate::activity::ActivitySample;

impl<E: Env> Monitor<E> {
    /// The current metadata.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.node.metadata.image()
    }

    /// Adds a sample to the node's history. It reads three counters of each topic.
    pub fn sample(&self, at_ms: i64) {
        let meters = &self.node.meters;
        let now = self.node.env.now();
        let mut history = meters.history.lock();
        let seconds =
            (now - std::mem::replace(&mut history.sampled_at, now)).as_secs_f32().max(1e-3);
        let mut rates = [0.0; 3];
        for topic in self.node.partitions.topics() {
            let totals =
                [&topic.meters.records_in, &topic.meters.bytes_in, &topic.meters.bytes_out];
            for ((rate, growth), total) in rates.iter_mut().zip(&topic.meters.growth).zip(totals) {
                *rate += growth.sample(total.get(), seconds);
            }
        }
        let produce = meters.requests.used().into_iter().find(|(name, _)| *name == "Produce");
        let times =
            produce.map(|(_, api)| api.times[api.times.len() - 1].read()).unwrap_or_default();
        let recent = times.clone().since(&std::mem::replace(&mut history.produce_times, times));
        let produce_ms = [500, 990].map(|per_mille| recent.quantile(per_mille) as f32 / 1e3);
        let [records_in, bytes_in, bytes_out] = rates;
        let worst_lag_ms = history.worst_lag_ms as f32;
        history.add(ActivitySample {
            at_ms,
            records_in,
            bytes_in,
            bytes_out,
            produce_ms,
            worst_lag_ms,
        });
    }

    /// Sets the age of the oldest unread record for the later samples.
    pub fn set_worst_lag(&self, millis: i64) {
        self.node.meters.history.lock().worst_lag_ms = millis;
    }
}
