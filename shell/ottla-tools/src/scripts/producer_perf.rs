//! `kafka-producer-perf-test`.

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use hdrhistogram::Histogram;
use ottla_client::ProducerRecord;
use ottla_env::Env;
use ottla_env::MonoTime;
use ottla_pattern::SeparatorPattern;
use ottla_protocol::Str;

use crate::schedule::{Payload, SendSchedule};
use crate::scripts::call::{ScriptCall, note, say};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::files;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::java;
use crate::scripts::script::{ClientScript, SERVER};
use crate::scripts::sending::{self, RecordSender};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-producer-perf-test",
    about: "measures how fast a cluster takes records.",
    help: &[SERVER, HELP],
    syntax: FlagSyntax::Argparse { words: 0, help_code: 1 },
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --topic NAME                    The topic.
  --num-records N                 Number of records.
  --throughput N                  Records a second; -1 for no limit.
  --record-size BYTES             Values are random letters.
  --payload-monotonic             Values are rising numbers.
  --payload-file FILE             Values are chosen from the lines of a file.
  --payload-delimiter REGEX       The end of a value in that file.
  --key-distribution KIND         none, range or random.
  --record-key-range N            Keys are the numbers below this one.
  --random-seed N                 Seed of random values and keys.
  --command-config, --producer.config FILE  Settings of the producer.
  --command-property, --producer-props KEY=VALUE...  Settings of the producer.
  --transactional-id ID           Send in transactions.
  --transaction-duration-ms MS    Length of a transaction. The default is 3000.
  --warmup-records N              Also print a result without the first records.
  --reporting-interval MS         Time between lines of progress. The default is 5000.
  --print-metrics                 Ignored: those are metrics of Java's client.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    if call.flags.given.is_empty() {
        note("`kafka-producer-perf-test --help` lists the options.");
        return Ok(());
    }
    call.properties.set_default("client.id", "perf-producer-client");
    call.properties.set_from(&call.flags, &[("transactional-id", "transactional.id")])?;
    if call.flags.has("transaction-duration-ms") {
        call.properties.set_default(
            "transactional.id",
            &format!("performance-producer-{:x}", call.env.random_u64()),
        );
    }
    measure(call).await
}

async fn measure(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let env = &call.env;
    let count = flags.needed::<NonZeroU64>("num-records")?.get();
    let rate = flags.needed::<f64>("throughput")?;
    let round = flags.duration("transaction-duration-ms", 3000)?;
    let interval = flags.duration("reporting-interval", 5000)?;
    let warmup: u64 = flags.get("warmup-records")?.unwrap_or(0);
    if warmup >= count || (0.0..1e-6).contains(&rate) {
        return usage(
            "--warmup-records must be less than --num-records, and --throughput must not be 0",
        );
    }
    let record = records(call)?;
    let admin = call.connect().await?;
    if warmup > 0 {
        say!(
            call,
            "Warmup first {warmup} records. Steady state results will print after the complete test summary."
        );
    }
    let begin = env.now();
    let mut numbers = 0..count;
    let feed = async |outlet: &RecordSender<'_>| {
        let end = env.now() + round;
        for number in numbers.by_ref() {
            if rate > 0.0
                && let due = begin + (SendSchedule { rate }).due(number)
                && due > env.now()
            {
                env.sleep_until(due).await;
            }
            outlet.send(record(number)).await?;
            if env.now() >= end {
                break;
            }
        }
        Ok(!numbers.is_empty())
    };
    let [mut all, mut steady, mut recent] = [begin; 3].map(SentTally::new);
    let mut failure = None;
    let sent = sending::send_all(call, &admin, feed, |outcome| {
        let now = env.now();
        match outcome {
            Ok((bytes, latency)) => [&mut all, &mut steady, &mut recent]
                .into_iter()
                .for_each(|tally| tally.add(bytes, latency)),
            Err(error) => failure = Some(error),
        }
        if warmup > 0 && all.latencies_ms.len() == warmup {
            steady = SentTally::new(now);
        }
        if now.since(recent.begin) >= interval {
            say!(
                call,
                "{}.",
                std::mem::replace(&mut recent, SentTally::new(now)).rates(now, "records", [1, 1])
            );
        }
    });
    sent.await?;
    if let Some(error) = failure {
        let lost = count - all.latencies_ms.len();
        note(&format!("ERROR {lost} records were not delivered: {}", java::exception(&error)));
        call.fail_at_end();
    }
    call.line(&all.summary(env.now(), "records"));
    if warmup > 0 {
        call.line(&steady.summary(env.now(), "steady state records"));
    }
    Ok(())
}

