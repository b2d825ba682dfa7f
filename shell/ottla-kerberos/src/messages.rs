//! Converts between this crate's values and the ASN.1 types of `picky-krb` (RFC 4120, section 5).

use picky_asn1::bit_string::BitString;
use picky_asn1::date::GeneralizedTime;
use picky_asn1::restricted_string::Ia5String;
use picky_asn1::wrapper::{Asn1SequenceOf, IntegerAsn1, OctetStringAsn1, Optional};
use picky_krb::data_types::{
    Authenticator, AuthenticatorInner, Checksum, EncryptedData, EncryptionKey, KerberosFlags,
    KerberosStringAsn1, KerberosTime, PrincipalName, Realm, Ticket,
};
use picky_krb::messages::{ApReq, ApReqInner};
use serde::Serialize;
use serde::de::DeserializeOwned;
use time::{Date, Month, OffsetDateTime};

use crate::crypto::{Key, KeyUsage, RandomBytes};
use crate::principal::Principal;

/// A ticket, and what its client knows about it.
#[derive(Clone)]
pub(crate) struct Credential {
    pub(crate) client: Principal,
    pub(crate) service: Principal,
    pub(crate) ticket: Ticket,
    pub(crate) session_key: Key,
    pub(crate) end_ms: i64,
}

/// The parts of an authenticator that differ between a request to a KDC and a login.
pub(crate) struct AuthenticatorParts {
    pub(crate) usage: KeyUsage,
    pub(crate) checksum: (i64, Vec<u8>),
    pub(crate) now_ms: i64,
    pub(crate) microseconds: i64,
    pub(crate) sequence: Option<u32>,
    /// The bits of `APOptions`.
    pub(crate) options: u32,
}

impl Credential {
    /// Proves that the client has the session key.
    pub(crate) fn request(&self, parts: AuthenticatorParts, random: &mut RandomBytes<'_>) -> ApReq {
        let (checksum_type, checksum) = parts.checksum;
        let checksum = Checksum {
            cksumtype: integer(checksum_type).into(),
            checksum: OctetStringAsn1(checksum).into(),
        };
        let authenticator = Authenticator::from(AuthenticatorInner {
            authenticator_vno: integer(VERSION).into(),
            crealm: text(&self.client.realm).into(),
            cname: name(&self.client).into(),
            cksum: Optional(Some(checksum.into())),
            cusec: integer(parts.microseconds).into(),
            ctime: time(parts.now_ms).into(),
            subkey: Optional(None),
            seq_number: Optional(parts.sequence.map(|number| integer(number.into()).into())),
            authorization_data: Optional(None),
        });
        ApReq::from(ApReqInner {
            pvno: integer(VERSION).into(),
            msg_type: integer(14).into(),
            ap_options: flags(parts.options).into(),
            ticket: self.ticket.clone().into(),
            authenticator: encrypt(&self.session_key, parts.usage, &authenticator, random).into(),
        })
    }
}

pub(crate) const VERSION: i64 = 5;
/// In `APOptions`: the client wants the service to prove that it has its key.
pub(crate) const MUTUAL_REQUIRED: u32 = 1 << 29;

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    picky_asn1_der::from_bytes(bytes).ok()
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    picky_asn1_der::to_vec(message).expect("each of these types has an encoding")
}

pub(crate) fn encrypt(
    key: &Key,
    usage: KeyUsage,
    message: &impl Serialize,
    random: &mut RandomBytes<'_>,
) -> EncryptedData {
    EncryptedData {
        etype: integer(key.of as i64).into(),
        kvno: Optional(None),
        cipher: OctetStringAsn1(key.encrypt(usage, &encode(message), random)).into(),
    }
}

/// `None` if the message was altered, or is for another key.
pub(crate) fn decrypt(key: &Key, usage: KeyUsage, encrypted: &EncryptedData) -> Option<Vec<u8>> {
    (number_of(&encrypted.etype) == key.of as i64).then(|| key.decrypt(usage, &encrypted.cipher))?
}

pub(crate) fn integer(number: i64) -> IntegerAsn1 {
    IntegerAsn1::from_bytes_be_signed(number.to_be_bytes().to_vec())
}

/// The lowest 64 bits. No valid field has more.
pub(crate) fn number_of(integer: &IntegerAsn1) -> i64 {
    let bytes = integer.as_signed_bytes_be();
    let sign = if bytes[0] >= 0x80 { -1 } else { 0 };
    bytes.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte))
}

/// A character beyond ASCII becomes `?`, so the KDC answers that it has no such name.
pub(crate) fn text(text: &str) -> KerberosStringAsn1 {
    let ascii = text.replace(|one: char| !one.is_ascii(), "?");
    Ia5String::from_string(ascii).expect("it is ASCII").into()
}

pub(crate) fn name(principal: &Principal) -> PrincipalName {
    const PRINCIPAL: i64 = 1;
    const SERVICE_INSTANCE: i64 = 2;
    let name_type = if principal.granted_realm().is_some() { SERVICE_INSTANCE } else { PRINCIPAL };
    let components = Vec::from_iter(principal.components.iter().map(|one| text(one)));
    PrincipalName {
        name_type: integer(name_type).into(),
        name_string: Asn1SequenceOf(components).into(),
    }
}

pub(crate) fn principal_of(name: &PrincipalName, realm: &Realm) -> Principal {
    let own = |text: &KerberosStringAsn1| String::from_utf8_lossy(text.as_bytes()).into_owned();
    Principal { components: name.name_string.iter().map(own).collect(), realm: own(realm) }
}

pub(crate) fn key(key: &Key) -> EncryptionKey {
    EncryptionKey {
        key_type: integer(key.of as i64).into(),
        key_value: OctetStringAsn1(key.reveal().to_vec()).into(),
    }
}

/// The error is the number of an encryption type that is not supported.
pub(crate) fn key_of(key: &EncryptionKey) -> Result<Key, i64> {
    let number = number_of(&key.key_type);
    Key::new(number, &key.key_value).ok_or(number)
}

/// The flag with the number 0 is the highest bit.
pub(crate) fn flags(bits: u32) -> KerberosFlags {
    BitString::with_bytes(bits.to_be_bytes().to_vec()).into()
}

pub(crate) fn bits_of(flags: &KerberosFlags) -> u32 {
    let bytes = flags.0.as_bytes().iter().skip(1).chain(&[0; 4]).take(4);
    bytes.fold(0, |bits, byte| bits << 8 | u32::from(*byte))
}

/// Kerberos counts whole seconds.
pub(crate) fn time(wall_ms: i64) -> KerberosTime {
    let at = OffsetDateTime::from_unix_timestamp(wall_ms.max(0) / 1000)
        .unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let time = GeneralizedTime::new(
        at.year() as u16,
        at.month().into(),
        at.day(),
        at.hour(),
        at.minute(),
        at.second(),
    );
    time.expect("it is a valid time").into()
}

/// `None` for a day that does not exist.
pub(crate) fn ms_of(time: &KerberosTime) -> Option<i64> {
    let date = Date::from_calendar_date(
        time.year().into(),
        Month::try_from(time.month()).ok()?,
        time.day(),
    )
    .ok()?;
    Some(
        date.with_hms(time.hour(), time.minute(), time.second())
            .ok()?
            .assume_utc()
            .unix_timestamp()
            * 1000,
    )
}
