//! Reads the `KafkaServer` sections of a JAAS file, and turns them into settings.

use ottla_config::secured;
use ottla_env::Disk;
use ottla_sasl::jaas::{self, LoginModule};
use ottla_tools::jaas_file::{JAAS, LoginFile, OPTIONS, setting_of};

use super::ContainerLogins;

impl<D: Disk> ContainerLogins<'_, D> {
    pub(super) fn jaas_file(&self) -> Result<Option<String>, String> {
        match self.variable(OPTIONS).and_then(jaas::file_in) {
            Some(path) => Ok(Some(path.to_owned())),
            None => self.bitnami_file("kafka_jaas.conf"),
        }
    }

    /// Applies the file's server sections. As in Kafka, a mechanism's `sasl.jaas.config` wins over the section
    /// `listener.KafkaServer`, which in turn replaces the section `KafkaServer`.
    pub(super) fn server_sections(&mut self, path: &str) -> Result<(), String> {
        let open = self.without_module();
        let has_other = |(listener, mechanism): &(String, String)| {
            secured::sasl_login(&self.layers, listener, mechanism).is_some()
        };
        if open.is_empty() || open.iter().all(has_other) && !self.exists(path)? {
            return Ok(());
        }
        let file = LoginFile::parse(path, &self.text(OPTIONS, path)?)?;
        for (listener, mechanism) in open {
            let section = file
                .section(&format!("{listener}.KafkaServer"))
                .or_else(|| file.section("KafkaServer"));
            let mut modules =
                section.into_iter().flatten().filter(|module| module.serves(&mechanism));
            let Some(mut first) = modules.next().cloned() else { continue };
            for (user, password) in modules.flat_map(LoginModule::users) {
                if first.password(user).is_none() {
                    first.add_user(user, password);
                }
            }
            self.set(
                OPTIONS,
                &secured::mechanism_key(&listener, &mechanism, JAAS),
                &setting_of(path, &first, self.variable(OPTIONS).unwrap_or_default())?,
            );
        }
        Ok(())
    }
}
