//! The client's identity in a forwarded request. Brokers and controllers exchange it as a version and
//! `DefaultPrincipalData` (KIP-590).

use bytes::{Buf, BufMut, Bytes, BytesMut};
use ottla_env::contained;
use ottla_metadata::image::UserGroups;
use ottla_protocol::messages::DefaultPrincipalData;
use ottla_protocol::private_fields::PrincipalGroup;
use ottla_protocol::{Message, Str, decode_exact, encode_to_bytes};

/// A client's identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Principal {
    pub(crate) kind: Str,
    pub(crate) name: Str,
    pub(crate) token_authenticated: bool,
    pub(crate) groups: UserGroups,
}

impl Principal {
    /// A client without authentication.
    pub(crate) fn anonymous() -> Principal {
        Principal {
            kind: Str::from_static("User"),
            name: Str::from_static("ANONYMOUS"),
            token_authenticated: false,
            groups: UserGroups::default(),
        }
    }

    /// A client that has logged in.
    pub(crate) fn user(name: Str) -> Principal {
        Principal { name, ..Principal::anonymous() }
    }

    /// The form in ACLs and in delegation tokens: `User:ann`.
    pub(crate) fn text(&self) -> Str {
        format!("{}:{}", self.kind, self.name).into()
    }

    /// Whether this client may use the APIs of delegation tokens. The holder of a token may not, or it could renew the token
    /// forever.
    pub(crate) fn may_handle_tokens(&self) -> bool {
        !self.token_authenticated && *self != Principal::anonymous()
    }

    pub(crate) fn to_bytes(&self) -> Option<Bytes> {
        let version = *DefaultPrincipalData::VERSIONS.end();
        let mut content = DefaultPrincipalData {
            r#type: self.kind.clone(),
            name: self.name.clone(),
            token_authenticated: self.token_authenticated,
            ..Default::default()
        };
        if !self.groups.is_empty() {
            let groups =
                self.groups.names().map(|name| PrincipalGroup { name: Str::copy_from(name) });
            content.unknown_tagged_fields.push(PrincipalGroup::field(&Vec::from_iter(groups)));
        }
        let body = encode_to_bytes(&content, version).ok()?;
        let mut bytes = BytesMut::with_capacity(2 + body.len());
        bytes.put_i16(version);
        bytes.put(body);
        Some(bytes.freeze())
    }

    /// `None` if the bytes are not a principal.
    pub(crate) fn from_bytes(mut bytes: Bytes) -> Option<Principal> {
        if bytes.len() < 2 {
            return None;
        }
        let version = bytes.get_i16();
        if !DefaultPrincipalData::VERSIONS.contains(&version) {
            return None;
        }
        let content: DefaultPrincipalData =
            contained(|| decode_exact(bytes, version)).ok()?.ok()?;
        let groups = PrincipalGroup::among(&content.unknown_tagged_fields).unwrap_or_default();
        Some(Principal {
            groups: UserGroups::new(groups.iter().map(|group| group.name.as_str())),
            kind: content.r#type.detach(),
            name: content.name.detach(),
            token_authenticated: content.token_authenticated,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_decoded_from_its_bytes() {
        let bytes = Principal::anonymous().to_bytes().unwrap();
        // Encoded by Kafka 4.4: version 0, compact strings, false, no tagged fields.
        assert_eq!(&bytes[..], b"\x00\x00\x05User\x0aANONYMOUS\x00\x00");
        assert_eq!(Principal::from_bytes(bytes), Some(Principal::anonymous()));
        let member =
            Principal { groups: UserGroups::new(["/ops", "a, b"]), ..Principal::anonymous() };
        assert_eq!(Principal::from_bytes(member.to_bytes().unwrap()), Some(member));
    }

    #[test]
    fn invalid_bytes_are_not_a_principal() {
        for bytes in [&b""[..], b"\x00", b"\x00\x09\x05User", b"\x00\x00\x05Us", b"\xff\xff"] {
            assert_eq!(Principal::from_bytes(Bytes::copy_from_slice(bytes)), None, "{bytes:?}");
        }
    }
}
