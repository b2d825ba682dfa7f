//! The fixed client workload of `cargo xtask faults`, and the reader that checks its records afterwards. It writes one JSON object
//! per line to standard output, in the format of pure/ottla-judge/src/lines.rs. All steps run one after the other, always in the
//! same order.
//!
//! `ROLE=load LIFE=n` runs the workload for the node's run number n. It exits with 0 if every partition accepts records in the end,
//! and otherwise with 3. `ROLE=read` exits with 0 once all records are read.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ottla_client::offsets::FoundOffset;
use ottla_client::{
    Admin, Client, ClientOptions, Consumer, ConsumerOptions, Error, Isolation, NewTopic,
    OffsetSpec, Producer, ProducerOptions, ProducerRecord, TopicPartition,
};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::Str;

/// Time limit for one step with its retries.
const STEP_MAX: Duration = Duration::from_secs(5);
/// After this time the remaining steps are skipped, except the last: a record for every partition.
const LOAD_MAX: Duration = Duration::from_secs(12);
/// Time limit for reading back.
const READ_MAX: Duration = Duration::from_secs(30);
/// Number of rounds. Together they write more than one segment.
const ROUNDS: usize = 16;
/// Sizes of the values in bytes, used in turn.
const SIZES: [usize; 4] = [100, 3_000, 40_000, 300_000];
/// Number of offsets that retention leaves: those of one segment.
const KEPT: i64 = 3;
/// Topics that are never deleted, with their numbers of partitions.
const TOPICS: [(&str, i32); 2] = [("kept", 2), ("short", 1)];
const GROUP: &str = "g";

struct FixedLoad {
    env: OsEnv,
    client: Client<OsEnv>,
    life: String,
    sent: usize,
}

fn main() -> ExitCode {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let code = ottla_env::os::run(Some(1), |env| async move {
        let reads = variable("ROLE") == "read";
        let options = ClientOptions {
            request_timeout: STEP_MAX,
            api_timeout: if reads { READ_MAX } else { STEP_MAX },
            retry_backoff: Duration::from_millis(5),
            retry_backoff_max: Duration::from_millis(50),
            ..ClientOptions::new(&variable("BOOTSTRAP"))
        };
        let life = variable("LIFE");
        let client = Client::new(env.clone(), options);
        let mut load = FixedLoad { env, client, life, sent: 0 };
        let done = if reads { load.read_back().await } else { load.run().await };
        done.map_or_else(
            |error| {
                eprintln!("{error}");
                3
            },
            |()| 0,
        )
    });
    code.map_or(ExitCode::FAILURE, ExitCode::from)
}

/// Current time in nanoseconds, by the clock that all processes share.
#[allow(clippy::disallowed_methods)]
fn now() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()
}

impl FixedLoad {
    fn note(&self, event: &str, at: Option<&TopicPartition>, rest: &str) {
        let now = now();
        let life = &self.life;
        let at = at.map_or(String::new(), |at| {
            format!(",\"topic\":\"{}\",\"p\":{}", at.topic, at.partition)
        });
        println!("{{\"t\":{now},\"who\":\"life{life}\",\"ev\":\"{event}\"{at}{rest}}}");
    }

