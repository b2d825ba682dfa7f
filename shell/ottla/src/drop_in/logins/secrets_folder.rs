//! The variables of the images apache/kafka and cp-kafka. They name keystores, truststores and password files, which are all in one
//! secrets directory.

use ottla_config::SettingOrigin;
use ottla_env::Disk;

use super::ContainerLogins;

const FOLDER: &str = "/etc/kafka/secrets";
const VARIABLES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

impl<D: Disk> ContainerLogins<'_, D> {
    pub(super) fn secrets_folder(&mut self) -> Result<(), String> {
        for (variable, key) in VARIABLES {
            let is_open = self
                .layers
                .fixed(key)
                .is_none_or(|set| matches!(set.origin, SettingOrigin::File { .. }));
            let Some(name) = self.variable(variable).filter(|_| is_open) else { continue };
            let path = format!("{FOLDER}/{name}");
            let is_password = key.ends_with("password");
            if !self.exists(&path)? {
                // Do not print the value, because people put the password itself into this variable by mistake.
                let name = if is_password { "the file with the password" } else { name };
                return Err(format!(
                    "environment variable {variable}: {name} is not in {FOLDER}; mount it there"
                ));
            }
            let value = if is_password { self.text(variable, &path)? } else { path };
            self.set(variable, key, value.trim_end_matches(['\r', '\n']));
        }
        Ok(())
    }
}
