//! The options that a seed chooses for the tier, and the settings that follow from them.

use std::time::Duration;

use ottla_env::sim::Random;

use super::super::choice::SwarmOptions;

#[derive(Debug, Clone, Copy)]
pub(in super::super) struct TierWork {
    local_ms: u64,
    /// The value of `local.retention.bytes`. -2 means that only `retention.bytes` applies.
    local_bytes: i64,
    /// A short interval for the scrubber speeds up uploads. Only records in segments are uploaded, and a round of the scrubber
    /// flushes them there. Otherwise the flush takes ten seconds.
    pub(in super::super) scrub_interval: Option<Duration>,
    /// Calls may hang until their caller gives up, which makes a run long.
    pub(super) has_hangs: bool,
    /// Longest duration of a fault of the object store, and longest time between two faults.
    pub(super) lasts_ms: u64,
    pub(super) calm_ms: u64,
    /// The run ends only when no replica has local records.
    pub(super) evicts_all: bool,
}

impl TierWork {
    pub(in super::super) fn new(choice: &SwarmOptions, random: &mut Random) -> TierWork {
        let segment_bytes = choice.segment_bytes;
        TierWork {
            local_ms: [100, 1_000, 3_000][random.index(3)],
            local_bytes: [-2, 1, 2 * segment_bytes.cast_signed()][random.index(3)],
            scrub_interval: random.chance(75).then_some(Duration::from_millis(1_500)),
            // Calls do not hang in runs with an operator, whose time limits are shorter than several hanging calls in a row.
            has_hangs: choice.operator.is_none() && random.chance(25),
            lasts_ms: [300, 2_000, 7_000][random.index(3)],
            calm_ms: [2_000, 8_000][random.index(2)],
            evicts_all: random.chance(50),
        }
    }

    pub(in super::super) fn topic_settings(self) -> [(&'static str, String); 3] {
        [
            ("remote.storage.enable", "true".to_owned()),
            ("local.retention.ms", self.local_ms.to_string()),
            ("local.retention.bytes", self.local_bytes.to_string()),
        ]
    }
}
