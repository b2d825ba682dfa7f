//! Description of one key, for `ottla config explain`.

use std::fmt;

use crate::definition::{KeyDef, KeyEffect, Scope};
use crate::edit_distance;
use crate::keys;
use crate::keys::removed;
use crate::layers::Layers;
use crate::resolve;
use crate::secured::PeerListener;
use crate::setting::Setting;
use crate::snapshot::{BrokerConfig, data_dir};

/// A key, its value and the value's source.
#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    pub def: &'static KeyDef,
    /// `None` if null, `[hidden]` if secret.
    pub value: Option<String>,
    /// Source of the value, for users.
    pub source: String,
    /// All settings of the key, with their values as they may be shown. The first one wins.
    pub settings: Vec<Setting>,
}

/// Explains a broker key, or else the topic, group or client metrics key with this name.
pub fn explain(name: &str, layers: &Layers) -> Result<Explanation, String> {
    if let Some(def) = keys::find_broker(name) {
        let value = match def.synonyms {
            [] => resolve::broker_text(layers, name),
            _ => resolve::broker_text_of_all_units(layers, def),
        };
        let mut explanation = explained(def, layers, name, value);
        if let Some((value, source)) = derived(name, layers) {
            (explanation.value, explanation.source) = (Some(value), source);
        }
        return Ok(explanation);
    }
    for scope in [Scope::Topic, Scope::Group, Scope::ClientMetrics] {
        if let Some(def) = keys::find(scope, name) {
            let none = resolve::Overrides::new();
            return Ok(explained(
                def,
                layers,
                name,
                resolve::scoped_text(scope, layers, &none, name),
            ));
        }
    }
    Err(unknown(name))
}

fn explained(
    def: &'static KeyDef,
    layers: &Layers,
    name: &str,
    value: Option<String>,
) -> Explanation {
    let shown = |key: &str, text: &str| match def.sensitive() {
        true => "[hidden]".to_owned(),
        false => layers.shown(key, text),
    };
    // A broker key may be in its own list of synonyms, and must not be listed twice. The first name that is set wins.
    let own = Some(name).filter(|name| def.synonyms.iter().all(|synonym| synonym.name != *name));
    let names = own.into_iter().chain(keys::listener_base(name));
    let names = names.chain(def.synonyms.iter().map(|synonym| synonym.name));
    let settings = names.flat_map(|name| layers.settings_of(name));
    let settings: Vec<Setting> =
        settings.map(|set| Setting { value: shown(&set.key, &set.value), ..set.clone() }).collect();
    let source = if layers.dynamic_broker().contains_key(name) {
        "set dynamically for this broker".to_owned()
    } else if layers.dynamic_default().contains_key(name) {
        "set dynamically for all brokers".to_owned()
    } else {
        settings
            .first()
            .map_or("default".to_owned(), |setting| format!("{} ({})", setting.origin, setting.key))
    };
    Explanation { def, value: value.map(|text| shown(name, &text)), source, settings }
}

/// The value and its source, for keys whose effective value the node derives instead of using the set value or the default.
fn derived(name: &str, layers: &Layers) -> Option<(String, String)> {
    let of = |key: &str| {
        let Explanation { value, source, .. } =
            explained(keys::find_broker(key)?, layers, key, resolve::broker_text(layers, key));
        Some((value?, if layers.is_set(key) { source } else { format!("default of {key}") }))
    };
    let is_alone = || BrokerConfig::build(layers.clone()).is_ok_and(|config| !config.has_peers());
    let alone = |value: &str| {
        is_alone().then(|| (value.to_owned(), "while this node is the only broker".to_owned()))
    };
    let peer = || PeerListener::of_brokers(layers);
    match name {
        "offsets.topic.replication.factor" | "transaction.state.log.replication.factor" => {
            alone("1").filter(|_| layers.set_value(name).map(str::trim) != Some("1"))
        }
        "log.dir" if layers.is_set("log.dirs") || !layers.is_set(name) => of("log.dirs"),
        _ if layers.is_set(name) => None,
        "node.id" => of("broker.id").filter(|(id, _)| !id.trim().starts_with('-')),
        "broker.id" => of("node.id"),
        "log.dirs" if layers.is_set("log.dir") => of("log.dir"),
        "metadata.log.dir" => Some((data_dir(layers), "the first of log.dirs".to_owned())),
        "group.initial.rebalance.delay.ms" => alone("0"),
        "inter.broker.listener.name" => {
            Some((peer().name, "the listener with security.inter.broker.protocol".to_owned()))
        }
        "security.inter.broker.protocol" if layers.is_set("inter.broker.listener.name") => Some((
            peer().protocol.name().to_owned(),
            "the protocol of inter.broker.listener.name".to_owned(),
        )),
        _ => None,
    }
}

fn unknown(name: &str) -> String {
    if let Some(reason) = removed::removed(name) {
        return format!("{name} has no effect: {reason}");
    }
    let scopes = [Scope::Broker, Scope::Topic, Scope::Group];
    let names = scopes.into_iter().flat_map(|scope| keys::keys(scope).iter().map(|def| def.name));
    match edit_distance::nearest(name, names) {
        Some(nearest) => format!("unknown configuration {name}; did you mean {nearest}?"),
        None => format!("unknown configuration {name}"),
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let def = self.def;
        let or_null = |text: Option<&str>| match text {
            Some("") => "(empty)".to_owned(),
            Some(text) => text.to_owned(),
            None => "(not set)".to_owned(),
        };
        writeln!(f, "{}", def.name)?;
        writeln!(f, "  {}", def.doc())?;
        writeln!(f)?;
        writeln!(f, "  value        {}", or_null(self.value.as_deref()))?;
        writeln!(f, "  source       {}", self.source)?;
        let wins = |first: &Setting| self.source == format!("{} ({})", first.origin, first.key);
        for Setting { key, value, origin } in
            self.settings.iter().skip(usize::from(self.settings.first().is_some_and(wins)))
        {
            writeln!(f, "  overridden   {key}={value} ({origin})")?;
        }
        writeln!(f, "  default      {}", or_null(def.default))?;
        writeln!(f, "  type         {}", def.value_type.name())?;
        let valid = def.check.describe();
        if !valid.is_empty() {
            writeln!(f, "  valid        {valid}")?;
        }
        if def.scope == Scope::Broker {
            writeln!(f, "  update       {}", def.update_name())?;
        }
        if def.effect == KeyEffect::InEffect && !def.usage.describe().is_empty() {
            writeln!(f, "  set for      {}", def.usage.describe())?;
        }
        let synonyms: Vec<&str> = def.synonyms.iter().map(|synonym| synonym.name).collect();
        if !synonyms.is_empty() {
            writeln!(f, "  draws from   {}", synonyms.join(", "))?;
        }
        match def.effect {
            KeyEffect::InEffect => Ok(()),
            KeyEffect::Accepted(reason) => writeln!(f, "  no effect    {reason}"),
        }
    }
}