/// Returns a function that builds the record with a given sequence number.
fn records(call: &ScriptCall) -> ScriptOutcome<impl Fn(u64) -> ProducerRecord> {
    let flags = &call.flags;
    let topic = Str::from(flags.needed::<String>("topic")?);
    let seed = flags.get::<i64>("random-seed")?.unwrap_or(0);
    let random = move |number: u64| {
        u64::from(ottla_client::partitioner::murmur2(
            [seed.to_le_bytes(), number.to_le_bytes()].as_flattened(),
        ))
    };
    let value: Box<dyn Fn(u64) -> Bytes> = match flags.one_of(&[
        "record-size",
        "payload-file",
        "payload-monotonic",
    ])? {
        "record-size" => {
            let size: usize = flags.needed("record-size")?;
            if size > call.properties.producer()?.request_bytes_max {
                return usage(
                    "--record-size is larger than max.request.size: raise that with --command-property",
                );
            }
            let payload = Payload::new(
                (0..Payload::random_bytes(size) as u64).map(|at| random(at) as u8).collect(),
                size,
            );
            Box::new(move |number| payload.value(number))
        }
        "payload-file" => {
            let values = payloads(call)?;
            Box::new(move |number| values[random(!number) as usize % values.len()].clone())
        }
        _ => Box::new(|number| number.to_string().into()),
    };
    let keys =
        flags.choices("key-distribution", &["none", "range", "random"])?.pop().unwrap_or("none");
    let range: Option<NonZeroU64> = flags.get("record-key-range")?;
    if range.is_none() != (keys == "none") {
        return usage("--record-key-range and --key-distribution need each other");
    }
    Ok(move |number| {
        let key = range
            .map(|range| if keys == "random" { random(number) % range } else { number % range });
        ProducerRecord {
            key: key.map(|key| key.to_string().into()),
            ..ProducerRecord::new(&topic, value(number))
        }
    })
}

/// Reads the record values from `--payload-file`. The result has at least one value.
fn payloads(call: &ScriptCall) -> ScriptOutcome<Vec<Bytes>> {
    let path: String = call.flags.needed("payload-file")?;
    say!(call, "Reading payloads from: {}", std::path::absolute(&path)?.display());
    let end = SeparatorPattern::compile(call.flags.text("payload-delimiter")?.unwrap_or("\r?\n"));
    let end = end.map_err(|error| format!("--payload-delimiter: {error}"))?;
    let text = files::text(&path)?;
    let values: Vec<_> = end
        .split(text.as_bytes())
        .map_err(|fault| format!("--payload-delimiter: {fault}"))?
        .into_iter()
        .map(Bytes::copy_from_slice)
        .collect();
    say!(call, "Number of records read: {}", values.len());
    if values.is_empty() { fail(format!("{path} is empty")) } else { Ok(values) }
}

/// The records that were acknowledged since a time.
struct SentTally {
    begin: MonoTime,
    bytes: usize,
    latencies_ms: Histogram<u64>,
}

impl SentTally {
    fn new(begin: MonoTime) -> Self {
        let latencies_ms =
            Histogram::new_with_max(u32::MAX.into(), 3).expect("the bounds are valid");
        SentTally { begin, bytes: 0, latencies_ms }
    }

    fn add(&mut self, bytes: usize, latency: Duration) {
        self.bytes += bytes;
        self.latencies_ms.saturating_record((latency.as_secs_f64() * 1000.0).round() as u64);
    }

    fn rates(&self, now: MonoTime, noun: &str, [rate_digits, digits]: [usize; 2]) -> String {
        let count = self.latencies_ms.len();
        let seconds = now.since(self.begin).as_secs_f64().max(0.001);
        let rate = count as f64 / seconds;
        let megabytes = self.bytes as f64 / seconds / f64::from(1 << 20);
        let mean = self.latencies_ms.mean();
        let max = self.latencies_ms.max() as f64;
        format!(
            "{count} {noun} sent, {rate:.rate_digits$} records/sec ({megabytes:.2} MB/sec), {mean:.digits$} ms avg latency, \
             {max:.digits$} ms max latency"
        )
    }

    fn summary(&self, now: MonoTime, noun: &str) -> String {
        let percentiles = [50.0, 95.0, 99.0, 99.9]
            .map(|rank| format!("{} ms {rank}th", self.latencies_ms.value_at_percentile(rank)));
        format!("{}, {}.", self.rates(now, noun, [6, 2]), percentiles.join(", "))
    }
}
