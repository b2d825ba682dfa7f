//! `kafka-console-consumer`.

use std::time::Duration;

use ottla_client::{OffsetSpec, TopicPartition};

use crate::scripts::call::{ScriptCall, note};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, parsed};
use crate::scripts::reading::{ReadScope, ScriptReader};
use crate::scripts::script::{ClientScript, SERVER, ZOOKEEPER};

pub(crate) mod formatter;

use formatter::RecordFormatter;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-console-consumer",
    about: "writes records to standard output.",
    help: &[SERVER, ZOOKEEPER, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --topic NAME                    The topic.
  --include, --whitelist REGEX    All topics whose name matches.
  --partition N                   Only this partition.
  --offset OFFSET                 Start in that partition: a number, earliest or latest.
  --from-beginning                Without a committed offset, start at the first record and not at the end.
  --group NAME                    Read as a member of this group, and commit offsets.
  --max-messages N                End after so many records.
  --timeout-ms MS                 End after so long without a record.
  --isolation-level LEVEL         read_uncommitted or read_committed.
  --command-config, --consumer.config FILE  Settings of the consumer.
  --command-property, --consumer-property KEY=VALUE  A setting of the consumer; may be repeated.
  --formatter CLASS               Kafka's Default-, Logging-, NoOp- or OffsetsMessageFormatter.
  --formatter-property, --property KEY=VALUE  How records are written: print.timestamp, print.partition, print.offset,
                                  print.epoch, print.headers, print.key, print.value, key.separator, line.separator,
                                  headers.separator, null.literal, and key., value. and headers.deserializer.
  --formatter-config FILE         The same from a file.
  --key-deserializer CLASS        One of Kafka's deserializers for strings and numbers.
  --value-deserializer CLASS      The same for values.
  --skip-message-on-error         Go on after a record that cannot be deserialized.
  --enable-systest-events         Print shutdown_complete at the end.
  --new-consumer                  Ignored.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    configure(call)?;
    let flags = &call.flags;
    let formatter = RecordFormatter::of(flags)?;
    let mut scope = ReadScope::of(call)?;
    let admin = call.try_connect().await?;
    let mut partition = None;
    if let (Some(index), ReadScope::Topics(names)) = (flags.get("partition")?, &scope) {
        let cluster = admin.client().topics(names, true).await?;
        if cluster.topic(&names[0]).and_then(|topic| topic.partition(index)).is_none() {
            return fail(format!("topic {} has no partition {index}", names[0]));
        }
        scope = ReadScope::Partitions(vec![
            partition.insert(TopicPartition::new(&names[0], index)).clone(),
        ]);
    }
    let mut reader = ScriptReader::open(call, &admin, scope)?;
    let idle_ms = flags.get::<i64>("timeout-ms")?.and_then(|ms| u32::try_from(ms).ok());
    reader.idle_max = idle_ms.map(|ms| Duration::from_millis(ms.into()));
    if let Some(partition) = &partition {
        let usual = if flags.has("from-beginning") { "earliest" } else { "latest" };
        let consumer = &mut reader.following.consumer;
        match flags.text("offset")?.unwrap_or(usual).to_ascii_lowercase().as_str() {
            "earliest" => consumer.seek_to(partition, OffsetSpec::Earliest)?,
            "latest" => consumer.seek_to(partition, OffsetSpec::Latest)?,
            text if text.starts_with('-') => return usage("--offset must not be negative"),
            text => consumer.seek(partition, parsed("offset", text)?)?,
        }
    }
    let mut count = 0;
    let copied = copy(call, &mut reader, &formatter, &mut count).await;
    let closed = reader.close().await;
    note(&format!("Processed a total of {count} messages"));
    if flags.has("enable-systest-events") {
        call.line("shutdown_complete");
    }
    copied.and(closed)
}

fn configure(ScriptCall { flags, properties, .. }: &mut ScriptCall) -> ScriptOutcome {
    flags.only_with(&["offset"], "partition")?;
    flags.only_with(&["partition"], "topic")?;
    flags.excludes("offset", &["from-beginning"])?;
    let reset = flags.has("from-beginning").then_some("earliest");
    for (flag, key, value) in [
        ("group", "group.id", flags.text("group")?),
        ("from-beginning", "auto.offset.reset", reset),
    ] {
        let Some(value) = value else { continue };
        if let Some(other) = properties.text(key).filter(|other| *other != value) {
            return usage(format!("--{flag} contradicts {key}={other}: remove one of them"));
        }
        properties.set(key, value);
    }
    if flags.has("partition") && properties.text("group.id").is_some() {
        return usage("--partition cannot be used with a group");
    }
    properties.set_default("client.id", "console-consumer");
    properties.set_from(flags, &[("isolation-level", "isolation.level")])
}

async fn copy(
    call: &ScriptCall,
    reader: &mut ScriptReader<'_>,
    formatter: &RecordFormatter,
    count: &mut usize,
) -> ScriptOutcome {
    const POLL: Duration = Duration::from_millis(250);
    let limit =
        call.flags.get::<i64>("max-messages")?.and_then(|limit| usize::try_from(limit).ok());
    let limit = limit.unwrap_or(usize::MAX);
    while *count < limit
        && let Some(records) = reader.next(POLL).await?
    {
        let mut out = Vec::new();
        let mut taken = 0;
        let mut result = Ok(());
        for record in records.iter().take(limit - *count) {
            if let Err(fault) = formatter.write(record, None, &mut out) {
                let text = format!(
                    "offset {} of {}-{}: {fault}",
                    record.offset, record.topic, record.partition
                );
                if !call.flags.has("skip-message-on-error") {
                    result = fail(text);
                    break;
                }
                note(&format!("warning: skipping {text}"));
            }
            taken += 1;
        }
        if !call.write(&out) {
            return reader.seek_back(&records);
        }
        *count += taken;
        reader.seek_back(&records[taken..])?;
        result?;
    }
    Ok(())
}
