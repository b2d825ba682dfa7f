//! Applies dynamic settings when some of them are invalid on this node. One bad key must not keep the others from taking effect.

use super::{BrokerConfig, ConfigError};
use crate::definition::Scope;
use crate::keys;
use crate::resolve::Overrides;
use crate::value;

/// The dynamic settings of this broker, and those of all brokers.
type Levels = [Overrides; 2];
/// The position of a dynamic setting: an index into `Levels`, and a key.
type KeyPlace = (usize, String);

impl BrokerConfig {
    /// Builds a new configuration of the same node with as many of these dynamic values as are valid here, according to the
    /// configuration's own rules and to `check`. Also returns an error for each key that is left out. Such a key keeps the value
    /// that it has in `self`.
    pub fn with_valid_dynamic(
        &self,
        broker: Overrides,
        default: Overrides,
        check: &dyn Fn(&BrokerConfig) -> Result<(), Vec<ConfigError>>,
    ) -> (BrokerConfig, Vec<ConfigError>) {
        let build = |[broker, default]: &Levels| {
            let config = self.with_dynamic(broker.clone(), default.clone())?;
            check(&config).map(|()| config)
        };
        let wanted = [broker, default];
        if let Ok(config) = build(&wanted) {
            return (config, Vec::new());
        }
        let mut valid =
            [self.layers.dynamic_broker().clone(), self.layers.dynamic_default().clone()];
        let mut config = self.clone();
        // Some keys are valid only together. So first try leaving out a single key, and only then add the keys one by one.
        let changed = differences(&valid, &wanted);
        let all_but = changed.iter().map(|place| with_value(&wanted, place, &valid));
        if let Some(most) = all_but.filter_map(|most| Some((build(&most).ok()?, most))).next() {
            (config, valid) = most;
        }
        loop {
            let left = differences(&valid, &wanted);
            let mut rejected = Vec::new();
            for place in &left {
                let next = with_value(&valid, place, &wanted);
                match build(&next) {
                    Ok(built) => (config, valid) = (built, next),
                    Err(errors) => rejected.push(rejection(&place.1, &errors)),
                }
            }
            if rejected.len() == left.len() {
                return (config, rejected);
            }
        }
    }

    /// The keys among the overrides of a topic whose values this node cannot read.
    pub fn invalid_topic_keys(overrides: &Overrides) -> impl Iterator<Item = &str> {
        let invalid = overrides.iter().filter(|(name, text)| {
            let def = keys::find(Scope::Topic, name);
            def.is_some_and(|def| value::verify(def, name, Some(text)).is_err())
        });
        invalid.map(|(name, _)| name.as_str())
    }
}

fn differences(one: &Levels, other: &Levels) -> Vec<KeyPlace> {
    let mut places = Vec::new();
    for (level, (one, other)) in one.iter().zip(other).enumerate() {
        let names = one.keys().chain(other.keys().filter(|name| !one.contains_key(*name)));
        let differing = names.filter(|name| one.get(*name) != other.get(*name));
        places.extend(differing.map(|name| (level, name.clone())));
    }
    places
}

/// A copy of `levels` in which one key of one level has the value that it has in `source`.
fn with_value(levels: &Levels, (level, name): &KeyPlace, source: &Levels) -> Levels {
    let mut levels = levels.clone();
    match source[*level].get(name) {
        Some(text) => levels[*level].insert(name.clone(), text.clone()),
        None => levels[*level].remove(name),
    };
    levels
}

fn rejection(key: &str, errors: &[ConfigError]) -> ConfigError {
    let messages: Vec<&str> = errors.iter().map(|error| error.message.as_str()).collect();
    ConfigError { key: key.to_owned(), origin: None, message: messages.join("; "), expected: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn apply(config: &BrokerConfig, own: &[(&str, &str)]) -> (BrokerConfig, Vec<String>) {
        let all = overrides(&[("log.retention.ms", "-1")]);
        let (config, rejected) = config.with_valid_dynamic(overrides(own), all, &|_| Ok(()));
        (config, rejected.into_iter().map(|error| error.key).collect())
    }

    #[test]
    fn bad_keys_leave_the_others_in_force() {
        let own = [("listeners", "X://:1"), ("max.connections", "x"), ("num.io.threads", "3")];
        let (config, rejected) = apply(&BrokerConfig::defaults(), &own);
        assert_eq!(rejected, ["listeners", "max.connections"]);
        assert_eq!((config.topic_defaults.retention_ms, config.node.num_io_threads), (-1, 3));
    }

    #[test]
    fn stored_listeners_do_not_replace_those_of_the_start() {
        let started = BrokerConfig::defaults();
        let moved = ("listeners", "PLAINTEXT://localhost:1");
        let (config, rejected) = apply(&started, &[moved, ("num.io.threads", "3")]);
        assert_eq!(rejected, ["listeners"]);
        assert_eq!((config.listeners, config.node.num_io_threads), (started.listeners, 3));
    }

    #[test]
    fn a_bad_value_leaves_the_last_valid_one() {
        let (config, _) = apply(&BrokerConfig::defaults(), &[("num.io.threads", "3")]);
        let (config, rejected) = apply(&config, &[("num.io.threads", "three")]);
        assert_eq!((config.node.num_io_threads, rejected), (3, vec!["num.io.threads".to_owned()]));
    }

    #[test]
    fn unreadable_keys_of_a_topic_are_named() {
        let own = overrides(&[("retention.ms", "1d"), ("segment.ms", "5"), ("no.such.key", "")]);
        assert_eq!(BrokerConfig::invalid_topic_keys(&own).collect::<Vec<_>>(), ["retention.ms"]);
    }
}
