//! Flags that several commands share: the broker and the shape of the load.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use harness::SingleNode;
use ottla_protocol::records::Compression;

use crate::batches::Shape;
use crate::fault::{BenchError, BenchResult};

/// The broker to measure.
#[derive(Debug, Clone, Args)]
pub(crate) struct TargetFlags {
    /// A running broker.
    #[arg(short, long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    bootstrap: String,
    /// Process id of that broker, to read its CPU and memory from /proc.
    #[arg(long, conflicts_with = "binary")]
    pid: Option<u32>,
    /// Start this Ottla binary on an empty folder instead, and stop it afterwards.
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// A setting for the binary. Can be given several times.
    #[arg(long = "set", value_name = "KEY=VALUE", requires = "binary")]
    settings: Vec<String>,
    /// Where the binary's folder is created, to choose the file system.
    #[arg(long, value_name = "DIR", requires = "binary")]
    data: Option<PathBuf>,
    /// The binary's port; 0 chooses a free one.
    #[arg(long, default_value_t = 0, requires = "binary")]
    port: u16,
}

pub(crate) struct MeasuredBroker {
    pub(crate) address: String,
    /// `None` if only the address of the broker is known.
    pub(crate) pid: Option<u32>,
    /// Dropping it stops a broker that was started here.
    _node: Option<SingleNode>,
}

impl TargetFlags {
    pub(crate) fn open(&self) -> BenchResult<MeasuredBroker> {
        let Some(binary) = &self.binary else {
            return Ok(MeasuredBroker {
                address: self.bootstrap.clone(),
                pid: self.pid,
                _node: None,
            });
        };
        let port = if self.port == 0 { harness::free_port() } else { Ok(self.port) };
        let base = self.data.clone().unwrap_or_else(std::env::temp_dir);
        let node =
            port.and_then(|port| SingleNode::temporary_in(binary, &base, port, &self.settings));
        let node = node.map_err(BenchError::new)?;
        Ok(MeasuredBroker {
            address: node.address.clone(),
            pid: node.process.pid(),
            _node: Some(node),
        })
    }
}

/// Duration of the measurement, and format of the result.
#[derive(Debug, Clone, Args)]
pub(crate) struct Course {
    /// Duration of the measurement.
    #[arg(long, default_value_t = 10.0)]
    pub(crate) seconds: f64,
    /// Load before the measurement, which does not count.
    #[arg(long, value_name = "SECONDS", default_value_t = 2.0)]
    pub(crate) warm_up: f64,
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Output,
}

impl Course {
    pub(crate) fn length(&self) -> Duration {
        Duration::from_secs_f64(self.seconds.clamp(0.1, 86_400.0))
    }

    pub(crate) fn warm_up(&self) -> Duration {
        Duration::from_secs_f64(self.warm_up.clamp(0.0, 3_600.0))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub(crate) enum Output {
    /// A table for people.
    #[default]
    Text,
    /// One JSON document.
    Json,
}

/// The records of a load.
#[derive(Debug, Clone, Args)]
pub(crate) struct LoadFlags {
    #[arg(long, default_value = "bench")]
    pub(crate) topic: String,
    /// Partitions of the topic. By default as many as in one request.
    #[arg(long)]
    pub(crate) partitions: Option<i32>,
    /// Most bytes of a batch with its header. A batch has at least one record.
    #[arg(long, default_value_t = 65_536)]
    pub(crate) batch_bytes: usize,
    /// Bytes in the value of a record.
    #[arg(long, default_value_t = 100)]
    pub(crate) record_bytes: usize,
    /// Batches in one request, each for a partition of its own.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) partitions_per_request: i32,
    #[arg(long, default_value_t = 2)]
    pub(crate) connections: usize,
    /// Most requests in flight on a connection.
    #[arg(long, default_value_t = 5)]
    pub(crate) in_flight: usize,
    /// Replicas that must have a record: 1 or all.
    #[arg(long, default_value = "all", value_parser = acks)]
    pub(crate) acks: i16,
    /// none, gzip, snappy, lz4, zstd.
    #[arg(long, default_value = "none", value_parser = codec)]
    pub(crate) codec: Compression,
    /// Number the batches like an idempotent producer.
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// A setting of the topic. Can be given several times.
    #[arg(long = "topic-config", value_name = "KEY=VALUE", value_parser = key_value)]
    pub(crate) configs: Vec<(String, String)>,
}

impl LoadFlags {
    pub(crate) fn shape(&self) -> Shape {
        Shape {
            batch_bytes: self.batch_bytes,
            record_bytes: self.record_bytes,
            compression: self.codec,
        }
    }

    pub(crate) fn topic_partitions(&self) -> i32 {
        self.partitions.unwrap_or(self.partitions_per_request)
    }

    /// Checks that the flags can be combined.
    pub(crate) fn check(&self) -> BenchResult<()> {
        let bad = |text: &str| Err(BenchError::new(text));
        if self.connections == 0 || self.connections > 10_000 {
            return bad("--connections must be 1 to 10000");
        }
        if self.in_flight == 0 || self.in_flight > 1_000 {
            return bad("--in-flight must be 1 to 1000");
        }
        if self.idempotent && (self.in_flight > 5 || self.acks != -1) {
            return bad("--idempotent needs --acks all and --in-flight of at most 5");
        }
        if self.partitions_per_request < 1 || self.partitions_per_request > 10_000 {
            return bad("--partitions-per-request must be 1 to 10000");
        }
        if self.topic_partitions() < self.partitions_per_request {
            return bad("--partitions is smaller than --partitions-per-request");
        }
        if self.record_bytes > 64 << 20 || self.batch_bytes > 64 << 20 {
            return bad("--record-bytes and --batch-bytes must be at most 64 MiB");
        }
        Ok(())
    }
}

pub(crate) fn acks(text: &str) -> Result<i16, String> {
    match text {
        "1" => Ok(1),
        "all" | "-1" => Ok(-1),
        other => Err(format!("\"{other}\" is not 1 or all")),
    }
}

pub(crate) fn codec(text: &str) -> Result<Compression, String> {
    let known = Compression::from_name(text);
    known.ok_or_else(|| format!("\"{text}\" is not none, gzip, snappy, lz4 or zstd"))
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("\"{text}\" is not KEY=VALUE")),
    }
}
