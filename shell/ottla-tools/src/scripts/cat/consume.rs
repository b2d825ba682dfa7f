//! `kcat -C` and `kcat -G`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_env::Env;
use ottla_pattern::NamePattern;
use ottla_protocol::Str;

use super::printer::CatPrinter;
use crate::position::{self, Position};
use crate::scripts::call::{OsAdmin, ScriptCall, note};
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::flags::{ScriptFlags, parsed};
use crate::scripts::layout::{joined, or};
use crate::scripts::reading::{ReadScope, ScriptReader};
use crate::scripts::requests::{self, TopicPattern};

struct CatConsumer<'a> {
    call: &'a ScriptCall,
    admin: &'a OsAdmin,
    reader: ScriptReader<'a>,
    /// The position at which to start reading. `None` means the group's committed offsets.
    start: Option<Position>,
    stop_ms: Option<i64>,
    /// The end of each partition at the time when it was first assigned.
    ends: BTreeMap<TopicPartition, i64>,
    /// Partitions that have reached `stop_ms`.
    stopped: BTreeSet<TopicPartition>,
}

pub(super) async fn run(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let flags = &call.flags;
    let printer = CatPrinter::of(&call.flags)?;
    let mut start = (!flags.has("G")).then_some(Position::Beginning);
    let mut stop_ms = None;
    for text in flags.all("o") {
        match text.split_once('@') {
            Some(("e", ms)) => stop_ms = Some(parsed("o", ms)?),
            Some(("s", ms)) => start = Some(Position::Time(parsed("o", ms)?)),
            _ if text != "stored" => start = Some(text.parse()?),
            _ if call.properties.text("group.id").is_none() => {
                return usage("-o stored needs -X group.id=NAME");
            }
            _ => start = None,
        }
    }
    let reader = ScriptReader::open(call, admin, scope(flags, admin).await?)?;
    let mut reading = CatConsumer {
        call,
        admin,
        reader,
        start,
        stop_ms,
        ends: BTreeMap::new(),
        stopped: BTreeSet::new(),
    };
    reading.copy(&printer).await.and(reading.reader.close().await)
}

async fn scope(flags: &ScriptFlags, admin: &OsAdmin) -> ScriptOutcome<ReadScope> {
    if !flags.has("G") {
        let topic = Str::from(flags.needed::<String>("t")?);
        let Some(index) = flags.get("p")?.filter(|index| *index >= 0) else {
            return Ok(ReadScope::Partitions(requests::partitions(admin, &[topic]).await?));
        };
        let partition = TopicPartition::new(topic, index);
        requests::existing(admin, &partition).await?;
        return Ok(ReadScope::Partitions(vec![partition]));
    }
    if flags.words.is_empty() {
        return usage("-G needs the names of topics after the flags");
    }
    if flags.words.iter().any(|word| word.starts_with('^')) {
        let patterns = flags.words.iter().map(|word| {
            if word.starts_with('^') { format!("(?:{word}).*") } else { format!(r"\Q{word}\E") }
        });
        let text = joined(patterns, "|");
        let pattern =
            NamePattern::compile(&text).map_err(|_| format!("{text} is an invalid regex."))?;
        return Ok(ReadScope::Matching(TopicPattern::Re2(pattern)));
    }
    let names: Vec<Str> = flags.words.iter().map(Str::from).collect();
    admin.client().topics(&names, false).await?;
    Ok(ReadScope::Topics(names))
}

impl CatConsumer<'_> {
    async fn copy(&mut self, printer: &CatPrinter) -> ScriptOutcome {
        const POLL: Duration = Duration::from_millis(100);
        let limit = super::count(&self.call.flags)?;
        let mut count = 0;
        self.take_new_partitions().await?;
        while count < limit
            && !self.is_done()
            && let Some(records) = self.reader.next(POLL).await?
        {
            if self.reader.following.consumer.assignment().any(|one| !self.ends.contains_key(one)) {
                self.reader.seek_back(&records)?;
                self.take_new_partitions().await?;
                continue;
            }
            let mut out = Vec::new();
            let mut unwritten = Vec::new();
            let mut result = Ok(());
            let cluster = self.admin.client().cluster();
            for record in &records {
                let partition = TopicPartition::new(&record.topic, record.partition);
                if self.stop_ms.is_some_and(|ms| record.timestamp >= ms) {
                    self.reader.following.consumer.pause(&partition)?;
                    self.stopped.insert(partition.clone());
                }
                let is_wanted =
                    count < limit && result.is_ok() && !self.stopped.contains(&partition);
                if is_wanted {
                    count += 1;
                    result = printer.write(record, count as u64, &cluster, &mut out);
                }
                if !is_wanted || result.is_err() {
                    unwritten.push(record.clone());
                }
            }
            if !self.call.write(&out) {
                return self.reader.seek_back(&records);
            }
            self.reader.seek_back(&unwritten)?;
            result?;
        }
        Ok(())
    }

    /// Finds the ends of newly assigned partitions, and moves to the place of `-o`.
    async fn take_new_partitions(&mut self) -> ScriptOutcome {
        let consumer = &mut self.reader.following.consumer;
        let new: Vec<_> =
            consumer.assignment().filter(|one| !self.ends.contains_key(one)).cloned().collect();
        let isolation = self.call.properties.isolation()?;
        let find = |at| position::find(self.admin, &new, at, isolation, self.call.env.wall_ms());
        if let Some(start) = self.start {
            for (partition, offset) in find(start).await? {
                consumer.seek(&partition, offset)?;
            }
        }
        self.ends.extend(find(Position::End).await?);
        Ok(())
    }

    fn is_done(&self) -> bool {
        let consumer = &self.reader.following.consumer;
        let flags = &self.call.flags;
        let is_at_end = |one| {
            consumer.position(one).zip(self.ends.get(one)).is_some_and(|(at, end)| at >= *end)
        };
        let is_finished = |one| self.stopped.contains(one) || flags.has("e") && is_at_end(one);
        let is_done =
            consumer.assignment().next().is_some() && consumer.assignment().all(is_finished);
        for one in consumer.assignment().filter(|one| is_done && !flags.has("q") && is_at_end(one))
        {
            note(&format!(
                "% Reached end of topic {} [{}] at offset {}",
                one.topic,
                one.partition,
                or(consumer.position(one), "")
            ));
        }
        is_done
    }
}
