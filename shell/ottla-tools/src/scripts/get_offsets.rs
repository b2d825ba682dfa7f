//! `kafka-get-offsets`.

use std::ops::Range;

use ottla_client::{OffsetSpec, TopicPartition};
use ottla_protocol::Str;

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::{FlagSyntax, parsed};
use crate::scripts::requests::{self, TopicPattern};
use crate::scripts::script::{BROKER_LIST, CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-get-offsets",
    about: "prints topic:partition:offset for partitions.",
    help: &[SERVER, BROKER_LIST, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --topic REGEX                   Only these topics.
  --partitions LIST               Only these partitions, separated by commas.
  --topic-partitions LIST         Topics and partitions together: a:0,b.*:2-5,c. A range leaves out its end.
  --time TIME                     Milliseconds since 1970, or latest (-1), earliest (-2), max-timestamp (-3),
                                  earliest-local (-4), latest-tiered (-5), earliest-pending-upload (-6).
  --exclude-internal-topics       Leave out Kafka's own topics.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    const TIMES: [&str; 6] = [
        "latest",
        "earliest",
        "max-timestamp",
        "earliest-local",
        "latest-tiered",
        "earliest-pending-upload",
    ];
    call.take_broker_list()?;
    let flags = &call.flags;
    flags.excludes("topic-partitions", &["topic", "partitions"])?;
    let time = flags.text("time")?.unwrap_or("latest");
    let time = TIMES
        .iter()
        .position(|name| *name == time)
        .map_or_else(|| parsed("time", time), |at| Ok(-1 - at as i64))?;
    let pattern = TopicPattern::of_list(flags.text("topic")?.unwrap_or(".*"))?;
    let indexes = flags.list("partitions")?;
    let rules = flags
        .list::<String>("topic-partitions")?
        .iter()
        .map(|text| rule(text))
        .collect::<ScriptOutcome<Vec<_>>>()?;
    let admin = call.connect().await?;
    let cluster = admin.list_topics().await?;
    let topics = cluster
        .topics
        .values()
        .filter(|topic| !(topic.is_internal && flags.has("exclude-internal-topics")));
    let names: Vec<Str> = pattern.select(topics.map(|topic| &topic.name))?.into_iter().collect();
    let rules = rules.iter().map(|(topics, range)| Ok((topics.select(names.iter())?, range)));
    let rules = rules.collect::<ScriptOutcome<Vec<_>>>()?;
    let mut partitions = requests::partitions(&admin, &names).await?;
    partitions.retain(|one| indexes.is_empty() || indexes.contains(&one.partition));
    partitions.retain(|one| {
        rules.is_empty()
            || rules.iter().any(|(topics, range)| {
                topics.contains(&one.topic) && range.contains(&one.partition)
            })
    });
    if partitions.is_empty() {
        return fail("Could not match any topic-partitions with the specified filters");
    }
    let mut found =
        Vec::from_iter(requests::offsets(&admin, &partitions, OffsetSpec::Timestamp(time)).await?);
    // Kafka's script sorts by text, so partition 10 comes before partition 2.
    found.sort_by_cached_key(|(partition, _)| partition.to_string());
    for (TopicPartition { topic, partition }, offset) in
        found.iter().filter(|(_, offset)| *offset >= 0)
    {
        say!(call, "{topic}:{partition}:{offset}");
    }
    Ok(())
}

fn rule(text: &str) -> ScriptOutcome<(TopicPattern, Range<i32>)> {
    let (topics, range) = text.split_once(':').unwrap_or((text, ""));
    let number = |text: &str, missing: i32| {
        if text.is_empty() { Ok(missing) } else { parsed("topic-partitions", text) }
    };
    let range = match range.split_once('-') {
        Some((from, to)) => number(from, 0)?..number(to, i32::MAX)?,
        None => number(range, 0)?..number(range, i32::MAX)?.saturating_add(1),
    };
    Ok((TopicPattern::of_list(if topics.is_empty() { ".*" } else { topics })?, range))
}
