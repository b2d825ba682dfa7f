//! The dry run, and the comparison of both sides.

use ottla_client::admin::Resource;
use ottla_client::{ProducerRecord, TopicPartition};
use ottla_mirror::{MirrorOptions, MirrorReport, MirrorVerdict, dry_run, verify};

use crate::site::{Site, all_topics, catch_up, choice, mirror, record, refusal, run, until};

#[test]
fn a_dry_run_lists_what_is_copied_and_left_out_and_changes_nothing() {
    run(1, 1, async |_, source, target| {
        source.create("t", 2, &[("unclean.leader.election.enable", "true")]).await;
        source.write("t", 0..10).await;
        source.write("_own", 0..1).await;
        let offsets =
            [("t", 3), ("_own", 1)].map(|(topic, at)| (TopicPartition::new(topic, 0), at));
        source.admin().set_group_offsets(&"g".into(), &offsets.into()).await.unwrap();
        let report = dry_run(source.client(), target.client(), all_groups()).await.unwrap();
        let lines = report
            .lines
            .iter()
            .map(|one| format!("{} {} {}: {}", one.verdict.word(), one.kind, one.name, one.detail));
        let expected = [
            "left out topic _own: only a pattern that begins with _ chooses such a name",
            "copy topic t: 10 offsets to the new topic t with 2 partitions and 1 replica",
            "left out topic t: unclean.leader.election.enable: the target's brokers decide that",
            "left out schema *: the source has no topic _schemas",
            "left out group g: its offsets in topic _own, which is not copied",
            "copy group g: offsets in 1 partition",
            "left out acl *: --acls is not given",
            "left out quota *: --quotas is not given",
            "left out user *: no client can read passwords; add users in the target",
        ];
        assert_eq!(Vec::from_iter(lines), expected);
        assert_eq!(target.topics().await, [""; 0]);
    });
}

#[test]
fn each_kind_of_difference_is_found() {
    run(2, 1, async |_, source, target| {
        let same = |topic, number| ProducerRecord { timestamp: Some(7), ..record(topic, number) };
        type Change = fn(&mut Vec<ProducerRecord>);
        let changes: [(_, Change); 7] = [
            ("equal", |_| {}),
            ("extra", |all| all.push(all[3].clone())),
            ("headers", |all| all[2].headers.clear()),
            ("lacking", |all| all.truncate(3)),
            ("order", |all| all.swap(1, 2)),
            ("time", |all| all[1].timestamp = Some(8)),
            ("value", |all| all[1].value = Some("x".into())),
        ];
        for (topic, change) in changes {
            let mut all = Vec::from_iter((0..4).map(|number| same(topic, number)));
            source.send(all.clone()).await;
            change(&mut all);
            target.send(all).await;
        }
        let expected = [
            "the source lacks the record at offset 4 of the copy of extra-0",
            "offset 2 of headers-0 and offset 2 of its copy differ in their headers",
            "the target lacks the record at offset 3 of lacking-0",
            "offset 1 of order-0 and offset 1 of its copy differ in their key",
            "offset 1 of time-0 and offset 1 of its copy differ in their time",
            "offset 1 of value-0 and offset 1 of its copy differ in their value",
        ];
        assert_eq!(faults((source, target)).await, expected);
    });
}

#[test]
fn removed_records_are_no_difference_but_a_changed_key_and_a_late_group_are() {
    run(3, 1, async |_, source, target| {
        let first = TopicPartition::new("t", 0);
        source.create("table", 1, &[("cleanup.policy", "compact")]).await;
        for topic in ["t", "table", "table"] {
            source.write(topic, 0..10).await;
        }
        catch_up((source, target), all_groups()).await;
        source.admin().delete_records(&first, 4).await.unwrap();
        assert_eq!(faults((source, target)).await, [""; 0]);
        target.send(vec![ProducerRecord { value: Some("x".into()), ..record("table", 3) }]).await;
        source.admin().set_group_offsets(&"g".into(), &[(first, 6)].into()).await.unwrap();
        let expected = [
            "the target lacks the record at offset 13 of table-0, or has a later one for its key",
            "it should be at offset 6 of t-0 in the target",
        ];
        assert_eq!(faults((source, target)).await, expected);
    });
}

