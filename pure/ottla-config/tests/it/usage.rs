//! Settings that have no effect where they stand: with a wrong prefix, on a node without the role, or below a stored value.

use ottla_config::{Layers, overridden_settings, parse, remarks, review};

fn layers(text: &str) -> Layers {
    Layers::new(parse::file("f", text).unwrap())
}

#[test]
fn a_prefix_or_an_entry_without_effect_is_named() {
    for (text, advice) in [
        (
            "listener.name.x.max.connections.per.ip=1",
            Some("set max.connections.per.ip for the node"),
        ),
        ("listener.name.x.plain.ssl.client.auth=none", Some("set listener.name.x.ssl.client.auth")),
        ("listener.name.x.scram.sasl.jaas.config=a required;", Some("scram-sha-256")),
        ("listener.name.x.plain.sasl.oauthbearer.expected.issuer=a", Some("x.oauthbearer.sasl")),
        ("max.connections.per.ip.overrides=nonsense", Some("ADDRESS:COUNT")),
        ("max.connections.per.ip.overrides=host:3", None),
        ("cordoned.log.dirs=/a", Some("write *")),
        ("log.segment.delete.delay.ms=1", Some("no effect")),
        ("listener.name.x.max.connections=1", None),
        ("listener.security.protocol.map=A.B:SSL\nlistener.name.a.b.max.connections=1", None),
        ("listener.name.x.scram-sha-512.sasl.jaas.config=a required;", None),
        ("max.connections.per.ip.overrides=10.0.0.1:3, [::1]:4", None),
    ] {
        let warnings = review::warnings(&layers(text));
        assert_eq!(warnings.len(), usize::from(advice.is_some()), "{text}: {warnings:?}");
        assert!(advice.is_none_or(|advice| warnings[0].contains(advice)), "{warnings:?}");
    }
}

#[test]
fn a_key_of_the_other_role_is_named() {
    let keys = "group.max.size=5\nunclean.leader.election.interval.ms=5";
    for (roles, named) in [
        ("broker", Some("only controllers")),
        ("controller", Some("only brokers")),
        ("broker,controller", None),
    ] {
        let found = remarks(&layers(&format!("process.roles={roles}\n{keys}")));
        assert_eq!(found.len(), usize::from(named.is_some()), "{found:?}");
        assert!(named.is_none_or(|words| found[0].to_string().contains(words)), "{found:?}");
    }
}

#[test]
fn a_stored_value_that_differs_comes_with_its_command() {
    let commands = |own: &str, of_broker: &[(&str, &str)], of_all: &[(&str, &str)]| {
        let stored = |all: &[(&str, &str)]| {
            all.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let layers = layers(own).with_dynamic(stored(of_broker), stored(of_all));
        Vec::from_iter(overridden_settings(&layers, 7).into_iter().map(|one| one.command))
    };
    let min_isr = [("min.insync.replicas", "1")];
    assert_eq!(
        commands("min.insync.replicas=2", &[], &min_isr),
        ["ottla config set min.insync.replicas=2"]
    );
    assert_eq!(commands("min.insync.replicas=1", &[], &min_isr), [""; 0]);
    assert_eq!(commands("", &[], &min_isr), [""; 0]);
    let hour = [("log.retention.ms", "3600000")];
    assert_eq!(commands("log.retention.hours=1", &[], &hour), [""; 0]);
    assert_eq!(
        commands("log.retention.hours=2", &[], &hour),
        ["ottla config set log.retention.ms=7200000"]
    );
    assert_eq!(
        commands("log.retention.hours=2", &hour, &[]),
        ["ottla config set log.retention.ms=7200000 --broker 7"]
    );
}

#[test]
fn advice_begins_with_its_command_only_for_a_higher_min_isr() {
    for (own, stored, end) in [
        ("min.insync.replicas=2", ("min.insync.replicas", "1"), "to keep it"),
        ("min.insync.replicas=3", ("min.insync.replicas", "2"), "sooner in a failure"),
        ("min.insync.replicas=1", ("min.insync.replicas", "2"), "in a failure"),
        ("log.retention.hours=168", ("log.retention.ms", "-1"), "delete records for good"),
        ("ssl.client.auth=none", ("ssl.client.auth", "required"), "clients"),
    ] {
        let stored = [(stored.0.to_owned(), stored.1.to_owned())];
        let layers = layers(own).with_dynamic(Default::default(), stored.into());
        let advice = overridden_settings(&layers, 1)[0].advice();
        assert!(advice.ends_with(end), "{advice}");
        assert_eq!(advice.starts_with("run"), own == "min.insync.replicas=2");
    }
}
