//! The users of a node and their passwords. PLAIN users are in the configuration, SCRAM users in the cluster's metadata.

use ottla_config::providers::NO_USERS;
use ottla_config::{BrokerConfig, ConfigError, NodeListener};
use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_protocol::messages::UserScramCredentialRecord;
use ottla_sasl::jaas::{self, LoginModule};
use ottla_sasl::scram::{ITERATIONS, ScramKeys, ScramMechanism, SecretBytes};

/// The mechanism whose users are in the configuration.
pub(crate) const PLAIN: &str = "PLAIN";
/// Length of the salts that Kafka's tools make.
const SALT_BYTES: usize = 25;
const FIRST_USERS: &str = "ottla.scram.first.users";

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
            && config.sasl_login(&listener.name, PLAIN).is_none_or(|text| text.reveal() != NO_USERS)
    };
    let faults = config.listeners.iter().filter(has_plain).filter_map(|listener| {
        let fault = plain_users(config, &listener.name).err()?;
        let message = format!("listener {}: {fault}", listener.name);
        Some(ConfigError { key: "sasl.jaas.config".into(), origin: None, message, expected: None })
    });
    let of_first = first_users(config).err().map(|fault| {
        let message = format!("{FIRST_USERS}: {fault}");
        ConfigError { key: FIRST_USERS.into(), origin: None, message, expected: None }
    });
    let faults: Vec<ConfigError> = faults.chain(of_first).collect();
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

/// The keys of a password, with a new salt. Takes milliseconds.
pub(crate) fn new_keys<E: Env>(env: &E, mechanism: ScramMechanism, password: &str) -> ScramKeys {
    let mut salt = SecretBytes(vec![0; SALT_BYTES]);
    env.fill_random(&mut salt.0);
    ScramKeys::of_password(mechanism, password, salt.text().as_bytes(), ITERATIONS)
}

/// The records of the SCRAM users with which a new cluster begins.
pub(crate) fn first_records<E: Env>(env: &E, config: &BrokerConfig) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    // Errors are ignored, because the start of the node has checked these users.
    for (user, password) in first_users(config).iter().flat_map(LoginModule::users) {
        records.extend(ScramMechanism::ALL.map(|mechanism| {
            let keys = new_keys(env, mechanism, password);
            MetadataRecord::from(UserScramCredentialRecord {
                name: Str::copy_from(user),
                mechanism: mechanism.code(),
                salt: keys.salt.into(),
                stored_key: keys.stored_key.0.into(),
                server_key: keys.server_key.0.into(),
                iterations: keys.iterations.cast_signed(),
                ..Default::default()
            })
        }));
    }
    records
}

fn first_users(config: &BrokerConfig) -> Result<LoginModule, String> {
    /// The number of users is limited because their records must fit into the cluster's first metadata batch.
    const USERS_MAX: usize = 1000;
    let all = jaas::options(config.layers.set_value(FIRST_USERS).unwrap_or_default())?;
    let users =
        all.users().filter(|(user, password)| !user.is_empty() && !password.is_empty()).count();
    if users != all.prefixed("").count() || users > USERS_MAX {
        return Err(format!("it takes up to {USERS_MAX} options like user_ann=\"her password\""));
    }
    Ok(all)
}