#[test]
fn a_record_in_an_added_partition_and_a_group_that_is_ahead_are_differences() {
    run(4, 1, async |_, source, target| {
        let name = "g".into();
        let first = TopicPartition::new("t", 0);
        source.write("t", 0..10).await;
        source.admin().set_group_offsets(&name, &[(first.clone(), 3)].into()).await.unwrap();
        target.create("t", 3, &[]).await;
        catch_up((source, target), all_groups()).await;
        assert_eq!(faults((source, target)).await, [""; 0]);
        target.send(vec![ProducerRecord { partition: Some(2), ..record("t", 99) }]).await;
        target.admin().set_group_offsets(&name, &[(first, 7)].into()).await.unwrap();
        let expected = [
            "the source lacks partition t-2, which has a record at offset 0 in the target",
            "it is ahead in the target: it skips the records of t-0 from offset 3 on. Reset it there, or leave it out of \
             --group if it has read them",
        ];
        assert_eq!(faults((source, target)).await, expected);
    });
}

#[test]
fn a_topic_that_two_mirrors_have_copied_is_a_difference() {
    run(5, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        source.admin().delete_records(&TopicPartition::new("t", 0), 1).await.unwrap();
        catch_up((source, target), MirrorOptions { name: Some("trial".into()), ..all_topics() })
            .await;
        target.admin().delete_topic(&"__ottla_mirror_trial".into()).await.unwrap();
        let reason = refusal((source, target), all_topics()).await;
        assert!(
            reason.contains("t-0 has records twice, from offset 0 and from offset 10 on"),
            "{reason}"
        );
        let expected = ["the source lacks the record at offset 10 of the copy of t-0"];
        assert_eq!(faults((source, target)).await, expected);
    });
}

#[test]
fn a_target_that_was_emptied_fails_the_migration_until_its_topic_is_deleted() {
    run(6, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        catch_up((source, target), all_topics()).await;
        target.admin().delete_records(&TopicPartition::new("t", 0), 10).await.unwrap();
        source.write("t", 10..12).await;
        assert_eq!(
            dry_run(source.client(), target.client(), all_topics()).await.unwrap().faults(),
            1
        );
        let reason = refusal((source, target), all_topics()).await;
        assert!(reason.contains("has removed its copies of offsets 0 to 9 of t-0"), "{reason}");
        target.admin().delete_topic(&"t".into()).await.unwrap();
        assert_eq!(catch_up((source, target), all_topics()).await.records, 12);
    });
}

#[test]
fn a_size_limit_explains_removed_copies_only_if_the_rest_is_near_it() {
    for (limit, is_explained) in [("1000000000", false), ("100", true)] {
        run(13, 1, async |_, source, target| {
            source.create("t", 1, &[("retention.bytes", limit)]).await;
            source.write("t", 0..10).await;
            catch_up((source, target), all_topics()).await;
            target.admin().delete_records(&TopicPartition::new("t", 0), 10).await.unwrap();
            source.write("t", 10..15).await;
            let options = MirrorOptions { until_caught_up: true, ..all_topics() };
            let mut migration = mirror(&source.env, (source, target), options);
            assert_eq!(migration.ended().await.is_ok(), is_explained);
            let lines = migration.progress().outcome().lines;
            let verdict = if is_explained { MirrorVerdict::Differs } else { MirrorVerdict::Fault };
            assert_eq!(Vec::from_iter(lines.iter().map(|one| one.verdict)), [verdict]);
        });
    }
}

#[test]
fn a_group_cannot_be_checked_without_the_name_of_its_mirror() {
    run(14, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        catch_up((source, target), MirrorOptions { name: Some("move".into()), ..all_topics() })
            .await;
        for (site, offset) in [(source, 1), (target, 10)] {
            let offsets = [(TopicPartition::new("t", 0), offset)].into();
            site.admin().set_group_offsets(&"g".into(), &offsets).await.unwrap();
        }
        let found = faults((source, target)).await;
        assert!(matches!(&found[..], [one] if one.contains("give the --name")), "{found:?}");
    });
}

#[test]
fn a_compacted_copy_with_more_partitions_is_a_difference() {
    run(7, 1, async |_, source, target| {
        source.create("t", 1, &[("cleanup.policy", "compact")]).await;
        target.create("t", 3, &[("cleanup.policy", "compact")]).await;
        source.write("t", 0..10).await;
        let reason = refusal((source, target), all_topics()).await;
        assert!(reason.contains("3 partitions instead of 1"), "{reason}");
        let expected = [
            "it has 3 partitions instead of 1, so producers choose other partitions for their keys",
        ];
        assert_eq!(faults((source, target)).await, expected);
    });
}

