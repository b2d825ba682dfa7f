//! Resolves config provider placeholders, such as `${file:/path:key}`, in dynamic broker settings (those set with AlterConfigs).
//! The cluster's metadata stores the placeholders, and each node replaces them with values from its own files and environment.
//!
//! `Layers` holds the settings that the node currently uses, both from its startup and dynamic ones. `broker` is the dynamic
//! settings of this broker, and `default` is the dynamic defaults of all brokers. `Outside` gives access to files and environment
//! variables.

use super::{PROVIDERS, Providers, java_property};
use crate::concealed::ProvidedValue;
use crate::definition::KeyEffect;
use crate::layers::Layers;
use crate::outside::Outside;
use crate::placeholder::has_placeholder;
use crate::resolve::Overrides;
use crate::{keys, list, value};

/// The result of `look_up_dynamic`: the dynamic settings, with their placeholders replaced by values.
#[derive(Debug)]
pub struct LookedUp {
    /// The settings that were passed in, unchanged except that they now also record which values config providers have just
    /// returned. DescribeConfigs and the log use that record to hide such values.
    pub layers: Layers,
    pub broker: Overrides,
    pub default: Overrides,
    /// The keys whose placeholders gave no valid value on this node, each with an error message. Such a key keeps its previous
    /// dynamic value. If it had none, it is left out, except that a JAAS configuration of SASL/PLAIN becomes [`NO_USERS`].
    pub faults: Vec<(String, String)>,
}

/// A JAAS configuration of SASL/PLAIN with which nobody can log in. It is used when the placeholders in a dynamic JAAS
/// configuration cannot be resolved, and there is no previous dynamic value. If the key were left out instead, the users from the
/// startup settings would apply again, including passwords that the dynamic setting has revoked.
pub const NO_USERS: &str = "PlainLoginModule required unresolved=true;";

/// Whether this value has a placeholder that [`look_up_dynamic`] must resolve. Keys that have no effect in Ottla are not resolved.
/// `${NAME}` names no provider and is not a placeholder, so a stored password that contains such text keeps working.
pub fn needs_lookup(key: &str, text: &str) -> bool {
    let def = keys::find_broker(key).filter(|def| def.effect == KeyEffect::InEffect);
    def.is_some() && has_placeholder(text)
}

/// Replaces the placeholders in the dynamic settings of this broker (`broker`) and of all brokers (`default`). It may block,
/// because config providers read files.
pub fn look_up_dynamic(layers: &Layers, mut broker: Overrides, mut default: Overrides) -> LookedUp {
    let mut providers =
        layers.outside().map(|outside| providers(outside, layers, &broker, &default));
    let mut provided = layers.provided_in_use();
    let mut faults = Vec::new();
    for (settings, before) in
        [(&mut broker, layers.dynamic_broker()), (&mut default, layers.dynamic_default())]
    {
        let open = settings.extract_if(.., |key, text| needs_lookup(key, text));
        for (key, written) in open.collect::<Vec<_>>() {
            let value = match valid_value(providers.as_mut(), &key, &written) {
                Ok(value) => {
                    provided.add(
                        &key,
                        ProvidedValue { value: value.clone(), written, is_dynamic: true },
                    );
                    Some(value)
                }
                Err(fault) => {
                    let nobody = key.ends_with(".plain.sasl.jaas.config").then_some(NO_USERS);
                    let value = before.get(&key).map(String::as_str).or(nobody);
                    let effect = if value == Some(NO_USERS) { LOCKED } else { "" };
                    faults.push((key.clone(), format!("{key}: {fault}{effect}")));
                    value.map(str::to_owned)
                }
            };
            settings.extend(value.map(|value| (key, value)));
        }
    }
    LookedUp { layers: layers.clone().with_provided(provided), broker, default, faults }
}

/// Added to the error message when [`NO_USERS`] takes effect.
const LOCKED: &str = "; with this setting nobody can log in by PLAIN on that listener";

/// Replaces the placeholders in `written`, and checks that the result is a valid value of the key.
fn valid_value(
    providers: Option<&mut Providers<'_>>,
    key: &str,
    written: &str,
) -> Result<String, String> {
    let (providers, def) =
        providers.zip(keys::find_broker(key)).ok_or("this node has no config providers")?;
    let value = providers.resolve(written, def.sensitive())?;
    match value::verify(def, key, Some(&value)) {
        Ok(()) => Ok(value),
        Err(_) => Err("the value that the config provider returns is invalid".to_owned()),
    }
}

/// Chooses the config providers that resolve the dynamic settings. If the node's startup settings declare providers, only those are
/// used, so that a client cannot declare a provider that bypasses their limits on paths and variables. Otherwise the providers
/// declared in the dynamic settings are used, limited to the classes that `KAFKA_OPTS` allows if it has such a list.
fn providers<'a>(
    outside: &'a Outside,
    layers: &Layers,
    broker: &Overrides,
    default: &Overrides,
) -> Providers<'a> {
    if layers.fixed(PROVIDERS).is_some_and(|set| !set.value.trim().is_empty()) {
        return Providers::of_node(outside, layers);
    }
    let options = (outside.variable)("KAFKA_OPTS").unwrap_or_default();
    let classes =
        java_property(&options, "org.apache.kafka.automatic.config.providers").map(list::elements);
    let is_allowed = |(key, value): &(&str, &str)| {
        !key.ends_with(".class")
            || classes.as_ref().is_none_or(|classes| classes.contains(&value.trim()))
    };
    let all = default.iter().chain(broker).map(|(key, value)| (key.as_str(), value.as_str()));
    Providers::new(outside, all.filter(is_allowed))
}
