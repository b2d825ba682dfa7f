//! Java's JKS, version 2: a list of entries, then a SHA-1 digest over the password and the list.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

use super::{CertificateStore, StoreUse, WRONG_KEY_PASSWORD, WRONG_PASSWORD};

const DAMAGED: &str = "the JKS file is incomplete or damaged; copy it again";
/// The format puts these words between the password and the content.
const DIGEST_WORDS: &[u8] = b"Mighty Aphrodite";
const VERSION: usize = 2;
const KEY_ENTRY: usize = 1;
const CERTIFICATE_ENTRY: usize = 2;

/// As in Java, the digest is checked only if there is a password.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    purpose: StoreUse<'_>,
) -> Result<CertificateStore, String> {
    let (content, sum) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(DAMAGED)?;
    if password.is_some_and(|password| sha1(password, &[DIGEST_WORDS, content].concat()) != sum) {
        return Err(WRONG_PASSWORD.to_owned());
    }
    let mut store = CertificateStore::default();
    let keys = entries(JksFields(content), &mut store).ok_or(DAMAGED)?;
    if let StoreUse::Keys { password } = purpose {
        for key in keys {
            let key = decrypt(key, password.unwrap_or_default()).ok_or(WRONG_KEY_PASSWORD)?;
            store.keys.push(PrivateKeyDer::Pkcs8(key.into()));
        }
    }
    Ok(store)
}

/// Adds the certificates to `store`. Returns the encrypted keys.
fn entries<'a>(mut fields: JksFields<'a>, store: &mut CertificateStore) -> Option<Vec<&'a [u8]>> {
    let _magic = fields.take(4)?;
    fields.number(4).filter(|version| *version == VERSION)?;
    let mut keys = Vec::new();
    for _ in 0..fields.number(4)? {
        let (kind, _alias, _date) = (fields.number(4)?, fields.sized(2)?, fields.take(8)?);
        let certificates = match kind {
            KEY_ENTRY => {
                keys.push(fields.sized(4)?);
                fields.number(4)?
            }
            CERTIFICATE_ENTRY => 1,
            _ => return None,
        };
        for at in 0..certificates {
            let _format = fields.sized(2)?;
            let certificate = CertificateDer::from(fields.sized(4)?.to_vec());
            if at == 0 {
                store.trusted.push(certificate.clone());
            }
            // A key's own chain comes first: other entries may hold older certificates with the same names.
            let place = if kind == KEY_ENTRY { at } else { store.certificates.len() };
            store.certificates.insert(place, certificate);
        }
    }
    Some(keys)
}

/// A key is stored as a salt, the key XORed with a chain of digests that begins at the salt, and a digest of the key.
fn decrypt(der: &[u8], password: &str) -> Option<Vec<u8>> {
    let (_, sequence) = Any::from_der(der).ok()?;
    let (rest, _algorithm) = Any::from_der(sequence.data).ok()?;
    let (_, octets) = Any::from_der(rest).ok()?;
    let (salt, rest) = octets.data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (encrypted, sum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let masks =
        std::iter::successors(Some(sha1(password, salt)), |last| Some(sha1(password, last)));
    let key: Vec<u8> =
        encrypted.iter().zip(masks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
    (sha1(password, &key) == sum).then_some(key)
}

fn sha1(password: &str, bytes: &[u8]) -> Vec<u8> {
    let mut input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    input.extend_from_slice(bytes);
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}

/// The unread part of a file.
struct JksFields<'a>(&'a [u8]);

impl<'a> JksFields<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    /// Bytes behind a length field of `width` bytes.
    fn sized(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }
}
