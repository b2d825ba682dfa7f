//! Records the requests and responses of all clients, so that `ottla-judge` can check them at the end.

use std::sync::Arc;

use ottla_env::MonoTime;
use ottla_judge::event::UNKNOWN;
use ottla_judge::{Event, History, RecordPlace, Verdict, What, judge};
use parking_lot::Mutex;

use crate::log;

/// The history that clients share during a run. The lock is held only briefly.
#[derive(Clone, Default)]
pub(super) struct HistoryRecorder(Arc<Mutex<History>>);

impl HistoryRecorder {
    pub(super) fn note(&self, at: MonoTime, who: &str, what: What<&str>) {
        tracing::debug!(who, ?what, "a client notes");
        self.0.lock().push(&Event { t: at.0, who, what });
    }

    /// Notes something that a correct broker never does.
    pub(super) fn wrong(&self, at: MonoTime, who: &str, text: &str) {
        self.note(at, who, What::Wrong { text });
    }

    /// Notes a record that a consumer read.
    pub(super) fn read(
        &self,
        at: MonoTime,
        who: &str,
        place: RecordPlace<&str>,
        (o, v): (i64, &str),
    ) {
        self.note(at, who, What::Read { at: place, o, v, since: UNKNOWN });
    }

    pub(super) fn judge(&self) -> Verdict {
        for (time, restart) in log::take_restarts() {
            let (topic, index) = restart.partition.rsplit_once('-').expect("a partition's name");
            let at = RecordPlace::named(topic, index.parse().expect("a partition's number"));
            self.note(time, "a follower", What::BeganAnew { at, o: restart.at });
        }
        judge(&mut self.0.lock())
    }

    /// Records of a partition that the final read has found: offsets and values.
    pub(super) fn final_records(&self, topic: &str, partition: i32) -> Vec<(i64, String)> {
        let history = self.0.lock();
        let found = history.events().filter_map(|event| match event.what {
            What::Final { at, o, v } if (at.topic, at.p) == (topic, partition) => {
                Some((o, v.to_owned()))
            }
            _ => None,
        });
        found.collect()
    }

    /// Acknowledgements in a partition: times and values.
    pub(super) fn acknowledged(&self, topic: &str, partition: i32) -> Vec<(u64, String)> {
        let history = self.0.lock();
        let found = history.events().filter_map(|event| match event.what {
            What::Ack { at, v, .. } if (at.topic, at.p) == (topic, partition) => {
                Some((event.t, v.to_owned()))
            }
            _ => None,
        });
        found.collect()
    }

    /// Numbers of records that were acknowledged, read by consumers, and read back at the end.
    pub(super) fn counts(&self) -> [usize; 3] {
        let history = self.0.lock();
        [
            history.count(|what| matches!(what, What::Ack { .. })),
            history.count(|what| matches!(what, What::Read { .. })),
            history.count(|what| matches!(what, What::Final { .. })),
        ]
    }
}

/// The part of a record's value that identifies it. Padding follows after a space.
pub(super) fn name_of(value: &[u8]) -> &str {
    let text = std::str::from_utf8(value).unwrap_or("(no text)");
    text.split(' ').next().unwrap_or_default()
}
