//! PLAIN (RFC 4616): one message with the user's name and password.

use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use crate::LoginRefusal;

/// The client's message, taken apart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PlainLogin<'a> {
    pub user: &'a str,
    password: &'a str,
}

impl<'a> PlainLogin<'a> {
    /// Reads `[authorization id] NUL user NUL password`. The authorization id is empty or the user's name.
    ///
    /// # Errors
    /// If the message has another form.
    pub fn parse(message: &'a [u8]) -> Result<PlainLogin<'a>, LoginRefusal> {
        let text =
            std::str::from_utf8(message).map_err(|_| LoginRefusal::Malformed("not UTF-8"))?;
        let mut parts = text.split('\0');
        let (Some(acts_for), Some(user), Some(password), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(LoginRefusal::Malformed("PLAIN has three parts"));
        };
        if user.is_empty() {
            return Err(LoginRefusal::Malformed("the user's name is empty"));
        }
        if password.is_empty() {
            return Err(LoginRefusal::Malformed("the password is empty"));
        }
        match acts_for.is_empty() || acts_for == user {
            true => Ok(PlainLogin { user, password }),
            false => Err(LoginRefusal::OtherIdentity),
        }
    }

    /// Compares the password with the user's. An unknown user has none.
    ///
    /// # Errors
    /// If they differ. It takes as long for an unknown user as for a wrong password.
    pub fn check(&self, known: Option<&str>) -> Result<(), LoginRefusal> {
        // Compare hashes, which all have the same length, so that the timing does not reveal the length of the password.
        let expected = Sha256::digest(known.unwrap_or_default());
        let is_same = bool::from(Sha256::digest(self.password)[..].ct_eq(&expected[..]));
        if is_same && known.is_some() { Ok(()) } else { Err(LoginRefusal::WrongPassword) }
    }
}

/// The client's message.
pub fn message(user: &str, password: &str) -> Vec<u8> {
    [b"\0", user.as_bytes(), b"\0", password.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_right_password_is_accepted_and_others_are_not() {
        let message = message("zoë", "p=a,s s");
        let login = PlainLogin::parse(&message).unwrap();
        assert_eq!(login.user, "zoë");
        assert_eq!(login.check(Some("p=a,s s")), Ok(()));
        for wrong in [Some("p=a,s"), Some(""), None] {
            assert_eq!(login.check(wrong), Err(LoginRefusal::WrongPassword), "{wrong:?}");
        }
    }

    #[test]
    fn nobody_acts_for_another_user() {
        // Some clients send the user's name as the authorization id too.
        assert!(PlainLogin::parse(b"ann\0ann\0secret").is_ok());
        assert_eq!(
            PlainLogin::parse(b"admin\0ann\0secret").err(),
            Some(LoginRefusal::OtherIdentity)
        );
    }

    #[test]
    fn other_messages_are_refused() {
        for bytes in [
            &b""[..],
            b"ann",
            b"\0ann",
            b"\0ann\0",
            b"\0\0secret",
            b"\0ann\0se\0cret",
            b"\0\xff\0secret",
        ] {
            let refused = PlainLogin::parse(bytes).err();
            assert!(matches!(refused, Some(LoginRefusal::Malformed(_))), "{bytes:?}");
        }
    }
}
