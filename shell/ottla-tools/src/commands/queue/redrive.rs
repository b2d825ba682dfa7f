//! `ottla queue redrive`: sends dead letters (records that a share group has given up) back to their original topic. A consumer
//! group stores how far the dead-letter topic has been processed.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use clap::Args;
use ottla_client::admin::Resource;
use ottla_client::admin::queue_setup::value_in;
use ottla_client::{
    Admin, ConsumedRecord, Consumer, ConsumerOptions, Delivery, Isolation, OffsetSpec, Producer,
    ProducerOptions, ProducerRecord, TopicPartition,
};
use ottla_env::os::{OsEnv, shutdown_signal};
use ottla_protocol::records::Compression;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::IndirectSort;

use super::super::position::{self, Position};
use super::super::{ClusterFlags, CommandResult, Failure, consume};
use super::current_values::CurrentValues;
use super::originals::OriginalRecords;
use super::setup::number_in;
use crate::exit::Exit;
use crate::output::{self, escape_control};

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

/// The prefix of the headers that the broker adds to a dead letter (KIP-1191).
const DEAD_LETTER_HEADER: &str = "__dlq.errors.";
/// The broker may write a dead letter twice. At most this many original offsets are remembered to skip such duplicates.
const ORIGINS_MAX: usize = 1_000_000;

pub(super) async fn run(admin: Admin<OsEnv>, flags: &RedriveFlags) -> CommandResult {
    let client = admin.client();
    let group = Str::from(&flags.group);
    let settings = super::own_settings(&admin, &group).await?;
    let Some(topic) = super::setting(&settings, super::DEAD_LETTER_KEY) else {
        let key = super::DEAD_LETTER_KEY;
        return Err(Failure::NotFound(format!(
            "group {} has no dead letters: its {key} is not set",
            escape_control(&group)
        )));
    };
    if !super::exists(&admin, &topic).await? {
        output::print("dead letters sent back: 0\n");
        return Ok(Exit::Done);
    }
    let topics = Vec::from_iter([topic].into_iter().chain(flags.topic.as_ref().map(Str::from)));
    client.topics(&topics, false).await?;
    let partitions = consume::partitions(client, &topics[..1], &[])?;
    // Stop at the current end offsets, so that records which fail again meanwhile are not resent in an endless loop.
    let ends =
        position::find(&admin, &partitions, Position::End, Isolation::ReadUncommitted, 0).await?;
    let options = ConsumerOptions {
        group: Some(super::redrive_group(&group)),
        reset: Some(OffsetSpec::Earliest),
        auto_commit: None,
        ..ConsumerOptions::default()
    };
    let mut dead_letters = Consumer::new(client.clone(), options);
    dead_letters.assign(partitions);
    let producer = new_producer(&admin, Compression::None)?;
    let originals = OriginalRecords::new(client);
    let mut redrive = Redriver {
        flags,
        admin: &admin,
        ends,
        expiry_header: super::setting(&settings, "ottla.share.ttl.header"),
        producer,
        originals,
        seen_origins: BTreeSet::new(),
        started_partitions: BTreeSet::new(),
        targets: BTreeMap::new(),
        sent: 0,
        superseded: 0,
        gone: 0,
        mirrored: 0,
    };
    let ended = redrive.run(&mut dead_letters).await;
    let verb = if flags.dry_run { "to send" } else { "sent" };
    output::print(&format!("dead letters {verb} back: {}\n", redrive.sent));
    if redrive.superseded > 0 {
        output::eprint_line(&format!(
            "note: {} dead letters are not sent, because their keys have newer values, are erased or have expired",
            redrive.superseded
        ));
    }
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

fn new_producer(admin: &Admin<OsEnv>, compression: Compression) -> CommandResult<Producer<OsEnv>> {
    // Do not limit the size here: the topics have their own limits, and have accepted these records before.
    let options = ProducerOptions {
        request_bytes_max: usize::MAX,
        compression,
        ..ProducerOptions::default()
    };
    Ok(Producer::new(admin.client().clone(), options)?)
}

/// A topic to which dead letters are sent.
struct RedriveTarget {
    /// `max.message.bytes`, or `None` if the user may not read the topic's settings.
    message_bytes_max: Option<usize>,
    /// `None` unless the topic is known to be compacted.
    current_values: Option<CurrentValues>,
}

impl RedriveTarget {
    async fn describe(admin: &Admin<OsEnv>, topic: &Str) -> CommandResult<RedriveTarget> {
        let settings = match admin.describe_configs(&Resource::Topic(topic.clone())).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Vec::new(),
            settings => settings?,
        };
        let is_compacted =
            value_in(&settings, "cleanup.policy").is_some_and(|policy| policy.contains("compact"));
        Ok(RedriveTarget {
            message_bytes_max: number_in(&settings, "max.message.bytes"),
            current_values: is_compacted.then(|| CurrentValues::new(admin, topic)).transpose()?,
        })
    }

    /// Whether sending the record back to its own topic would change the value of its key.
    async fn supersedes(
        &mut self,
        admin: &Admin<OsEnv>,
        record: &ProducerRecord,
    ) -> CommandResult<bool> {
        match (&record.key, &mut self.current_values) {
            (Some(key), Some(values)) => {
                Ok(!values.contains(admin, key, record.value.as_deref()).await?)
            }
            (Some(_), None) if self.message_bytes_max.is_none() => Err(Failure::Other(format!(
                "cannot tell whether {} is compacted, where a dead letter could overwrite a newer value: \
                 allow DESCRIBE_CONFIGS on it, or choose another topic with --to",
                record.topic
            ))),
            _ => Ok(false),
        }
    }

    fn may_need_compression(&self, record: &ProducerRecord) -> bool {
        // These are above the bytes that the format adds to a batch with one record, and to a header.
        const BATCH_OVERHEAD: usize = 100;
        const HEADER_OVERHEAD: usize = 10;
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = record
            .headers
            .iter()
            .map(|(name, value)| name.len() + length(value.as_deref()) + HEADER_OVERHEAD);
        let bytes = length(record.key.as_deref())
            + length(record.value.as_deref())
            + headers.sum::<usize>();
        bytes + BATCH_OVERHEAD > self.message_bytes_max.unwrap_or(1 << 20)
    }
}

