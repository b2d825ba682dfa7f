//! The OAUTHBEARER message with which a client sends its token (RFC 7628).

use crate::LoginRefusal;
use crate::scram::unescaped;

/// The client's message, taken apart. Extensions (KIP-342) are skipped.
pub struct BearerMessage<'a> {
    pub token: &'a str,
    acts_for: &'a str,
}

impl<'a> BearerMessage<'a> {
    /// Reads `n,[a=id],^Aauth=Bearer TOKEN[^Akey=value]…^A^A`, where `^A` is the byte 1.
    ///
    /// # Errors
    /// If the message has another form.
    pub fn parse(message: &'a [u8]) -> Result<BearerMessage<'a>, LoginRefusal> {
        const OTHER_FORM: LoginRefusal = LoginRefusal::Malformed("it does not follow RFC 7628");
        let text = std::str::from_utf8(message).map_err(|_| OTHER_FORM)?;
        let inner = text.strip_prefix("n,").and_then(|rest| rest.strip_suffix("\x01\x01"));
        let (id, pairs) = inner.and_then(|inner| inner.split_once(",\x01")).ok_or(OTHER_FORM)?;
        let acts_for = if id.is_empty() { id } else { id.strip_prefix("a=").ok_or(OTHER_FORM)? };
        let mut values = pairs.split('\x01').filter_map(|pair| pair.strip_prefix("auth="));
        match (values.next().and_then(|value| value.split_once(' ')), values.next()) {
            (Some((scheme, token)), None) if scheme.eq_ignore_ascii_case("bearer") => {
                Ok(BearerMessage { token: token.trim(), acts_for })
            }
            _ => Err(LoginRefusal::Malformed("it needs exactly one bearer token")),
        }
    }

    /// Compares the authorization id with the token's user.
    ///
    /// # Errors
    /// If the client asks to act for another one.
    pub fn check_user(&self, user: &str) -> Result<(), LoginRefusal> {
        let is_own = self.acts_for.is_empty() || unescaped(self.acts_for) == user;
        if is_own { Ok(()) } else { Err(LoginRefusal::OtherIdentity) }
    }
}

/// The client's message.
pub fn message(token: &str, extensions: &[(String, String)]) -> Vec<u8> {
    let pairs: String =
        extensions.iter().map(|(key, value)| format!("{key}={value}\x01")).collect();
    format!("n,,\x01auth=Bearer {token}\x01{pairs}\x01").into_bytes()
}
