//! Tests of reading, planning and exporting, without a cluster.

use std::path::Path;

use ottla_client::admin::AclBinding;
use ottla_client::copying::description::TopicDescription;
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclPatternType, AclPermission, AclResourceType};

use super::*;

mod removals;

/// The errors of the file, or else the lines and the errors of its plan.
fn plan(text: &str, state: &ClusterState, prune: &[String]) -> Vec<String> {
    let mut declared = Declaration::default();
    let added = files::add_text(Path::new("f"), text, &mut declared);
    declared.errors.extend(added.err());
    if !declared.errors.is_empty() {
        return declared.errors;
    }
    let plan = Plan::new(&declared, state, &PlanOptions { prune, ..PlanOptions::default() });
    plan.changes
        .iter()
        .map(ToString::to_string)
        .chain(plan.errors)
        .chain(declared.warnings)
        .collect()
}

fn empty() -> ClusterState {
    ClusterState { acls: Some(Default::default()), ..ClusterState::default() }
}

#[test]
fn the_traps_of_yaml_give_the_typed_text_or_an_error() {
    let text = "x-usual: &usual {partitions: 2, replicas: 3}\ntopics:\n  no:\n  007: *usual\n  1e3: {<<: *usual, partitions: 1}\n";
    assert_eq!(
        plan(text, &empty(), &[]),
        [
            "create topic 007: partitions 2, replicas 3",
            "create topic 1e3: partitions 1, replicas 3",
            "create topic no"
        ]
    );
    let doubling = (1..40).map(|level| format!("x-{level}: &a{level} [*a{0}, *a{0}]\n", level - 1));
    let doubling = format!("x-0: &a0 text\n{}", String::from_iter(doubling));
    for (text, expected) in [
        ("topics:\n  a:\n  a:\n", "f:3: \"a\" stands twice"),
        ("topics:\n\ta:\n", "not with tabs"),
        ("topics:\n  a: {partitions: 010}\n", "f:2: \"010\": write a whole number"),
        (
            "topics:\n  a:\n    partitons: 1\n",
            "f:3: the field \"partitons\" is unknown; did you mean partitions?",
        ),
        ("topics: {a: }\n---\ntopics: {a: }\n", "f:3: this is declared at f:1 too"),
        ("users:\n  ann: {password: secret}\n", "f:2: a password cannot stand in this file"),
        (&doubling, "expand to more than 64 MiB"),
    ] {
        let errors = plan(text, &empty(), &[]).concat();
        assert!(errors.contains(expected) && !errors.contains("secret"), "{errors}");
    }
}

#[test]
fn an_export_changes_nothing_whatever_its_names_are() {
    let pieces = [
        "", "no", "007", "null", "*", " ", "'", "\"", "\\", "#", ": ", "\n", "\u{85}", "ö", "-",
        "~", "User:", ",", "}",
    ];
    let mut state = empty();
    for name in pieces.iter().flat_map(|one| pieces.map(|other| Str::from(format!("{one}{other}"))))
    {
        let mut topic = TopicDescription {
            name: name.clone(),
            partitions: 2,
            replicas: 1,
            ..Default::default()
        };
        topic.settings.values.insert("a.b".to_owned(), name.to_string());
        topic.settings.own.insert("a.b".to_owned());
        state.groups.insert(name.clone(), topic.settings.clone());
        state.topics.insert(name.clone(), topic);
        state.quotas.insert(
            [("user".into(), None), ("client-id".into(), Some(name.clone()))].into(),
            [("request_percentage".into(), 0.1)].into(),
        );
        state.acls.get_or_insert_default().insert(AclBinding {
            resource_type: AclResourceType::Group,
            pattern_type: AclPatternType::Prefixed,
            principal: format!("User:{name}").into(),
            name,
            host: "::1".into(),
            operation: AclOperation::DescribeConfigs,
            permission: AclPermission::Deny,
        });
    }
    assert_eq!(plan(&export::of_state(&state), &state, &[String::new()]), [""; 0]);
}

