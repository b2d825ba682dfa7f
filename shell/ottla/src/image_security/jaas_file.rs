//! Java's login file, which `-Djava.security.auth.login.config` in `KAFKA_OPTS` names. It is read once, at the start.

use ottla_config::secured;
use ottla_env::Disk;
use ottla_env::os::OsDisk;
use ottla_sasl::jaas::{self, LoginModule};

use super::{ImageSecurity, JAAS, read_text};

const OPTIONS: &str = "KAFKA_OPTS";

/// The module for a mechanism in the section `KafkaClient`, as a value of `sasl.jaas.config`.
pub(crate) fn client_module(mechanism: &str) -> Result<Option<String>, String> {
    let options = std::env::var(OPTIONS).unwrap_or_default();
    let Some(path) = jaas::file_in(&options) else { return Ok(None) };
    let file = LoginFile::read(&OsDisk, path)?;
    let modules = file.section("KafkaClient").unwrap_or_default();
    let module = modules.iter().find(|module| module.serves(mechanism)).or(modules.first());
    let module = module
        .ok_or_else(|| format!("{JAAS} is missing, and {path} has no section KafkaClient"))?;
    setting_of(path, module).map(Some)
}

impl<D: Disk> ImageSecurity<'_, D> {
    pub(super) fn jaas_file(&self) -> Result<Option<String>, String> {
        match self.variable(OPTIONS).and_then(jaas::file_in) {
            Some(path) => Ok(Some(path.to_owned())),
            None => self.bitnami_file("kafka_jaas.conf"),
        }
    }

    /// As in Kafka, a mechanism's own key wins over `listener.KafkaServer`, and that replaces `KafkaServer`.
    pub(super) fn server_sections(&mut self, path: &str) -> Result<(), String> {
        let open = self.without_module();
        let has_other = |(listener, mechanism): &(String, String)| {
            secured::sasl_login(&self.layers, listener, mechanism).is_some()
        };
        if open.is_empty() || open.iter().all(has_other) && !self.exists(path)? {
            return Ok(());
        }
        let file = LoginFile::read(self.disk, path)?;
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
                &setting_of(path, &first)?,
            );
        }
        Ok(())
    }
}

/// Java would replace a reference to a property. Taken as it stands, it would be a password that everybody can guess.
fn setting_of(path: &str, module: &LoginModule) -> Result<String, String> {
    let refers = |value: &str| value.split_once("${").is_some_and(|(_, rest)| rest.contains('}'));
    match module.prefixed("").find(|(_, value)| refers(value)) {
        Some((name, _)) => Err(format!(
            "{path}: {name} refers to a Java property by ${{…}}; write the value itself"
        )),
        None => Ok(module.reveal()),
    }
}

struct LoginFile(Vec<(String, Vec<LoginModule>)>);

impl LoginFile {
    fn read(disk: &impl Disk, path: &str) -> Result<LoginFile, String> {
        let sections = jaas::sections(&read_text(disk, OPTIONS, path)?)
            .map_err(|fault| format!("{path}: {fault}"))?;
        Ok(LoginFile(sections))
    }

    fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.0
            .iter()
            .find(|(one, _)| one.eq_ignore_ascii_case(name))
            .map(|(_, modules)| &modules[..])
    }
}
