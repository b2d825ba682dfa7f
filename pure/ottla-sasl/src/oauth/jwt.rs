//! JSON web tokens (RFC 7519). A server reads the claims only after it has checked the signature. Keys and URLs in a
//! token's header are never used.

use serde_json::{Value, json};

use super::{ClaimedGroups, IssuerKeys, decode64, encode64};
use crate::LoginRefusal::{self, Token};

/// The maximum size of a token. It equals the default of `sasl.server.max.receive.size`.
pub const TOKEN_BYTES_MAX: usize = 512 << 10;
const USER_BYTES_MAX: usize = 1024;
/// The maximum number of JSON values in a token's header and in its claims, because parsed JSON is far larger than its text.
const HEADER_VALUES_MAX: usize = 32;
const CLAIM_VALUES_MAX: usize = 32 << 10;
const NO_JWT: LoginRefusal = Token("is not a JSON web token");

/// A token that nobody has checked yet.
pub struct WebToken<'a> {
    header: Value,
    /// The encoded header and claims exactly as they were sent. The signature covers this text.
    signed: &'a str,
    claims: &'a str,
    signature: Vec<u8>,
}

/// The claims that a server requires of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRules {
    /// The issuer that a token must name. `None` accepts every issuer.
    pub issuer: Option<String>,
    /// The accepted audiences, of which a token must name at least one. An empty list accepts every audience.
    pub audiences: Vec<String>,
    /// The claim with the user's name.
    pub user_claim: String,
    /// The text before a name from `user_claim`.
    pub name_prefix: String,
    /// The claims that name the user of a token without `user_claim`, such as an application. The first that the token has counts.
    pub fallback_claims: Vec<String>,
    /// The clients through which people log in. Their tokens need `user_claim`, or a person would get an application's name.
    pub person_clients: Vec<String>,
    /// The claim with the user's groups.
    pub groups_claim: Option<String>,
    /// Whether people log in at this issuer. They can often choose their names, and type any email address.
    pub is_for_people: bool,
    pub clock_skew_ms: i64,
}

/// The user of an accepted token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TokenHolder {
    pub user: String,
    pub groups: ClaimedGroups,
    /// The client that has asked for the token, if the token tells.
    pub client_id: Option<String>,
    /// When the session must end, in milliseconds since 1970. Always later than the time of the check.
    pub session_end_ms: i64,
}

impl<'a> WebToken<'a> {
    /// # Errors
    /// If the text is not `header.claims.signature`.
    pub fn parse(text: &'a str) -> Result<WebToken<'a>, LoginRefusal> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(Token("is larger than 512 KiB"));
        }
        let (signed, signature) = text.rsplit_once('.').ok_or(NO_JWT)?;
        let (header, claims) = signed.split_once('.').ok_or(NO_JWT)?;
        let header = object(header, HEADER_VALUES_MAX)?;
        if header.get("crit").is_some() {
            return Err(Token("has critical extensions, which are not supported"));
        }
        Ok(WebToken { header, signed, claims, signature: decode64(signature).ok_or(NO_JWT)? })
    }

    /// Checks the signature, then the claims. `now_ms` counts from 1970.
    ///
    /// # Errors
    /// If either is wrong.
    pub fn check(
        &self,
        keys: &IssuerKeys,
        rules: &ClaimRules,
        now_ms: i64,
    ) -> Result<TokenHolder, LoginRefusal> {
        rules.check(&self.signed_claims(keys)?, now_ms)
    }

    pub(super) fn signed_claims(&self, keys: &IssuerKeys) -> Result<Value, LoginRefusal> {
        self.check_signature(keys)?;
        let claims = object(self.claims, CLAIM_VALUES_MAX)?;
        time_ms(&claims, "iat")?.ok_or(Token("has no time of issue (iat)"))?;
        Ok(claims)
    }

    /// Whether none of `keys` verifies the token's signature, so that reloading the issuer's keys might help.
    pub fn needs_other_key(&self, keys: &IssuerKeys) -> bool {
        !self.signature.is_empty() && self.check_signature(keys).is_err()
    }

    /// Checks the claims of a token without a signature. Anybody can make such a token.
    ///
    /// # Errors
    /// If the claims are wrong, or if the token is signed, because its sender then expects the signature to be checked.
    pub fn check_unsecured(
        &self,
        rules: &ClaimRules,
        now_ms: i64,
    ) -> Result<TokenHolder, LoginRefusal> {
        if self.header["alg"] != "none" || !self.signature.is_empty() {
            return Err(Token("is signed; set sasl.oauthbearer.jwks.endpoint.url to check it"));
        }
        rules.check(&object(self.claims, CLAIM_VALUES_MAX)?, now_ms)
    }

    /// The unchecked expiry, for a client that holds the token.
    pub fn expires_at_ms(&self) -> Option<i64> {
        time_ms(&object(self.claims, CLAIM_VALUES_MAX).ok()?, "exp").ok()?
    }

    /// The unchecked claims, for a client that holds the token.
    pub fn unchecked_claims(&self) -> Value {
        object(self.claims, CLAIM_VALUES_MAX).unwrap_or_default()
    }

    fn check_signature(&self, keys: &IssuerKeys) -> Result<(), LoginRefusal> {
        if self.signature.is_empty() {
            return Err(Token("has no signature"));
        }
        let algorithm = self.header["alg"].as_str().ok_or(NO_JWT)?;
        keys.verify(self.header["kid"].as_str(), algorithm, self.signed.as_bytes(), &self.signature)
    }
}

