//! Generates random client histories without violations, from a model of one correct broker and its clients.

use ottla_judge::{Event, History, RecordPlace, What};
use ottla_random::SplitMix;

/// An event with owned strings.
pub(crate) type Owned = Event<String>;

#[derive(Default, Clone)]
struct Log {
    values: Vec<String>,
    start: usize,
}

struct Broker {
    dice: SplitMix,
    events: Vec<Owned>,
    /// Current id of the only topic.
    id: usize,
    logs: Vec<Log>,
    sent: [usize; PRODUCERS],
    /// Position of each consumer, by partition.
    positions: Vec<Vec<usize>>,
    committed: Vec<i64>,
    generation: i64,
    /// Owner of each partition.
    owners: Vec<String>,
    /// Visible values of `ledger`, which has transactions. Nothing is deleted there.
    ledger: Vec<String>,
    transactions: usize,
}

const PRODUCERS: usize = 4;
const PARTITIONS: usize = 2;
const CONSUMERS: usize = 2;
const GROUP: &str = "g";

/// A history without violations.
pub(crate) fn correct(seed: u64, steps: usize) -> Vec<Owned> {
    let mut broker = Broker {
        dice: SplitMix::new(seed),
        events: Vec::new(),
        id: 0,
        logs: vec![Log::default(); PARTITIONS],
        sent: [0; PRODUCERS],
        positions: vec![vec![0; PARTITIONS]; CONSUMERS],
        committed: vec![-1; PARTITIONS],
        generation: 0,
        owners: vec![String::new(); PARTITIONS],
        ledger: Vec::new(),
        transactions: 0,
    };
    broker.begin();
    for _ in 0..steps {
        match broker.dice.below(100) {
            0..45 => broker.produce(),
            45..50 => broker.transact(),
            50..80 => broker.consume(),
            80..88 => broker.commit(),
            88..92 => broker.ask_committed(),
            92..95 => broker.rebalance(),
            95..98 => broker.delete_records(),
            98 => broker.recreate(),
            _ => broker.seek(),
        }
    }
    broker.close();
    broker.events
}

pub(crate) fn history(events: &[Owned]) -> History {
    let mut history = History::default();
    for event in events {
        let what = borrowed(&event.what);
        history.push(&Event { t: event.t, who: &event.who, what });
    }
    history
}

/// Borrows the texts.
pub(crate) fn borrowed(what: &What<String>) -> What<&str> {
    match what {
        What::Idempotent => What::Idempotent,
        What::Ordered => What::Ordered,
        What::Send { at, v } => What::Send { at: place(at), v },
        What::Ack { at, o, v } => What::Ack { at: place(at), o: *o, v },
        What::Fail { at, v } => What::Fail { at: place(at), v },
        What::Refused { at, v } => What::Refused { at: place(at), v },
        What::Read { at, o, v, since } => What::Read { at: place(at), o: *o, v, since: *since },
        What::Seek { at } => What::Seek { at: place(at) },
        What::Final { at, o, v } => What::Final { at: place(at), o: *o, v },
        What::End { at, start, end } => What::End { at: place(at), start: *start, end: *end },
        What::TryCommit { group, at, o } => What::TryCommit { group, at: place(at), o: *o },
        What::Commit { group, at, o } => What::Commit { group, at: place(at), o: *o },
        What::Committed { group, at, o, since } => {
            What::Committed { group, at: place(at), o: *o, since: *since }
        }
        What::Forget { group } => What::Forget { group },
        What::Assign { group, member, generation, at } => {
            What::Assign { group, member, generation: *generation, at: place(at) }
        }
        What::Revoke { group, member, generation, at } => {
            What::Revoke { group, member, generation: *generation, at: place(at) }
        }
        What::TryDelete { at, o } => What::TryDelete { at: place(at), o: *o },
        What::Deleted { at, o } => What::Deleted { at: place(at), o: *o },
        What::BeganAnew { at, o } => What::BeganAnew { at: place(at), o: *o },
        What::TopicCreated { topic, id } => What::TopicCreated { topic, id },
        What::TryDeleteTopic { topic, id } => What::TryDeleteTopic { topic, id },
        What::TopicDeleted { topic, id } => What::TopicDeleted { topic, id },
        What::Retention { topic, keep } => What::Retention { topic, keep: *keep },
        What::Compacted { topic } => What::Compacted { topic },
        What::Transactional { topic } => What::Transactional { topic },
        What::Part { txn, v } => What::Part { txn, v },
        What::Wrong { text } => What::Wrong { text },
    }
}

