//! The server's side of a SCRAM login. Each step consumes the state of the one before, so that a proof is checked only once.

use subtle::ConstantTimeEq as _;

use super::mechanism::ScramMechanism;
use super::{ScramKeys, decode64, encode64, value_of};
use crate::LoginRefusal;

/// The maximum length of a user name, in bytes.
const USER_MAX: usize = 1024;
/// The maximum length of a message, in bytes. The server keeps copies of a message's parts until the login ends.
const MESSAGE_MAX: usize = 8 << 10;

/// The client's first message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFirst {
    mechanism: ScramMechanism,
    pub user: String,
    /// The client logs in with a delegation token.
    pub is_token: bool,
    nonce: String,
    /// The message without its GS2 header, which RFC 5802 calls `client-first-message-bare`.
    bare: String,
}

/// The server's first message, and the state that is needed to check the client's reply.
#[derive(Debug)]
pub struct Challenge {
    mechanism: ScramMechanism,
    credential: ScramKeys,
    user: String,
    nonce: String,
    bare: String,
    pub message: String,
}

impl ClientFirst {
    /// Reads `n,[a=id],n=user,r=nonce[,extensions]`.
    ///
    /// # Errors
    /// If the message has another form, or the client asks for a channel binding.
    pub fn parse(mechanism: ScramMechanism, message: &[u8]) -> Result<ClientFirst, LoginRefusal> {
        let text = text_of(message)?;
        let mut parts = text.splitn(3, ',');
        if parts.next() != Some("n") {
            return Err(LoginRefusal::Malformed("channel bindings are not supported"));
        }
        let acts_for = parts.next().ok_or(LoginRefusal::Malformed("no authorization id"))?;
        let bare = parts.next().ok_or(LoginRefusal::Malformed("no user"))?;
        let mut attributes = bare.split(',');
        let user = value_of(attributes.next(), "n").ok_or(LoginRefusal::Malformed("no user"))?;
        let nonce = value_of(attributes.next(), "r").ok_or(LoginRefusal::Malformed("no nonce"))?;
        let is_printable = |c: char| c.is_ascii_graphic();
        if nonce.is_empty() || !nonce.chars().all(is_printable) {
            return Err(LoginRefusal::Malformed("invalid nonce"));
        }
        let user = unescaped(user);
        if user.is_empty() || user.len() > USER_MAX {
            return Err(LoginRefusal::Malformed("invalid user"));
        }
        let is_other = value_of(Some(acts_for), "a").is_some_and(|id| unescaped(id) != user);
        if is_other || !acts_for.is_empty() && !acts_for.starts_with("a=") {
            return Err(LoginRefusal::OtherIdentity);
        }
        Ok(ClientFirst {
            mechanism,
            user,
            is_token: attributes.any(|one| one.eq_ignore_ascii_case("tokenauth=true")),
            nonce: nonce.to_owned(),
            bare: bare.to_owned(),
        })
    }

    /// Answers with the salt of the user's credential. `nonce` is random and has only letters and digits.
    pub fn challenge(self, credential: ScramKeys, nonce: &str) -> Challenge {
        let message = format!(
            "r={}{nonce},s={},i={}",
            self.nonce,
            encode64(&credential.salt),
            credential.iterations
        );
        let ClientFirst { mechanism, user, bare, .. } = self;
        Challenge { mechanism, credential, user, nonce: nonce.to_owned(), bare, message }
    }
}

impl Challenge {
    /// The user who wants to log in.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Checks the proof in the client's last message, `c=binding,r=nonce[,extensions],p=proof`. Returns the server's
    /// last message.
    ///
    /// # Errors
    /// If the message has another form, or the password is wrong.
    pub fn check(self, message: &[u8]) -> Result<String, LoginRefusal> {
        let text = text_of(message)?;
        let (unproven, proof) =
            text.rsplit_once(",p=").ok_or(LoginRefusal::Malformed("no proof of the password"))?;
        let proof = decode64(proof).ok_or(LoginRefusal::Malformed("the proof is not base64"))?;
        let mut attributes = unproven.split(',');
        // The channel binding attribute must be present, but its value is ignored, because clients without a channel binding send
        // several different values.
        value_of(attributes.next(), "c").ok_or(LoginRefusal::Malformed("no channel binding"))?;
        let nonce = value_of(attributes.next(), "r").ok_or(LoginRefusal::Malformed("no nonce"))?;
        if !nonce.ends_with(&self.nonce) {
            return Err(LoginRefusal::Malformed("the nonce is not the server's"));
        }
        let signed = format!("{},{},{unproven}", self.bare, self.message);
        let signature = self.mechanism.hmac(&self.credential.stored_key.0, signed.as_bytes());
        if proof.len() != signature.len() {
            return Err(LoginRefusal::Malformed("the proof has another length"));
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let stored = self.mechanism.hash(&client_key);
        if !bool::from(stored.ct_eq(&self.credential.stored_key.0)) {
            return Err(LoginRefusal::WrongPassword);
        }
        let answer = self.mechanism.hmac(&self.credential.server_key.0, signed.as_bytes());
        Ok(format!("v={}", encode64(&answer)))
    }
}

fn text_of(message: &[u8]) -> Result<&str, LoginRefusal> {
    if message.len() > MESSAGE_MAX {
        return Err(LoginRefusal::Malformed("larger than 8 KiB"));
    }
    std::str::from_utf8(message).map_err(|_| LoginRefusal::Malformed("not UTF-8"))
}

/// The name with `=2C` and `=3D` replaced. Some clients send `=` as it is.
pub(crate) fn unescaped(name: &str) -> String {
    if name.contains('=') { name.replace("=2C", ",").replace("=3D", "=") } else { name.to_owned() }
}
