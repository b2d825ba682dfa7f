//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): a client shows a JSON web token, and the server checks it with the public
//! keys of its issuer. People get such tokens by OpenID Connect.

mod cookies;
mod groups;
mod jwks;
mod jwt;
mod message;
mod openid;

pub use cookies::{CookieKeys, SignOnSession};
pub use groups::ClaimedGroups;
pub use jwks::IssuerKeys;
pub use jwt::{ClaimRules, TOKEN_BYTES_MAX, TokenHolder, WebToken, client_of, unsecured_token};
pub use message::{BearerMessage, message};
pub use openid::{IdToken, ProviderMetadata, code_challenge, form, url_encoded};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// The name of the mechanism.
pub const OAUTHBEARER: &str = "OAUTHBEARER";

/// RFC 7515 forbids padding, but some issuers write it.
fn decode64(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn encode64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

#[cfg(test)]
mod tests;
