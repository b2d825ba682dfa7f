//! Decides which settings a topic in the target gets, so that it keeps what the source keeps.

use ottla_client::copying::description::{
    BATCH_BYTES, DescribedSettings, FOLLOWED, MIN_IN_SYNC, POLICY, SettingValues, TIMESTAMP_TYPE,
    is_tier_key,
};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

/// The result of [`judge`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SettingsVerdict {
    pub(crate) changes: Vec<(&'static str, String)>,
    /// The settings with which the target still retains less data than the source, as text.
    pub(crate) losses: Vec<String>,
}

/// Compares an existing topic of the target with its source.
///
/// A default of the target that retains less data is overridden. A value that the mirror has set follows the source; `earlier` has
/// the source's values at the last check. A value that an operator has chosen stays, and so does each key that `may_change` denies.
pub(crate) fn judge(
    (source, target): (&DescribedSettings, &DescribedSettings),
    earlier: Option<&SettingValues>,
    may_change: impl Fn(&str) -> bool,
) -> SettingsVerdict {
    let wanted = followed(source);
    let mut values = target.values.clone();
    let mut verdict = SettingsVerdict::default();
    for key in FOLLOWED {
        let (Some(new), Some(old)) = (wanted.get(key), values.get(key)) else { continue };
        let is_own = target.own.contains(key);
        let has_followed = earlier.and_then(|earlier| earlier.get(key)) == Some(old)
            && (is_own || key.starts_with("segment."));
        let is_poor_default = !is_own && is_weaker(key, &wanted, &values);
        if new != old && (has_followed || is_poor_default) && may_change(key) {
            values.insert(key.to_owned(), new.clone());
            verdict.changes.push((key, new.clone()));
        }
    }
    // Skip the batch size limit: a batch that is too large is rejected with an error, so no data is lost silently.
    for key in FOLLOWED.into_iter().filter(|key| *key != BATCH_BYTES) {
        if is_weaker(key, &wanted, &values) {
            verdict.losses.push(format!("{key}={} instead of {}", values[key], wanted[key]));
        }
    }
    verdict
}

/// The values that the copy of this topic should have.
pub(crate) fn followed(source: &DescribedSettings) -> SettingValues {
    let known = FOLLOWED.iter().filter_map(|key| source.values.get_key_value(*key));
    let mut values = known.map(|(key, one)| (key.clone(), one.clone())).collect_map();
    values.insert(TIMESTAMP_TYPE.to_owned(), CREATE_TIME.to_owned());
    values
}

/// Whether the target drops or changes records because of this key, while the source keeps them.
fn is_weaker(key: &str, source: &SettingValues, target: &SettingValues) -> bool {
    let (Some(wanted), Some(found)) = (source.get(key), target.get(key)) else { return false };
    let does = |values: &SettingValues, what: &str| {
        values.get(POLICY).is_some_and(|policy| policy.split(',').any(|one| one.trim() == what))
    };
    // A negative limit is no limit.
    let limit = |text: &String| text.trim().parse::<u64>().unwrap_or(u64::MAX);
    let is_lower = limit(found) < limit(wanted);
    let both = |what| does(source, what) && does(target, what);
    match key {
        POLICY => {
            let has_limit = |key: &&str| target.get(*key).is_some_and(|one| limit(one) < u64::MAX);
            let deletes = does(target, "delete") && RETENTION.iter().any(has_limit);
            deletes && !does(source, "delete")
                || does(target, "compact") && !does(source, "compact")
        }
        "delete.retention.ms" | "min.compaction.lag.ms" => both("compact") && is_lower,
        TIMESTAMP_TYPE => found != CREATE_TIME,
        BATCH_BYTES => is_lower,
        _ => RETENTION.contains(&key) && both("delete") && is_lower,
    }
}

