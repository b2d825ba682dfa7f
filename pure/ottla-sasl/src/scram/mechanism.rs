//! The two SCRAM mechanisms, with their hash functions.

use std::num::NonZeroU32;

use hmac::{Hmac, KeyInit as _, Mac as _};
use ring::pbkdf2;
use sha2::{Digest as _, Sha256, Sha512};

/// A SCRAM mechanism, with its number in Kafka's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl ScramMechanism {
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Finds a mechanism by its name, in any letter case.
    pub fn by_name(name: &str) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name))
    }

    /// The number in `UserScramCredentialRecord` and in the APIs for these credentials.
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn by_code(code: i8) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|one| one.code() == code)
    }

    pub(super) fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            ScramMechanism::Sha256 => Sha256::digest(bytes).to_vec(),
            ScramMechanism::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    pub(crate) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        match self {
            ScramMechanism::Sha256 => {
                let mac = Hmac::<Sha256>::new_from_slice(key).expect("any length is a key");
                mac.chain_update(message).finalize().into_bytes().to_vec()
            }
            ScramMechanism::Sha512 => {
                let mac = Hmac::<Sha512>::new_from_slice(key).expect("any length is a key");
                mac.chain_update(message).finalize().into_bytes().to_vec()
            }
        }
    }

    /// `Hi` of RFC 5802 (PBKDF2). It takes milliseconds, so do not call it on a task that others wait for.
    pub(super) fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let (algorithm, length) = match self {
            ScramMechanism::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, Sha256::output_size()),
            ScramMechanism::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, Sha512::output_size()),
        };
        // Kafka also computes the first iteration if it is asked for none.
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; length];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }
}
