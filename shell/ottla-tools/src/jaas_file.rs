//! Java's login file, which `-Djava.security.auth.login.config` in `KAFKA_OPTS` names. It is read once, at the start.

use std::path::Path;

use ottla_config::parse::text::{self, Unmarked};
use ottla_config::providers::java_property;
use ottla_env::Disk;
use ottla_env::os::OsDisk;
use ottla_sasl::jaas::{self, LoginModule};

use crate::outside::SETTINGS_BYTES_MAX;

pub const JAAS: &str = "sasl.jaas.config";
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
    setting_of(path, module, &options).map(Some)
}

/// A module as a value of `sasl.jaas.config`. `options` are those of the JVM, whose `-Dname=value` replace `${name}`.
pub fn setting_of(path: &str, module: &LoginModule, options: &str) -> Result<String, String> {
    let mut module = module.clone();
    let expanded = module.expand(|name| java_property(options, name));
    expanded.map_err(|fault| format!("{path}: {fault}; add -DNAME=VALUE to {OPTIONS}"))?;
    Ok(module.reveal())
}

pub struct LoginFile(Vec<(String, Vec<LoginModule>)>);

impl LoginFile {
    pub fn read(disk: &impl Disk, path: &str) -> Result<LoginFile, String> {
        LoginFile::parse(path, &read_text(disk, OPTIONS, path)?)
    }

    pub fn parse(path: &str, text: &str) -> Result<LoginFile, String> {
        jaas::sections(text).map(LoginFile).map_err(|fault| format!("{path}: {fault}"))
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
    let bytes = disk.read_file(Path::new(path), SETTINGS_BYTES_MAX);
    let bytes = bytes
        .map_err(|error| format!("environment variable {variable}: cannot read {path}: {error}"))?;
    text::decode(path, &bytes, Unmarked::Latin1).map_err(|error| error.to_string())
}