#[test]
fn a_user_of_strimzi_gets_its_rights_and_a_warning_for_its_certificate() {
    let text = "kind: KafkaUser\nmetadata: {name: till}\nspec:\n  authentication: {type: tls}\n  quotas: {producerByteRate: 5}\n  \
        authorization: {type: simple, acls: [{resource: {type: topic, name: shop., patternType: prefix}, operations: [Write]}]}\n";
    assert_eq!(
        plan(text, &empty(), &[]),
        [
            "change quota of user CN=till: producer_byte_rate 5",
            "create ACL: ALLOW User:CN=till WRITE on TOPIC prefix shop.",
            "f:4: authentication is not honoured: no certificate is issued, and the client needs one for CN=till",
        ]
    );
}

#[test]
fn the_variable_of_older_compose_files_is_read_as_they_write_it() {
    for (text, separators) in
        [("a:1:3, b:2:1:compact,c:x", ","), ("\"a:1:3\nb:2:1:compact\nc:x\"", "$'\n'")]
    {
        let mut declared = Declaration::default();
        let errors = create_topics::read(text, separators, &mut declared);
        let plan = Plan::new(&declared, &empty(), &PlanOptions::default());
        assert_eq!(
            Vec::from_iter(plan.changes.iter().map(ToString::to_string).chain(errors)),
            [
                "create topic a: partitions 1, replicas 3",
                "create topic b: partitions 2, replicas 1, cleanup.policy compact",
                "KAFKA_CREATE_TOPICS:3: write \"c:x\" as NAME:PARTITIONS:REPLICAS, perhaps with :compact",
            ]
        );
    }
}

#[test]
fn pruning_spares_the_dead_letters_of_a_declared_queue() {
    let state = ClusterState { other_topics: vec!["a.dead".into(), "a.old".into()], ..empty() };
    let key = ottla_client::copying::queues::DEAD_LETTER_TOPIC;
    let lines = plan(
        &format!("topics: {{}}\nqueues: {{q: {{config: {{{key}: a.dead}}}}}}"),
        &state,
        &["a.".to_owned()],
    );
    assert_eq!(lines[1..], ["delete topic a.old with all its records"]);
}

#[test]
fn a_first_acl_on_the_cluster_must_let_the_nodes_in() {
    for (operations, is_risky) in
        [("describe", true), ("all", true), ("describe, cluster-action", false)]
    {
        let mut declared = Declaration::default();
        files::add_text(
            Path::new("f"),
            &format!("acls: [{{user: a, allow: [{operations}], cluster: true}}]"),
            &mut declared,
        )
        .unwrap();
        let plan = Plan::new(&declared, &empty(), &PlanOptions::default());
        assert_eq!(
            lockout::check_first_acl(&empty(), &plan.changes, None, false).is_some(),
            is_risky,
            "{operations}"
        );
    }
}

#[test]
fn a_first_acl_on_the_cluster_must_cover_each_node() {
    let mut declared = Declaration::default();
    let text = "acls: [{user: a, allow: all, cluster: true}]";
    files::add_text(Path::new("f"), text, &mut declared).unwrap();
    let plan = Plan::new(&declared, &empty(), &PlanOptions::default());
    let node = |name: &str, is_super_user| ottla_protocol::private_fields::NodePrincipal {
        principal: name.to_owned().into(),
        is_super_user,
        uses_scram: true,
    };
    let down = node("", false);
    for (others, is_risky) in [
        (vec![node("User:b", true)], false),
        (vec![node("User:b", false)], true),
        (vec![down.clone()], false),
        (vec![node("User:b", true), down], true),
    ] {
        let nodes = [vec![node("User:a", false)], others].concat();
        assert_eq!(
            lockout::check_first_acl(&empty(), &plan.changes, Some(&nodes), false).is_some(),
            is_risky,
            "{nodes:?}"
        );
    }
}
