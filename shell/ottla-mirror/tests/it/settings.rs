//! The target keeps what the source keeps, with as many replicas.

use std::time::Duration;

use ottla_client::admin::Resource;
use ottla_mirror::{MirrorOptions, NameChoice};

use crate::site::{all_topics, catch_up, mirror, refusal, run, until};

fn topic(name: &'static str) -> Resource {
    Resource::Topic(name.into())
}

#[test]
fn defaults_of_the_target_drop_nothing_and_later_changes_follow() {
    run(1, 1, async |sim, source, target| {
        target.set(Resource::Broker(None), "log.retention.bytes", "1000").await;
        source.create("made", 1, &[("cleanup.policy", "compact")]).await;
        target.create("made", 1, &[]).await;
        source.write("new", 0..5).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.records == 5).await;
        assert_eq!(target.setting(topic("made"), "cleanup.policy").await, "compact");
        assert_eq!(target.setting(topic("new"), "retention.bytes").await, "-1");
        for ms in ["-1", "3600000"] {
            source.set(topic("new"), "retention.ms", ms).await;
            sim.sleep(Duration::from_secs(15)).await;
            assert_eq!(target.setting(topic("new"), "retention.ms").await, ms);
        }
        // An operator's own value stays, and the copy goes on.
        target.set(topic("new"), "retention.ms", "600000").await;
        until(&source.env, &running, |all| all.blocked == 1).await;
        source.write("new", 5..10).await;
        until(&source.env, &running, |all| all.records == 10).await;
        assert_eq!(target.setting(topic("new"), "retention.ms").await, "600000");
    });
}

#[test]
fn a_target_that_would_drop_records_gets_none_until_that_is_accepted() {
    run(2, 1, async |sim, source, target| {
        source.write("short", 0..5).await;
        target.create("short", 1, &[("retention.ms", "600000")]).await;
        source.create("used", 1, &[("cleanup.policy", "compact")]).await;
        source.write("used", 0..5).await;
        target.write("used", 5..6).await;
        let reason = refusal((source, target), all_topics()).await;
        assert!(reason.contains("retention.ms=600000 instead of 604800000"), "{reason}");
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| (all.records, all.blocked, all.lag) == (0, 2, Some(10)))
            .await;
        drop(running);
        let accepted =
            MirrorOptions { keeps_settings: true, allows_other_writers: true, ..all_topics() };
        assert_eq!(catch_up((source, target), accepted).await.records, 10);
        assert_eq!(target.setting(topic("used"), "cleanup.policy").await, "delete");
    });
}

#[test]
fn a_broker_that_is_away_does_not_lower_the_replicas() {
    run(3, 3, async |sim, source, target| {
        sim.kill("t2");
        sim.sleep(Duration::from_secs(20)).await;
        source.write("t", 0..5).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        sim.sleep(Duration::from_secs(20)).await;
        target.restart(2).await;
        until(&source.env, &running, |all| all.records == 5).await;
        let cluster = target.admin().list_topics().await.unwrap();
        let mut partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
        assert!(partitions.all(|one| one.replicas.len() == 3), "{cluster:?}");
    });
}

#[test]
fn a_name_that_is_missing_ends_the_copy_before_it_begins() {
    run(4, 1, async |_, source, target| {
        source.write("t", 0..5).await;
        let topics = NameChoice::new(&["t".to_owned(), "ordres".to_owned()], &[]).unwrap();
        let reason = refusal((source, target), MirrorOptions { topics, ..all_topics() }).await;
        assert!(reason.contains("\"ordres\""), "{reason}");
        assert_eq!(target.topics().await, [""; 0]);
    });
}
