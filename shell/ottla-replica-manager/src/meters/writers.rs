//! Counts the records that each writer (a user and client id) produces to each topic. The node counts only while a client keeps
//! requesting these counts (ADR 42).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use ottla_client::extensions::WriterCounts;
use ottla_protocol::Str;
use parking_lot::Mutex;

use super::shortened;

/// The node counts for this long after the counts were last requested. A writer that is idle for as long is forgotten.
const WATCH_MS: i64 = 10 * 60 * 1000;
/// Limits for the writers that are counted by name, because clients can choose any number of ids.
const TOPIC_WRITERS_MAX: usize = 1000;
const NODE_WRITERS_MAX: usize = 20_000;

/// Says whether the node counts writers.
#[derive(Default)]
pub struct WriterWatch {
    until_ms: AtomicI64,
    /// The reference count of this `Arc` gives the number of counted writers on the node. Each writer holds a clone, so the writers
    /// of a deleted topic stop counting towards the limit.
    places: Arc<()>,
}

/// The writers of one topic, ordered by user and client id.
#[derive(Default)]
pub struct TopicWriters(Mutex<Vec<CountedWriter>>);

struct CountedWriter {
    counts: WriterCounts,
    last_ms: i64,
    _place: Arc<()>,
}

impl WriterWatch {
    #[inline]
    pub fn is_on(&self, now_ms: i64) -> bool {
        now_ms < self.until_ms.load(Relaxed)
    }

    pub fn prolong(&self, now_ms: i64) {
        self.until_ms.store(now_ms.saturating_add(WATCH_MS), Relaxed);
    }
}

impl TopicWriters {
    #[inline(never)]
    pub fn count(
        &self,
        watch: &WriterWatch,
        (user, client_id): (&str, &str),
        records: usize,
        bytes: usize,
        now_ms: i64,
    ) {
        let user = shortened(user);
        let client_id = shortened(client_id);
        let mut writers = self.0.lock();
        let found = writers.binary_search_by(|CountedWriter { counts, .. }| {
            let known = (counts.user.as_bytes(), counts.client_id.as_bytes());
            known.cmp(&(user.as_bytes(), client_id.as_bytes()))
        });
        let (Ok(at) | Err(at)) = found;
        if found.is_err() {
            if writers.len() >= TOPIC_WRITERS_MAX
                || Arc::strong_count(&watch.places) > NODE_WRITERS_MAX
            {
                return;
            }
            let user = Str::copy_from(user);
            let client_id = Str::copy_from(client_id);
            let counts = WriterCounts { user, client_id, ..WriterCounts::default() };
            writers.insert(
                at,
                CountedWriter { counts, last_ms: now_ms, _place: Arc::clone(&watch.places) },
            );
        }
        let writer = &mut writers[at];
        writer.counts.records += records as u64;
        writer.counts.bytes += bytes as u64;
        writer.last_ms = now_ms;
    }

    /// Forgets the writers that have been idle for too long, and returns the counts of the others.
    pub fn read(&self, now_ms: i64) -> Vec<WriterCounts> {
        let mut writers = self.0.lock();
        writers.retain(|writer| now_ms.saturating_sub(writer.last_ms) < WATCH_MS);
        if writers.len() < writers.capacity() / 4 {
            writers.shrink_to_fit();
        }
        writers.iter().map(|writer| writer.counts.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_names_fill_only_their_places_and_give_them_back() {
        let watch = WriterWatch::default();
        let topics: [TopicWriters; 22] = Default::default();
        for topic in &topics {
            (0..1010).for_each(|id| topic.count(&watch, ("u", &format!("{id:04}")), 1, 1, 0));
        }
        let counts = topics.each_ref().map(|topic| topic.read(0).len());
        assert_eq!((counts[0], counts.iter().sum()), (TOPIC_WRITERS_MAX, NODE_WRITERS_MAX));
        topics[0].count(&watch, ("u", "0007"), 2, 3, 1);
        let kept =
            WriterCounts { user: "u".into(), client_id: "0007".into(), records: 3, bytes: 4 };
        assert_eq!(topics[0].read(WATCH_MS), [kept]);
        topics[21].count(&watch, ("u", "late"), 1, 1, WATCH_MS);
        assert_eq!(topics[21].read(WATCH_MS).len(), 1);
    }
}
