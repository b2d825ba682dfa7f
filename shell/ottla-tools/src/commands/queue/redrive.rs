//! `ottla queue redrive`: sends dead letters back. A consumer group keeps the place in the dead letters' topic.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use clap::Args;
use ottla_client::{
    Admin, ConsumedRecord, Consumer, ConsumerOptions, Delivery, Isolation, OffsetSpec, Producer,
    ProducerOptions, ProducerRecord, TopicPartition,
};
use ottla_env::os::{OsEnv, shutdown_signal};
use ottla_protocol::Str;

use super::super::position::{self, Position};
use super::super::{ClusterFlags, CommandResult, Failure, consume};
use super::originals::OriginalRecords;
use crate::exit::Exit;
use crate::output::{self, shown};

#[derive(Debug, Args)]
pub struct RedriveFlags {
    /// Share group whose dead letters are sent back.
    group: String,
    /// Send them to this topic. By default each goes to the partition it came from, where all groups see it again.
    #[arg(long = "to", value_name = "TOPIC")]
    topic: Option<String>,
    /// Send at most this many.
    #[arg(short, long, value_name = "N")]
    num: Option<u64>,
    /// Only count them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

/// The broker's headers of a dead letter begin with this (KIP-1191).
const DEAD_LETTER_HEADER: &str = "__dlq.errors.";
/// Most origins that are remembered to skip a dead letter that the broker wrote twice.
const ORIGINS_MAX: usize = 1_000_000;

pub(super) async fn run(admin: Admin<OsEnv>, flags: &RedriveFlags) -> CommandResult {
    let (client, group) = (admin.client(), Str::from(&flags.group));
    let settings = super::own_settings(&admin, &group).await?;
    let Some(topic) = super::setting(&settings, super::DEAD_LETTER_KEY) else {
        let key = super::DEAD_LETTER_KEY;
        return Err(Failure::NotFound(format!(
            "group {} has no dead letters: its {key} is not set",
            shown(&group)
        )));
    };
    let topics = Vec::from_iter([topic].into_iter().chain(flags.topic.as_ref().map(Str::from)));
    client.topics(&topics, false).await?;
    let partitions = consume::partitions(client, &topics[..1], &[])?;
    // Records that die again meanwhile must not go round for ever.
    let ends =
        position::find(&admin, &partitions, Position::End, Isolation::ReadUncommitted, 0).await?;
    let options = ConsumerOptions {
        group: Some(super::redrive_group(&group)),
        reset: Some(OffsetSpec::Earliest),
        auto_commit: None,
        ..ConsumerOptions::default()
    };
    let mut letters = Consumer::new(client.clone(), options);
    letters.assign(partitions);
    // The topics have their own limits, and these records have fitted once.
    let options = ProducerOptions { request_bytes_max: usize::MAX, ..ProducerOptions::default() };
    let (producer, originals) =
        (Producer::new(client.clone(), options)?, OriginalRecords::new(client));
    let mut redrive = Redriving {
        flags,
        admin: &admin,
        ends,
        expiry_header: super::setting(&settings, "ottla.share.ttl.header"),
        producer,
        originals,
        origins: BTreeSet::new(),
        begun: BTreeSet::new(),
        sent: 0,
        gone: 0,
        mirrored: 0,
    };
    let ended = redrive.run(&mut letters).await;
    let verb = if flags.dry_run { "to send" } else { "sent" };
    output::print(&format!("dead letters {verb} back: {}\n", redrive.sent));
    match (ended?, redrive.gone) {
        _ if redrive.mirrored > 0 => Err(Failure::Other(format!(
            "{} dead letters have no copy of their record, and come from another cluster; redrive them there",
            redrive.mirrored
        ))),
        (exit, 0) => Ok(exit),
        (_, gone) => Err(Failure::Other(format!(
            "{gone} dead letters have no copy of their record, and the record is gone; set the group's \
             errors.deadletterqueue.copy.record.enable"
        ))),
    }
}

struct Redriving<'a> {
    flags: &'a RedriveFlags,
    admin: &'a Admin<OsEnv>,
    ends: BTreeMap<TopicPartition, i64>,
    /// With this header a record would expire again at once.
    expiry_header: Option<Str>,
    producer: Producer<OsEnv>,
    originals: OriginalRecords,
    /// With a hash of the copy, because a new topic of the same name has the same offsets.
    origins: BTreeSet<(TopicPartition, i64, u64)>,
    /// The partitions of the dead letters' topic from which a letter was sent.
    begun: BTreeSet<i32>,
    sent: u64,
    gone: u64,
    /// Letters without a copy that name offsets of another cluster.
    mirrored: u64,
}

