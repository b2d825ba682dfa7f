//! Compares a share partition with a simple model that has one entry per offset, in random histories in which writes to the share
//! coordinator may fail.

use std::collections::BTreeSet;

use ottla_protocol::messages::write_share_group_state_request::PartitionData;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::rules::{RetryBackoff, TimeRule};

#[derive(Debug, Clone)]
enum QueueEvent {
    /// Key and delay of each record.
    Produce(Vec<(Option<usize>, i64)>),
    Fetch {
        holder: u32,
        max_records: i64,
        is_exact: bool,
    },
    /// A consumer acknowledges an offset. `pick` chooses it among the acquired offsets.
    Acknowledge {
        holder: Option<u32>,
        pick: usize,
        more: i64,
        kind: i8,
    },
    Pass(i64),
    BeginWrite,
    EndWrite {
        is_stored: bool,
        is_confirmed: bool,
    },
    Leave(u32),
    Trim(i64),
    Failover,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum ModelState {
    Open {
        from_ms: i64,
    },
    Held {
        holder: u32,
        until_ms: i64,
    },
    /// The offset waits for the write with this number. If that write fails, `lock` is restored; without `lock` the write is
    /// retried.
    Writing {
        write: u32,
        is_final: bool,
        lock: Option<(u32, i64)>,
    },
    Done,
}

#[derive(Debug, Clone)]
struct ModelRecord {
    key: Option<usize>,
    due_ms: i64,
    count: i16,
    state: ModelState,
    /// The count and the state that the share coordinator has.
    stored: (i16, i8),
}

struct QueueModel {
    bench: TestQueue,
    rules: QueueRules,
    records: Vec<ModelRecord>,
    stored_start: i64,
    under_way: Option<PartitionData>,
    next_write: u32,
}

impl QueueModel {
    fn pause_end(&self, count: i16) -> ModelState {
        let pause =
            self.rules.backoff.filter(|_| count > 0).map_or(0, |backoff| backoff.after(count));
        ModelState::Open { from_ms: self.bench.now_ms + pause }
    }

    /// Ends the locks that are over, and forgets removed records.
    fn settle(&mut self) {
        self.bench.pass(0);
        for at in 0..self.records.len() {
            let ModelRecord { count, state, .. } = self.records[at];
            self.records[at].state = match state {
                _ if (at as i64) < self.bench.log_start => ModelState::Done,
                ModelState::Held { until_ms, .. } if until_ms > self.bench.now_ms => state,
                ModelState::Held { .. } if count < self.rules.delivery_limit => {
                    self.pause_end(count)
                }
                ModelState::Held { .. } => {
                    ModelState::Writing { write: self.next_write, is_final: true, lock: None }
                }
                _ => state,
            };
        }
        let unfinished = self.records.iter().position(|record| record.state != ModelState::Done);
        assert_eq!(self.bench.start(), unfinished.unwrap_or(self.records.len()) as i64);
    }

    fn deliverable(&self) -> Vec<i64> {
        let mut keys = BTreeSet::new();
        let now_ms = self.bench.now_ms;
        let unfinished =
            (0..).zip(&self.records).filter(|(_, record)| record.state != ModelState::Done);
        let deliverable = unfinished.filter(|(_, record)| {
            let is_oldest = record.key.is_none_or(|key| keys.insert(key));
            matches!(record.state, ModelState::Open { from_ms } if from_ms <= now_ms)
                && (is_oldest || !self.rules.orders_by_key)
                && (record.due_ms <= now_ms || !self.rules.delay.is_on())
        });
        deliverable.map(|(offset, _)| offset).collect()
    }

