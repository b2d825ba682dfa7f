//! `kafka-console-share-consumer`.

use std::pin::pin;
use std::time::Duration;

use ottla_client::{
    AckOutcome, LockedRecord, ShareAcquireMode, ShareConsumer, ShareConsumerOptions,
};
use ottla_env::Env;
use ottla_env::os::{OsEnv, ShutdownSignals, output_closed, shutdown_signal};
use ottla_protocol::Str;

use crate::scripts::call::{ScriptCall, note};
use crate::scripts::console_consumer::formatter::RecordFormatter;
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::flags::FlagSyntax;
use crate::scripts::reading;
use crate::scripts::script::{ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-console-share-consumer",
    about: "takes records as a member of a share group, and writes them to standard output.",
    help: &[SERVER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --topic NAME                    The topic.
  --group NAME                    The share group; by default console-share-consumer.
  --release                       Release each record in place of accepting it.
  --reject                        Reject each record in place of accepting it.
  --reject-message-on-error       Reject a record that cannot be deserialized, and go on.
  --max-messages N                End after so many records.
  --timeout-ms MS                 End after so long without a record.
  --command-config, --consumer-config FILE  Settings of the consumer.
  --command-property, --consumer-property KEY=VALUE  A setting of the consumer; may be repeated.
  --formatter CLASS               Kafka's Default-, Logging-, NoOp- or OffsetsMessageFormatter.
  --formatter-property, --property KEY=VALUE  How records are written: as in kafka-console-consumer, and print.delivery.
  --formatter-config FILE         The same from a file.
  --key-deserializer CLASS        One of Kafka's deserializers for strings and numbers.
  --value-deserializer CLASS      The same for values.
  --enable-systest-events         Print shutdown_complete at the end.";

const DEFAULT_NAME: &str = "console-share-consumer";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.properties.set_default("client.id", DEFAULT_NAME);
    call.flags.excludes("reject", &["release"])?;
    let topic = [Str::from(call.flags.needed::<String>("topic")?)];
    let options = options(call)?;
    let formatter = RecordFormatter::of(&call.flags)?;
    let admin = call.try_connect().await?;
    let is_connected = !admin.client().cluster().brokers.is_empty();
    if is_connected && call.properties.is_on("allow.auto.create.topics", true) {
        reading::create(&admin, &topic).await?;
    }
    let mut signals = shutdown_signal()?;
    let batch = options.poll_records_max;
    let mut consumer = ShareConsumer::new(admin.client().clone(), options);
    consumer.subscribe(topic);
    let mut copying = ShareConsumeLoop { call, consumer, formatter, count: 0 };
    let copied = copying.run(batch, &mut signals).await;
    let ShareConsumeLoop { consumer, count, .. } = copying;
    tokio::select! {
        biased;
        outcomes = consumer.close() => warn(&outcomes),
        signal = signals.next() => return Err(signal.into()),
    }
    note(&format!("Processed a total of {count} messages"));
    if call.flags.has("enable-systest-events") {
        call.line("shutdown_complete");
    }
    copied
}

fn options(call: &ScriptCall) -> ScriptOutcome<ShareConsumerOptions> {
    let properties = &call.properties;
    let group = match (call.flags.text("group")?, properties.text("group.id")) {
        (Some(one), Some(other)) if one != other => {
            return usage(format!("--group contradicts group.id={other}: remove one of them"));
        }
        (one, other) => one.or(other).unwrap_or(DEFAULT_NAME),
    };
    let mut options = ShareConsumerOptions::new(Str::copy_from(group));
    options.poll_records_max =
        properties.number("max.poll.records", options.poll_records_max)?.max(1);
    options.fetch_max_bytes = properties.number("fetch.max.bytes", options.fetch_max_bytes)?;
    options.fetch_max_wait = properties.duration("fetch.max.wait.ms", options.fetch_max_wait)?;
    options.idle_max = properties.duration("max.poll.interval.ms", options.idle_max)?;
    options.rack = properties.text("client.rack").map(Str::copy_from);
    let mode = properties.text("share.acquire.mode").map(str::to_ascii_lowercase);
    options.acquire_mode = match mode.as_deref() {
        None | Some("batch_optimized") => ShareAcquireMode::BatchOptimized,
        Some("record_limit") => ShareAcquireMode::RecordLimit,
        Some(_) => return usage("share.acquire.mode must be batch_optimized or record_limit"),
    };
    Ok(options)
}

struct ShareConsumeLoop<'a> {
    call: &'a ScriptCall,
    consumer: ShareConsumer<OsEnv>,
    formatter: RecordFormatter,
    count: usize,
}

impl ShareConsumeLoop<'_> {
    async fn run(&mut self, batch: usize, signals: &mut ShutdownSignals) -> ScriptOutcome {
        const POLL: Duration = Duration::from_secs(1);
        let env = &self.call.env;
        let flags = &self.call.flags;
        let limit = flags.get::<i64>("max-messages")?.and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.unwrap_or(usize::MAX);
        let idle_ms = flags.get::<i64>("timeout-ms")?.and_then(|ms| u32::try_from(ms).ok());
        let idle_max = Duration::from_millis(idle_ms.unwrap_or(0).into());
        let mut stdout_closed = pin!(output_closed());
        let mut idle_since = env.now();
        while self.count < limit {
            let left = limit - self.count;
            let polling = async {
                warn(&self.consumer.commit().await);
                self.consumer.poll_up_to(batch.min(left), POLL).await
            };
            let polled = tokio::select! {
                biased;
                signal = signals.next() => return Err(signal.into()),
                () = &mut stdout_closed => break,
                polled = polling => polled,
                () = env.sleep_until(idle_since + idle_max), if idle_ms.is_some() => {
                    note("org.apache.kafka.common.errors.TimeoutException: no record arrived within the time limit");
                    break;
                }
            };
            match polled {
                Ok(records) if records.is_empty() => {}
                Ok(records) => {
                    for record in records.into_iter().take(left) {
                        if !self.write(record)? {
                            return Ok(());
                        }
                    }
                    idle_since = env.now();
                }
                Err(error) if error.is_retriable() => note(&format!("warning: {error}")),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Writes a record and then acknowledges it. Returns whether standard output took it.
    fn write(&mut self, record: LockedRecord) -> ScriptOutcome<bool> {
        let flags = &self.call.flags;
        let mut out = Vec::new();
        let formatted = self.formatter.write(&record, Some(record.delivery_count()), &mut out);
        if let Err(fault) = &formatted {
            let text = format!(
                "offset {} of {}-{}: {fault}",
                record.offset, record.topic, record.partition
            );
            if !flags.has("reject-message-on-error") {
                return fail(text);
            }
            note(&format!("warning: rejecting {text}"));
        }
        if !self.call.write(&out) {
            return Ok(false);
        }
        self.count += 1;
        if formatted.is_err() || flags.has("reject") {
            self.consumer.reject(record);
        } else if flags.has("release") {
            self.consumer.release(record);
        } else {
            self.consumer.accept(record);
        }
        Ok(true)
    }
}

fn warn(outcomes: &[AckOutcome]) {
    let errors = Vec::from_iter(outcomes.iter().filter_map(|one| one.result.as_ref().err()));
    if let Some(error) = errors.first() {
        note(&format!("warning: {} records may be delivered again: {error}", errors.len()));
    }
}
