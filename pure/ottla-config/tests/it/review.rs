//! Valid settings that do not do what their author meant, and values that a node derives.

use std::fmt::Write as _;

use ottla_config::explain::explain;
use ottla_config::{Layers, Remark, parse, remarks, review};

fn layers(text: &str) -> Layers {
    Layers::new(parse::file("f", text).unwrap())
}

#[test]
fn mistakes_are_found() {
    for (text, advice, path) in [
        ("log.dirs=/data # big disk", "a line of its own", Some("/data # big disk")),
        ("log.dirs=/a, ~/kafka", "the whole path", Some("~/kafka")),
        ("ottla.audit.file=$HOME/audit", "the whole path", Some("$HOME/audit")),
        ("broker.rack=a\t# first", "a line of its own", None),
        ("advertised.listeners=A://${HOST}:1", "nothing replaces", None),
        ("super.users=User:a, User:b", "semicolons", None),
    ] {
        let found = review::mistakes(&layers(text));
        assert_eq!(found.len(), 1, "{text}");
        assert!(found[0].message.contains(advice), "{found:?}");
        assert_eq!(found[0].path.as_deref(), path);
    }
    let fine = "log.dirs=/a#1/~b\nlog.dir=~\nsuper.users=User:CN=a,O=b;User:c\nssl.key.password=a #b\n\
        ssl.principal.mapping.rules=RULE:(?<n>.*)/${n}/";
    assert_eq!(review::mistakes(&layers(fine)), []);
}

#[test]
fn guards_without_effect_are_warnings_and_no_remarks() {
    for text in [
        "quota.producer.default=1",
        "super.users=User:a",
        "allow.everyone.if.no.acl.found=false",
        "ssl.key.password=a # b",
    ] {
        let layers = layers(text);
        assert_eq!((review::warnings(&layers).len(), remarks(&layers).len()), (1, 0), "{text}");
    }
    let usual = "sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler\n\
        ssl.trustmanager.algorithm=PKIX\nssl.provider=\nsuper.users=User:a\nauthorizer.class.name=a";
    assert_eq!(review::warnings(&layers(usual)), [""; 0]);
    assert_eq!(
        review::jvm_warnings("-Xmx1g -Da=b -Dcom.sun.net.ssl.checkRevocation=true").len(),
        1
    );
}

#[test]
fn a_key_is_explained_with_the_value_that_a_node_uses() {
    let cluster = "controller.quorum.voters=1@a:1,2@b:1\ncontroller.listener.names=C\nlisteners=PLAINTEXT://:2,C://:1";
    for (text, key, value, source) in [
        ("broker.id=7", "node.id", "7", "f:1 (broker.id)"),
        ("node.id=7", "broker.id", "7", "f:1 (node.id)"),
        ("", "node.id", "1", "default"),
        ("log.dir=/a", "log.dirs", "/a", "f:1 (log.dir)"),
        ("", "log.dir", "./ottla-data", "default of log.dirs"),
        ("log.dirs=/a,/b", "metadata.log.dir", "/a", "the first of log.dirs"),
        ("ssl.protocol=TLSv1.2", "listener.name.a.ssl.protocol", "TLSv1.2", "f:1 (ssl.protocol)"),
        ("", "group.initial.rebalance.delay.ms", "0", "while this node is the only broker"),
        ("", "offsets.topic.replication.factor", "1", "while this node is the only broker"),
        (cluster, "offsets.topic.replication.factor", "3", "default"),
    ] {
        let found = explain(key, &layers(text)).unwrap();
        assert_eq!(
            (found.value.unwrap().as_str(), found.source.as_str()),
            (value, source),
            "{key}"
        );
    }
}

/// Goal: the search for similar keys is the costly part, so it ends after a fixed number of keys.
#[test]
fn many_unknown_keys_are_all_named_but_few_get_suggestions() {
    let mut text = String::new();
    (0..20_000)
        .for_each(|number| writeln!(text, "offsets.topic.replication.factor{number}=1").unwrap());
    let remarks = remarks(&layers(&text));
    let suggested =
        remarks.iter().filter(|one| matches!(one, Remark::Unknown { nearest: Some(_), .. }));
    assert_eq!((suggested.count(), remarks.len()), (100, 20_000));
    let errors = parse::file("f", &"a\n".repeat(200_001)).unwrap_err();
    assert_eq!(errors[0].to_string(), "f:200001: the file has more than 200000 entries");
}

#[test]
fn a_key_of_a_listener_that_does_not_exist_is_named() {
    let all = layers(
        "listeners=OUTSIDE://:1\ninter.broker.listener.name=OUTSIDE\ncontroller.listener.names=VOTES\n\
         listener.name.outside.ssl.client.auth=required\nlistener.name.votes.ssl.client.auth=required\n\
         listener.name.https.ssl.client.auth=required\nlistener.name.OUTSIDE.ssl.keystore.type=PEM\n\
         listener.name.outsde.plain.sasl.jaas.config=secret\n",
    );
    let found = review::keys_without_listener(&all, &all);
    let mut found: Vec<_> = found.iter().filter_map(|line| line.split_once("name.")).collect();
    found.sort_by_key(|(_, text)| *text);
    assert_eq!(
        Vec::from_iter(found.into_iter().map(|(_, text)| text)),
        [
            "OUTSIDE.ssl.keystore.type has no effect: write the name of the listener in lower case",
            "outsde.plain.sasl.jaas.config has no effect: this node has no such listener, only OUTSIDE, VOTES",
        ]
    );
}
