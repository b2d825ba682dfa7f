//! The four encryption types with AES: those with SHA-1 (RFC 3962), and those with SHA-2 (RFC 8009).

use std::fmt;

use aes::{Aes128, Aes256};
use cts::{CbcCs1, CbcCs3, Decrypt, Encrypt, KeyIvInit};
use picky_krb::crypto::aes::{AesSize, derive_key};
use ring::hmac;
use subtle::ConstantTimeEq as _;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) of: EncryptionType,
    /// It has the length of its type.
    bytes: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EncryptionType {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha256 = 19,
    Aes256Sha384 = 20,
}

/// Each kind of message has its own keys, which are derived with this number (RFC 4120, section 7.5.1; RFC 4121, section 2).
#[derive(Clone, Copy)]
pub(crate) enum KeyUsage {
    Timestamp = 1,
    Ticket = 2,
    AsReply = 3,
    TgsChecksum = 6,
    TgsAuthenticator = 7,
    TgsReply = 8,
    Authenticator = 11,
    ApReply = 12,
    AcceptorWrap = 22,
    InitiatorWrap = 24,
}

#[derive(Clone, Copy, PartialEq)]
enum KeyPurpose {
    Checksum = 0x99,
    Encryption = 0xaa,
    Integrity = 0x55,
}

/// Fills its argument with random bytes.
pub(crate) type RandomBytes<'a> = dyn FnMut(&mut [u8]) + Send + 'a;

impl Key {
    /// `None` for another encryption type, or a wrong length.
    pub(crate) fn new(number: i64, bytes: &[u8]) -> Option<Key> {
        let of = EncryptionType::by_number(number)?;
        (bytes.len() == of.key_bytes()).then(|| Key { of, bytes: bytes.to_vec() })
    }

    pub(crate) fn random(of: EncryptionType, random: &mut RandomBytes<'_>) -> Key {
        let mut bytes = vec![0; of.key_bytes()];
        random(&mut bytes);
        Key { of, bytes }
    }

    pub(crate) fn reveal(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn encrypt(
        &self,
        usage: KeyUsage,
        plain: &[u8],
        random: &mut RandomBytes<'_>,
    ) -> Vec<u8> {
        let mut confounder = [0; BLOCK_BYTES];
        random(&mut confounder);
        let plain = [&confounder, plain].concat();
        let mut cipher = plain.clone();
        self.apply_cipher(usage, &mut cipher, true);
        let tag = self.integrity_tag(usage, &plain, &cipher);
        [cipher, tag].concat()
    }

    /// `None` if the message was altered, or is for another key.
    pub(crate) fn decrypt(&self, usage: KeyUsage, message: &[u8]) -> Option<Vec<u8>> {
        let length = message
            .len()
            .checked_sub(self.of.tag_bytes())
            .filter(|length| *length >= BLOCK_BYTES)?;
        let (cipher, tag) = message.split_at(length);
        let mut plain = cipher.to_vec();
        self.apply_cipher(usage, &mut plain, false);
        bool::from(self.integrity_tag(usage, &plain, cipher).ct_eq(tag))
            .then(|| plain.split_off(BLOCK_BYTES))
    }

    pub(crate) fn checksum(&self, usage: KeyUsage, message: &[u8]) -> Vec<u8> {
        self.of.mac(&self.derived(usage, KeyPurpose::Checksum), &[message], self.of.tag_bytes())
    }

    /// The types with SHA-1 protect the plain text. Those with SHA-2 protect the initial vector and the cipher text.
    fn integrity_tag(&self, usage: KeyUsage, plain: &[u8], cipher: &[u8]) -> Vec<u8> {
        let parts: [&[u8]; 2] =
            if self.of.has_sha_1() { [&[], plain] } else { [&INITIAL_VECTOR, cipher] };
        self.of.mac(&self.derived(usage, KeyPurpose::Integrity), &parts, self.of.tag_bytes())
    }

    fn apply_cipher(&self, usage: KeyUsage, bytes: &mut [u8], encrypts: bool) {
        let key = self.derived(usage, KeyPurpose::Encryption);
        match (key.len(), bytes.len()) {
            // For a single block, the third variant in `cts` differs from its specification. The first one is right.
            (16, BLOCK_BYTES) => apply::<CbcCs1<Aes128>>(&key, bytes, encrypts),
            (16, _) => apply::<CbcCs3<Aes128>>(&key, bytes, encrypts),
            (_, BLOCK_BYTES) => apply::<CbcCs1<Aes256>>(&key, bytes, encrypts),
            (_, _) => apply::<CbcCs3<Aes256>>(&key, bytes, encrypts),
        }
    }

    fn derived(&self, usage: KeyUsage, purpose: KeyPurpose) -> Vec<u8> {
        let label = [0, 0, 0, usage as u8, purpose as u8];
        if self.of.has_sha_1() {
            let size = if self.bytes.len() == 16 { AesSize::Aes128 } else { AesSize::Aes256 };
            return derive_key(&self.bytes, &label, &size)
                .expect("a key has the length of its type");
        }
        let length = if purpose == KeyPurpose::Encryption {
            self.of.key_bytes()
        } else {
            self.of.tag_bytes()
        };
        let bits = (8 * length as u32).to_be_bytes();
        self.of.mac(&self.bytes, &[&1_u32.to_be_bytes(), &label, &[0], &bits], length)
    }
}

impl EncryptionType {
    /// In the order in which a client asks for them. Each KDC and each release of Java knows the first two.
    pub(crate) const ALL: [EncryptionType; 4] =
        [Self::Aes256Sha1, Self::Aes128Sha1, Self::Aes256Sha384, Self::Aes128Sha256];