fn place(at: &RecordPlace<String>) -> RecordPlace<&str> {
    RecordPlace { topic: &at.topic, id: &at.id, p: at.p }
}

impl Broker {
    fn add(&mut self, who: &str, what: What<&str>) {
        let t = self.events.len() as u64 + 1;
        let what = what.map(str::to_owned);
        self.events.push(Event { t, who: who.to_owned(), what });
    }

    fn at(&self, p: usize) -> RecordPlace<String> {
        RecordPlace { topic: "t".to_owned(), id: format!("id{}", self.id), p: p as i32 }
    }

    fn begin(&mut self) {
        for producer in 0..PRODUCERS {
            // Two producers are idempotent, one keeps the order, and one guarantees nothing.
            let what = [What::Idempotent, What::Idempotent, What::Ordered];
            if let Some(what) = what.get(producer) {
                self.add(&format!("p{producer}"), *what);
            }
        }
        self.add("admin", What::TopicCreated { topic: "t", id: "id0" });
        self.add("admin", What::Transactional { topic: "ledger" });
        self.rebalance();
    }

    fn produce(&mut self) {
        let producer = self.dice.below(PRODUCERS);
        let who = format!("p{producer}");
        let v = format!("{who}:{}", self.sent[producer]);
        self.sent[producer] += 1;
        let p = self.dice.below(PARTITIONS);
        let at = self.at(p);
        self.add(&who, What::Send { at: place(&at), v: &v });
        let o = self.logs[p].values.len() as i64;
        match self.dice.below(10) {
            0 => self.add(&who, What::Refused { at: place(&at), v: &v }),
            1 => self.add(&who, What::Fail { at: place(&at), v: &v }),
            2 => {
                self.logs[p].values.push(v.clone());
                self.add(&who, What::Fail { at: place(&at), v: &v });
            }
            3 => {
                self.logs[p].values.push(v.clone());
                self.add(&who, What::Ack { at: place(&at), o: -1, v: &v });
            }
            4 if producer == PRODUCERS - 1 => {
                // This producer may create duplicates, because it guarantees nothing.
                self.logs[p].values.extend([v.clone(), v.clone()]);
                self.add(&who, What::Ack { at: place(&at), o, v: &v });
            }
            _ => {
                self.logs[p].values.push(v.clone());
                self.add(&who, What::Ack { at: place(&at), o, v: &v });
            }
        }
    }

    /// A transaction of two records. Its client may not learn the outcome.
    fn transact(&mut self) {
        let number = self.transactions;
        let at = RecordPlace::named("ledger", 0);
        self.transactions += 1;
        let txn = format!("x{number}");
        let values = [format!("{txn}:0"), format!("{txn}:1")];
        for v in &values {
            self.add(&txn, What::Send { at, v });
            self.add(&txn, What::Part { txn: &txn, v });
        }
        let is_committed = self.dice.chance(70);
        let is_known = self.dice.chance(70);
        for v in &values {
            // Each transaction leaves a marker, which has an offset too.
            let o = (self.ledger.len() + self.transactions) as i64;
            let what = match (is_committed, is_known) {
                (true, true) => What::Ack { at, o, v },
                (false, true) => What::Refused { at, v },
                (_, false) => What::Fail { at, v },
            };
            self.add(&txn, what);
            if is_committed {
                self.add("end", What::Final { at, o, v });
                self.ledger.push(v.clone());
            }
        }
    }