#[test]
fn a_migration_ends_with_its_topics_and_the_groups_that_it_has_left_out() {
    run(8, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        let offsets = [(TopicPartition::new("t", 0), 3)].into();
        source.admin().set_group_offsets(&"_confluent-ksql-x".into(), &offsets).await.unwrap();
        let options = MirrorOptions { until_caught_up: true, ..all_groups() };
        let mut migration = mirror(&source.env, (source, target), options);
        migration.ended().await.unwrap();
        let lines = migration.progress().outcome().lines.into_iter();
        let expected = [
            "ok t: in t with 1 partition and 1 replica",
            "left out _confluent-ksql-x: only a pattern that begins with _ chooses such a name",
        ];
        let lines = lines.map(|one| format!("{} {}: {}", one.verdict.word(), one.name, one.detail));
        assert_eq!(Vec::from_iter(lines), expected);
    });
}

#[test]
fn a_source_with_a_new_name_doubles_no_record() {
    run(9, 1, async |_, source, target| {
        let named = || MirrorOptions { name: Some("old".into()), ..all_topics() };
        source.write("t", 0..10).await;
        catch_up((source, target), named()).await;
        source.write("t", 10..12).await;
        assert_eq!(
            dry_run(source.client(), target.client(), all_topics()).await.unwrap().faults(),
            1
        );
        let reason = refusal((source, target), all_topics()).await;
        assert!(reason.contains("set ottla.mirror.name or --name to old"), "{reason}");
        assert_eq!(catch_up((source, target), named()).await.records, 2);
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..12));
        target.admin().delete_topic(&"t".into()).await.unwrap();
        assert_eq!(catch_up((source, target), all_topics()).await.records, 12);
    });
}

/// The topic is restored from an older restore point. The target's retention has removed its first `expired` records.
#[test]
fn a_restored_source_topic_doubles_no_record() {
    for expired in [0, 4] {
        run(15, 1, async |sim, source, target| {
            let now_ms = ottla_env::Env::wall_ms(&source.env);
            let timed =
                |number| ProducerRecord { timestamp: Some(now_ms + number), ..record("t", number) };
            let write = |numbers: std::ops::Range<i64>| source.send(numbers.map(timed).collect());
            write(0..10).await;
            catch_up((source, target), all_topics()).await;
            target.admin().delete_records(&TopicPartition::new("t", 0), expired).await.unwrap();
            source.admin().delete_topic(&"t".into()).await.unwrap();
            let _running = mirror(&source.env, (source, target), all_topics());
            for numbers in [1..3, 3..8, 10..12] {
                write(numbers).await;
                sim.sleep(std::time::Duration::from_secs(15)).await;
            }
            assert_eq!(target.numbers("t").await, Vec::from_iter(expired..12));
            let reason = refusal((source, target), all_topics()).await;
            let expected = if expired > 0 { "the target lacks" } else { "the source has lost" };
            assert!(reason.contains(expected), "{reason}");
        });
    }
}

#[test]
fn the_way_back_accepts_the_records_of_a_standby() {
    for never_gives_up in [false, true] {
        run(16, 1, async |sim, source, target| {
            source.write("t", 0..5).await;
            let running = mirror(
                &sim.node("m"),
                (source, target),
                MirrorOptions { never_gives_up, ..all_topics() },
            );
            until(&source.env, &running, |all| all.records == 5).await;
            drop(running);
            source.write("t", 5..6).await;
            target.write("t", 99..100).await;
            assert_eq!(catch_up((source, target), all_topics()).await.records, 1);
            // A run that moves groups is a migration.
            let reason = refusal((source, target), all_groups()).await;
            assert!(reason.contains("records of another writer"), "{reason}");
            source.write("t", 6..7).await;
            let options = MirrorOptions { until_caught_up: true, ..all_topics() };
            assert_eq!(
                mirror(&source.env, (source, target), options).ended().await.is_ok(),
                never_gives_up
            );
        });
    }
}

#[test]
fn a_migration_names_test_records_among_and_after_its_copies() {
    run(10, 1, async |_, source, target| {
        for topic in ["after", "among", "clean"] {
            source.write(topic, 0..5).await;
        }
        catch_up((source, target), all_topics()).await;
        for (in_target, in_source) in [("after", "clean"), ("among", "among")] {
            target.write(in_target, 99..100).await;
            source.write(in_source, 5..6).await;
        }
        assert!(
            refusal((source, target), all_topics())
                .await
                .contains("after-0 has records of another writer")
        );
        let options =
            MirrorOptions { until_caught_up: true, allows_other_writers: true, ..all_topics() };
        let mut migration = mirror(&source.env, (source, target), options);
        migration.ended().await.unwrap();
        let lines = migration.progress().outcome().lines.into_iter();
        let expected = [
            "differs: after-0 has records of another writer after this mirror's first copy",
            "differs: among-0 has records of another writer after this mirror's first copy",
            "ok: in clean with 1 partition and 1 replica",
        ];
        assert_eq!(
            Vec::from_iter(lines.map(|one| format!("{}: {}", one.verdict.word(), one.detail))),
            expected
        );
    });
}