    pub(crate) fn by_number(number: i64) -> Option<EncryptionType> {
        Self::ALL.into_iter().find(|one| *one as i64 == number)
    }

    pub(crate) fn checksum_number(self) -> i64 {
        match self {
            Self::Aes128Sha1 => 15,
            Self::Aes256Sha1 => 16,
            Self::Aes128Sha256 | Self::Aes256Sha384 => self as i64,
        }
    }

    pub(crate) fn tag_bytes(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha256 => 16,
            Self::Aes256Sha384 => 24,
        }
    }

    fn key_bytes(self) -> usize {
        if matches!(self, Self::Aes128Sha1 | Self::Aes128Sha256) { 16 } else { 32 }
    }

    fn has_sha_1(self) -> bool {
        matches!(self, Self::Aes128Sha1 | Self::Aes256Sha1)
    }

    fn mac(self, key: &[u8], parts: &[&[u8]], length: usize) -> Vec<u8> {
        let algorithm = match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Aes128Sha256 => hmac::HMAC_SHA256,
            Self::Aes256Sha384 => hmac::HMAC_SHA384,
        };
        let mut context = hmac::Context::with_key(&hmac::Key::new(algorithm, key));
        parts.iter().for_each(|part| context.update(part));
        context.sign().as_ref()[..length].to_vec()
    }
}

/// The name that `klist -e` prints.
impl fmt::Display for EncryptionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Aes128Sha1 => "aes128-cts-hmac-sha1-96",
            Self::Aes256Sha1 => "aes256-cts-hmac-sha1-96",
            Self::Aes128Sha256 => "aes128-cts-hmac-sha256-128",
            Self::Aes256Sha384 => "aes256-cts-hmac-sha384-192",
        })
    }
}

fn apply<Mode: KeyIvInit + Encrypt + Decrypt>(key: &[u8], bytes: &mut [u8], encrypts: bool) {
    let mode =
        Mode::new_from_slices(key, &INITIAL_VECTOR).expect("a key has the length of its cipher");
    let applied = if encrypts { mode.encrypt(bytes) } else { mode.decrypt(bytes) };
    applied.expect("a message has at least the block of its confounder");
}

/// The end of a sentence about a key or a ticket whose type is not one of the four.
pub(crate) fn unsupported_type(number: i64) -> String {
    let name = if number == 23 { " (RC4)" } else { "" };
    format!(
        "has the encryption type {number}{name}, but Ottla takes only AES; give the principal AES keys at the KDC"
    )
}

const BLOCK_BYTES: usize = 16;
const INITIAL_VECTOR: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect()
    }

    /// From appendix A of RFC 8009: the key, a confounder, the encryption of an empty text, and the checksum of the bytes 0 to 20.
    #[test]
    fn the_types_with_sha_2_give_the_vectors_of_their_rfc() {
        for (number, [key, confounder, cipher, checksum]) in [
            (
                19,
                [
                    "3705D96080C17728A0E800EAB6E0D23C",
                    "7E5895EAF2672435BAD817F545A37148",
                    "EF85FB890BB8472F4DAB20394DCA781DAD877EDA39D50C870C0D5A0A8E48C718",
                    "D78367186643D67B411CBA9139FC1DEE",
                ],
            ),
            (
                20,
                [
                    "6D404D37FAF79F9DF0D33568D320669800EB4836472EA8A026D16B7182460C52",
                    "F764E9FA15C276478B2C7D0C4E5F58E4",
                    "41F53FA5BFE7026D91FAF9BE959195A058707273A96A40F0A01960621AC612748B9BBFBE7EB4CE3C",
                    "45EE791567EEFCA37F4AC1E0222DE80D43C3BFA06699672A",
                ],
            ),
        ] {
            let key = Key::new(number, &bytes(key)).unwrap();
            let encrypted = key.encrypt(KeyUsage::Ticket, b"", &mut |random| {
                random.copy_from_slice(&bytes(confounder))
            });
            assert_eq!(encrypted, bytes(cipher));
            assert_eq!(key.checksum(KeyUsage::Ticket, &Vec::from_iter(0..21)), bytes(checksum));
        }
    }

    #[test]
    fn the_types_with_sha_1_agree_with_the_library_at_each_length() {
        use picky_krb::crypto::CipherSuite;
        for (of, suite) in [
            (EncryptionType::Aes128Sha1, CipherSuite::Aes128CtsHmacSha196),
            (EncryptionType::Aes256Sha1, CipherSuite::Aes256CtsHmacSha196),
        ] {
            let key = Key::random(of, &mut |random| random.fill(3));
            for length in 0..70 {
                let plain = Vec::from_iter(0..length);
                let mut message = suite.cipher().encrypt(key.reveal(), 2, &plain).unwrap();
                assert_eq!(key.decrypt(KeyUsage::Ticket, &message), Some(plain));
                assert_eq!(key.decrypt(KeyUsage::Authenticator, &message), None);
                assert_eq!(key.decrypt(KeyUsage::Ticket, &message[..length as usize]), None);
                message[length as usize % 28] ^= 1;
                assert_eq!(key.decrypt(KeyUsage::Ticket, &message), None);
            }
        }
    }
}
