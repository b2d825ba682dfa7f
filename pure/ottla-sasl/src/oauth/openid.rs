//! The documents of OpenID Connect: a provider's metadata (Discovery 1.0), and ID tokens (Core 1.0, section 3.1.3.7).

use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::jwt::audiences_of;
use super::{ClaimRules, IssuerKeys, TokenHolder, WebToken, encode64, groups};
use crate::LoginRefusal::{self, Token};

/// The document at `/.well-known/openid-configuration`.
#[derive(Debug, Clone)]
pub struct ProviderMetadata(Value);

impl ProviderMetadata {
    /// # Errors
    /// If the document is not that of `issuer`. A slash at the end may differ, because people leave it out.
    pub fn new(issuer: &str, document: Value) -> Result<ProviderMetadata, String> {
        match document["issuer"].as_str() {
            Some(own) if own.trim_end_matches('/') == issuer.trim_end_matches('/') => {
                Ok(ProviderMetadata(document))
            }
            Some(own) => Err(format!(
                "the provider at {issuer} calls itself {own:?}; use that as the issuer"
            )),
            None => {
                Err(format!("{issuer} is not an OpenID provider: its metadata names no issuer"))
            }
        }
    }

    /// The issuer exactly as its tokens name it.
    pub fn issuer(&self) -> &str {
        self.0["issuer"].as_str().unwrap_or_default()
    }

    pub fn has_endpoint(&self, name: &str) -> bool {
        self.0[name].is_string()
    }

    /// The URL of an endpoint such as `token_endpoint`.
    ///
    /// # Errors
    /// If the provider has none, or if it is less secure than the issuer's own URL.
    pub fn endpoint(&self, name: &str) -> Result<&str, String> {
        let url = self.0[name].as_str().ok_or_else(|| format!("the provider has no {name}"))?;
        let is_plain = url.starts_with("http://") && self.issuer().starts_with("http://");
        if is_plain || url.starts_with("https://") {
            return Ok(url);
        }
        Err(format!("the provider's {name} is not an https URL"))
    }

    /// `openid`, and those of the `wanted` scopes that the provider offers. Some providers fail a login for an unknown scope.
    pub fn scope(&self, wanted: &[&str]) -> String {
        let is_offered =
            |scope: &&str| self.lists("scopes_supported", scope).unwrap_or(*scope != "groups");
        Vec::from_iter(["openid"].into_iter().chain(wanted.iter().copied().filter(is_offered)))
            .join(" ")
    }

    /// Whether a client sends its secret in the `Authorization` header, and not in the form.
    pub fn takes_basic_login(&self) -> bool {
        self.lists("token_endpoint_auth_methods_supported", "client_secret_basic").unwrap_or(true)
    }

    /// Whether the provider says that a client may send its secret in the form.
    pub fn takes_form_login(&self) -> bool {
        self.lists("token_endpoint_auth_methods_supported", "client_secret_post").unwrap_or(false)
    }

    fn lists(&self, list: &str, entry: &str) -> Option<bool> {
        Some(self.0[list].as_array()?.iter().any(|one| one == entry))
    }
}

/// An ID token that its provider has signed for one login of this client.
pub struct IdToken<'a> {
    claims: Value,
    rules: &'a ClaimRules,
}

impl<'a> IdToken<'a> {
    /// The only audience in `rules` is the client id.
    ///
    /// # Errors
    /// If the signature, the issuer, the client or the nonce is wrong.
    pub fn check(
        token: &str,
        keys: &IssuerKeys,
        rules: &'a ClaimRules,
        nonce: &str,
    ) -> Result<IdToken<'a>, LoginRefusal> {
        let token = WebToken::parse(token)?;
        if token.needs_other_key(keys) {
            return Err(Token("has a signature that none of the provider's public keys verifies"));
        }
        let claims = token.signed_claims(keys)?;
        if rules.issuer.as_ref().is_none_or(|issuer| claims["iss"] != *issuer) {
            return Err(Token("is from another issuer"));
        }
        let audiences = audiences_of(&claims);
        let is_for = |client_id: &String| {
            audiences.contains(client_id)
                && (claims["azp"].is_null() || claims["azp"] == *client_id)
        };
        if !rules.audiences.iter().any(is_for) {
            return Err(Token("is for another client"));
        }
        if claims["nonce"] != nonce {
            return Err(Token("belongs to another login: its nonce differs"));
        }
        Ok(IdToken { claims, rules })
    }

    /// Whether the user's name or groups must come from the userinfo endpoint.
    pub fn lacks_claims(&self) -> bool {
        self.wanted_claims().any(|name| groups::find(&self.claims, name).is_none())
    }

    /// Takes the missing name and groups from the response of the userinfo endpoint.
    ///
    /// # Errors
    /// If that response describes somebody else.
    pub fn complete(&mut self, userinfo: &Value) -> Result<(), LoginRefusal> {
        if !userinfo["sub"].is_string() || userinfo["sub"] != self.claims["sub"] {
            return Err(Token("names another user than the provider's userinfo endpoint"));
        }
        for name in self.wanted_claims().chain(["email_verified", "_claim_names"]) {
            if groups::find(&self.claims, name).is_none()
                && let Some(claim) = groups::find(userinfo, name)
            {
                self.claims[name] = claim.clone();
            }
        }
        Ok(())
    }

    /// # Errors
    /// If the token has expired, or names no user.
    pub fn holder(&self, now_ms: i64) -> Result<TokenHolder, LoginRefusal> {
        self.rules.check(&self.claims, now_ms)
    }

    fn wanted_claims(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let rules = self.rules;
        [rules.user_claim.as_str()].into_iter().chain(rules.groups_claim.as_deref())
    }
}

/// The challenge of PKCE, by the method S256 (RFC 7636).
pub fn code_challenge(verifier: &str) -> String {
    encode64(Sha256::digest(verifier))
}

/// The body of a form, or a query.
pub fn form(fields: &[(&str, &str)]) -> String {
    Vec::from_iter(fields.iter().map(|(name, value)| format!("{name}={}", url_encoded(value))))
        .join("&")
}

pub fn url_encoded(text: &str) -> String {
    let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encoded).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn metadata_leads_to_no_other_issuer_and_to_no_weaker_scheme() {
        let document = json!({"issuer": "https://id/", "a": "https://keys", "b": "http://id/b", "c": "file:/keys"});
        assert!(ProviderMetadata::new("https://id/shop", document.clone()).is_err());
        let provider = ProviderMetadata::new("https://id", document).unwrap();
        assert_eq!(
            ["a", "b", "c", "d"].map(|name| provider.endpoint(name).ok()),
            [Some("https://keys"), None, None, None]
        );
        assert_eq!(provider.scope(&["email", "groups"]), "openid email");
    }
}