    fn consume(&mut self) {
        let consumer = self.dice.below(CONSUMERS);
        let p = self.dice.below(PARTITIONS);
        let who = format!("c{consumer}");
        let position = self.positions[consumer][p];
        if position < self.logs[p].start {
            self.positions[consumer][p] = self.logs[p].start;
            let at = self.at(p);
            return self.add(&who, What::Seek { at: place(&at) });
        }
        let Some(v) = self.logs[p].values.get(position).cloned() else { return };
        self.positions[consumer][p] += 1;
        let at = self.at(p);
        let since = self.events.len() as u64;
        self.add(&who, What::Read { at: place(&at), o: position as i64, v: &v, since });
    }

    fn seek(&mut self) {
        let consumer = self.dice.below(CONSUMERS);
        for p in 0..PARTITIONS {
            let Log { values, start } = &self.logs[p];
            self.positions[consumer][p] = start + self.dice.below(values.len() - start + 1);
        }
        self.add(&format!("c{consumer}"), What::Seek { at: RecordPlace::default() });
    }

    fn commit(&mut self) {
        let p = self.dice.below(PARTITIONS);
        let who = self.owners[p].clone();
        let at = self.at(p);
        let o = self.dice.below(1000) as i64;
        self.add(&who, What::TryCommit { group: GROUP, at: place(&at), o });
        if self.dice.chance(80) {
            self.committed[p] = o;
            self.add(&who, What::Commit { group: GROUP, at: place(&at), o });
        } else if self.dice.chance(50) {
            self.committed[p] = o;
        }
    }

    fn ask_committed(&mut self) {
        let p = self.dice.below(PARTITIONS);
        let at = self.at(p);
        let o = self.committed[p];
        let since = self.events.len() as u64;
        self.add("c0", What::Committed { group: GROUP, at: place(&at), o, since });
    }

    fn rebalance(&mut self) {
        self.generation += 1;
        let generation = self.generation;
        for p in 0..PARTITIONS {
            let consumer = self.dice.below(CONSUMERS);
            let at = self.at(p);
            let member = format!("c{consumer}");
            self.owners[p].clone_from(&member);
            self.add(
                &member,
                What::Assign { group: GROUP, member: &member, generation, at: place(&at) },
            );
        }
    }

    fn delete_records(&mut self) {
        let p = self.dice.below(PARTITIONS);
        let Log { values, start } = &self.logs[p];
        let o = start + self.dice.below(values.len() - start + 1);
        let at = self.at(p);
        self.add("admin", What::TryDelete { at: place(&at), o: o as i64 });
        self.logs[p].start = o;
        if self.dice.chance(70) {
            self.add("admin", What::Deleted { at: place(&at), o: o as i64 });
        }
    }

    fn recreate(&mut self) {
        let id = format!("id{}", self.id);
        self.add("admin", What::TryDeleteTopic { topic: "t", id: &id });
        self.add("admin", What::TopicDeleted { topic: "t", id: &id });
        self.id += 1;
        let id = format!("id{}", self.id);
        self.add("admin", What::TopicCreated { topic: "t", id: &id });
        self.logs = vec![Log::default(); PARTITIONS];
        self.positions = vec![vec![0; PARTITIONS]; CONSUMERS];
        self.committed = vec![-1; PARTITIONS];
    }

    fn close(&mut self) {
        let at = RecordPlace::named("ledger", 0);
        let end = self.ledger.len() + self.transactions;
        self.add("end", What::End { at, start: 0, end: end as i64 + 1 });
        for p in 0..PARTITIONS {
            let at = self.at(p);
            let log = self.logs[p].clone();
            for (o, v) in log.values.iter().enumerate().skip(log.start) {
                self.add("end", What::Final { at: place(&at), o: o as i64, v });
            }
            let start = log.start as i64;
            let end = log.values.len() as i64;
            self.add("end", What::End { at: place(&at), start, end });
        }
    }
}
