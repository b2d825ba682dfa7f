//! Tests of what has left the files, and of the changes that would lock somebody out.

use ottla_client::copying::description::DescribedSettings;
use ottla_protocol::private_fields::NodePrincipal;

use super::*;

fn declared(text: &str) -> Declaration {
    let mut declared = Declaration::default();
    files::add_text(Path::new("f"), text, &mut declared).unwrap();
    assert_eq!(declared.errors, [""; 0]);
    declared
}

/// A cluster with the settings, ACLs and quotas of this file.
fn cluster(text: &str) -> ClusterState {
    let declared = declared(text);
    let described = |settings: declaration::DeclaredSettings| DescribedSettings {
        own: settings.keys().cloned().collect(),
        values: [("cleanup.policy".to_owned(), "delete".to_owned())]
            .into_iter()
            .chain(settings.into_iter().map(|(key, (value, _))| (key, value)))
            .collect(),
    };
    let topics = declared.topics.into_iter().flatten().map(|(name, (topic, _))| {
        let settings = described(topic.settings);
        (name.clone(), TopicDescription { name, settings, ..Default::default() })
    });
    ClusterState {
        topics: topics.collect(),
        groups: declared
            .queues
            .into_iter()
            .map(|(name, (own, _))| (name, described(own)))
            .collect(),
        acls: Some(declared.acls.unwrap_or_default().into_keys().collect()),
        quotas: declared
            .quotas
            .into_iter()
            .flatten()
            .map(|(of, (limits, _))| (of, limits))
            .collect(),
        ..ClusterState::default()
    }
}

fn lines(plan: &Plan) -> Vec<String> {
    plan.changes.iter().map(ToString::to_string).collect()
}

const EXACT: PlanOptions<'_> =
    PlanOptions { prune: &[], is_exact: true, allows_data_loss: false, resets_passwords: false };

#[test]
fn only_what_the_files_own_is_named_and_removed() {
    let state = cluster(
        "topics:
  a: {config: {segment.ms: 5, leader.replication.throttled.replicas: '*'}}
  dlq.a: {config: {errors.deadletterqueue.group.enable: true, max.message.bytes: 9}}
queues: {q: {config: {ottla.share.ttl.ms: 7, share.isolation.level: read_committed, errors.deadletterqueue.topic.name: dlq.a}}}
acls: [{user: [shop, billing], allow: alter, cluster: true}, {user: shop, deny: read, topic: pay}, {members: ops, allow: read, topic: b}]
quotas: [{user: shop, limits: {producer_byte_rate: 3}}, {user: billing, limits: {producer_byte_rate: 4}}]",
    );
    let files = declared(
        "topics: {a: , dlq.a: }\nqueues: {q: }\nusers: {shop: {type: external}, ops: {type: group}}\n\
         acls: [{user: billing, allow: read, topic: a}]\nquotas: []",
    );
    let named = Plan::new(&files, &state, &PlanOptions::default());
    assert_eq!(
        named.extras,
        [
            "topic a: segment.ms 5",
            "queue q: ottla.share.ttl.ms 7",
            "quota of user shop: producer_byte_rate 3",
            "ACL: ALLOW Group:ops READ on TOPIC b",
            "ACL: ALLOW User:shop ALTER on CLUSTER kafka-cluster",
        ]
    );
    assert_eq!(lines(&named), ["create ACL: ALLOW User:billing READ on TOPIC a"]);
    let exact = Plan::new(&files, &state, &EXACT);
    assert_eq!(
        lines(&exact),
        [
            "change topic a: segment.ms 5 -> the default",
            "change queue q: ottla.share.ttl.ms 7 -> the default",
            "delete quota of user shop: producer_byte_rate",
            "create ACL: ALLOW User:billing READ on TOPIC a",
            "delete ACL: ALLOW Group:ops READ on TOPIC b",
            "delete ACL: ALLOW User:shop ALTER on CLUSTER kafka-cluster",
        ]
    );
    let starts = ["queue q: share.isolation.level", "DENY User:shop READ"];
    assert_eq!(exact.kept.len(), starts.len());
    assert!(exact.kept.iter().zip(starts).all(|(note, start)| note.starts_with(start)));
    assert!(matches!(&exact.errors[..], [one] if one.contains("User:billing is not declared")));
    let mut without_sections = declared("users: {shop: {type: external}}");
    without_sections.read_empty_sections(true);
    assert_eq!(
        lines(&Plan::new(&without_sections, &state, &EXACT)),
        [
            "delete quota of user shop: producer_byte_rate",
            "delete ACL: ALLOW User:shop ALTER on CLUSTER kafka-cluster"
        ]
    );
}

