//! Settings under the names of Kafka's Java clients, and the options of Ottla's client that they stand for.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use ottla_client::assignor::Assignor;
use ottla_client::{
    Acks, ClientOptions, ConsumerOptions, GroupProtocol, Isolation, OffsetSpec, ProducerOptions,
};
use ottla_config::parse;
use ottla_protocol::Str;
use ottla_protocol::records::Compression;
use ottla_trees::CollectTree;

use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::ScriptFlags;
use crate::scripts::layout::joined;
use crate::scripts::{files, java};

/// Keys and values. A key that nothing asks for has no effect, as in Kafka's clients.
#[derive(Default, Clone)]
pub(crate) struct ScriptProperties(pub(crate) BTreeMap<String, String>);

impl ScriptProperties {
    /// Reads the file that one flag names, then the `key=value` pairs of another.
    pub(crate) fn of(flags: &ScriptFlags, file: &str, pairs: &str) -> ScriptOutcome<Self> {
        let mut properties = flags.text(file)?.map(Self::read).transpose()?.unwrap_or_default();
        for pair in flags.all(pairs) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            properties.set(key, value);
        }
        Ok(properties)
    }

    pub(crate) fn read(path: &str) -> ScriptOutcome<Self> {
        let settings = parse::properties::parse(path, &files::settings(path)?);
        let settings = settings.map_err(|errors| joined(errors, "\n"))?;
        Ok(Self(settings.into_iter().map(|one| (one.key, one.value)).collect_map()))
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.0.insert(key.to_owned(), value.to_owned());
    }

    pub(crate) fn set_default(&mut self, key: &str, value: &str) {
        self.0.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    /// Sets the keys that flags stand for. Each pair is a flag and its key.
    pub(crate) fn set_from(
        &mut self,
        flags: &ScriptFlags,
        pairs: &[(&str, &str)],
    ) -> ScriptOutcome {
        for (flag, key) in pairs {
            if let Some(value) = flags.text(flag)? {
                self.set(key, value);
            }
        }
        Ok(())
    }

    /// The value without white space around it.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim())
    }

    /// Returns the value without trimming it, because a separator may be a space.
    pub(crate) fn exact<'a>(&'a self, key: &str, default: &'a str) -> &'a [u8] {
        self.0.get(key).map_or(default, String::as_str).as_bytes()
    }

    pub(crate) fn is_on(&self, key: &str, default: bool) -> bool {
        self.text(key).map_or(default, |value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn number<T: FromStr>(&self, key: &str, default: T) -> ScriptOutcome<T> {
        self.text(key).map_or(Ok(default), |value| {
            value.parse().or_else(|_| self.invalid(key, "a number in its range"))
        })
    }

    pub(crate) fn duration(&self, key: &str, default: Duration) -> ScriptOutcome<Duration> {
        // Users of the Java client write Long.MAX_VALUE for "forever". Cap the value, because adding it to a time would overflow.
        let ms = self.number(key, default.as_millis() as u64)?;
        Ok(Duration::from_millis(ms.min(i32::MAX as u64)))
    }

    fn invalid<T>(&self, key: &str, expected: &str) -> ScriptOutcome<T> {
        let value = self.text(key).unwrap_or_default();
        fail(format!("Invalid value {value} for configuration {key}: expected {expected}"))
    }

    fn word(&self, key: &str, default: &str) -> String {
        self.text(key).unwrap_or(default).to_ascii_lowercase()
    }

    pub(crate) fn client(&self, bootstrap: Vec<String>) -> ScriptOutcome<ClientOptions> {
        let usual = ClientOptions::default();
        let api_timeout = self.duration("default.api.timeout.ms", usual.api_timeout)?;
        let api_timeout = self.duration("max.block.ms", api_timeout)?;
        Ok(ClientOptions {
            bootstrap,
            client_id: self.text("client.id").unwrap_or("adminclient-1").to_owned(),
            api_timeout,
            connect_timeout: self
                .duration("socket.connection.setup.timeout.ms", usual.connect_timeout)?,
            request_timeout: self.duration("request.timeout.ms", usual.request_timeout)?,
            metadata_max_age: self.duration("metadata.max.age.ms", usual.metadata_max_age)?,
            retry_backoff: self.duration("retry.backoff.ms", usual.retry_backoff)?,
            ..usual
        })
    }

    pub(crate) fn producer(&self) -> ScriptOutcome<ProducerOptions> {
        let usual = ProducerOptions::default();
        let acks = acks(&self.word("acks", "all"))?;
        let in_flight_max =
            self.number("max.in.flight.requests.per.connection", usual.in_flight_max)?;
        Ok(ProducerOptions {
            acks,
            idempotent: self.is_on("enable.idempotence", acks == Acks::All && in_flight_max <= 5),
            linger: self.duration("linger.ms", usual.linger)?,
            batch_bytes: self.number("batch.size", 16_384u32)? as usize,
            request_bytes_max: self.number("max.request.size", usual.request_bytes_max as u32)?
                as usize,
            buffer_bytes: self.number("buffer.memory", usual.buffer_bytes)?.min(u32::MAX as usize),
            compression: compression(&self.word("compression.type", "none"))?,
            delivery_timeout: self.duration("delivery.timeout.ms", usual.delivery_timeout)?,
            in_flight_max,
            ..usual
        })
    }

    pub(crate) fn consumer(&self, now_ms: i64) -> ScriptOutcome<ConsumerOptions> {
        let usual = ConsumerOptions::default();
        let name = |key| self.text(key).map(Str::copy_from);
        let commits = name("group.id").is_some() && self.is_on("enable.auto.commit", true);
        let reset = match self.word("auto.offset.reset", "latest").as_str() {
            "earliest" | "smallest" | "beginning" => Some(OffsetSpec::Earliest),
            "latest" | "largest" | "end" => Some(OffsetSpec::Latest),
            "none" | "error" => None,
            other => match other.strip_prefix("by_duration:").and_then(java::duration_ms) {
                Some(ms) => Some(OffsetSpec::Timestamp((now_ms - ms).max(0))),
                None => {
                    return self.invalid(
                        "auto.offset.reset",
                        "earliest, latest, none or by_duration:PT1H",
                    );
                }
            },
        };
        Ok(ConsumerOptions {
            group: name("group.id"),
            group_instance_id: name("group.instance.id"),
            reset,
            isolation: self.isolation()?,
            auto_commit: commits
                .then_some(self.duration("auto.commit.interval.ms", Duration::from_secs(5))?),
            session_timeout: self.duration("session.timeout.ms", usual.session_timeout)?,
            heartbeat_interval: self.duration("heartbeat.interval.ms", usual.heartbeat_interval)?,
            rebalance_timeout: self.duration("max.poll.interval.ms", usual.rebalance_timeout)?,
            assignors: self.assignors()?,
            fetch_min_bytes: self.number("fetch.min.bytes", usual.fetch_min_bytes)?,
            fetch_max_bytes: self.number("fetch.max.bytes", usual.fetch_max_bytes)?,
            partition_max_bytes: self
                .number("max.partition.fetch.bytes", usual.partition_max_bytes)?,
            fetch_max_wait: self.duration("fetch.max.wait.ms", usual.fetch_max_wait)?,
            poll_records_max: self.number("max.poll.records", usual.poll_records_max)?.max(1),
            rack: name("client.rack").unwrap_or_default(),
        })
    }

    pub(crate) fn isolation(&self) -> ScriptOutcome<Isolation> {
        match self.word("isolation.level", "read_uncommitted").as_str() {
            "read_committed" => Ok(Isolation::ReadCommitted),
            "read_uncommitted" => Ok(Isolation::ReadUncommitted),
            _ => self.invalid("isolation.level", "read_committed or read_uncommitted"),
        }
    }

    pub(crate) fn group_protocol(&self) -> ScriptOutcome<GroupProtocol> {
        let assignor = self.text("group.remote.assignor").map(Str::copy_from);
        match self.word("group.protocol", "classic").as_str() {
            "classic" => Ok(GroupProtocol::Classic),
            "consumer" => Ok(GroupProtocol::Consumer { assignor }),
            _ => self.invalid("group.protocol", "classic or consumer"),
        }
    }

    fn assignors(&self) -> ScriptOutcome<Vec<Assignor>> {
        const KEY: &str = "partition.assignment.strategy";
        let named = |name: &str| match name
            .trim()
            .trim_start_matches("org.apache.kafka.clients.consumer.")
        {
            "RangeAssignor" | "range" => Ok(Assignor::Range),
            "RoundRobinAssignor" | "roundrobin" => Ok(Assignor::RoundRobin),
            "CooperativeStickyAssignor" | "cooperative-sticky" => Ok(Assignor::CooperativeSticky),
            _ => {
                self.invalid(KEY, "RangeAssignor, RoundRobinAssignor or CooperativeStickyAssignor")
            }
        };
        self.text(KEY).unwrap_or("range,cooperative-sticky").split(',').map(named).collect()
    }
}

/// Parses a value of `compression.type`.
pub fn compression(text: &str) -> Result<Compression, String> {
    let known = Compression::from_name(text);
    known.ok_or_else(|| format!("\"{text}\" is not none, gzip, snappy, lz4 or zstd"))
}

/// Parses a value of `acks`.
pub fn acks(text: &str) -> Result<Acks, String> {
    match text {
        "0" => Ok(Acks::None),
        "1" => Ok(Acks::Leader),
        "all" | "-1" => Ok(Acks::All),
        other => Err(format!("\"{other}\" is not 0, 1 or all")),
    }
}
