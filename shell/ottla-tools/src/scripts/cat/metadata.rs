//! `kcat -L` and `kcat -Q`.

use std::collections::BTreeMap;

use ottla_client::cluster::{Cluster, Topic};
use ottla_client::{OffsetSpec, TopicPartition};
use ottla_protocol::{ErrorCode, Str};

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::flags::parsed;
use crate::scripts::layout::{joined, or, quoted};
use crate::scripts::requests;

pub(super) async fn list(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let topic = call.flags.text("t")?;
    let cluster =
        admin.client().metadata(topic.map(|name| vec![Str::copy_from(name)]).as_deref()).await?;
    // librdkafka knows a bootstrap address by an id only if a broker advertises exactly that address.
    let asked = admin.client().options().bootstrap.first().cloned().unwrap_or_default();
    let id =
        cluster.brokers.values().find(|broker| broker.address() == asked).map(|broker| broker.id);
    let (id, origin) = (id.unwrap_or(-1), format!("{asked}/{}", or(id, "bootstrap")));
    if !call.flags.has("J") {
        say!(call, "Metadata for {} (from broker {id}: {origin}):", topic.unwrap_or("all topics"));
        print(call, &cluster);
        return Ok(());
    }
    let broker = |id: i32, name: &str| format!(r#"{{"id":{id},"name":{}}}"#, quoted(name));
    let text = format!(
        r#"{{"originating_broker":{},"query":{{"topic":{}}},"controllerid":{},"brokers":[{}],"topics":[{}]}}"#,
        broker(id, &origin),
        quoted(topic.unwrap_or("*")),
        cluster.controller_id,
        joined(cluster.brokers.values().map(|one| broker(one.id, &one.address())), ","),
        joined(cluster.topics.values().map(json), ","),
    );
    call.write(text.as_bytes());
    Ok(())
}

fn print(call: &ScriptCall, cluster: &Cluster) {
    say!(call, " {} brokers:", cluster.brokers.len());
    for broker in cluster.brokers.values() {
        let role = if broker.id == cluster.controller_id { " (controller)" } else { "" };
        say!(call, "  broker {} at {}{role}", broker.id, broker.address());
    }
    say!(call, " {} topics:", cluster.topics.len());
    for topic in cluster.topics.values() {
        say!(
            call,
            "  topic \"{}\" with {} partitions:{}",
            topic.name,
            topic.partitions.len(),
            error(" ", topic.error_code, "")
        );
        for one in &topic.partitions {
            let replicas = joined(&one.replicas, ",");
            let isr = joined(&one.isr, ",");
            let error = error(", ", one.error_code, "");
            say!(
                call,
                "    partition {}, leader {}, replicas: {replicas}, isrs: {isr}{error}",
                one.index,
                one.leader
            );
        }
    }
}

fn json(topic: &Topic) -> String {
    let error = |code| error(r#""error":""#, code, "\",");
    let partitions = topic.partitions.iter().map(|one| {
        let [replicas, isr] = [&one.replicas, &one.isr]
            .map(|ids| joined(ids.iter().map(|id| format!(r#"{{"id":{id}}}"#)), ","));
        format!(
            r#"{{"partition":{},{}"leader":{},"replicas":[{replicas}],"isrs":[{isr}]}}"#,
            one.index,
            error(one.error_code),
            one.leader
        )
    });
    format!(
        r#"{{"topic":{},{}"partitions":[{}]}}"#,
        quoted(&topic.name),
        error(topic.error_code),
        joined(partitions, ",")
    )
}

/// Formats a metadata error in librdkafka's words, between `before` and `after`. The result is empty if there is no error.
fn error(before: &str, code: i16, after: &str) -> String {
    let name = ErrorCode::from_code_or_unknown(code)
        .name()
        .trim_end_matches("_EXCEPTION")
        .replace('_', " ");
    if code == 0 {
        String::new()
    } else {
        format!("{before}Broker: {}{}{after}", &name[..1], name[1..].to_lowercase())
    }
}

pub(super) async fn query(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let mut wanted = Vec::new();
    for text in call.flags.all("t") {
        let [topic, index, time] = text.split(':').collect::<Vec<_>>()[..] else {
            return usage("-Q needs -t TOPIC:PARTITION:TIMESTAMP");
        };
        let partition = TopicPartition::new(topic.to_owned(), parsed("t", index)?);
        requests::existing(admin, &partition).await?;
        wanted.push((partition, OffsetSpec::Timestamp(parsed("t", time)?)));
    }
    let mut topics: BTreeMap<String, String> = BTreeMap::new();
    for (TopicPartition { topic, partition }, found) in
        admin.list_offsets(&wanted, call.properties.isolation()?).await?
    {
        if call.flags.has("J") {
            *topics.entry(quoted(&topic)).or_default() +=
                &format!(r#","{partition}":{{"partition":{partition},"offset":{}}}"#, found.offset);
        } else {
            say!(call, "{topic} [{partition}] offset {}", found.offset);
        }
    }
    if !topics.is_empty() {
        let topics = topics
            .iter()
            .map(|(topic, offsets)| format!(r#"{topic}:{{"topic":{topic}{offsets}}}"#));
        call.write(format!("{{{}}}", joined(topics, ",")).as_bytes());
    }
    Ok(())
}
