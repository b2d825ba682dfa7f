//! `Layers`: all settings of a node, by source. From the highest precedence to the lowest, the layers are the dynamic settings of
//! this broker, the dynamic defaults of all brokers, and the startup ("fixed") settings from flags, environment variables and
//! files. A provided value is one that a config provider has returned for a placeholder such as `${env:NAME}`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_trees::IndirectSort;

use crate::concealed::{ProvidedValue, ProvidedValues, without_url_secrets};
use crate::outside::Outside;
use crate::setting::Setting;

/// The settings from the start of the node, and the dynamic ones from the cluster's metadata. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Layers {
    /// The startup settings of each key, in order of precedence. The first one wins.
    fixed: Arc<BTreeMap<String, Vec<Setting>>>,
    dynamic_broker: Arc<BTreeMap<String, String>>,
    dynamic_default: Arc<BTreeMap<String, String>>,
    /// Those values of the startup and dynamic settings that config providers have returned.
    provided: Arc<ProvidedValues>,
    /// Access to variables and files, to resolve placeholders in dynamic settings. `None` if the node must not resolve any.
    outside: Option<&'static Outside>,
}

impl Layers {
    /// Flags win over the environment, and the environment wins over files. Within one source, the last setting wins.
    pub fn new(settings: impl IntoIterator<Item = Setting>) -> Self {
        let mut fixed: BTreeMap<String, Vec<Setting>> = BTreeMap::new();
        for setting in settings {
            fixed.entry(setting.key.clone()).or_default().push(setting);
        }
        for settings in fixed.values_mut() {
            settings.reverse();
            settings.indirect_sort_by_key(|setting| std::cmp::Reverse(setting.origin.rank()));
        }
        Self { fixed: Arc::new(fixed), ..Self::default() }
    }

    /// A copy with the same startup settings and other dynamic values: those of this broker, and those of all brokers.
    pub fn with_dynamic(
        &self,
        broker: BTreeMap<String, String>,
        default: BTreeMap<String, String>,
    ) -> Self {
        Self {
            dynamic_broker: Arc::new(broker),
            dynamic_default: Arc::new(default),
            ..self.clone()
        }
    }

    /// A copy with other startup settings.
    #[must_use]
    pub fn with_fixed(&self, settings: impl IntoIterator<Item = Setting>) -> Self {
        Self { fixed: Self::new(settings).fixed, ..self.clone() }
    }

    /// Records the values that config providers have returned, so that they are not shown.
    #[must_use]
    pub fn with_provided(self, provided: ProvidedValues) -> Self {
        Self { provided: Arc::new(provided), ..self }
    }

    /// Lets the node resolve placeholders in dynamic settings.
    #[must_use]
    pub fn with_outside(self, outside: &'static Outside) -> Self {
        Self { outside: Some(outside), ..self }
    }

    pub(crate) fn outside(&self) -> Option<&'static Outside> {
        self.outside
    }

    pub(crate) fn provided(&self, key: &str, value: &str) -> Option<&ProvidedValue> {
        self.provided.find(key, value)
    }

    /// The keys whose values in effect come from config providers.
    pub(crate) fn provided_keys(&self) -> impl Iterator<Item = (&str, &ProvidedValue)> {
        let keys = self.provided.0.keys();
        keys.filter_map(|key| Some((key.as_str(), self.provided(key, self.set_value(key)?)?)))
    }

    /// The values that config providers have returned, except those for dynamic settings that have since been changed or deleted.
    pub(crate) fn provided_in_use(&self) -> ProvidedValues {
        let mut provided = ProvidedValues::clone(&self.provided);
        provided.0.retain(|key, values| {
            let held = [self.dynamic_broker.get(key), self.dynamic_default.get(key)];
            values.retain(|one| !one.is_dynamic || held.contains(&Some(&one.value)));
            !values.is_empty()
        });
        provided
    }

    /// Whether the value must not be shown, because a config provider has returned it and it may be a secret.
    pub fn is_concealed(&self, key: &str, value: &str) -> bool {
        self.provided(key, value).is_some_and(|provided| !provided.is_public(key))
    }

    /// The value as it may be printed or described, for a key that is not a password. If a config provider has returned the value
    /// and it may be a secret, its placeholder is shown instead. Credentials in URLs are hidden.
    pub fn shown(&self, key: &str, value: &str) -> String {
        let hidden = self.provided(key, value).filter(|provided| !provided.is_public(key));
        without_url_secrets(hidden.map_or(value, |provided| &provided.written))
    }

    /// A copy with one more setting, which wins for its key.
    #[must_use]
    pub fn with_setting(mut self, setting: Setting) -> Self {
        Arc::make_mut(&mut self.fixed).entry(setting.key.clone()).or_default().insert(0, setting);
        self
    }

    /// All startup settings of a key. The first one wins.
    pub fn settings_of(&self, key: &str) -> &[Setting] {
        self.fixed.get(key).map_or(&[], Vec::as_slice)
    }

    /// The startup setting that wins for a key.
    pub fn fixed(&self, key: &str) -> Option<&Setting> {
        self.settings_of(key).first()
    }

    /// The startup setting that wins, for each key that was set.
    pub fn fixed_settings(&self) -> impl Iterator<Item = &Setting> {
        self.fixed.values().filter_map(|settings| settings.first())
    }

    pub fn dynamic_broker(&self) -> &BTreeMap<String, String> {
        &self.dynamic_broker
    }

    pub fn dynamic_default(&self) -> &BTreeMap<String, String> {
        &self.dynamic_default
    }

    /// Whether the key is set, at startup or dynamically.
    pub fn is_set(&self, key: &str) -> bool {
        self.set_value(key).is_some()
    }

    /// The value in effect, if the key is set.
    pub fn set_value(&self, key: &str) -> Option<&str> {
        let dynamic = self.dynamic_broker.get(key).or_else(|| self.dynamic_default.get(key));
        dynamic
            .map(String::as_str)
            .or_else(|| self.fixed(key).map(|setting| setting.value.as_str()))
    }
}
