//! The encrypted cookies of the console's sign-on (ADR 65). They hold all its state, so that each request may go to another node.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde_json::{Value, json};

use super::{ClaimedGroups, TokenHolder, decode64, encode64};

/// The keys that all nodes derive from their shared secret.
pub struct CookieKeys(hmac::Key);

/// The content of a session's cookie. It has no token of the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignOnSession {
    pub user: String,
    pub groups: ClaimedGroups,
    /// In milliseconds since 1970.
    pub end_ms: i64,
}

impl CookieKeys {
    /// A change of the provider or of the client ends all sessions, because a name may then belong to somebody else.
    pub fn new(secret: &str, issuer: &str, client_id: &str) -> CookieKeys {
        let root = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let derived = hmac::sign(&root, json!([issuer, client_id]).to_string().as_bytes());
        CookieKeys(hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()))
    }

    /// A secret text of 43 characters for one `purpose`, such as the nonce of the login with the state `input`.
    pub fn derive(&self, purpose: &str, input: &str) -> String {
        encode64(self.sign(purpose, input.as_bytes()))
    }

    /// Encrypts the value of the cookie `name`. The `salt` must be random.
    pub fn seal(&self, name: &str, content: &Value, end_ms: i64, salt: [u8; SALT_BYTES]) -> String {
        let mut bytes = json!([end_ms, content]).to_string().into_bytes();
        self.cipher(&salt)
            .seal_in_place_append_tag(only_nonce(), Aad::from(name), &mut bytes)
            .expect("the cipher takes 256 GiB");
        encode64([&salt[..], &bytes].concat())
    }

    /// Returns the content of a cookie and its end. `None` if it has expired, or if these keys have not sealed it with this name.
    pub fn open(&self, name: &str, value: &str, now_ms: i64) -> Option<(Value, i64)> {
        let mut bytes = decode64(value)?;
        let (salt, sealed) = bytes.split_at_mut_checked(SALT_BYTES)?;
        let plain = self.cipher(salt).open_in_place(only_nonce(), Aad::from(name), sealed).ok()?;
        let (end_ms, content) = serde_json::from_slice(plain).ok()?;
        (now_ms < end_ms).then_some((content, end_ms))
    }

    /// Each cookie has a key of its own. Anybody can make a node seal cookies, so with one key the nonces could repeat.
    fn cipher(&self, salt: &[u8]) -> LessSafeKey {
        let key = UnboundKey::new(&CHACHA20_POLY1305, self.sign("cipher", salt).as_ref());
        LessSafeKey::new(key.expect("SHA-256 has the size of the cipher's key"))
    }

    fn sign(&self, purpose: &str, input: &[u8]) -> hmac::Tag {
        hmac::sign(&self.0, &[purpose.as_bytes(), &[0], input].concat())
    }
}

impl SignOnSession {
    /// The content of the cookie. It has all groups that grant something, and as many of the others as fit, so that a new ACL
    /// usually needs no new login.
    ///
    /// # Errors
    /// If the groups that grant something do not fit.
    pub fn content_for(
        holder: &TokenHolder,
        grants: impl Fn(&str) -> bool,
    ) -> Result<Value, String> {
        let (mut kept, others): (Vec<_>, Vec<_>) =
            holder.groups.names.iter().partition(|name| grants(name));
        let mut bytes = json!([holder.user, kept]).to_string().len();
        if bytes > SESSION_BYTES_MAX {
            return Err(format!(
                "ACLs name {} groups of this user, whose names take {bytes} bytes, and a session's cookie holds {SESSION_BYTES_MAX}; \
                 give the rights to fewer groups",
                kept.len()
            ));
        }
        kept.extend(others.into_iter().take_while(|name| {
            bytes += json!(name).to_string().len() + 1;
            bytes <= SESSION_BYTES_MAX
        }));
        Ok(json!([holder.user, kept, holder.groups.are_omitted]))
    }

    pub fn from_content(content: Value, end_ms: i64) -> Option<SignOnSession> {
        let (user, mut names, are_omitted): (_, Vec<String>, _) =
            serde_json::from_value(content).ok()?;
        names.sort_unstable();
        Some(SignOnSession { user, groups: ClaimedGroups { names, are_omitted }, end_ms })
    }
}

fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

const SALT_BYTES: usize = 16;
/// The cookie is a third larger. By default, nginx allows 4 KiB for all headers of a response.
const SESSION_BYTES_MAX: usize = 1800;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_opens_only_unchanged_in_time_and_with_its_keys_and_name() {
        let keys = CookieKeys::new("secret", "issuer", "client");
        let value = keys.seal("a", &json!("ann"), 10, [7; 16]);
        assert_eq!(keys.open("a", &value, 9), Some((json!("ann"), 10)));
        assert_eq!([keys.open("a", &value, 10), keys.open("b", &value, 9)], [None, None]);
        for [secret, issuer, client] in
            [["x", "issuer", "client"], ["secret", "x", "client"], ["secret", "issuer", "x"]]
        {
            assert_eq!(CookieKeys::new(secret, issuer, client).open("a", &value, 9), None);
        }
        for at in 0..value.len() {
            let mut changed = value.clone();
            changed.replace_range(at..=at, if &value[at..=at] == "A" { "B" } else { "A" });
            assert_eq!(
                [keys.open("a", &changed, 9), keys.open("a", &value[..at], 9)],
                [None, None],
                "{at}"
            );
        }
    }

    #[test]
    fn a_session_keeps_every_group_that_grants_something_or_fails() {
        let names = Vec::from_iter((0..300).map(|number| format!("department-{number:03}")));
        let holder = TokenHolder {
            user: "ann".into(),
            groups: ClaimedGroups { names, are_omitted: false },
            ..TokenHolder::default()
        };
        let content = SignOnSession::content_for(&holder, |name| name.ends_with("299")).unwrap();
        assert!(content.to_string().len() < SESSION_BYTES_MAX + 10);
        let kept = SignOnSession::from_content(content, 1).unwrap().groups.names;
        assert_eq!([&kept[0], &kept[kept.len() - 1]], ["department-000", "department-299"]);
        assert!(SignOnSession::content_for(&holder, |_| true).unwrap_err().contains("300 groups"));
    }
}