/// The settings for a new copy with this many replicas.
pub(crate) fn for_new_topic(source: &DescribedSettings, replicas: i16) -> Vec<(Str, Str)> {
    let is_copied = |(key, value): &(&String, &String)| {
        let is_own = source.own.contains(*key);
        match key.as_str() {
            // Copy `min.insync.replicas` only if it is below the replication factor, so that the copy stays writable while one
            // broker is down.
            MIN_IN_SYNC => {
                is_own && value.parse().is_ok_and(|least| (2..replicas).contains(&least))
            }
            key if is_local(key) => false,
            key => is_own || FOLLOWED.contains(&key) && !key.starts_with("segment."),
        }
    };
    let copied = source.values.iter().filter(is_copied).map(|(key, one)| (key.into(), one.into()));
    // The tiered storage settings come last, because the target validates them against the retention settings. They are dropped
    // later if the target has no tiered storage.
    let is_tiering = |(key, _): &(&String, &String)| {
        source.is_tiered() && source.own.contains(*key) && is_tier_key(key)
    };
    let tiering =
        source.values.iter().filter(is_tiering).map(|(key, one)| (key.into(), one.into()));
    copied.chain(OWN_TIMES.map(|(key, value)| (key.into(), value.into()))).chain(tiering).collect()
}

fn is_local(key: &str) -> bool {
    LOCAL.iter().any(|start| key.starts_with(start))
}

const CREATE_TIME: &str = "CreateTime";
const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];
/// The prefixes of keys that depend on a cluster's brokers or its storage, or that would refuse old records.
const LOCAL: [&str; 10] = [
    "unclean.leader.election.",
    "leader.replication.",
    "follower.replication.",
    "remote.",
    "local.retention.",
    "message.timestamp.",
    "message.format.",
    "message.downconversion.",
    "confluent.",
    "ottla.",
];
/// With these settings, the target accepts each record with its original timestamp.
const OWN_TIMES: [(&str, &str); 3] = [
    (TIMESTAMP_TYPE, CREATE_TIME),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka's default settings with the given changes. A key that ends with `!` is a topic-level override.
    fn settings(changes: &str) -> DescribedSettings {
        let mut all = DescribedSettings::default();
        let usual =
            "cleanup.policy=delete retention.ms=700 retention.bytes=-1 delete.retention.ms=100";
        for pair in usual.split(' ').chain(changes.split_whitespace()) {
            let (key, value) = pair.split_once('=').unwrap();
            all.own.extend(key.strip_suffix('!').map(str::to_owned));
            all.values.insert(key.trim_end_matches('!').to_owned(), value.to_owned());
        }
        all
    }

    #[test]
    fn the_target_keeps_what_the_source_keeps_or_the_loss_is_named() {
        // Each row has the settings of the source, of the target, and of the source at the last check. Then come the expected
        // changes, and the settings with which the target still retains less.
        let rows = [
            ("", "", None, "", ""),
            ("cleanup.policy!=compact", "", None, "cleanup.policy=compact", ""),
            ("cleanup.policy=compact", "retention.ms!=-1", None, "", ""),
            ("", "retention.bytes=1000", None, "retention.bytes=-1", ""),
            ("retention.ms!=5", "", None, "", ""),
            ("retention.ms!=5", "", Some(""), "", ""),
            ("retention.ms!=5", "retention.ms!=700", Some(""), "retention.ms=5", ""),
            ("retention.ms!=-1", "retention.ms!=700", Some(""), "retention.ms=-1", ""),
            ("retention.ms!=5", "retention.ms!=900", Some(""), "", ""),
            ("", "retention.ms!=5", Some(""), "", "retention.ms=5 instead of 700"),
            ("", "cleanup.policy!=compact", None, "", "cleanup.policy=compact instead of delete"),
            (
                "cleanup.policy=compact delete.retention.ms=900",
                "",
                None,
                "cleanup.policy=compact delete.retention.ms=900",
                "",
            ),
            (
                "",
                "message.timestamp.type=LogAppendTime",
                None,
                "message.timestamp.type=CreateTime",
                "",
            ),
        ];
        for (source, target, earlier, changes, losses) in rows {
            let earlier = earlier.map(|text| followed(&settings(text)));
            let verdict = judge((&settings(source), &settings(target)), earlier.as_ref(), |_| true);
            let made =
                Vec::from_iter(verdict.changes.iter().map(|(key, new)| format!("{key}={new}")));
            let found = (made.join(" "), verdict.losses.join(" "));
            assert_eq!(found, (changes.to_owned(), losses.to_owned()), "{source} to {target}");
        }
    }
}