#[test]
fn a_rule_that_can_never_match_is_refused_unless_it_is_stored() {
    for text in [
        "acls: [{user: ann, allow: read, group: 'hr-*'}]",
        "quotas: [{user: 'User:anna', limits: {producer_byte_rate: 3}}]",
    ] {
        let new = Plan::new(&declared(text), &cluster("acls: []"), &PlanOptions::default());
        assert_eq!((new.errors.len(), new.changes.len()), (1, 0), "{text}");
        let stored = Plan::new(&declared(text), &cluster(text), &PlanOptions::default());
        assert_eq!((stored.errors.len(), stored.notes.len(), stored.changes.len()), (0, 1, 0));
    }
    let both = declared("acls: [{user: ann, allow: [read, write], topic: a, group: g}]");
    let plan = Plan::new(&both, &cluster("acls: []"), &PlanOptions::default());
    assert_eq!((plan.errors.len(), plan.notes.len(), plan.changes.len()), (0, 1, 3));
}

#[test]
fn a_reset_costs_what_the_change_to_the_default_costs() {
    for (setting, default, is_costly) in [
        ("retention.ms: -1", Some("604800000"), true),
        ("retention.ms: 1000", Some("604800000"), false),
        ("retention.ms: 1000", None, true),
        ("cleanup.policy: compact", Some("delete"), true),
        ("segment.ms: 5", None, false),
    ] {
        let mut state = cluster(&format!("topics: {{a: {{config: {{{setting}}}}}}}"));
        let key = setting.split(':').next().unwrap();
        state.defaults.extend(default.map(|value| (key.to_owned(), value.to_owned())));
        let plan = Plan::new(&declared("topics: {a: }"), &state, &EXACT);
        assert_eq!(plan.changes[0].cost.is_some(), is_costly, "{setting}");
    }
}

#[test]
fn pruning_deletes_the_topics_of_applications_only_with_leave() {
    let names = [
        "a.sums-changelog",
        "a.x-repartition",
        "a.j-subscription-response-topic",
        "a.dead",
        "a.old",
    ];
    let state = ClusterState {
        other_topics: names.map(Str::from).into(),
        dead_letter_topics: ["a.dead".into()].into(),
        ..empty()
    };
    let counts = [false, true].map(|allows_data_loss| {
        let options = PlanOptions { prune: &["a.".to_owned()], allows_data_loss, ..EXACT };
        let plan = Plan::new(&declared("topics: {}"), &state, &options);
        (plan.changes.len(), plan.notes.len())
    });
    assert_eq!(counts, [(1, 4), (5, 0)]);
}

#[test]
fn a_key_that_brokers_drop_or_rename_is_no_difference() {
    let state = cluster(
        "topics: {a: {config: {message.timestamp.before.max.ms: 5, message.timestamp.after.max.ms: 5}}}",
    );
    let files = declared(
        "topics: {a: {config: {message.format.version: 2.8-IV1, message.timestamp.difference.max.ms: 5}}}",
    );
    assert_eq!(lines(&Plan::new(&files, &state, &EXACT)), [""; 0]);
    assert_eq!(files.idle_settings().len(), 2);
}

#[test]
fn the_nodes_keep_their_right_to_reach_each_other() {
    let state = cluster("acls: [{user: [node, other], allow: cluster-action, cluster: true}]");
    let node = |is_super_user| {
        Some(vec![NodePrincipal { principal: "User:node".into(), is_super_user, uses_scram: true }])
    };
    for (file, nodes, is_risky) in [
        ("users: {node: {type: external}}\nacls: []", node(false), true),
        ("users: {node: {type: external}}\nacls: []", node(true), false),
        (
            "users: {node: {type: external}}\nacls: [{user: node, allow: all, cluster: true}]",
            node(false),
            false,
        ),
        ("users: {other: {type: external}}\nacls: []", node(false), false),
        ("users: {other: {type: external}}\nacls: []", None, true),
        ("acls: [{user: '*', deny: all, cluster: true}]", node(false), true),
        ("acls: [{user: guest, deny: all, cluster: true}]", None, false),
    ] {
        let plan = Plan::new(&declared(file), &state, &EXACT);
        let risk = lockout::check_node_rights(&state, &plan.changes, nodes.as_deref());
        assert_eq!(risk.is_some(), is_risky, "{file}");
    }
}

#[test]
fn a_kustomization_is_left_out() {
    let mut declared = Declaration::default();
    files::add_text(Path::new("a/kustomization.yaml"), "resources: [t.yaml]", &mut declared)
        .unwrap();
    assert_eq!((declared.errors.len(), declared.warnings.len()), (0, 1));
}
