//! Java's login file, which `-Djava.security.auth.login.config` in `KAFKA_OPTS` names. It is read once, at the start.

use std::path::Path;

use ottla_config::parse::text::{self, Unmarked};
use ottla_env::Disk;
use ottla_env::os::OsDisk;
use ottla_sasl::jaas::{self, LoginModule};

pub const JAAS: &str = "sasl.jaas.config";
const FILE_BYTES_MAX: u64 = 4 << 20;
pub const OPTIONS: &str = "KAFKA_OPTS";

/// The module for a mechanism in the section `KafkaClient`, as a value of `sasl.jaas.config`.
pub fn client_module(mechanism: &str) -> Result<Option<String>, String> {
    let options = std::env::var(OPTIONS).unwrap_or_default();
    let Some(path) = jaas::file_in(&options) else { return Ok(None) };
    let file = LoginFile::read(&OsDisk, path)?;
    let modules = file.section("KafkaClient").unwrap_or_default();
    let module = modules.iter().find(|module| module.serves(mechanism)).or(modules.first());
    let module = module
        .ok_or_else(|| format!("{JAAS} is missing, and {path} has no section KafkaClient"))?;
    setting_of(path, module).map(Some)
}

/// Java would replace a reference to a property. Taken as it stands, it would be a password that everybody can guess.
pub fn setting_of(path: &str, module: &LoginModule) -> Result<String, String> {
    let refers = |value: &str| value.split_once("${").is_some_and(|(_, rest)| rest.contains('}'));
    match module.prefixed("").find(|(_, value)| refers(value)) {
        Some((name, _)) => Err(format!(
            "{path}: {name} refers to a Java property by ${{…}}; write the value itself"
        )),
        None => Ok(module.reveal()),
    }
}

pub struct LoginFile(Vec<(String, Vec<LoginModule>)>);

impl LoginFile {
    pub fn read(disk: &impl Disk, path: &str) -> Result<LoginFile, String> {
        let sections = jaas::sections(&read_text(disk, OPTIONS, path)?)
            .map_err(|fault| format!("{path}: {fault}"))?;
        Ok(LoginFile(sections))
    }

    pub fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.0
            .iter()
            .find(|(one, _)| one.eq_ignore_ascii_case(name))
            .map(|(_, modules)| &modules[..])
    }
}

/// The text of a file that an environment variable names.
pub fn read_text(disk: &impl Disk, variable: &str, path: &str) -> Result<String, String> {
    let bytes = disk.read_file(Path::new(path), FILE_BYTES_MAX);
    let bytes = bytes
        .map_err(|error| format!("environment variable {variable}: cannot read {path}: {error}"))?;
    text::decode(path, &bytes, Unmarked::Latin1).map_err(|error| error.to_string())
}