    /// The fetch must get the lowest deliverable offsets, and some if there are any.
    fn fetch(&mut self, holder: u32, max_records: i64, is_exact: bool) {
        let deliverable = self.deliverable();
        let got = self.bench.fetch_with(LockHolder(holder), max_records, 3, is_exact);
        let got: Vec<_> = got
            .iter()
            .flat_map(|(first, last, count)| (*first..=*last).map(|at| (at, *count)))
            .collect();
        let counted = deliverable.iter().map(|at| (*at, self.records[*at as usize].count + 1));
        assert_eq!(got, counted.take(got.len().max(1)).collect::<Vec<_>>());
        assert!(!is_exact || got.len() as i64 <= max_records);
        let until_ms = self.bench.now_ms + self.rules.lock_ms;
        for (offset, count) in got {
            let record = &mut self.records[offset as usize];
            (record.count, record.state) = (count, ModelState::Held { holder, until_ms });
        }
    }

    fn lock_at(&self, offset: i64) -> Option<(u32, i64)> {
        match self.records.get(offset as usize)?.state {
            ModelState::Held { holder, until_ms } => Some((holder, until_ms)),
            _ => None,
        }
    }

    fn acknowledge(&mut self, holder: Option<u32>, pick: usize, more: i64, kind: i8) {
        let held = (0..self.bench.log_end).filter_map(|at| Some((at, self.lock_at(at)?.0)));
        let held: Vec<_> = held.collect();
        let Some(&(first, owner)) = held.get(pick % held.len().max(1)) else { return };
        let holder = holder.unwrap_or(owner);
        let is_own =
            (first..=first + more).all(|at| self.lock_at(at).is_some_and(|lock| lock.0 == holder));
        assert_eq!(
            self.bench.begin_ack(LockHolder(holder), first, first + more, kind).is_ok(),
            is_own
        );
        for offset in (first..=first + more).filter(|_| is_own) {
            let lock = self.lock_at(offset);
            let record = &mut self.records[offset as usize];
            let is_final = kind != RELEASE || record.count >= self.rules.delivery_limit;
            record.state = match kind {
                RENEW => {
                    ModelState::Held { holder, until_ms: self.bench.now_ms + self.rules.lock_ms }
                }
                _ => ModelState::Writing { write: self.next_write, is_final, lock },
            };
        }
    }

    fn begin_write(&mut self) {
        if let Some(write) = self.bench.queue.begin_write() {
            assert_eq!(self.under_way.replace(write), None, "one write at a time");
            self.next_write += 1;
        }
    }

    fn end_write(&mut self, is_stored: bool, is_confirmed: bool) {
        let Some(write) = self.under_way.take() else { return };
        if is_stored || is_confirmed {
            self.stored_start = self.stored_start.max(write.start_offset);
            for range in write.state_batches {
                for record in
                    &mut self.records[range.first_offset as usize..=range.last_offset as usize]
                {
                    record.stored = record.stored.max((range.delivery_count, range.delivery_state));
                }
            }
        }
        self.bench.queue.end_write(is_confirmed);
        for at in 0..self.records.len() {
            let ModelState::Writing { write, is_final, lock } = self.records[at].state else {
                continue;
            };
            self.records[at].state = match lock {
                _ if write == self.next_write => continue,
                _ if is_confirmed && is_final => ModelState::Done,
                _ if is_confirmed => self.pause_end(self.records[at].count),
                Some((holder, until_ms)) => ModelState::Held { holder, until_ms },
                None => ModelState::Writing { write: self.next_write, is_final, lock },
            };
        }
    }

    fn leave(&mut self, left: u32) {
        self.bench.queue.release_all(LockHolder(left));
        for record in &mut self.records {
            if let ModelState::Held { holder, until_ms }
            | ModelState::Writing { lock: Some((holder, until_ms)), .. } = &mut record.state
                && *holder == left
            {
                *until_ms = 0;
            }
        }
    }

    /// After a failover, a finished record must stay finished, and the start offset must not have passed an unfinished one.
    fn failover(&mut self) {
        self.under_way = None;
        let stored = (0..).zip(&self.records).filter(|(_, record)| record.stored != (0, 0));
        let stored: Vec<_> =
            stored.map(|(at, record)| (at, at, record.stored.1, record.stored.0)).collect();
        self.bench.restart(self.stored_start, &stored);
        for at in self.bench.log_start as usize..self.records.len() {
            let ModelRecord { stored: (count, stored), state, .. } = self.records[at];
            assert!(at as i64 >= self.stored_start || state == ModelState::Done);
            assert!(stored != 0 || state != ModelState::Done);
            self.records[at].count = count;
            self.records[at].state =
                if stored == 0 { self.pause_end(count) } else { ModelState::Done };
        }
    }