    async fn run(&mut self) -> Result<(), Error> {
        let options = ProducerOptions {
            linger: Duration::ZERO,
            delivery_timeout: STEP_MAX,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(self.client.clone(), options)?;
        self.note("idempotent", None, "");
        let until = self.env.now() + LOAD_MAX;
        self.topics(&producer).await;
        for round in 0..ROUNDS {
            if self.env.now() >= until {
                break;
            }
            let size = SIZES[round % SIZES.len()];
            self.send(&producer, "kept", 0, size).await.ok();
            self.send(&producer, "kept", 1, 100).await.ok();
            if round % 2 == 0 {
                self.send(&producer, "short", 0, 300_000).await.ok();
            }
            if round % 4 == 3 {
                self.commit(round).await;
            }
            if round == ROUNDS / 2 {
                self.delete_records().await;
            }
        }
        for (topic, partitions) in TOPICS {
            for partition in 0..partitions {
                self.send(&producer, topic, partition, 100).await?;
            }
        }
        Ok(())
    }

    /// Creates the permanent topics and one for this run of the node. Deletes the one of the previous run.
    async fn topics(&mut self, producer: &Producer<OsEnv>) {
        let admin = Admin::new(self.client.clone());
        let own = format!("life{}", self.life);
        for (name, partitions) in TOPICS.into_iter().chain([(own.as_str(), 1)]) {
            let mut topic = NewTopic::new(name.to_owned()).partitions(partitions);
            topic.configs.push(("segment.bytes".into(), "1048576".into()));
            if name == "short" {
                topic.configs.push(("retention.bytes".into(), "1048576".into()));
                let rest = format!(",\"topic\":\"{name}\",\"keep\":{KEPT}");
                self.note("retention", None, &rest);
            }
            if admin.create_topic(&topic, false).await.is_ok() {
                self.note("topic_created", None, &format!(",\"topic\":\"{name}\""));
            }
        }
        self.send(producer, &own, 0, 100).await.ok();
        let before = self.life.parse::<u32>().unwrap_or(0).saturating_sub(1);
        if before > 0 {
            let name = format!("life{before}");
            self.note("try_delete_topic", None, &format!(",\"topic\":\"{name}\""));
            if admin.delete_topic(&Str::from(&name)).await.is_ok() {
                self.note("topic_deleted", None, &format!(",\"topic\":\"{name}\""));
            }
        }
    }

    async fn send(
        &mut self,
        producer: &Producer<OsEnv>,
        topic: &str,
        partition: i32,
        size: usize,
    ) -> Result<(), Error> {
        self.sent += 1;
        let at = TopicPartition::new(Str::copy_from(topic), partition);
        let name = format!("life{}:{}", self.life, self.sent);
        self.note("send", Some(&at), &format!(",\"v\":\"{name}\""));
        let mut value = format!("{name}|").into_bytes();
        value.resize(size, b'.');
        let record = ProducerRecord {
            partition: Some(partition),
            ..ProducerRecord::new(at.topic.clone(), value)
        };
        match producer.send_and_wait(record).await {
            Ok(done) => {
                let rest = format!(",\"v\":\"{name}\",\"o\":{}", done.offset);
                self.note("ack", Some(&at), &rest);
                Ok(())
            }
            Err(error) => {
                self.note("fail", Some(&at), &format!(",\"v\":\"{name}\""));
                Err(error)
            }
        }
    }

    async fn commit(&self, round: usize) {
        let at = TopicPartition::new(Str::from_static("kept"), 0);
        let offset = i64::from(self.life == "2") * ROUNDS as i64 + round as i64;
        let rest = format!(",\"group\":\"{GROUP}\",\"o\":{offset}");
        self.note("try_commit", Some(&at), &rest);
        let offsets = BTreeMap::from([(at.clone(), offset)]);
        let admin = Admin::new(self.client.clone());
        if admin.set_group_offsets(&Str::from_static(GROUP), &offsets).await.is_ok() {
            self.note("commit", Some(&at), &rest);
        }
    }

    async fn delete_records(&self) {
        let at = TopicPartition::new(Str::from_static("kept"), 1);
        let before = if self.life == "2" { ROUNDS } else { ROUNDS / 4 };
        let rest = format!(",\"o\":{before}");
        self.note("try_delete", Some(&at), &rest);
        let admin = Admin::new(self.client.clone());
        if admin.delete_records(&at, before as i64).await.is_ok() {
            self.note("deleted", Some(&at), &rest);
        }
    }

    async fn read_back(&mut self) -> Result<(), Error> {
        let admin = Admin::new(self.client.clone());
        let cluster = admin.list_topics().await?;
        let mut wanted = Vec::new();
        for (name, partitions) in TOPICS.into_iter().chain([("life1", 1), ("life2", 1)]) {
            for partition in 0..partitions {
                let at = TopicPartition::new(Str::from_static(name), partition);
                if cluster.topic(name).is_none() {
                    // The topic does not exist. The history checker decides whether that is correct.
                    self.note("end", Some(&at), ",\"start\":0,\"o\":0");
                } else {
                    wanted.push(at);
                }
            }
        }
        let spec = |spec| wanted.iter().map(|at| (at.clone(), spec)).collect::<Vec<_>>();
        let uncommitted = Isolation::ReadUncommitted;
        let starts = admin.list_offsets(&spec(OffsetSpec::Earliest), uncommitted).await?;
        let ends = admin.list_offsets(&spec(OffsetSpec::Latest), uncommitted).await?;
        self.read_all(&starts, &ends).await?;
        let since = now();
        for (at, committed) in admin.group_offsets(&Str::from_static(GROUP)).await? {
            let offset = committed.offset;
            let rest = format!(",\"group\":\"{GROUP}\",\"o\":{offset},\"since\":{since}");
            self.note("committed", Some(&at), &rest);
        }
        Ok(())
    }

    async fn read_all(
        &self,
        starts: &BTreeMap<TopicPartition, FoundOffset>,
        ends: &BTreeMap<TopicPartition, FoundOffset>,
    ) -> Result<(), Error> {
        let is_left = |at: &&TopicPartition| starts[*at].offset < ends[*at].offset;
        let mut left: BTreeMap<TopicPartition, i64> =
            ends.keys().filter(is_left).map(|at| (at.clone(), starts[at].offset)).collect();
        let options = ConsumerOptions {
            reset: Some(OffsetSpec::Earliest),
            fetch_max_wait: Duration::from_millis(50),
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(self.client.clone(), options);
        consumer.assign(left.keys().cloned());
        let until = self.env.now() + READ_MAX;
        while !left.is_empty() {
            if self.env.now() >= until {
                return Err(Error::Timeout {
                    doing: format!("read {left:?} to the end"),
                    after: READ_MAX,
                });
            }
            for record in consumer.poll(Duration::from_millis(200)).await? {
                let at = TopicPartition::new(record.topic.clone(), record.partition);
                let value = record.value.as_deref().unwrap_or_default();
                let name = value.split(|byte| *byte == b'|').next().unwrap_or_default();
                let offset = record.offset;
                let name = String::from_utf8_lossy(name);
                self.note("final", Some(&at), &format!(",\"o\":{offset},\"v\":\"{name}\""));
                if offset + 1 >= ends[&at].offset {
                    left.remove(&at);
                }
            }
        }
        for (at, end) in ends {
            let rest = format!(",\"start\":{},\"o\":{}", starts[at].offset, end.offset);
            self.note("end", Some(at), &rest);
        }
        Ok(())
    }
}
