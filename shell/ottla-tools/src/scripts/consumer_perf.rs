//! `kafka-consumer-perf-test`.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::MonoTime;

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::java;
use crate::scripts::reading::{ReadScope, ScriptReader};
use crate::scripts::script::{BROKER_LIST, ClientScript, SERVER, ZOOKEEPER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-consumer-perf-test",
    about: "measures how fast a cluster returns records.",
    help: &[SERVER, BROKER_LIST, ZOOKEEPER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --topic NAME                    The topic.
  --include REGEX                 All topics whose name matches.
  --num-records, --messages N     Number of records.
  --group NAME                    The group. The default is a new one.
  --from-latest                   Without a committed offset, start at the end.
  --fetch-size BYTES              max.partition.fetch.bytes
  --timeout [MS]                  End after so long without a record. The default is 10000.
  --command-config, --consumer.config FILE  Settings of the consumer.
  --command-property KEY=VALUE    A setting of the consumer; may be repeated.
  --show-detailed-stats           Print a line for each interval, in place of a total.
  --reporting-interval MS         That interval. The default is 5000.
  --date-format PATTERN           With the letters y, M, d, H, m, s and S. Times are in UTC.
  --hide-header                   Leave out the titles.
  --print-metrics                 Ignored: those are metrics of Java's client.
  --socket-buffer-size BYTES      Ignored: the system sizes the buffers.
  --threads, --num-fetch-threads N  Ignored, as in Kafka.";

/// The totals of a run at one time.
#[derive(Clone, Copy)]
struct ReadTally {
    at: MonoTime,
    records: usize,
    bytes: usize,
    joining: Duration,
}

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.take_broker_list()?;
    call.properties.set_from(
        &call.flags,
        &[("group", "group.id"), ("fetch-size", "max.partition.fetch.bytes")],
    )?;
    call.properties.set_default("client.id", "perf-consumer-client");
    call.properties.set(
        "auto.offset.reset",
        if call.flags.has("from-latest") { "latest" } else { "earliest" },
    );
    if !call.flags.has("group") {
        // Use a random group id, as Kafka does. The properties file may belong to an application, whose offsets must not be moved.
        call.properties
            .set("group.id", &format!("perf-consumer-{}", call.env.random_u64() % 100_000));
    }
    measure(call).await
}

async fn measure(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let env = &call.env;
    let count = flags.needed::<usize>("num-records")?;
    let is_detailed = flags.has("show-detailed-stats");
    let idle = flags.duration("timeout", 10_000)?;
    let interval = flags.duration("reporting-interval", 5000)?;
    let pattern = flags.text("date-format")?.unwrap_or("yyyy-MM-dd HH:mm:ss:SSS");
    let scope = ReadScope::of(call)?;
    let admin = call.connect().await?;
    let mut reader = ScriptReader::open(call, &admin, scope)?;
    reader.idle_max = Some(idle);
    let began = java::date(pattern, env.wall_ms())?;
    let first = ReadTally { at: env.now(), records: 0, bytes: 0, joining: Duration::ZERO };
    if !flags.has("hide-header") {
        say!(
            call,
            "{}, {TITLES}",
            if is_detailed { "time, threadId" } else { "start.time, end.time" }
        );
    }
    let measured = async {
        let mut now = first;
        let mut reported = first;
        while now.records < count {
            // Poll briefly while the member is joining, so that the time of the join is measured precisely.
            let is_joining = reader.following.consumer.assignment().next().is_none();
            let Some(records) =
                reader.next(Duration::from_millis(if is_joining { 1 } else { 100 })).await?
            else {
                let ms = idle.as_millis();
                say!(
                    call,
                    "WARNING: Exiting before consuming the expected number of records: timeout ({ms} ms) exceeded. \
                     You can use the --timeout option to increase the timeout."
                );
                break;
            };
            let before = std::mem::replace(&mut now.at, env.now());
            now.joining += now.at.since(before) * u32::from(is_joining);
            now.records += records.len();
            now.bytes += records
                .iter()
                .flat_map(|one| [&one.key, &one.value])
                .flatten()
                .map(Bytes::len)
                .sum::<usize>();
            if is_detailed && now.at.since(reported.at) >= interval {
                say!(call, "{}, 0, {}", java::date(pattern, env.wall_ms())?, now.since(reported));
                reported = now;
            }
        }
        if !is_detailed {
            say!(call, "{began}, {}, {}", java::date(pattern, env.wall_ms())?, now.since(first));
        }
        Ok(())
    };
    measured.await.and(reader.close().await)
}

impl ReadTally {
    /// The totals, and the rates since an earlier time.
    fn since(self, earlier: ReadTally) -> String {
        let all = self.at.since(earlier.at);
        let joining = self.joining - earlier.joining;
        let megabytes = |bytes: usize| bytes as f64 / f64::from(1 << 20);
        let amounts =
            [megabytes(self.bytes - earlier.bytes), (self.records - earlier.records) as f64];
        let [[bytes, records], [fetched_bytes, fetched_records]] = [all, all - joining]
            .map(|time| amounts.map(|amount| amount / time.as_secs_f64().max(0.001)));
        format!(
            "{:.4}, {bytes:.4}, {}, {records:.4}, {}, {}, {fetched_bytes:.4}, {fetched_records:.4}",
            megabytes(self.bytes),
            self.records,
            joining.as_millis(),
            (all - joining).as_millis()
        )
    }
}

const TITLES: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, \
    fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
