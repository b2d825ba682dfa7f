//! The keys that a server stores in place of a password.

use std::fmt;

use super::mechanism::ScramMechanism;

/// Iterations for new passwords, as in Kafka. Clients refuse fewer.
pub const ITERATIONS: u32 = 4096;

/// Characters of salts and nonces.
const LETTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// Random bytes, or a secret. Its debug form does not show them.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretBytes(pub Vec<u8>);

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl SecretBytes {
    /// Maps the bytes to letters and digits, so that they can be used as a nonce or a salt.
    pub fn text(&self) -> String {
        self.0.iter().map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()])).collect()
    }
}

/// The keys with which a server checks a password. The password cannot be computed from them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramKeys {
    pub salt: Vec<u8>,
    pub stored_key: SecretBytes,
    pub server_key: SecretBytes,
    pub iterations: u32,
}

impl ScramKeys {
    /// Computes the keys of a password.
    pub fn of_password(
        mechanism: ScramMechanism,
        password: &str,
        salt: &[u8],
        iterations: u32,
    ) -> ScramKeys {
        let salted = mechanism.salted(password.as_bytes(), salt, iterations);
        Self::of_salted(mechanism, &salted, salt, iterations)
    }

    /// Computes the keys of a salted password, which Kafka's tools send in place of the password.
    pub fn of_salted(
        mechanism: ScramMechanism,
        salted: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> ScramKeys {
        let client_key = mechanism.hmac(salted, b"Client Key");
        ScramKeys {
            salt: salt.to_vec(),
            stored_key: SecretBytes(mechanism.hash(&client_key)),
            server_key: SecretBytes(mechanism.hmac(salted, b"Server Key")),
            iterations,
        }
    }

    /// Computes the salted password, as Kafka's tools do.
    pub fn salted_password(
        mechanism: ScramMechanism,
        password: &str,
        salt: &[u8],
        iterations: u32,
    ) -> SecretBytes {
        SecretBytes(mechanism.salted(password.as_bytes(), salt, iterations))
    }

    /// A fake credential for an unknown user, which no password matches. The same name always gets the same salt, so that a client
    /// cannot tell unknown users from known ones.
    pub fn decoy(mechanism: ScramMechanism, secret: &SecretBytes, user: &str) -> ScramKeys {
        let derived = |purpose: &str| {
            SecretBytes(mechanism.hmac(&secret.0, format!("{purpose} {user}").as_bytes()))
        };
        let salt = derived("salt").text().into_bytes();
        ScramKeys {
            salt: salt[..SALT_BYTES].to_vec(),
            stored_key: derived("stored key"),
            server_key: derived("server key"),
            iterations: ITERATIONS,
        }
    }
}

/// Length of the salts that Kafka's tools make.
const SALT_BYTES: usize = 25;
