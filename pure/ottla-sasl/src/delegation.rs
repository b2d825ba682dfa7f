//! The secret of a delegation token (KIP-48). Every node computes it from the token's id, so it is stored nowhere.

use subtle::ConstantTimeEq as _;

use crate::scram::{ITERATIONS, ScramKeys, ScramMechanism, SecretBytes, decode64, encode64};

/// The HMAC of a token. Its debug form does not show it.
#[derive(Debug, Clone)]
pub struct TokenHmac(SecretBytes);

impl TokenHmac {
    /// `secret` is `delegation.token.secret.key`.
    pub fn of_token(secret: &str, token_id: &str) -> TokenHmac {
        TokenHmac(SecretBytes(ScramMechanism::Sha512.hmac(secret.as_bytes(), token_id.as_bytes())))
    }

    pub fn from_bytes(bytes: &[u8]) -> TokenHmac {
        TokenHmac(SecretBytes(bytes.to_vec()))
    }

    /// Reads the text of [`TokenHmac::password`]. `None` if it is not base64.
    pub fn from_password(text: &str) -> Option<TokenHmac> {
        decode64(text).map(|bytes| TokenHmac(SecretBytes(bytes)))
    }

    pub fn to_vec(&self) -> Vec<u8> {
        self.0.0.clone()
    }

    /// The HMAC in base64: the password of a login with the token.
    pub fn password(&self) -> String {
        encode64(&self.0.0)
    }

    /// The keys that check a login with the token. Takes milliseconds.
    pub fn scram_keys(&self, mechanism: ScramMechanism, salt: &[u8]) -> ScramKeys {
        ScramKeys::of_password(mechanism, &self.password(), salt, ITERATIONS)
    }
}

/// Compares in constant time.
impl PartialEq for TokenHmac {
    fn eq(&self, other: &TokenHmac) -> bool {
        self.0.0.ct_eq(&other.0.0).into()
    }
}

impl Eq for TokenHmac {}
