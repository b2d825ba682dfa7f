//! The restore of a topic fails before it changes anything, or can be repeated.

use ottla_client::admin::{
    AclBinding, AclFilter, AclOperation, AclPatternType, AclPermission, AclResourceType,
    ConfigSource, Resource,
};
use ottla_client::{OffsetSpec, ProducerRecord, TopicPartition};
use ottla_env::store::Store;

use crate::ordinary::limit_clients;
use crate::site::{record, run, wanted};
use crate::writers::{interrupt, interrupt_restore};

#[test]
fn a_missing_right_stops_the_restore_before_the_topic_exists() {
    use AclOperation::{All, AlterConfigs, Delete, Read};
    use AclResourceType::{Group, Topic};
    run(1, 1, async |site| {
        let mut target = site.sibling("guarded", 1);
        target.settings.extend([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("allow.everyone.if.no.acl.found", "true"),
        ]);
        target.start().await;
        site.write("t", 0..10).await;
        site.admin()
            .set_group_offsets(&"g".into(), &[(TopicPartition::new("t", 0), 4)].into())
            .await
            .unwrap();
        site.back_up().await;
        let cases = [
            (
                Group,
                "ottla-restore-",
                Read,
                "READ and DELETE on the groups with the prefix ottla-restore-",
            ),
            (
                Group,
                "ottla-restore-",
                Delete,
                "READ and DELETE on the groups with the prefix ottla-restore-",
            ),
            (Group, "g", Read, "READ on group \"g\""),
            (Topic, "u", AlterConfigs, "ALTER_CONFIGS on the topic"),
        ];
        for (resource_type, name, operation, expected) in cases {
            let acls = [(All, AclPermission::Allow), (operation, AclPermission::Deny)].map(
                |(operation, permission)| AclBinding {
                    resource_type,
                    name: name.into(),
                    pattern_type: AclPatternType::Prefixed,
                    principal: "User:*".into(),
                    host: "*".into(),
                    operation,
                    permission,
                },
            );
            target.admin().create_acls(&acls).await.unwrap();
            site.sim.sleep(std::time::Duration::from_secs(1)).await;
            let refusal = target.restore(&wanted("t", "u")).await.unwrap_err().to_string();
            assert!(refusal.contains(expected), "{refusal}");
            assert!(target.admin().describe_topic(&"u".into()).await.is_err());
            target.admin().delete_acls(&[AclFilter::default()]).await.unwrap();
        }
        site.sim.sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(target.restore(&wanted("t", "u")).await.unwrap().records, 10);
    });
}

/// Goal: repeating an interrupted restore adds no record twice, even if a quota has delayed the first run's requests, and gives the
/// topic no extra setting.
#[test]
fn a_repeat_under_a_quota_gives_what_one_run_gives() {
    run(2, 1, async |site| {
        let large =
            |number| ProducerRecord { value: Some(vec![7; 20_000].into()), ..record("t", number) };
        site.send((0..100).map(large).collect()).await;
        site.back_up().await;
        limit_clients(site, "producer_byte_rate", 30_000.0).await;
        let has_some = async || {
            site.admin().describe_topic(&"u".into()).await.is_ok()
                && site.offsets("u", OffsetSpec::Latest).await[&TopicPartition::new("u", 0)] > 20
        };
        interrupt(site, site.restore(&wanted("t", "u")), has_some).await;
        assert_eq!(site.restore(&wanted("t", "u")).await.unwrap().faults, [""; 0]);
        site.sim.sleep(std::time::Duration::from_secs(100)).await;
        assert_eq!(site.numbers("u").await, Vec::from_iter(0..100));
        let settings = site.admin().describe_configs(&Resource::Topic("u".into())).await.unwrap();
        let own = settings.iter().filter(|one| one.source == ConfigSource::Topic);
        assert_eq!(Vec::from_iter(own.map(|one| one.name.as_str())), ["retention.ms"]);
    });
}

#[test]
fn a_repeat_names_its_expired_point_and_the_fix() {
    run(3, 1, async |site| {
        site.write("t", 0..600).await;
        site.back_up().await;
        interrupt_restore(site).await;
        site.back_up().await;
        site.store.delete(&[ottla_archive::names::point(1)]).await.unwrap();
        let refusal = site.restore(&wanted("t", "u")).await.unwrap_err().to_string();
        assert!(
            refusal.contains("from point 1, which has expired")
                && refusal.contains("delete the topic"),
            "{refusal}"
        );
    });
}