struct Redriver<'a> {
    flags: &'a RedriveFlags,
    admin: &'a Admin<OsEnv>,
    ends: BTreeMap<TopicPartition, i64>,
    /// The name of the group's TTL header. It is removed from a resent record, which would otherwise expire again at once.
    expiry_header: Option<Str>,
    producer: Producer<OsEnv>,
    originals: OriginalRecords,
    /// The original partition and offset of each dead letter so far, to skip duplicates. The third part is a hash of its record,
    /// because a topic that was deleted and created again reuses its offsets.
    seen_origins: BTreeSet<(TopicPartition, i64, u64)>,
    /// The partitions of the dead-letter topic from which this run has already resent a record.
    started_partitions: BTreeSet<i32>,
    targets: BTreeMap<Str, RedriveTarget>,
    sent: u64,
    /// The number of dead letters whose keys have changed in a compacted topic.
    superseded: u64,
    gone: u64,
    /// The number of dead letters that cannot be resent because they were mirrored from another cluster: they contain no copy of
    /// the record, and their offsets refer to that cluster.
    mirrored: u64,
}

impl Redriver<'_> {
    async fn run(&mut self, dead_letters: &mut Consumer<OsEnv>) -> CommandResult {
        const POLL: Duration = Duration::from_millis(100);
        let mut signals = shutdown_signal()?;
        while !consume::is_at_end(dead_letters, &self.ends) && self.has_room(0) {
            // Signals are handled only here, where the offsets of all resent dead letters are committed.
            let polled = tokio::select! {
                biased;
                _ = signals.next() => return Ok(Exit::Interrupted),
                polled = dead_letters.poll(POLL) => polled?,
            };
            let sent = self.send(dead_letters, &polled).await;
            let committed = if self.flags.dry_run { Ok(()) } else { dead_letters.commit().await };
            sent?;
            committed?;
        }
        Ok(Exit::Done)
    }

    fn has_room(&self, under_way: usize) -> bool {
        self.flags.num.is_none_or(|most| self.sent + (under_way as u64) < most)
    }

    /// Resends the polled dead letters. Afterwards, also after a failure, the consumer is positioned at the first unsent one of
    /// each partition.
    async fn send(
        &mut self,
        dead_letters: &mut Consumer<OsEnv>,
        polled: &[ConsumedRecord],
    ) -> CommandResult<()> {
        let place = |dead_letter: &ConsumedRecord| {
            TopicPartition::new(&dead_letter.topic, dead_letter.partition)
        };
        let mut deliveries = Vec::new();
        let mut left = Vec::new();
        let mut result = Ok(());
        for dead_letter in polled {
            let is_due = dead_letter.offset < self.ends[&place(dead_letter)];
            if result.is_err() || !is_due || !self.has_room(deliveries.len()) {
                left.push(dead_letter);
                continue;
            }
            match self.begin(dead_letter).await {
                Ok(delivery) => deliveries.extend(delivery.map(|delivery| (dead_letter, delivery))),
                Err(failure) => {
                    left.push(dead_letter);
                    result = Err(failure);
                }
            }
        }
        for (dead_letter, delivery) in deliveries {
            match delivery.await {
                Ok(_) => self.sent += 1,
                Err(error) => {
                    left.push(dead_letter);
                    result = result.and(Err(error.into()));
                }
            }
        }
        left.indirect_sort_by_key(|dead_letter| Reverse(dead_letter.offset));
        for dead_letter in left {
            dead_letters.seek(&place(dead_letter), dead_letter.offset)?;
            dead_letters.pause(&place(dead_letter))?;
        }
        result
    }

    /// Starts resending one dead letter. Returns its delivery if that is still in flight.
    async fn begin(&mut self, dead_letter: &ConsumedRecord) -> CommandResult<Option<Delivery>> {
        let Some(record) = self.record_to_resend(dead_letter).await? else { return Ok(None) };
        let target = match self.targets.entry(record.topic.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(RedriveTarget::describe(self.admin, &record.topic).await?)
            }
        };
        let goes_back = header(dead_letter, "topic") == Some(&*record.topic);
        if goes_back && target.supersedes(self.admin, &record).await? {
            self.superseded += 1;
            return Ok(None);
        }
        if !self.flags.dry_run && target.may_need_compression(&record) {
            self.send_large(record).await?;
        } else if !self.flags.dry_run {
            let delivery = self.producer.send(record).await?;
            if !self.started_partitions.insert(dead_letter.partition) {
                return Ok(Some(delivery));
            }
            // The first dead letter of a partition may be the one on which the last run failed. Wait for its result, so that a
            // second failure does not resend the later ones once more.
            delivery.await?;
        }
        self.sent += 1;
        Ok(None)
    }

    /// Sends a record that may fit into its topic only when it is compressed. Gzip goes before zstd, because all clients read it.
    async fn send_large(&self, record: ProducerRecord) -> CommandResult<()> {
        self.producer.flush().await;
        let mut sent = self.producer.send_and_wait(record.clone()).await;
        for compression in [Compression::Gzip, Compression::Zstd] {
            if sent.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::MessageTooLarge)) {
                sent = new_producer(self.admin, compression)?.send_and_wait(record.clone()).await;
            }
        }
        Ok(sent.map(drop)?)
    }

    /// The record to send for a dead letter. `None` if the dead letter belongs to another group or is a duplicate, or if its
    /// original record is not available.
    async fn record_to_resend(
        &mut self,
        dead_letter: &ConsumedRecord,
    ) -> CommandResult<Option<ProducerRecord>> {
        let Some((partition, offset)) = origin(dead_letter, &self.flags.group) else {
            return Ok(None);
        };
        if self.seen_origins.len() >= ORIGINS_MAX {
            self.seen_origins.clear();
        }
        let fingerprint = header(dead_letter, "fingerprint");
        let mut copy = DefaultHasher::new();
        (&dead_letter.key, &dead_letter.value, fingerprint).hash(&mut copy);
        if !self.seen_origins.insert((partition.clone(), offset, copy.finish())) {
            return Ok(None);
        }
        let has_copy = dead_letter.key.is_some() || dead_letter.value.is_some();
        if !has_copy && self.originals.is_mirrored(dead_letter).await? {
            self.mirrored += 1;
            return Ok(None);
        }
        let has_headers =
            dead_letter.headers.iter().any(|(key, _)| !key.starts_with(DEAD_LETTER_HEADER));
        // Apache Kafka does not copy a record's headers into the dead letter, so read the original for them. If the original
        // differs from the copy or the fingerprint, it is another record: the topic was restored, or created again.
        let original = match has_copy && has_headers {
            true => None,
            false => self.originals.read(&partition, offset).await?,
        };
        let original = original.filter(|one| match has_copy {
            true => (&one.key, &one.value) == (&dead_letter.key, &dead_letter.value),
            false => fingerprint.is_none_or(|text| text == one.fingerprint().to_string()),
        });
        let Some(source) = original.or_else(|| has_copy.then(|| dead_letter.clone())) else {
            output::eprint_line(&format!(
                "warning: offset {offset} of {} is gone",
                escape_control(&partition.to_string())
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
                // Check that the topic exists, because the producer would otherwise auto-create a deleted topic.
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

/// The partition and offset of the original record, if this group wrote the dead letter.
fn origin(dead_letter: &ConsumedRecord, group: &str) -> Option<(TopicPartition, i64)> {
    let header = |name: &str| header(dead_letter, name);
    let partition =
        TopicPartition::new(Str::copy_from(header("topic")?), header("partition")?.parse().ok()?);
    let offset = header("offset")?.parse().ok().filter(|offset| *offset >= 0)?;
    (header("group")? == group).then_some((partition, offset))
}

/// The value of one of the broker's headers, named without their prefix.
fn header<'a>(dead_letter: &'a ConsumedRecord, name: &str) -> Option<&'a str> {
    let mut headers = dead_letter.headers.iter().rev();
    let (_, value) = headers.find(|(key, _)| key.strip_prefix(DEAD_LETTER_HEADER) == Some(name))?;
    std::str::from_utf8(value.as_deref()?).ok()
}
