//! The users of a node and their passwords. PLAIN users stand in the configuration, SCRAM users in the cluster's
//! metadata.

use ottla_config::{BrokerConfig, ConfigError, NodeListener};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_sasl::jaas::{self, LoginModule};
use ottla_sasl::scram::{ScramKeys, ScramMechanism, SecretBytes};

/// The mechanism whose users stand in the configuration.
pub(crate) const PLAIN: &str = "PLAIN";

/// The users of PLAIN on a listener.
///
/// # Errors
/// If the configuration has none, or cannot be read.
pub(crate) fn plain_users(config: &BrokerConfig, listener: &str) -> Result<LoginModule, String> {
    let key = format!("listener.name.{}.plain.sasl.jaas.config", listener.to_ascii_lowercase());
    let example = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"her password\";";
    let Some(text) = config.sasl_login(listener, PLAIN) else {
        return Err(format!("PLAIN has no users; set {key}, for example to: {example}"));
    };
    let module = jaas::module(text.reveal()).map_err(|fault| format!("{key}: {fault}"))?;
    let has_users = module.users().next().is_some();
    has_users.then_some(module).ok_or_else(|| {
        format!("{key} defines no users; add an option like user_ann=\"her password\"")
    })
}

/// Checks the users of all listeners, so that a mistake prevents the start and not the first login.
///
/// # Errors
/// A listener offers PLAIN, and its users are missing or cannot be read.
pub(crate) fn check(config: &BrokerConfig) -> Result<(), Vec<ConfigError>> {
    let has_plain = |listener: &&NodeListener| {
        listener.protocol.has_login()
            && config.sasl_mechanisms(&listener.name).iter().any(|name| name == PLAIN)
    };
    let faults = config.listeners.iter().filter(has_plain).filter_map(|listener| {
        let fault = plain_users(config, &listener.name).err()?;
        let message = format!("listener {}: {fault}", listener.name);
        Some(ConfigError { key: "sasl.jaas.config".into(), origin: None, message, expected: None })
    });
    let faults: Vec<ConfigError> = faults.collect();
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}

/// The keys of a SCRAM user that the cluster stores.
pub(crate) fn scram_credential(
    image: &MetadataImage,
    mechanism: ScramMechanism,
    user: &str,
) -> Option<ScramKeys> {
    let known = image.scram.get(&Str::from(user.to_owned()), mechanism.code())?;
    Some(ScramKeys {
        salt: known.salt.to_vec(),
        stored_key: SecretBytes(known.stored_key.to_vec()),
        server_key: SecretBytes(known.server_key.to_vec()),
        iterations: known.iterations.unsigned_abs(),
    })
}
