//! The registry's refusals, with the codes of Confluent's API.

use std::fmt;

/// An error of the registry. Its message names the cause and the fix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryError {
    pub code: RegistryCode,
    pub message: String,
}

/// The `error_code` of an error response. Its first three digits are the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryCode {
    Malformed = 400,
    Forbidden = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectSettings = 40408,
    NoSubjectMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRules = 42210,
    ContextNotEmpty = 42211,
    /// The topic cannot be read or written at the moment.
    Store = 50001,
}

impl RegistryCode {
    /// A refusal with this code.
    pub fn because(self, message: impl Into<String>) -> RegistryError {
        RegistryError { code: self, message: message.into() }
    }

    /// The HTTP status of the error response.
    pub fn status(self) -> u16 {
        let code = self as u16;
        if code < 1000 { code } else { code / 100 }
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for RegistryError {}
