//! Schemas arrive with their ids, before the records, and replace none of the target.

use ottla_client::ProducerRecord;
use ottla_mirror::{MirrorOptions, verify};
use ottla_registry::{RegistryOptions, SchemaRegistry};
use ottla_schema::registry::{SchemaDraft, SchemaReference, SoftDeleted, Subject};

use crate::site::{Site, all_topics, catch_up, choice, mirror, refusal, run, until};

#[test]
fn a_new_schema_is_in_the_target_before_its_first_record() {
    run(1, 1, async |sim, source, target| {
        add(source, "other-value", "Other", None).await;
        add(source, "t-value", "First", None).await;
        source.write("t", 0..1).await;
        let options = MirrorOptions { topics: choice("t"), ..all_topics() };
        let running = mirror(&sim.node("m"), (source, target), options);
        until(&source.env, &running, |all| all.records == 1).await;
        assert_eq!(listed(target).await, ["t-value 1 2"]);
        add(source, "t-key", "Second", Some("other-value")).await;
        source.write("t", 1..2).await;
        until(&source.env, &running, |all| all.records == 2).await;
        assert_eq!(listed(target).await, ["other-value 1 1", "t-key 1 3", "t-value 1 2"]);
        assert_eq!(add(target, "own-value", "Own", None).await, 4);

        // Both registries assign the same next id to different schemas. Copied records with that id would be decoded wrongly.
        add(source, "shop.Late", "Late", None).await;
        source.write("t", 2..5).await;
        until(&source.env, &running, |all| all.blocked == 1 && all.lag == Some(3)).await;
        assert_eq!(target.numbers("t").await, [0, 1]);
    });
}

#[test]
fn a_conflict_stops_the_copy_and_changes_no_schema() {
    run(2, 1, async |_, source, target| {
        add(source, "t-value", "Payment", None).await;
        add(target, "users-value", "User", None).await;
        source.write("t", 0..5).await;
        for topics in ["t", "_schemas"] {
            let options = MirrorOptions { topics: choice(topics), ..all_topics() };
            let reason = refusal((source, target), options).await;
            assert!(reason.contains("has id 1, but in the target"), "{reason}");
        }
        assert_eq!(target.topics().await, ["_schemas"]);
        let without = MirrorOptions { without_schemas: true, ..all_topics() };
        assert_eq!(catch_up((source, target), without).await.records, 5);
        assert_eq!(listed(target).await, ["users-value 1 1"]);
    });
}

#[test]
fn a_subject_gets_the_prefix_of_its_topic_once() {
    run(3, 1, async |_, a, b| {
        add(a, "t-value", "Payment", None).await;
        add(a, ":.shop:t-key", "Key", None).await;
        a.write("t", 0..5).await;
        b.write("u", 0..5).await;
        for (sites, prefix) in [((a, b), "a."), ((b, a), "b."), ((a, b), "a.")] {
            catch_up(sites, MirrorOptions { prefix: prefix.to_owned(), ..all_topics() }).await;
        }
        assert_eq!(listed(a).await, [":.shop:t-key 1 1", "t-value 1 1"]);
        assert_eq!(listed(b).await, [":.shop:a.t-key 1 1", "a.t-value 1 1"]);
    });
}

#[test]
fn a_subject_that_the_target_has_deleted_is_a_difference_and_comes_back() {
    run(4, 1, async |_, source, target| {
        add(source, "t-value", "Payment", None).await;
        source.write("t", 0..5).await;
        catch_up((source, target), all_topics()).await;
        let registry = SchemaRegistry::new(target.client(), RegistryOptions::default());
        registry.write(|all| all.delete_subject(&Subject::new("t-value"), false)).await.unwrap();
        assert_eq!(
            verify(source.client(), target.client(), all_topics()).await.unwrap().faults(),
            1
        );
        catch_up((source, target), all_topics()).await;
        assert_eq!(listed(target).await, ["t-value 1 1"]);
    });
}

#[test]
fn a_schema_of_another_topic_arrives_with_the_records_that_name_it() {
    for is_id_taken in [false, true] {
        run(5, 1, async |_, source, target| {
            let options = || MirrorOptions { topics: choice("refunds"), ..all_topics() };
            add(source, "payments-value", "Payment", None).await;
            add(source, "unused-value", "Unused", None).await;
            source.send(vec![ProducerRecord::new("refunds", vec![0, 0, 0, 0, 1, 2])]).await;
            if !is_id_taken {
                catch_up((source, target), options()).await;
                return assert_eq!(listed(target).await, ["payments-value 1 1"]);
            }
            add(target, "users-value", "User", None).await;
            let reason = refusal((source, target), options()).await;
            assert!(reason.contains("\"payments-value\" has id 1, but in the target"), "{reason}");
            assert_eq!(target.read("refunds").await, []);
            catch_up((source, target), MirrorOptions { without_schemas: true, ..options() }).await;
            assert_eq!(
                verify(source.client(), target.client(), options()).await.unwrap().faults(),
                1
            );
        });
    }
}

/// Registers an Avro record, and returns its id.
async fn add(site: &Site<'_>, subject: &str, name: &str, refers_to: Option<&str>) -> i32 {
    let reference = |subject: &str| SchemaReference {
        name: "Other".into(),
        subject: subject.into(),
        version: 1,
    };
    let kind = if refers_to.is_some() { "Other" } else { "long" };
    let draft = SchemaDraft {
        schema: format!(
            r#"{{"type":"record","name":"{name}","fields":[{{"name":"a","type":"{kind}"}}]}}"#
        ),
        references: Vec::from_iter(refers_to.map(reference)),
        ..SchemaDraft::default()
    };
    let registry = SchemaRegistry::new(site.client(), RegistryOptions::default());
    registry.write(|all| all.register(&Subject::new(subject), &draft, false)).await.unwrap().0.id
}

/// The subject, the number and the id of each version.
async fn listed(site: &Site<'_>) -> Vec<String> {
    let registry = SchemaRegistry::new(site.client(), RegistryOptions::default());
    let listed = registry.read(|all| {
        let subjects = all.subjects(":*:", SoftDeleted::Hidden);
        let versions =
            subjects.iter().flat_map(|one| all.versions(one, SoftDeleted::Hidden).unwrap());
        Ok(versions.map(|one| format!("{} {} {}", one.subject, one.version, one.id)).collect())
    });
    listed.await.unwrap()
}