    fn apply(&mut self, event: QueueEvent) {
        match event {
            QueueEvent::Produce(records) => {
                let mut batch = Vec::new();
                for (key, delay_ms) in records {
                    let due_ms = self.bench.now_ms + delay_ms;
                    let state = ModelState::Open { from_ms: 0 };
                    batch.push((key.map(|key| ["a", "b", "c"][key]), additions::at(due_ms).1));
                    self.records.push(ModelRecord { key, due_ms, count: 0, state, stored: (0, 0) });
                }
                self.bench.produce(&batch);
            }
            QueueEvent::Fetch { holder, max_records, is_exact } => {
                self.fetch(holder, max_records, is_exact)
            }
            QueueEvent::Acknowledge { holder, pick, more, kind } => {
                self.acknowledge(holder, pick, more, kind)
            }
            QueueEvent::Pass(ms) => self.bench.pass(ms),
            QueueEvent::BeginWrite => self.begin_write(),
            QueueEvent::EndWrite { is_stored, is_confirmed } => {
                self.end_write(is_stored, is_confirmed)
            }
            QueueEvent::Leave(holder) => self.leave(holder),
            QueueEvent::Trim(more) => {
                self.bench.log_start = self.bench.log_end.min(self.bench.log_start + more)
            }
            QueueEvent::Failover => self.failover(),
        }
        self.settle();
    }
}

fn events() -> impl Strategy<Value = Vec<QueueEvent>> {
    let record = (prop::option::of(0..3_usize), prop_oneof![Just(0_i64), Just(100), Just(700)]);
    let kind = prop_oneof![3 => Just(ACCEPT), 3 => Just(RELEASE), 1 => 0..=RENEW];
    let event = prop_oneof![
        3 => prop::collection::vec(record, 1..6).prop_map(QueueEvent::Produce),
        8 => (0..3_u32, 1..8_i64, any::<bool>())
            .prop_map(|(holder, max_records, is_exact)| QueueEvent::Fetch { holder, max_records, is_exact }),
        10 => (prop::option::weighted(0.1, 0..3_u32), 0..99_usize, 0..3_i64, kind)
            .prop_map(|(holder, pick, more, kind)| QueueEvent::Acknowledge { holder, pick, more, kind }),
        4 => (1..30_i64).prop_map(|tens| QueueEvent::Pass(10 * tens)),
        6 => Just(QueueEvent::BeginWrite),
        6 => (any::<bool>(), prop::bool::weighted(0.8))
            .prop_map(|(is_stored, is_confirmed)| QueueEvent::EndWrite { is_stored, is_confirmed }),
        1 => (0..3_u32).prop_map(QueueEvent::Leave),
        1 => (0..3_i64).prop_map(QueueEvent::Trim),
        1 => Just(QueueEvent::Failover),
    ];
    prop::collection::vec(event, 0..200)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200, rng_seed: RngSeed::Fixed(30), failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn a_queue_does_as_the_model_does(on in any::<[bool; 3]>(), delivery_limit in 2..6_i16, events in events()) {
        let rules = QueueRules {
            lock_ms: 400,
            delivery_limit,
            backoff: on[0].then_some(RetryBackoff { first_ms: 50, multiplier: 2.0, max_ms: 150 }),
            delay: TimeRule { header: on[1].then(|| "at".into()), after_ms: None },
            orders_by_key: on[2],
            ..QueueRules::default()
        };
        let bench = TestQueue::new(rules.clone());
        let mut model = QueueModel { bench, rules, records: Vec::new(), stored_start: 0, under_way: None, next_write: 0 };
        for event in events {
            model.apply(event);
        }
    }
}
