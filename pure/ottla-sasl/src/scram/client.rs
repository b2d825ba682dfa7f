//! The client's side of a SCRAM login.

use subtle::ConstantTimeEq as _;

use super::mechanism::ScramMechanism;
use super::{decode64, encode64, value_of};
use crate::LoginRefusal;

/// The maximum number of iterations that a client computes. It rejects a server that asks for more.
const ITERATIONS_MAX: u32 = 1_000_000;
/// The minimum number of iterations. A server that asks for fewer may be an attacker who wants to make the password easier to
/// guess.
const ITERATIONS_MIN: u32 = 4096;

/// A client that has sent its first message.
pub struct ClientStart {
    mechanism: ScramMechanism,
    nonce: String,
    bare: String,
    pub message: String,
}

/// A client that has sent its proof.
pub struct ClientFinal {
    expected: Vec<u8>,
    pub message: String,
}

impl ClientStart {
    /// `nonce` is random and has only letters and digits.
    pub fn new(mechanism: ScramMechanism, user: &str, nonce: &str) -> ClientStart {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let bare = format!("n={user},r={nonce}");
        let message = format!("n,,{bare}");
        ClientStart { mechanism, nonce: nonce.to_owned(), bare, message }
    }

    /// Tells the server that the user's name is the id of a delegation token (KIP-48).
    #[must_use]
    pub fn with_token(mut self) -> ClientStart {
        const EXTENSION: &str = ",tokenauth=true";
        self.bare += EXTENSION;
        self.message += EXTENSION;
        self
    }

    /// Proves the password for the server's challenge. Takes milliseconds.
    ///
    /// # Errors
    /// If the challenge is invalid or dangerous.
    pub fn prove(self, password: &str, challenge: &[u8]) -> Result<ClientFinal, LoginRefusal> {
        let text =
            std::str::from_utf8(challenge).map_err(|_| LoginRefusal::Malformed("not UTF-8"))?;
        let mut attributes = text.split(',');
        let nonce = value_of(attributes.next(), "r").ok_or(LoginRefusal::Malformed("no nonce"))?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(LoginRefusal::Malformed("the nonce does not begin with the client's"));
        }
        let salt = value_of(attributes.next(), "s").and_then(decode64);
        let salt = salt.ok_or(LoginRefusal::Malformed("no salt"))?;
        let iterations = value_of(attributes.next(), "i").and_then(|text| text.parse().ok());
        let iterations = iterations.ok_or(LoginRefusal::Malformed("no number of iterations"))?;
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return Err(LoginRefusal::Malformed(
                "the server asks for too few or too many iterations",
            ));
        }
        let mechanism = self.mechanism;
        let salted = mechanism.salted(password.as_bytes(), &salt, iterations);
        let client_key = mechanism.hmac(&salted, b"Client Key");
        let unproven = format!("c=biws,r={nonce}");
        let signed = format!("{},{text},{unproven}", self.bare);
        let signature = mechanism.hmac(&mechanism.hash(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let server_key = mechanism.hmac(&salted, b"Server Key");
        Ok(ClientFinal {
            expected: mechanism.hmac(&server_key, signed.as_bytes()),
            message: format!("{unproven},p={}", encode64(&proof)),
        })
    }
}

impl ClientFinal {
    /// Checks that the server knows the password too.
    ///
    /// # Errors
    /// If it does not.
    pub fn check(self, message: &[u8]) -> Result<(), LoginRefusal> {
        let text =
            std::str::from_utf8(message).map_err(|_| LoginRefusal::Malformed("not UTF-8"))?;
        let proof = value_of(text.split(',').next(), "v").and_then(decode64);
        let proof = proof.ok_or(LoginRefusal::Malformed("the server does not prove itself"))?;
        match bool::from(proof.ct_eq(&self.expected)) {
            true => Ok(()),
            false => Err(LoginRefusal::WrongPassword),
        }
    }
}
