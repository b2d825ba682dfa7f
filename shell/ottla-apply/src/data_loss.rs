//! Says which changes of settings cost records.

use ottla_client::copying::description::{DescribedSettings, POLICY, TIERED};
use ottla_client::copying::queues::DEAD_LETTER_TOPIC;
use ottla_trees::CollectTree;

use crate::change::SettingChange;

pub(crate) const TTL_KEY: &str = "ottla.share.ttl.ms";

/// What more partitions cost in a topic with these settings.
pub fn of_more_partitions(settings: &DescribedSettings) -> Option<String> {
    let cost = "more partitions move keys, and compaction never removes their old values";
    settings.has_policy("compact").then(|| cost.to_owned())
}

/// What it costs to give the settings `found` these values.
pub fn of_new_values(found: &DescribedSettings, values: &[(String, String)]) -> Vec<String> {
    let mut after = found.clone();
    after.values.extend(values.iter().cloned());
    let old = |key: &str| found.values.get(key).map(String::as_str);
    values.iter().filter_map(|(key, new)| cost_of(key, old(key), Some(new), &after)).collect()
}

/// `after` has the settings of the topic or queue with all changes.
pub(crate) fn cost(change: &SettingChange, after: &DescribedSettings) -> Option<String> {
    cost_of(&change.key, change.old.as_deref(), change.new.as_deref(), after)
}

fn cost_of(
    key: &str,
    old: Option<&str>,
    new: Option<&str>,
    after: &DescribedSettings,
) -> Option<String> {
    let Some(new) = new else {
        return (key == "retention.ms" && after.has_policy("delete")).then(|| {
            format!("the default {key} may be shorter, and reading it needs describe-configs on the cluster")
        });
    };
    let old = old.unwrap_or_default();
    // A negative limit is no limit.
    let limit = |text: &str| {
        text.trim()
            .parse::<i64>()
            .ok()
            .and_then(|number| u64::try_from(number).ok())
            .unwrap_or(u64::MAX)
    };
    let is_lower = limit(new) < limit(old);
    let effect = match key {
        _ if is_same(old, new) => return None,
        POLICY if after.has_policy("compact") && !old.contains("compact") => {
            "deletes all but the last record of each key"
        }
        POLICY if after.has_policy("delete") && !old.contains("delete") => {
            "lets retention delete the last record of a key"
        }
        POLICY => "changes which records are kept",
        "retention.ms" if is_lower && after.has_policy("delete") => {
            "deletes the records that are older"
        }
        "retention.bytes" if is_lower && after.has_policy("delete") => {
            "deletes the oldest records of each larger partition"
        }
        "delete.retention.ms" if is_lower && after.has_policy("compact") => {
            "deletes tombstones that a slow consumer may need"
        }
        "min.compaction.lag.ms" if is_lower && after.has_policy("compact") => {
            "deletes replaced values sooner"
        }
        DEAD_LETTER_TOPIC if new.trim().is_empty() => "drops the jobs that fail",
        "errors.deadletterqueue.copy.record.enable" if is_same(old, "true") => {
            "keeps failed jobs without their content"
        }
        "ottla.share.delay.ms"
            if is_lower
                && after
                    .values
                    .get(TTL_KEY)
                    .is_some_and(|ttl| (1..u64::MAX).contains(&limit(ttl))) =>
        {
            "lets the waiting jobs expire sooner"
        }
        TIERED if !after.is_tiered() => "deletes the records in the tier",
        TTL_KEY if limit(new) > 0 && (is_lower || limit(old) == 0) && limit(new) < u64::MAX => {
            "gives up the jobs that are older"
        }
        _ => return None,
    };
    Some(format!("this {key} {effect}"))
}

/// Whether two values mean the same, because brokers show them in their own spelling.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let normalized = |item: &str| match (item.parse::<i128>(), item.parse::<f64>()) {
        (Ok(integer), _) => integer.to_string(),
        (_, Ok(number)) => number.to_string(),
        _ if ["true", "false"].iter().any(|word| item.eq_ignore_ascii_case(word)) => {
            item.to_ascii_lowercase()
        }
        _ => item.to_owned(),
    };
    let items = |list: &str| list.split(',').map(str::trim).map(normalized).collect_set();
    one == other || items(one) == items(other)
}
