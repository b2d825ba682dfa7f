//! The names in a certificate. Distinguished names are written as Java's `X500Principal.getName()` writes them (RFC 2253),
//! because ACLs and `super.users` hold these texts.

use std::collections::BTreeSet;
use std::net::IpAddr;

use rustls::pki_types::DnsName;
use x509_parser::asn1_rs::{Any, Class, Tag, ToDer};
use x509_parser::prelude::{
    AttributeTypeAndValue, FromDer, GeneralName, X509Certificate, X509Name,
};

/// Writes a name that is encoded in DER. `None` if the bytes are not a name.
pub fn distinguished_name(der: &[u8]) -> Option<String> {
    let (_, name) = X509Name::from_der(der).ok()?;
    let mut parts = Vec::new();
    for part in name.iter_rdn() {
        let attributes: Option<Vec<String>> = part.iter().map(attribute).collect();
        parts.push(attributes?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, String> {
    let parsed = X509Certificate::from_der(der).map(|(_, certificate)| certificate);
    parsed.map_err(|_| "a certificate is damaged; export it again".to_owned())
}

pub(crate) fn subject(certificate: &X509Certificate<'_>) -> Result<String, String> {
    let name = distinguished_name(certificate.subject().as_raw());
    name.ok_or_else(|| "the certificate's subject cannot be read; issue it again".to_owned())
}

/// The host names and addresses for which a certificate is valid.
pub(crate) fn hosts(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            Some(v4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    };
    let names = extension.iter().flat_map(|names| &names.value.general_names);
    names.filter_map(host).chain(host_in_subject(certificate).map(str::to_owned)).collect()
}

/// As in Java, the last CN names the host if no subject alternative name is a DNS name. It never names an address.
pub(crate) fn host_in_subject<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a str> {
    let extension = certificate.subject_alternative_name().ok()?;
    let mut names = extension.iter().flat_map(|names| &names.value.general_names);
    if names.any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..))) {
        return None;
    }
    let host = certificate.subject().iter_common_name().last()?.as_str().ok()?;
    let is_valid = DnsName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_ok();
    (is_valid && !host.contains('_') && !host.ends_with('.')).then_some(host)
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = dotted(attribute.attr_type().as_bytes())?;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let value = attribute.attr_value();
    if let Some((keyword, text)) = keyword.zip(text(value)) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let hex: String = value.to_der_vec().ok()?.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{}=#{hex}", keyword.unwrap_or(&oid)))
}

/// Formats an object identifier as numbers with dots. Its first encoded number stands for the first two (X.690, 8.19).
fn dotted(bytes: &[u8]) -> Option<String> {
    let mut numbers = Vec::new();
    for digits in bytes.split_inclusive(|byte| byte & 0x80 == 0) {
        let add = |sum: u128, digit: &u8| Some(sum.checked_mul(128)? | u128::from(digit & 0x7f));
        let number = digits.iter().try_fold(0, add)?;
        if numbers.is_empty() {
            let first = (number / 40).min(2);
            numbers.push(format!("{first}.{}", number - first * 40));
        } else {
            numbers.push(number.to_string());
        }
    }
    Some(numbers.join("."))
}

/// Decodes an ASN.1 string. `None` for other types, and for invalid text, because replacement characters could give two subjects
/// the same name.
fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        _ if value.class() != Class::Universal => None,
        Tag::Utf8String => String::from_utf8(value.data.to_vec()).ok(),
        Tag::PrintableString | Tag::Ia5String | Tag::T61String | Tag::GeneralString => {
            Some(value.data.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let (pairs, []) = value.data.as_chunks() else { return None };
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let start = text.len() - text.trim_start_matches(BLANKS).len();
    let inner = start..text.trim_end_matches(BLANKS).len();
    let mut written = String::new();
    for (at, character) in text.char_indices() {
        if character == '\0' {
            written.push_str("\\00");
            continue;
        }
        if !inner.contains(&at) || ",=+<>#;\"\\".contains(character) {
            written.push('\\');
        }
        written.push(character);
    }
    written
}

/// The attributes that have a keyword in RFC 2253.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
