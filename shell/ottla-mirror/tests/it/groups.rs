//! Translated offsets of groups.

use ottla_client::TopicPartition;
use ottla_mirror::MirrorOptions;

use crate::site::{Site, all_topics, catch_up, choice, number, run};

#[test]
fn a_group_goes_on_in_the_target_at_the_record_where_it_stands_in_the_source() {
    run(1, 1, async |_, source, target| {
        let options = || MirrorOptions { groups: choice("bill.*"), ..all_topics() };
        source.create("t", 1, &[]).await;
        source.write("t", 0..30).await;
        source.admin().delete_records(&partition(), 20).await.unwrap();
        for round in 3..8 {
            catch_up((source, target), options()).await;
            source.write("t", round * 10..round * 10 + 10).await;
        }
        set(source, "other", 50).await;
        // Forwards, backwards, and before the first copied record.
        for (offset, next) in [(33, 33), (75, 75), (41, 41), (5, 20)] {
            set(source, "billing", offset).await;
            catch_up((source, target), options()).await;
            assert_eq!(next_number(target).await, next);
        }
        assert!(target.admin().group_offsets(&"other".into()).await.unwrap().is_empty());

        // The group has moved to the target, and has read further there.
        set(target, "billing", 44).await;
        let reached = next_number(target).await;
        set(source, "billing", 25).await;
        catch_up((source, target), options()).await;
        assert_eq!(next_number(target).await, reached);
    });
}

#[test]
fn a_group_gets_an_offset_in_a_partition_without_copies() {
    run(2, 1, async |_, source, target| {
        source.write("t", 0..10).await;
        set(source, "billing", 10).await;
        source.admin().delete_records(&partition(), 10).await.unwrap();
        catch_up((source, target), MirrorOptions { groups: choice(".*"), ..all_topics() }).await;
        target.write("t", 10..20).await;
        assert_eq!(next_number(target).await, 10);
    });
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

async fn set(site: &Site<'_>, group: &'static str, offset: i64) {
    site.admin().set_group_offsets(&group.into(), &[(partition(), offset)].into()).await.unwrap();
}

async fn next_number(site: &Site<'_>) -> i64 {
    let offset = site.admin().group_offsets(&"billing".into()).await.unwrap()[&partition()].offset;
    number(site.read("t").await.iter().find(|one| one.offset >= offset).unwrap())
}
