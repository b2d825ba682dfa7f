//! `--add-scram`: a user that the cluster has from its first record on. No error repeats the argument, because it has
//! a password.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_metadata::MetadataRecord;
use ottla_protocol::Str;
use ottla_protocol::messages::UserScramCredentialRecord;
use ottla_sasl::scram::{ITERATIONS, ScramKeys, ScramMechanism};

const SHAPE: &str = "--add-scram expects SCRAM-SHA-256=[name=NAME,password=PASSWORD] or SCRAM-SHA-512=[...]; other keys \
                     are iterations, salt and saltedpassword, and no value may have a comma";
const KEYS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];
/// The allowed numbers of SCRAM iterations. The controller allows the same range.
const ITERATIONS_ALLOWED: RangeInclusive<u32> = ITERATIONS..=16384;

/// The record for one argument. `random_salt` is used if it has no salt.
pub(super) fn record(argument: &str, random_salt: &[u8]) -> Result<MetadataRecord, String> {
    let (mechanism, values) = parse(argument).ok_or(SHAPE)?;
    let name = values.get("name").filter(|name| !name.is_empty());
    let name = name.ok_or("You must supply 'name' to add-scram")?;
    let iterations = values.get("iterations").map_or(Some(ITERATIONS), |text| text.parse().ok());
    let iterations = iterations.filter(|count| ITERATIONS_ALLOWED.contains(count));
    let iterations = iterations.ok_or("'iterations' of add-scram must be from 4096 to 16384")?;
    let decoded = |key: &str| {
        let bytes = values.get(key).map(|text| STANDARD.decode(text)).transpose();
        bytes.map_err(|_| format!("'{key}' of add-scram is not base64"))
    };
    let keys = match (values.get("password"), decoded("saltedpassword")?, decoded("salt")?) {
        (Some(password), None, salt) => {
            let salt = salt.as_deref().unwrap_or(random_salt);
            ScramKeys::of_password(mechanism, password, salt, iterations)
        }
        (None, Some(salted), Some(salt)) => {
            ScramKeys::of_salted(mechanism, &salted, &salt, iterations)
        }
        (None, Some(_), None) => {
            return Err("You must supply 'salt' with 'saltedpassword' to add-scram".to_owned());
        }
        _ => {
            return Err(
                "You must supply one of 'password' or 'saltedpassword' to add-scram".to_owned()
            );
        }
    };
    let record = UserScramCredentialRecord {
        name: Str::copy_from(name),
        mechanism: mechanism.code(),
        salt: keys.salt.into(),
        stored_key: keys.stored_key.0.into(),
        server_key: keys.server_key.0.into(),
        iterations: iterations.cast_signed(),
        ..Default::default()
    };
    Ok(record.into())
}

fn parse(argument: &str) -> Option<(ScramMechanism, BTreeMap<&str, &str>)> {
    let (mechanism, list) = argument.trim().split_once('=')?;
    let values = list.strip_prefix('[')?.strip_suffix(']')?.split(',').map(|pair| {
        let (key, value) = pair.split_once('=')?;
        let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        KEYS.contains(&key.trim()).then_some((key.trim(), unquoted.unwrap_or(value)))
    });
    Some((ScramMechanism::by_name(mechanism)?, values.collect::<Option<_>>()?))
}
