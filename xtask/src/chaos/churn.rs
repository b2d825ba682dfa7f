//! Creates and deletes topics while the cluster is disturbed. Each topic is created, written, read, and then deleted or
//! kept; a new topic reuses the name of a deleted one. At the end, every node must know the kept topics and no deleted
//! one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_random::SplitMix;

use crate::cluster::admin::{self, PlannedTopic, TopicId, TopicRef};
use crate::cluster::wire::{RequestFailure::Refused, WireResult};

/// The topic names, which are reused after each deletion.
const NAMES: [&str; 3] = ["churn-a", "churn-b", "churn-c"];
const PARTITIONS: i32 = 2;
/// Records in each topic.
const RECORDS: u64 = 6;
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// Limit for each operation, including all attempts.
const LIMIT: Duration = Duration::from_secs(90);

/// A topic and its acknowledged records.
#[derive(Debug)]
struct ChurnTopic {
    name: &'static str,
    id: TopicId,
    /// Values of the records, by partition.
    acknowledged: BTreeMap<i32, Vec<String>>,
}

impl ChurnTopic {
    /// The beginning of the values of its records.
    fn prefix(&self) -> String {
        format!("{}/{:032x}/", self.name, u128::from_be_bytes(self.id))
    }

    /// Address of a partition's leader, as the broker `asked` knows it.
    fn leader<'a>(
        &self,
        partition: i32,
        asked: &str,
        brokers: &'a [String],
    ) -> WireResult<&'a str> {
        let id = admin::describe(asked, TopicRef::Id(self.id))?.leader(partition)?;
        Ok(brokers.get(usize::from(id) - 1).ok_or("the leader is unknown")?)
    }
}

/// The results for all topics.
#[derive(Debug, Default)]
pub(crate) struct ChurnOutcome {
    pub(crate) made: u64,
    pub(crate) deleted: u64,
    /// The number of topics for which the first attempt to create them failed with "already exists".
    pub(crate) there_already: u64,
    pub(crate) wrong: Vec<String>,
    kept: BTreeMap<&'static str, ChurnTopic>,
    gone: Vec<ChurnTopic>,
}

/// The thread that creates and deletes topics.
pub(crate) struct Churn {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<ChurnOutcome>,
}

impl Churn {
    /// `brokers` are addresses, in the order of the brokers' ids from 1 on.
    pub(crate) fn start(brokers: Vec<String>, seed: u64) -> Churn {
        let is_over = Arc::new(AtomicBool::new(false));
        let work = ChurnWork { brokers, random: SplitMix::new(seed), outcome: Default::default() };
        let over = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || work.run(&over));
        Churn { is_over, thread }
    }

    /// Stops the thread. All nodes must be running and connected.
    pub(crate) fn stop(self) -> Result<ChurnOutcome, String> {
        self.is_over.store(true, Ordering::Relaxed);
        let joined = self.thread.join();
        joined.map_err(|_| "the thread that creates and deletes topics panicked".to_string())
    }
}

impl ChurnOutcome {
    /// Asks every broker about each kept and each deleted topic.
    pub(crate) fn check(&mut self, brokers: &[String]) {
        for (name, topic) in &self.kept {
            for address in brokers {
                if let Err(failure) = retry(|| admin::describe(address, TopicRef::Id(topic.id))) {
                    let text =
                        format!("{name} was created, but is unknown to {address}: {failure:?}");
                    self.wrong.push(text);
                }
            }
            self.wrong.extend(verify(brokers, topic).err());
        }
        for ChurnTopic { name, id, .. } in &self.gone {
            for address in brokers {
                let gone = retry(|| match admin::describe(address, TopicRef::Id(*id)) {
                    Err(Refused(admin::UNKNOWN_TOPIC_ID, _)) => Ok(()),
                    _ => Err(format!("{name} was deleted, but is still known to {address}")),
                });
                self.wrong.extend(gone.err());
            }
        }
    }

    /// Checks that no node has files of a deleted topic, unless a new topic has its name.
    pub(crate) fn check_files(&mut self, data: &[(u16, PathBuf)]) {
        for name in NAMES.into_iter().filter(|name| !self.kept.contains_key(name)) {
            for partition in (0..PARTITIONS).map(|partition| format!("{name}-{partition}")) {
                for (id, _) in data.iter().filter(|(_, folder)| folder.join(&partition).exists()) {
                    self.wrong.push(format!("node {id} still has the files of {partition}"));
                }
            }
        }
    }
}

fn retry<T, E>(attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    harness::retry(LIMIT, PAUSE, attempt)
}

