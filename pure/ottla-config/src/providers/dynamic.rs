//! Placeholders in the dynamic settings of brokers. The cluster stores them as written, and each node resolves them.

use super::{PROVIDERS, Providers, java_property};
use crate::concealed::ProvidedValue;
use crate::definition::KeyEffect;
use crate::layers::Layers;
use crate::outside::Outside;
use crate::placeholder::has_placeholder;
use crate::resolve::Overrides;
use crate::{keys, list, value};

/// Dynamic settings without placeholders.
#[derive(Debug)]
pub struct LookedUp {
    /// The node's previous layers, extended with the newly resolved values that must not be shown.
    pub layers: Layers,
    pub broker: Overrides,
    pub default: Overrides,
    /// Each key that has no valid value here, with the reason. Such a key has the value that the layers had, or
    /// [`NO_USERS`].
    pub faults: Vec<(String, String)>,
}

/// Replaces a dynamic JAAS configuration of PLAIN that could never be resolved on this node. Otherwise the users from the startup
/// settings would apply again, with the passwords that the dynamic setting has revoked.
pub const NO_USERS: &str = "PlainLoginModule required unresolved=true;";

/// Whether [`look_up_dynamic`] changes or rejects this value of a broker key. A stored password with `${NAME}` stays as
/// it is, so that its users can still log in.
pub fn needs_lookup(key: &str, text: &str) -> bool {
    let def = keys::find_broker(key).filter(|def| def.effect == KeyEffect::InEffect);
    def.is_some() && has_placeholder(text)
}

/// Resolves the dynamic settings of this broker and those of all brokers. It may read files.
pub fn look_up_dynamic(layers: &Layers, mut broker: Overrides, mut default: Overrides) -> LookedUp {
    let mut providers =
        layers.outside().map(|outside| providers(outside, layers, &broker, &default));
    let (mut provided, mut faults) = (layers.provided_in_use(), Vec::new());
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

const LOCKED: &str = "; with this setting nobody can log in by PLAIN on that listener";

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

/// The config providers for dynamic settings. Dynamically declared providers are used only if the node declares none itself, so
/// that a client cannot bypass the node's allowlists.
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
