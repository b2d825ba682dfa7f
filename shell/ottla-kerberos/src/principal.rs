//! The name of a user or a service, such as `ann@EXAMPLE.COM` or `kafka/host@EXAMPLE.COM`.

use std::fmt::{self, Write as _};

/// Names differ in case. The type of a name is only a hint, and is not compared (RFC 4120, section 6.2).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Principal {
    pub(crate) components: Vec<String>,
    pub(crate) realm: String,
}

impl Principal {
    /// A backslash makes the next character a part of the component.
    pub(crate) fn parse(text: &str, default_realm: Option<&str>) -> Result<Principal, String> {
        let mut components = Vec::new();
        let mut part = String::new();
        let mut is_in_realm = false;
        let mut characters = text.trim().chars();
        while let Some(character) = characters.next() {
            match character {
                '/' | '@' if !is_in_realm => {
                    components.push(std::mem::take(&mut part));
                    is_in_realm = character == '@';
                }
                '\\' => part.extend(characters.next()),
                _ => part.push(character),
            }
        }
        let realm = if is_in_realm {
            part
        } else {
            components.push(part);
            let missing = || {
                format!(
                    "the principal {text:?} has no realm; add @REALM, or set default_realm in krb5.conf"
                )
            };
            default_realm.ok_or_else(missing)?.to_owned()
        };
        if realm.is_empty() || components.iter().any(String::is_empty) || !text.is_ascii() {
            return Err(format!(
                "{text:?} is not a principal in ASCII, such as kafka/host@EXAMPLE.COM"
            ));
        }
        Ok(Principal { components, realm })
    }

    /// The service that issues the tickets of `realm`, as the KDC of `issuer` knows it.
    pub(crate) fn ticket_granting(realm: &str, issuer: &str) -> Principal {
        Principal {
            components: vec![KRBTGT.to_owned(), realm.to_owned()],
            realm: issuer.to_owned(),
        }
    }

    /// Whether the names are equal if case is ignored, as it is by Active Directory and by Java's search in a keytab.
    pub(crate) fn is_like(&self, other: &Principal) -> bool {
        self.realm.eq_ignore_ascii_case(&other.realm)
            && self.components.len() == other.components.len()
            && self
                .components
                .iter()
                .zip(&other.components)
                .all(|(own, theirs)| own.eq_ignore_ascii_case(theirs))
    }

    /// The realm whose tickets this service issues, if it is such a service.
    pub(crate) fn granted_realm(&self) -> Option<&str> {
        match &self.components[..] {
            [service, realm] if service == KRBTGT => Some(realm),
            _ => None,
        }
    }
}

/// A peer chooses the name before it is authenticated, so this text is short and has no control characters.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_MAX: usize = 300;
        let escaped = self.components.iter().map(|one| one.replace('/', "\\/").replace('@', "\\@"));
        let text = format!("{}@{}", Vec::from_iter(escaped).join("/"), self.realm);
        text.chars()
            .take(SHOWN_MAX)
            .try_for_each(|one| f.write_char(if one.is_control() { '?' } else { one }))
    }
}

const KRBTGT: &str = "krbtgt";
