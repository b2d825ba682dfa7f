//! All settings of each key, with their sources.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::setting::Setting;

/// The settings from the start of the node, and the dynamic ones from the cluster's metadata. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Layers {
    /// All settings of each key. The first one wins.
    fixed: Arc<BTreeMap<String, Vec<Setting>>>,
    dynamic_broker: Arc<BTreeMap<String, String>>,
    dynamic_default: Arc<BTreeMap<String, String>>,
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
            settings.sort_by_key(|setting| std::cmp::Reverse(setting.origin.rank()));
        }
        Self { fixed: Arc::new(fixed), ..Self::default() }
    }

    /// The same startup settings with other dynamic values: those of this broker, and those of all brokers.
    pub fn with_dynamic(
        &self,
        broker: BTreeMap<String, String>,
        default: BTreeMap<String, String>,
    ) -> Self {
        Self {
            fixed: Arc::clone(&self.fixed),
            dynamic_broker: Arc::new(broker),
            dynamic_default: Arc::new(default),
        }
    }

    /// The same settings with one more, which wins for its key.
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
