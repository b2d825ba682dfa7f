//! Tests of `ottla apply` against a node.

use crate::shell::BashSession;

fn session() -> BashSession {
    let authorizer = "-s authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer -s allow.everyone.if.no.acl.found=true";
    BashSession::new(
        "",
        &format!("exec ottla server --listen 127.0.0.1:0 --data data {authorizer}"),
    )
}

/// The exit code, and the output with the errors.
fn apply(session: &BashSession, text: &str, flags: &str) -> (i32, String) {
    session.folder.file("k.yaml", text);
    let ended = session.run(&format!("PASSWORD_ANN=word ottla apply k.yaml -b $B {flags}"));
    (ended.code.unwrap(), ended.out + &ended.err)
}

fn export(session: &BashSession) -> String {
    let ended = session.run("ottla apply --export -b $B");
    assert_eq!(ended.code, Some(0), "{}", ended.err);
    ended.out
}

#[test]
fn a_file_is_applied_once_and_comes_back_as_the_export() {
    let session = session();
    let text = "topics:\n  a:\n    partitions: 2\n    replicas: 1\n    config:\n      retention.ms: 1000\n\
        queues:\n  q:\n    config:\n      share.isolation.level: read_committed\nusers:\n  ann: {}\n\
        acls:\n  - {user: ann, allow: [read, describe], group: g, prefixed: true}\n\
        quotas:\n  - user: '<default>'\n    limits:\n      producer_byte_rate: 1000000\n";
    assert_eq!(
        (apply(&session, text, "--dry-run --exit-code").0, export(&session)),
        (7, String::new())
    );
    let (code, shown) = apply(&session, text, "");
    assert!(code == 0 && shown.ends_with("6 changes made\n"), "{shown}");
    assert_eq!(
        (apply(&session, text, "--dry-run --exit-code").0, export(&session)),
        (0, text.to_owned())
    );
}

#[test]
fn nothing_changes_unless_the_whole_file_is_valid_and_harmless() {
    let session = session();
    assert_eq!(
        apply(
            &session,
            "topics: {a.log: {partitions: 2}, a.table: {config: {cleanup.policy: compact}}, b: }",
            ""
        )
        .0,
        0
    );
    let before = export(&session);
    for (rest, expected) in [
        ("  z:\n    config:\n      retention.ms: soon", "k.yaml:5: "),
        ("  a.log: {config: {retention.ms: 1h}}", "--allow-data-loss"),
        ("  a.log: {config: {cleanup.policy: compact}}", "--allow-data-loss"),
        ("  a.log: {config: {retention.ms: -0}}", "--allow-data-loss"),
        ("---\nkind: Kafkatopic", "did you mean"),
        ("  a.table: {partitions: 9}", "--allow-data-loss"),
        ("  a.log: {partitions: 1}", "cannot get fewer"),
        ("users: {bob: }", "PASSWORD_BOB"),
        ("acls: [{user: bob, allow: describe, cluster: true}]", "--allow-lockout"),
    ] {
        let (code, shown) = apply(&session, &format!("topics:\n  a.fresh:\n{rest}\n"), "");
        assert!(code == 2 && shown.contains(expected), "{shown}");
    }
    assert_eq!(
        (apply(&session, "acls: []\ntopics:", "--prune a.").0, export(&session)),
        (0, before)
    );
    let (code, shown) =
        apply(&session, "topics: {a.table: {partitions: 9}}", "--allow-data-loss --prune a.");
    assert!(
        code == 0 && shown.contains("delete topic a.log with all its records\n2 changes made\n"),
        "{shown}"
    );
}

#[test]
fn a_new_queue_needs_no_flag_and_its_dead_letters_are_not_pruned() {
    let session = session();
    let text = "topics: {dlq.a: {}}\nqueues: {q: {config: {ottla.share.ttl.ms: 1h, errors.deadletterqueue.topic.name: dlq.a}}}";
    let (code, shown) = apply(&session, text, "");
    assert!(code == 0 && shown.contains("k.yaml:2: the queue stalls unless"), "{shown}");
    assert_eq!(
        apply(
            &session,
            "topics: {dlq.a: {config: {errors.deadletterqueue.group.enable: true}}}",
            ""
        )
        .0,
        0
    );
    let (code, shown) = apply(&session, "topics: {}", "--prune dlq");
    assert!(
        code == 0
            && shown
                .starts_with("nothing to change\nnote: dlq.a has the state or the dead letters"),
        "{shown}"
    );
}