impl Redriving<'_> {
    async fn run(&mut self, letters: &mut Consumer<OsEnv>) -> CommandResult {
        const POLL: Duration = Duration::from_millis(100);
        let mut signals = shutdown_signal()?;
        while !consume::is_at_end(letters, &self.ends) && self.has_room(0) {
            // A signal counts only here, where all that was sent is committed.
            let polled = tokio::select! {
                biased;
                _ = signals.next() => return Ok(Exit::Interrupted),
                polled = letters.poll(POLL) => polled?,
            };
            let sent = self.send(letters, &polled).await;
            let committed = if self.flags.dry_run { Ok(()) } else { letters.commit().await };
            sent?;
            committed?;
        }
        Ok(Exit::Done)
    }

    fn has_room(&self, under_way: usize) -> bool {
        self.flags.num.is_none_or(|most| self.sent + (under_way as u64) < most)
    }

    /// Leaves the consumer before the first letter of each partition that is still to be sent, also after a failure.
    async fn send(
        &mut self,
        letters: &mut Consumer<OsEnv>,
        polled: &[ConsumedRecord],
    ) -> CommandResult<()> {
        let place = |letter: &ConsumedRecord| TopicPartition::new(&letter.topic, letter.partition);
        let (mut deliveries, mut left, mut result) = (Vec::new(), Vec::new(), Ok(()));
        for letter in polled {
            let is_due = letter.offset < self.ends[&place(letter)];
            if result.is_err() || !is_due || !self.has_room(deliveries.len()) {
                left.push(letter);
                continue;
            }
            match self.begin(letter).await {
                Ok(delivery) => deliveries.extend(delivery.map(|delivery| (letter, delivery))),
                Err(failure) => {
                    left.push(letter);
                    result = Err(failure);
                }
            }
        }
        for (letter, delivery) in deliveries {
            match delivery.await {
                Ok(_) => self.sent += 1,
                Err(error) => {
                    left.push(letter);
                    result = result.and(Err(error.into()));
                }
            }
        }
        left.sort_by_key(|letter| Reverse(letter.offset));
        for letter in left {
            letters.seek(&place(letter), letter.offset)?;
            letters.pause(&place(letter))?;
        }
        result
    }

    /// Returns the delivery of the letter's record if it is still under way.
    async fn begin(&mut self, letter: &ConsumedRecord) -> CommandResult<Option<Delivery>> {
        let Some(record) = self.revive(letter).await? else { return Ok(None) };
        if !self.flags.dry_run {
            let delivery = self.producer.send(record).await?;
            if !self.begun.insert(letter.partition) {
                return Ok(Some(delivery));
            }
            // This letter may have stopped the last run. If it fails again, those behind it must not be sent again.
            delivery.await?;
        }
        self.sent += 1;
        Ok(None)
    }

    /// The record to send for a dead letter. `None` for one of another group, a double, or one whose record is not here.
    async fn revive(&mut self, letter: &ConsumedRecord) -> CommandResult<Option<ProducerRecord>> {
        let Some((partition, offset)) = origin(letter, &self.flags.group) else { return Ok(None) };
        if self.origins.len() >= ORIGINS_MAX {
            self.origins.clear();
        }
        let mut copy = DefaultHasher::new();
        (&letter.key, &letter.value).hash(&mut copy);
        if !self.origins.insert((partition.clone(), offset, copy.finish())) {
            return Ok(None);
        }
        let has_copy = letter.key.is_some() || letter.value.is_some();
        if !has_copy && self.originals.is_mirrored(letter).await? {
            self.mirrored += 1;
            return Ok(None);
        }
        let has_headers =
            letter.headers.iter().any(|(key, _)| !key.starts_with(DEAD_LETTER_HEADER));
        // Kafka copies no headers. An original that differs from the copy is from a new topic of the same name.
        let original = match has_copy && has_headers {
            true => None,
            false => self.originals.read(&partition, offset).await?,
        };
        let original = original
            .filter(|one| !has_copy || (&one.key, &one.value) == (&letter.key, &letter.value));
        let Some(source) = original.or_else(|| has_copy.then(|| letter.clone())) else {
            output::complain(&format!(
                "warning: offset {offset} of {} is gone",
                shown(&partition.to_string())
            ));
            self.gone += 1;
            return Ok(None);
        };
        let ConsumedRecord { key, value, mut headers, .. } = source;
        headers.retain(|(key, _)| {
            !key.starts_with(DEAD_LETTER_HEADER) && Some(key) != self.expiry_header.as_ref()
        });
        let (topic, partition) = match &self.flags.topic {
            Some(topic) => (Str::from(topic), None),
            None => {
                // The producer would create a topic that was deleted.
                let cluster = self
                    .admin
                    .client()
                    .topics(std::slice::from_ref(&partition.topic), false)
                    .await?;
                let found = cluster
                    .topic(&partition.topic)
                    .and_then(|topic| topic.partition(partition.partition));
                (partition.topic, found.map(|found| found.index))
            }
        };
        Ok(Some(ProducerRecord { topic, partition, key, value, headers, timestamp: None }))
    }
}

/// The place of the record that died, if it died in this group.
fn origin(letter: &ConsumedRecord, group: &str) -> Option<(TopicPartition, i64)> {
    let header = |name: &str| {
        let mut headers = letter.headers.iter().rev();
        let (_, value) =
            headers.find(|(key, _)| key.strip_prefix(DEAD_LETTER_HEADER) == Some(name))?;
        std::str::from_utf8(value.as_deref()?).ok()
    };
    let partition =
        TopicPartition::new(Str::copy_from(header("topic")?), header("partition")?.parse().ok()?);
    let offset = header("offset")?.parse().ok().filter(|offset| *offset >= 0)?;
    (header("group")? == group).then_some((partition, offset))
}