impl ClaimRules {
    pub(super) fn check(&self, claims: &Value, now_ms: i64) -> Result<TokenHolder, LoginRefusal> {
        let expiry_ms = time_ms(claims, "exp")?.ok_or(Token("has no expiry (exp)"))?;
        // If the token has expired and is accepted only because of the allowed clock skew, its session lasts for the rest of the
        // skew.
        let ends = [expiry_ms, expiry_ms.saturating_add(self.clock_skew_ms)];
        let session_end_ms =
            ends.into_iter().find(|end| *end > now_ms).ok_or(Token("has expired"))?;
        if time_ms(claims, "nbf")? > Some(now_ms.saturating_add(self.clock_skew_ms)) {
            return Err(Token("is not valid yet; check the clocks"));
        }
        if self.issuer.as_ref().is_some_and(|issuer| claims["iss"] != *issuer) {
            return Err(Token("is not from sasl.oauthbearer.expected.issuer"));
        }
        let audiences = audiences_of(claims);
        if !self.audiences.is_empty() && !self.audiences.iter().any(|own| audiences.contains(own)) {
            return Err(Token("is not for sasl.oauthbearer.expected.audience"));
        }
        let groups = self.groups_claim.as_ref().map(|name| ClaimedGroups::read(claims, name));
        Ok(TokenHolder {
            user: self.user(claims)?,
            groups: groups.unwrap_or_default(),
            client_id: client_of(claims),
            session_end_ms,
        })
    }

    /// The name of the user who has these claims.
    ///
    /// # Errors
    /// If no claim names a user, or the name is one that its holder may have chosen to pass for another user.
    pub fn user(&self, claims: &Value) -> Result<String, LoginRefusal> {
        const NO_USER: LoginRefusal = Token("names no user; check sasl.oauthbearer.sub.claim.name");
        let mut names = std::iter::once(&self.user_claim).chain(&self.fallback_claims);
        let claim = names.find(|name| !claims[name].is_null()).ok_or(NO_USER)?;
        let clients = client_of(claims).map_or_else(|| audiences_of(claims), |client| vec![client]);
        let is_person = clients.iter().any(|client| self.person_clients.contains(client));
        if is_person && *claim != self.user_claim {
            return Err(Token(
                "is a person's, and lacks the first claim of sasl.oauthbearer.sub.claim.name",
            ));
        }
        let is_unverified =
            claims["email_verified"] == false || claims["email_verified"] == "false";
        if self.is_for_people && claim == "email" && is_unverified {
            return Err(Token("has an email address that the provider has not verified"));
        }
        match claims[claim].as_str() {
            None => Err(NO_USER),
            Some(name) if name.trim().is_empty() || name.len() > USER_BYTES_MAX => Err(NO_USER),
            Some(name) if *claim == self.user_claim => Ok(format!("{}{name}", self.name_prefix)),
            Some(name) if !self.name_prefix.is_empty() && name.starts_with(&self.name_prefix) => {
                Err(Token(
                    "is not a person's, but its name begins with ottla.oauthbearer.name.prefix",
                ))
            }
            Some(name) => Ok(name.to_owned()),
        }
    }
}

/// OpenID Connect names the client in `azp`, RFC 9068 in `client_id`, Entra's older tokens in `appid`, and Okta in `cid`. An ID token
/// may name it only as its single audience.
pub fn client_of(claims: &Value) -> Option<String> {
    let named =
        ["azp", "client_id", "appid", "cid"].into_iter().find_map(|name| claims[name].as_str());
    match (named, &audiences_of(claims)[..]) {
        (Some(client), _) => Some(client.to_owned()),
        (None, [audience]) => Some(audience.clone()),
        (None, _) => None,
    }
}

/// The claim `aud`, which may be one text or a list.
pub(super) fn audiences_of(claims: &Value) -> Vec<String> {
    let named =
        claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
    named.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// A token without a signature, for development.
pub fn unsecured_token(claims: &[(String, String)], now_ms: i64, lifetime_seconds: u32) -> String {
    let mut all = json!({"iat": now_ms / 1000, "exp": now_ms / 1000 + i64::from(lifetime_seconds)});
    for (name, value) in claims {
        all[name] = value.as_str().into();
    }
    format!("{}.{}.", encode64(r#"{"alg":"none"}"#), encode64(all.to_string()))
}

fn object(part: &str, values_max: usize) -> Result<Value, LoginRefusal> {
    let bytes = decode64(part).ok_or(NO_JWT)?;
    if bytes.iter().filter(|byte| b"{[,".contains(byte)).count() > values_max {
        return Err(Token("has too many values"));
    }
    serde_json::from_slice(&bytes).ok().filter(Value::is_object).ok_or(NO_JWT)
}

/// Times are seconds, and may have a fraction. Some issuers write null for a time that they do not set.
fn time_ms(claims: &Value, name: &str) -> Result<Option<i64>, LoginRefusal> {
    let Some(time) = claims.get(name).filter(|time| !time.is_null()) else { return Ok(None) };
    let seconds = time.as_f64().ok_or(Token("has a time that is not a number"))?;
    Ok(Some((seconds * 1000.0) as i64))
}
