//! The environment variables with the keys and the endpoint of a store.

use std::collections::BTreeMap;

/// The variables of a process. Empty ones count as not set.
#[derive(Clone, Default)]
pub struct StoreVariables(BTreeMap<String, String>);

impl StoreVariables {
    pub fn of_process() -> StoreVariables {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        StoreVariables::new(std::env::vars_os().filter_map(text))
    }

    pub fn new(all: impl IntoIterator<Item = (String, String)>) -> StoreVariables {
        StoreVariables(all.into_iter().filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Adds a variable, unless it is set.
    pub(crate) fn with(&self, name: &str, value: &str) -> StoreVariables {
        let mut variables = self.clone();
        variables.0.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        variables
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn has_all(&self, names: &[&str]) -> bool {
        names.iter().all(|name| self.0.contains_key(*name))
    }

    /// The variables of one cloud that its `object_store` builder accepts as configuration keys.
    pub(crate) fn keys<K: std::str::FromStr>(&self, prefix: &str) -> Vec<(K, &str)> {
        let own = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, &**value)))
            .collect()
    }

    /// The values of one cloud's secret variables, which no message may show.
    pub(crate) fn secrets(&self, prefix: &str) -> Vec<String> {
        let is_secret = |name: &str| {
            ["KEY", "SECRET", "TOKEN"].iter().any(|word| name.contains(word))
                && !name.ends_with("_FILE")
        };
        let own = self.0.iter().filter(|(name, _)| name.starts_with(prefix) && is_secret(name));
        own.map(|(_, value)| value.clone()).collect()
    }
}
