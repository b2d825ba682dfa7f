//! `--command-config FILE`: TLS and login of a command, from a `client.properties` as Kafka's tools take it.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_client::bearer::BearerLogin;
use ottla_client::{ClientSecurity, TokenLogin};
use ottla_config::{SecurityProtocol, parse};
use ottla_env::{Disk as _, os};
use ottla_tls::{ClientTls, STORE_BYTES_MAX, TlsSettings};
use ottla_trees::CollectTree;

use super::Failure;
use super::profiles::{ProfileFile, has_tokens};
use crate::jaas_file::{self, JAAS};
use crate::{output, outside};

/// The key by which [`settings`] hands the file of `ottla login` to [`security`].
const STORED_LOGIN: &str = "ottla.stored.login";

/// The settings in the file. The file of `ottla login` gives those of its profile, with that login in place of theirs.
pub(super) fn settings(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let Some(profile) = ProfileFile::of_login(path)? else { return properties(path) };
    let mut settings =
        profile.command_config.as_deref().map(properties).transpose()?.unwrap_or_default();
    // After a logout the profile's own login counts. Without one, the stored login says how to log in again.
    let has_own_login = settings.contains_key(JAAS)
        || settings.get("sasl.mechanism").is_some_and(|name| name.trim() != "OAUTHBEARER")
        || settings.contains_key("sasl.oauthbearer.token.endpoint.url")
        || settings
            .get("security.protocol")
            .is_some_and(|name| name.trim().eq_ignore_ascii_case("SSL"));
    if has_tokens(path)? || !has_own_login {
        settings.insert(STORED_LOGIN.to_owned(), path.display().to_string());
    }
    Ok(settings)
}

fn properties(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let name = path.display().to_string();
    let bytes = outside::read_settings(path);
    let bytes = bytes.map_err(|error| Failure::Input(format!("cannot read {name}: {error}")))?;
    let settings = parse::file_bytes(&name, &bytes).map_err(|errors| {
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        Failure::Input(errors.join("\n"))
    })?;
    // As in Java, the last of several values counts.
    let mut settings = settings.into_iter().map(|one| (one.key, one.value)).collect_map();
    // Unknown `ssl.*` keys get no warning here, because `read` has its own advice for them.
    settings.keys().for_each(|key| outside::check_client_key(&name, key, !key.starts_with("ssl.")));
    outside::resolve_client(&mut settings)
        .map_err(|fault| Failure::Input(format!("{name}: {fault}")))?;
    Ok(settings)
}

/// Reads the file, and the stores that it names.
pub(super) fn read(path: &Path) -> Result<ClientSecurity, Failure> {
    let name = path.display();
    let settings = settings(path)?;
    let security = security(|key| settings.get(key).map(|value| value.trim().to_owned()));
    let security = security.map_err(|fault| Failure::Input(format!("{name}: {fault}")))?;
    for key in settings.keys().filter(|key| key.starts_with("ssl.")) {
        let why = match security.tls {
            None => "security.protocol is not SSL or SASL_SSL",
            Some(_) if TlsSettings::knows(key) => continue,
            Some(_) => "ottla takes Java's ssl.keystore.* and ssl.truststore.* keys",
        };
        output::eprint_line(&format!("warning: {name}: {key} has no effect: {why}"));
    }
    for warning in security.tls.iter().flat_map(ClientTls::warnings) {
        output::eprint_line(&format!("warning: {name}: {warning}"));
    }
    Ok(security)
}

/// Builds the TLS and SASL settings from the keys of a Java client. `value` looks up a key.
///
/// # Errors
/// If a setting is missing or wrong.
pub fn security(value: impl Fn(&str) -> Option<String>) -> Result<ClientSecurity, String> {
    let name = value("security.protocol").unwrap_or_else(|| "PLAINTEXT".to_owned());
    let protocol = SecurityProtocol::parse(&name).ok_or_else(|| {
        format!(
            "security.protocol={name} is unknown; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
        )
    })?;
    let file = |path: &Path| os::OsDisk.read_file(path, STORE_BYTES_MAX);
    let tls = || ClientTls::new(&TlsSettings::read(&value, file)?.or_system_roots(file));
    let tls = protocol.has_tls().then(tls).transpose()?;
    let security = ClientSecurity::new(tls, None);
    if let Some(path) = value(STORED_LOGIN) {
        return Ok(
            security.with_token(TokenLogin::Bearer(BearerLogin::from_stored_login(path.into())))
        );
    }
    if !protocol.has_login() {
        return Ok(security);
    }
    let module = match value(JAAS) {
        None => jaas_file::client_module(
            &value("sasl.mechanism").unwrap_or_else(|| "GSSAPI".to_owned()),
        )?,
        own => own,
    };
    security.with_sasl(|key| if key == JAAS { module.clone() } else { value(key) }, &os::OsDisk)
}

#[cfg(test)]
mod tests {
    use ottla_client::{Login, LoginMechanism};

    use super::*;

    fn of(text: &str) -> Result<Option<Login>, String> {
        let settings = parse::file("client.properties", text).unwrap();
        let value =
            |key: &str| settings.iter().find(|one| one.key == key).map(|one| one.value.clone());
        security(value).map(|security| security.login)
    }

    #[test]
    fn a_file_for_kafkas_tools_is_read() {
        let file = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
            org.apache.kafka.common.security.scram.ScramLoginModule required \\\n  username=\"ann\" password=\"a b\";\n";
        let login = of(file).unwrap().unwrap();
        let expected = Login {
            mechanism: LoginMechanism::Scram512,
            user: "ann".into(),
            password: "a b".into(),
        };
        assert_eq!(login, expected);
        assert!(!format!("{login:?}").contains("a b"));
        assert_eq!(of("client.id=x\n"), Ok(None));
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, fault) in [
            ("security.protocol=SSL\nssl.truststore.certificates=x", "is not PEM"),
            ("security.protocol=TLS", "is unknown"),
            ("security.protocol=SASL_PLAINTEXT", "set sasl.mechanism"),
            (
                "security.protocol=sasl_plaintext\nsasl.mechanism=plain",
                "sasl.jaas.config is missing",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=a.B required username=c;",
                "has no password",
            ),
        ] {
            let error = of(text).unwrap_err();
            assert!(error.contains(fault), "{error}");
        }
    }
}
