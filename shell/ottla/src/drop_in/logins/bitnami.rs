//! The variables of the image bitnami/kafka, which has SASL users in variables and keystores under fixed file names. Its default
//! passwords are public, so Ottla creates a user only if its password is set.

use ottla_config::secured::{self, PeerListener};
use ottla_config::{Layers, SecurityProtocol, Setting, SettingOrigin};
use ottla_env::Disk;
use ottla_sasl::jaas::LoginModule;

use super::{ContainerLogins, JAAS};

/// The directories in which the image looks for files. A file in the first one wins.
const FOLDERS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];
const USERS: &str = "KAFKA_CLIENT_USERS";
const PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const TYPE: &str = "KAFKA_TLS_TYPE";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const STORE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";

/// In this image's variables, the listeners SASL_SSL and SASL_PLAINTEXT need no double underscore.
pub(super) fn fix_listener_names(settings: &mut [Setting]) {
    let listeners = secured::protocols(&Layers::new(settings.to_vec()));
    for name in
        ["SASL_SSL", "SASL_PLAINTEXT"].into_iter().filter(|name| listeners.contains_key(*name))
    {
        let prefix = secured::listener_prefix(name);
        for setting in settings.iter_mut().filter(|setting| is_bitnamis(setting)) {
            setting.key = setting.key.replacen(&prefix.replace('_', "."), &prefix, 1);
        }
    }
}

fn is_bitnamis(setting: &Setting) -> bool {
    matches!(&setting.origin, SettingOrigin::Environment { variable } if variable.starts_with("KAFKA_CFG_"))
}

impl<'a, D: Disk> ContainerLogins<'a, D> {
    /// Whether the environment was written for this image. Other nodes never look into its folders.
    fn is_bitnami(&self) -> bool {
        self.settings.iter().any(is_bitnamis)
            || [PASSWORDS, TYPE, STORE_PASSWORD].iter().any(|name| self.variable(name).is_some())
    }

