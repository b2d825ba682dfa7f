//! How IncrementalAlterConfigs changes stored settings.

use std::collections::BTreeMap;

use ottla_config::alter::{
    AlterOp, AlterRefusal, Alteration, altered, check_topic, check_topic_change, without_removed,
};
use ottla_config::resolve::Overrides;
use ottla_config::{BrokerConfig, Scope};

fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn step<'a>(name: &'a str, op: AlterOp, value: &'a str) -> Alteration<'a> {
    Alteration { name, op, value: Some(value) }
}

#[test]
fn append_and_subtract_start_from_the_stored_value_or_the_default() {
    let one = |stored: &[(&str, &str)], op, value| {
        let after = altered(Scope::Topic, &overrides(stored), &[step("cleanup.policy", op, value)]);
        after.unwrap().get("cleanup.policy").cloned().unwrap()
    };
    assert_eq!(one(&[], AlterOp::Append, "compact"), "delete,compact");
    assert_eq!(one(&[("cleanup.policy", "")], AlterOp::Append, "compact"), "compact");
    assert_eq!(one(&[("cleanup.policy", "compact")], AlterOp::Append, "compact"), "compact");
    assert_eq!(
        one(&[("cleanup.policy", "compact,delete")], AlterOp::Subtract, "delete"),
        "compact"
    );
    assert_eq!(one(&[("cleanup.policy", "compact")], AlterOp::Subtract, "delete"), "compact");
}

#[test]
fn append_works_only_for_lists() {
    let refusal =
        altered(Scope::Topic, &overrides(&[]), &[step("retention.ms", AlterOp::Append, "1")]);
    let message = "Can't APPEND to key retention.ms because its type is not LIST.";
    assert_eq!(refusal, Err(AlterRefusal::InvalidConfig(message.into())));
}

#[test]
fn a_key_is_set_and_deleted() {
    let set = step("retention.ms", AlterOp::Set, "5");
    let after = altered(Scope::Topic, &overrides(&[]), &[set]).unwrap();
    assert_eq!(after, overrides(&[("retention.ms", "5")]));
    let delete = Alteration { name: "retention.ms", op: AlterOp::Delete, value: None };
    assert_eq!(altered(Scope::Topic, &after, &[delete]), Ok(BTreeMap::new()));
}

#[test]
fn duplicate_keys_and_null_values_are_rejected() {
    let set = step("retention.ms", AlterOp::Set, "5");
    let twice = altered(Scope::Topic, &overrides(&[]), &[set, set]);
    assert_eq!(
        twice,
        Err(AlterRefusal::InvalidRequest("Error due to duplicate config keys".into()))
    );
    let null = Alteration { name: "retention.ms", op: AlterOp::Set, value: None };
    let message = "Null value not supported for : retention.ms";
    let rejected = altered(Scope::Topic, &overrides(&[]), &[null]);
    assert_eq!(rejected, Err(AlterRefusal::InvalidRequest(message.into())));
}

#[test]
fn compaction_lags_must_not_cross() {
    let config = BrokerConfig::defaults();
    let crossed = overrides(&[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "5")]);
    let message =
        "conflict topic config setting min.compaction.lag.ms (10) > max.compaction.lag.ms (5)";
    assert_eq!(check_topic(&config, &crossed), Err(AlterRefusal::InvalidConfig(message.into())));
}

#[test]
fn the_settings_of_a_tiered_topic_must_fit_together() {
    let mut config = BrokerConfig::defaults();
    let on = ("remote.storage.enable", "true");
    let refusal = check_topic(&config, &overrides(&[on])).unwrap_err();
    assert!(
        refusal.message().ends_with("remote log storage. Set ottla.tier.url on every node first.")
    );
    config.ottla.tier_url = Some("/tier".to_owned());
    let table: [(&[(&str, &str)], &str); 7] = [
        (&[on, ("local.retention.ms", "1000"), ("remote.copy.lag.ms", "1000")], ""),
        (&[on, ("cleanup.policy", "compact,delete")], "only supports topics with cleanup.policy"),
        (&[on, ("local.retention.ms", "-1")], "must not be -1 as retention.ms"),
        (
            &[on, ("retention.bytes", "5"), ("local.retention.bytes", "6")],
            "more than retention.bytes",
        ),
        (&[on, ("local.retention.ms", "5"), ("remote.copy.lag.ms", "6")], "remote.copy.lag.ms"),
        (&[on, ("local.retention.ms", "5"), ("remote.log.copy.disable", "true")], "must be -2"),
        (&[on, ("remote.log.copy.disable", "true")], ""),
    ];
    for (settings, expected) in table {
        let refusal = check_topic(&config, &overrides(settings)).err();
        let message = refusal.as_ref().map_or("", AlterRefusal::message);
        assert!(
            message.contains(expected) && message.is_empty() == expected.is_empty(),
            "{message}"
        );
    }
    let leaves = |next: &[(&str, &str)]| {
        check_topic_change(&config, &overrides(&[on]), &overrides(next)).is_ok()
    };
    assert!(!leaves(&[]) && leaves(&[on]) && leaves(&[("remote.log.delete.on.disable", "true")]));
}

#[test]
fn removed_keys_of_old_tools_are_accepted() {
    let old = overrides(&[
        ("message.format.version", "2.8"),
        ("message.downconversion.enable", "true"),
        ("message.timestamp.difference.max.ms", "9"),
        ("message.timestamp.after.max.ms", "3"),
    ]);
    let (kept, dropped) = without_removed(old);
    let expected = overrides(&[
        ("message.timestamp.before.max.ms", "9"),
        ("message.timestamp.after.max.ms", "3"),
    ]);
    assert_eq!(kept, expected);
    assert_eq!(dropped, ["message.format.version", "message.downconversion.enable"]);
    assert_eq!(check_topic(&BrokerConfig::defaults(), &kept), Ok(()));
}

/// Goal: a value that is too long for a record gets a clear error.
#[test]
fn a_value_that_is_too_long_is_rejected() {
    let config = BrokerConfig::defaults();
    let key = "leader.replication.throttled.replicas";
    let of_length = |length: usize| {
        let pairs: String = (0..).map(|i| format!("{i}:1,")).take(length / 4).collect();
        overrides(&[(
            key,
            &format!("{}9:1", &pairs[..pairs[..length - 3].rfind(',').unwrap() + 1]),
        )])
    };
    assert_eq!(check_topic(&config, &of_length(32_767)), Ok(()));
    let too_long = of_length(33_000);
    let length = too_long[key].len();
    let message = format!("The value of {key} has {length} bytes, but the limit is 32767");
    assert_eq!(check_topic(&config, &too_long), Err(AlterRefusal::InvalidConfig(message)));
}