#[test]
fn deleted_records_of_the_source_explain_only_their_own_copies() {
    run(11, 1, async |sim, source, target| {
        let delete = async |topic, offset| {
            source.admin().delete_records(&TopicPartition::new(topic, 0), offset).await.unwrap();
        };
        source.create("keys", 1, &[("cleanup.policy", "compact,delete")]).await;
        for topic in ["aged", "emptied", "keys"] {
            source.write(topic, 1..6).await;
        }
        // The times of these records fall, so the deleted ones are newer than the first that remains.
        let now_ms = ottla_env::Env::wall_ms(&source.env);
        let falling = |number| ProducerRecord {
            timestamp: Some(now_ms - number),
            ..record("falling", number)
        };
        source.send((0..5).map(falling).collect()).await;
        delete("aged", 3).await;
        sim.sleep(std::time::Duration::from_secs(1)).await;
        target.write("aged", 99..100).await;
        assert!(
            refusal((source, target), all_topics())
                .await
                .contains("aged-0 has records of another writer")
        );
        for (topic, offset) in [("emptied", 5), ("falling", 3), ("keys", 2)] {
            delete(topic, offset).await;
        }
        target.write("keys", 99..100).await;
        let expected = [
            "offset 3 of aged-0 and offset 0 of its copy differ in their key",
            "the source lacks the record at offset 6 of the copy of keys-0",
        ];
        assert_eq!(faults((source, target)).await, expected);
    });
}

#[test]
fn a_running_mirror_reports_an_emptied_target_until_its_topic_is_deleted() {
    run(12, 1, async |sim, source, target| {
        source.write("t", 0..10).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.records == 10).await;
        target.admin().delete_records(&TopicPartition::new("t", 0), 10).await.unwrap();
        until(&source.env, &running, |all| all.blocked == 1).await;
        target.admin().delete_topic(&"t".into()).await.unwrap();
        until(&source.env, &running, |all| all.records == 20 && all.blocked == 0).await;
    });
}

fn all_groups() -> MirrorOptions {
    MirrorOptions { groups: choice(".*"), ..all_topics() }
}

async fn faults((source, target): (&Site<'_>, &Site<'_>)) -> Vec<String> {
    let MirrorReport { lines } =
        verify(source.client(), target.client(), all_groups()).await.unwrap();
    lines
        .into_iter()
        .filter(|one| one.verdict == MirrorVerdict::Fault)
        .map(|one| one.detail)
        .collect()
}

#[test]
fn replaced_values_that_only_the_next_leader_has_are_not_missing() {
    run(30, 3, async |sim, source, target| {
        let table = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        source.create("table", 1, &table).await;
        let described = source.admin().describe_topic(&"table".into()).await.unwrap();
        let leader = described.partitions[0].leader;
        source.set(Resource::Broker(Some(leader)), "log.cleaner.threads", "1").await;
        source.set(Resource::Broker(None), "log.cleaner.threads", "0").await;
        sim.sleep(std::time::Duration::from_secs(20)).await;
        for _ in 0..3 {
            source.write("table", 0..10).await;
            sim.sleep(std::time::Duration::from_secs(20)).await;
        }
        let offsets = Vec::from_iter(source.read("table").await.iter().map(|one| one.offset));
        assert!(offsets[0] > 0, "the leader has cleaned its log: {offsets:?}");
        catch_up((source, target), all_topics()).await;
        let at = usize::try_from(leader).unwrap() - 1;
        sim.kill(&source.machine(at));
        sim.sleep(std::time::Duration::from_secs(20)).await;
        source.restart(at).await;
        assert_eq!(source.read("table").await[0].offset, 0, "the next leader has not");
        catch_up((source, target), all_topics()).await;
        assert_eq!(faults((source, target)).await, [""; 0]);
    });
}

#[test]
fn replaced_values_that_the_target_has_deleted_are_not_missing() {
    run(31, 1, async |_, source, target| {
        source.create("table", 1, &[("cleanup.policy", "compact,delete")]).await;
        source.write("table", 0..10).await;
        source.write("table", 0..10).await;
        catch_up((source, target), all_topics()).await;
        let partition = TopicPartition::new("table", 0);
        target.admin().delete_records(&partition, 10).await.unwrap();
        catch_up((source, target), all_topics()).await;
        target.admin().delete_records(&partition, 12).await.unwrap();
        let reason = refusal((source, target), all_topics()).await;
        assert!(reason.contains("removed its copies of offsets 11 to 11"), "{reason}");
    });
}