/// Reads a topic to its end, and checks that all acknowledged records are there and none of another topic. Retries,
/// because a new leader may not know at once which records are committed.
fn verify(brokers: &[String], topic: &ChurnTopic) -> Result<(), String> {
    let name = topic.name;
    let own = topic.prefix();
    for (partition, acknowledged) in &topic.acknowledged {
        let mut at = 0;
        let mut found = Vec::new();
        let read: WireResult<()> = retry(|| {
            at += 1;
            let leader = topic.leader(*partition, &brokers[at % brokers.len()], brokers)?;
            found = marks(&admin::fetch(leader, topic.id, *partition)?);
            let is_strange = found.iter().any(|mark| !mark.starts_with(&own));
            let has_all = acknowledged.iter().all(|mark| found.contains(mark));
            if is_strange || has_all { Ok(()) } else { Err("records are missing".into()) }
        });
        if let Some(other) = found.iter().find(|mark| !mark.starts_with(&own)) {
            return Err(format!("{name} ({own}) has the record {other} of another topic"));
        }
        read.map_err(|failure| {
            let place = format!("{name}-{partition} ({own})");
            format!("{place}: acknowledged {acknowledged:?}, found {found:?}, {failure:?}")
        })?;
    }
    Ok(())
}

/// Finds the record values in the bytes of batches. Each value is between < and >.
fn marks(bytes: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = bytes;
    while let Some(begin) = rest.windows(7).position(|bytes| bytes == b"<churn-") {
        rest = &rest[begin + 1..];
        let Some(end) = rest.iter().position(|byte| *byte == b'>') else { break };
        found.push(String::from_utf8_lossy(&rest[..end]).into_owned());
    }
    found
}

struct ChurnWork {
    brokers: Vec<String>,
    random: SplitMix,
    outcome: ChurnOutcome,
}

impl ChurnWork {
    fn run(mut self, is_over: &AtomicBool) -> ChurnOutcome {
        while !is_over.load(Ordering::Relaxed) && self.outcome.wrong.is_empty() {
            let name = *self.random.pick(&NAMES);
            let turned = self.turn(name);
            self.outcome.wrong.extend(turned.err());
        }
        self.outcome
    }

    /// Creates the topic if it does not exist. Otherwise reads it, and then keeps or deletes it.
    fn turn(&mut self, name: &'static str) -> Result<(), String> {
        let Some(topic) = self.outcome.kept.remove(name) else {
            let mut topic = self.create(name)?;
            self.outcome.made += 1;
            self.write(&mut topic)?;
            self.outcome.kept.insert(name, topic);
            return Ok(());
        };
        verify(&self.brokers, &topic)?;
        if self.random.below_u64(3) == 0 {
            self.outcome.kept.insert(name, topic);
            return Ok(());
        }
        self.delete(&topic)?;
        self.outcome.deleted += 1;
        self.outcome.gone.push(topic);
        Ok(())
    }

    fn create(&mut self, name: &'static str) -> Result<ChurnTopic, String> {
        let settings = &[("retention.ms", "-1")];
        let planned = PlannedTopic { name, partitions: PARTITIONS, replicas: 3, settings };
        let mut attempts = 0;
        let made = retry(|| {
            attempts += 1;
            let address = self.random.pick(&self.brokers);
            match admin::create(address, &planned, admin::LIMIT) {
                Err(Refused(admin::TOPIC_EXISTS, _)) => {
                    self.outcome.there_already += u64::from(attempts == 1);
                    // An earlier attempt may have created it, and its response was lost.
                    let id = admin::describe(address, TopicRef::Name(name))?.id;
                    let is_former = self.outcome.gone.iter().any(|topic| topic.id == id);
                    if is_former { Err("a deleted topic has the name".into()) } else { Ok(id) }
                }
                other => other,
            }
        });
        let id = made.map_err(|failure| format!("{name} cannot be created: {failure:?}"))?;
        Ok(ChurnTopic { name, id, acknowledged: BTreeMap::new() })
    }

    fn write(&mut self, topic: &mut ChurnTopic) -> Result<(), String> {
        for number in 0..RECORDS {
            let partition = number as i32 % PARTITIONS;
            let mark = format!("{}{number}", topic.prefix());
            let written = retry(|| {
                let asked = self.random.pick(&self.brokers);
                let leader = topic.leader(partition, asked, &self.brokers)?;
                let place = (TopicRef::Id(topic.id), partition);
                admin::produce(leader, place, &format!("<{mark}>"), admin::LIMIT)
            });
            written.map_err(|failure| format!("{mark} cannot be written: {failure:?}"))?;
            topic.acknowledged.entry(partition).or_default().push(mark);
        }
        Ok(())
    }

    fn delete(&mut self, topic: &ChurnTopic) -> Result<(), String> {
        let mut attempts = 0;
        let deleted = retry(|| {
            attempts += 1;
            let address = self.random.pick(&self.brokers);
            match admin::delete(address, topic.id) {
                // An earlier attempt deleted it, and its response was lost.
                Err(Refused(admin::UNKNOWN_TOPIC_ID | admin::UNKNOWN_TOPIC, _)) if attempts > 1 => {
                    Ok(())
                }
                other => other,
            }
        });
        deleted.map_err(|failure| format!("{} cannot be deleted: {failure:?}", topic.name))
    }
}

#[cfg(test)]
mod tests {
    use super::marks;

    #[test]
    fn values_are_found_between_other_bytes() {
        assert_eq!(
            marks(b"\0\x05<churn-a/1f/0>\0\0<churn-b/2/11>x<churn-"),
            ["churn-a/1f/0", "churn-b/2/11"]
        );
    }
}
