//! Topics that appear, grow, vanish, lose records or refuse them.

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{NewTopic, ProducerRecord};
use ottla_env::sim::LossPlan;
use ottla_mirror::{MirrorOptions, dry_run};

use crate::site::{Site, all_topics, catch_up, mirror, record, refusal, run, until};

#[test]
fn new_topics_and_partitions_are_copied_with_their_settings() {
    run(1, 1, async |sim, source, target| {
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.is_target_up).await;
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "77000"),
            ("message.timestamp.type", "LogAppendTime"),
        ];
        source.create("t", 2, &settings).await;
        source.create("_private", 1, &[]).await;
        source.write("t", 0..50).await;
        until(&source.env, &running, |all| all.records == 50).await;
        source.admin().create_partitions(&"t".into(), 5, false).await.unwrap();
        source.write("t", 50..100).await;
        until(&source.env, &running, |all| all.records == 100).await;
        assert!(target.kept("t").await == source.kept("t").await);
        assert_eq!(target.kept("t").await.len(), 5);
        assert_eq!(target.topics().await, ["t"]);
        let copied = target.admin().describe_configs(&Resource::Topic("t".into())).await.unwrap();
        let value = |key| copied.iter().find(|one| one.name == key)?.value.as_deref();
        assert_eq!(
            settings.map(|(key, _)| value(key).unwrap()),
            ["compact", "77000", "CreateTime"]
        );
    });
}

#[test]
fn a_topic_that_is_created_again_is_copied_from_its_beginning() {
    run(2, 1, async |sim, source, target| {
        source.create("t", 1, &[]).await;
        source.write("t", 0..10).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.records == 10).await;
        // The new log is longer than the old one by the time that the mirror sees it.
        sim.pause("m");
        source.admin().delete_topic(&"t".into()).await.unwrap();
        source.create("t", 1, &[]).await;
        source.write("t", 10..40).await;
        sim.resume("m");
        until(&source.env, &running, |all| all.records == 40).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..40));

        target.admin().delete_topic(&"t".into()).await.unwrap();
        until(&source.env, &running, |all| all.records == 70).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter(10..40));

        // Deleting the topic loses the records that the mirror has not yet written to the target.
        sim.kill("t0");
        source.write("t", 40..45).await;
        until(&source.env, &running, |all| all.lag == Some(5)).await;
        source.admin().delete_topic(&"t".into()).await.unwrap();
        sim.sleep(std::time::Duration::from_secs(30)).await;
        target.restart(0).await;
        until(&source.env, &running, |all| all.lost == 5 && all.lag == Some(0)).await;
    });
}

#[test]
fn a_copy_to_the_end_fails_if_its_topic_was_created_again() {
    for new_end in [15, 20] {
        run(7, 1, async |_, source, target| {
            source.create("t", 2, &[]).await;
            source.write("t", 0..10).await;
            catch_up((source, target), all_topics()).await;
            source.write("t", 10..15).await;
            source.admin().delete_topic(&"t".into()).await.unwrap();
            source.create("t", 2, &[]).await;
            source.write("t", 15..new_end).await;
            let report = dry_run(source.client(), target.client(), all_topics()).await.unwrap();
            assert_eq!(report.faults(), 1);
            let refusal = refusal((source, target), all_topics()).await;
            assert!(refusal.contains("topic \"t\" was deleted and created again"), "{refusal}");
            assert_eq!(catch_up((source, target), keeping_lost_records()).await.records, 0);
            let mut numbers = target.numbers("t").await;
            numbers.sort_unstable();
            assert_eq!(numbers, Vec::from_iter((0..10).chain(15..new_end)));
        });
    }
}

#[test]
fn after_a_truncation_the_new_records_at_old_offsets_are_copied() {
    for new_end in [25, 60] {
        run(3, 1, async |sim, source, target| {
            source.create("t", 1, &[]).await;
            source.write("t", 0..10).await;
            let backup = sim.disk("s0").after(&LossPlan::kill());
            source.write("t", 10..20).await;
            catch_up((source, target), all_topics()).await;
            let source = &Site::start_on(sim, "r", vec![sim.node_on("r0", backup)]).await;
            source.write("t", 20..new_end).await;
            assert_eq!(catch_up((source, target), keeping_lost_records()).await.truncations, 1);
            assert!(
                refusal((source, target), all_topics())
                    .await
                    .contains("copies that the source has lost")
            );
            assert_eq!(target.numbers("t").await, Vec::from_iter(0..new_end));
        });
    }
}

#[test]
fn a_record_that_is_too_large_blocks_only_its_partition_until_the_limit_is_raised() {
    run(4, 1, async |sim, source, target| {
        for topic in ["large", "other"] {
            source.create(topic, 1, &[("max.message.bytes", "8000000")]).await;
            target.create(topic, 1, &[("max.message.bytes", "4000")]).await;
        }
        let large = ProducerRecord { value: Some(vec![1; 5 << 20].into()), ..record("large", 0) };
        source.send(vec![large, record("large", 1)]).await;
        source.write("other", 0..50).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.records == 50 && all.blocked == 1).await;
        let raised = [ConfigChange::Set("max.message.bytes".into(), "8000000".into())];
        target
            .admin()
            .alter_configs(&Resource::Topic("large".into()), &raised, false)
            .await
            .unwrap();
        until(&source.env, &running, |all| all.records == 52 && all.blocked == 0).await;
        for topic in ["large", "other"] {
            assert!(target.kept(topic).await == source.kept(topic).await, "{topic}");
        }
    });
}

#[test]
fn the_leader_epoch_shows_a_truncation_whatever_the_times_are() {
    run(5, 3, async |sim, source, target| {
        let configs = vec![("unclean.leader.election.enable".into(), "true".into())];
        let topic = NewTopic { assignments: vec![vec![1, 2]], configs, ..NewTopic::new("t") };
        source.admin().create_topic(&topic, false).await.unwrap();
        let write = async |numbers: std::ops::Range<i64>| {
            let old = |number| ProducerRecord { timestamp: Some(1), ..record("t", number) };
            source.send(numbers.map(old).collect()).await;
        };
        write(0..10).await;
        sim.kill("s1");
        write(10..20).await;
        catch_up((source, target), all_topics()).await;
        sim.kill("s0");
        source.restart(1).await;
        write(20..60).await;
        assert_eq!(catch_up((source, target), keeping_lost_records()).await.truncations, 1);
        assert!(
            refusal((source, target), all_topics())
                .await
                .contains("copies that the source has lost")
        );
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..60));
    });
}

#[test]
fn many_refused_partitions_leave_time_for_the_others() {
    run(6, 1, async |sim, source, target| {
        source.create("bad", 16, &[]).await;
        target.create("bad", 16, &[("cleanup.policy", "compact")]).await;
        let keyless = |at| ProducerRecord { key: None, partition: Some(at), ..record("bad", 0) };
        source.send((0..16).map(keyless).collect()).await;
        source.write("good", 0..2).await;
        let options = MirrorOptions { keeps_settings: true, ..all_topics() };
        let running = mirror(&sim.node("m"), (source, target), options);
        until(&source.env, &running, |all| all.records == 2 && all.blocked == 16).await;
        let mended = [ConfigChange::Set("cleanup.policy".into(), "delete".into())];
        target.admin().alter_configs(&Resource::Topic("bad".into()), &mended, false).await.unwrap();
        until(&source.env, &running, |all| all.records == 18 && all.blocked == 0).await;
    });
}

fn keeping_lost_records() -> ottla_mirror::MirrorOptions {
    ottla_mirror::MirrorOptions { allows_other_writers: true, ..all_topics() }
}