    pub(super) fn bitnami_file(&self, name: &str) -> Result<Option<String>, String> {
        for path in FOLDERS.map(|folder| format!("{folder}/{name}")) {
            if self.is_bitnami() && self.exists(&path)? {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    pub(super) fn bitnami_stores(&mut self) -> Result<(), String> {
        let ending = self.variable(TYPE).unwrap_or("JKS").to_ascii_lowercase();
        if !["jks", "pem"].contains(&ending.as_str()) {
            return Err(format!("environment variable {TYPE} takes JKS or PEM"));
        }
        let keystore = self.bitnami_file(&format!("certs/kafka.keystore.{ending}"))?;
        let missing = |ending: &str| {
            format!("TLS needs kafka.keystore.{ending}; mount it in {}/certs", FOLDERS[1])
        };
        let names_keystore = |setting: &Setting| {
            ["ssl.keystore.location", "ssl.keystore.key"]
                .iter()
                .any(|key| setting.key.ends_with(key))
        };
        match &keystore {
            None if self.variable(TYPE).is_some() && !self.settings.iter().any(names_keystore) => {
                return Err(missing(&ending));
            }
            None => {}
            Some(_)
                if self.layers.is_set("ssl.keystore.location")
                    || self.layers.is_set("ssl.keystore.key") => {}
            Some(chain) if ending == "pem" => {
                let key =
                    self.bitnami_file("certs/kafka.keystore.key")?.ok_or_else(|| missing("key"))?;
                self.offer(TYPE, "ssl.keystore.key", &self.text(TYPE, &key)?);
                self.offer(TYPE, "ssl.keystore.certificate.chain", &self.text(TYPE, chain)?);
            }
            Some(path) => self.offer(TYPE, "ssl.keystore.location", path),
        }
        let truststore = match self.variable(TRUSTSTORE) {
            Some(path) => Some(path.to_owned()),
            None => self.bitnami_file(&format!("certs/kafka.truststore.{ending}"))?,
        };
        if let Some(path) =
            truststore.filter(|_| !self.layers.is_set("ssl.truststore.certificates"))
        {
            self.offer(TRUSTSTORE, "ssl.truststore.location", &path);
        }
        if let Some(password) = self.variable(STORE_PASSWORD) {
            for key in ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"] {
                self.offer(STORE_PASSWORD, key, password);
            }
        }
        // Require client certificates by default only if there is a TLS listener without SASL. `ssl.client.auth` has no effect on
        // the others.
        let has_ssl = !self.listeners(|one| one.has_tls() && !one.has_login()).is_empty();
        let usual = (has_ssl && keystore.is_some()).then_some("required");
        if let Some(wanted) = self.variable(CLIENT_AUTH).or(usual) {
            self.offer(CLIENT_AUTH, "ssl.client.auth", wanted);
        }
        for listener in self.listeners(SecurityProtocol::has_tls) {
            let variable = format!("KAFKA_TLS_{listener}_CLIENT_AUTH");
            if let Some(wanted) = self.variable(&variable) {
                self.offer(
                    &variable,
                    &format!("{}ssl.client.auth", secured::listener_prefix(&listener)),
                    wanted,
                );
            }
        }
        Ok(())
    }

    pub(super) fn bitnami_mechanisms(&mut self) {
        const KEY: &str = "sasl.enabled.mechanisms";
        if !self.is_bitnami() {
            return;
        }
        self.offer(USERS, KEY, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        let controllers = PeerListener::of_controllers(&self.layers);
        if let Some(own) = self.layers.set_value(controllers.mechanism_key).map(str::to_owned) {
            self.offer(
                "KAFKA_CONTROLLER_USER",
                &format!("{}{KEY}", secured::listener_prefix(&controllers.name)),
                &own,
            );
        }
    }

    pub(super) fn bitnami_users(&mut self) -> Result<(), String> {
        let clients = self.client_users()?;
        let brokers = PeerListener::of_brokers(&self.layers);
        let controllers = PeerListener::of_controllers(&self.layers);
        let of_brokers = self.node_login("KAFKA_INTER_BROKER", "user");
        for (listener, mechanism) in self.without_module() {
            let (variable, own, others) = match &listener {
                name if *name == controllers.name => (
                    "KAFKA_CONTROLLER_PASSWORD",
                    self.node_login("KAFKA_CONTROLLER", "controller_user"),
                    &[][..],
                ),
                name if *name == brokers.name => (PASSWORDS, of_brokers, &clients[..]),
                _ => (PASSWORDS, None, &clients[..]),
            };
            if secured::sasl_login(&self.layers, &listener, &mechanism).is_some() {
                continue;
            }
            let mut module = match mechanism.as_str() {
                "PLAIN" if own.is_some() || !others.is_empty() => {
                    with_users("PlainLoginModule", others.iter().chain(&own))
                }
                "PLAIN" if self.is_bitnami() && self.serves(&listener) => {
                    return Err(format!(
                        "listener {listener} has no users; set {variable}: Ottla has no default passwords"
                    ));
                }
                "SCRAM-SHA-256" | "SCRAM-SHA-512" if own.is_some() => {
                    LoginModule::new("ScramLoginModule")
                }
                _ => continue,
            };
            if let Some((user, password)) = own {
                module.set("username", user);
                module.set("password", password);
            }
            self.set(
                variable,
                &secured::mechanism_key(&listener, &mechanism, JAAS),
                &module.reveal(),
            );
        }
        Ok(())
    }

    /// A controller needs the SCRAM users even if none of its own listeners has authentication.
    pub(super) fn bitnami_scram_users(&mut self) -> Result<(), String> {
        let has_scram = |key| {
            self.layers.set_value(key).map(|text| text.to_ascii_uppercase().contains("SCRAM"))
        };
        let own = self
            .node_login("KAFKA_INTER_BROKER", "user")
            .filter(|_| has_scram("sasl.mechanism.inter.broker.protocol") == Some(true));
        let users = with_users("", self.client_users()?.iter().chain(&own));
        if users.users().next().is_some() && has_scram("sasl.enabled.mechanisms") != Some(false) {
            self.offer(USERS, "ottla.scram.first.users", &format!("{};", users.reveal_options()));
        }
        Ok(())
    }

    fn serves(&self, listener: &str) -> bool {
        let entries = self.layers.set_value("listeners").unwrap_or_default().split(',');
        entries
            .filter_map(|entry| entry.split_once("://"))
            .any(|(name, _)| name.trim().eq_ignore_ascii_case(listener))
    }

    fn client_users(&self) -> Result<Vec<(&'a str, &'a str)>, String> {
        let words = |text: &'a str| {
            text.split([',', ';', ' ', '\t', '\r', '\n'])
                .filter(|word| !word.is_empty())
                .collect::<Vec<_>>()
        };
        let Some(passwords) = self.variable(PASSWORDS).map(words) else { return Ok(Vec::new()) };
        let users = words(self.variable(USERS).unwrap_or("user"));
        if users.len() != passwords.len() {
            return Err(format!(
                "{USERS} has {} entries, but {PASSWORDS} has {}; commas, semicolons and blanks separate them",
                users.len(),
                passwords.len()
            ));
        }
        Ok(users.into_iter().zip(passwords).collect())
    }

    fn node_login(&self, prefix: &str, usual_user: &'a str) -> Option<(&'a str, &'a str)> {
        let user = self.variable(&format!("{prefix}_USER")).unwrap_or(usual_user);
        Some((user, self.variable(&format!("{prefix}_PASSWORD"))?))
    }
}

fn with_users<'a>(class: &str, users: impl Iterator<Item = &'a (&'a str, &'a str)>) -> LoginModule {
    let mut module = LoginModule::new(class);
    users.for_each(|(user, password)| module.add_user(user, password));
    module
}
