//! Java's JKS and JCEKS, version 2: a list of entries, then a SHA-1 digest over the password and the list.

use ring::digest::SHA1_OUTPUT_LEN;
use rustls::pki_types::CertificateDer;

use super::encrypted::{decrypt, jks_digest};
use super::{CertificateStore, StoreUse, WRONG_PASSWORD};

const DAMAGED: &str = "the JKS file is incomplete or damaged; copy it again";
/// The format puts these words between the password and the content.
const DIGEST_WORDS: &[u8] = b"Mighty Aphrodite";
const VERSION: usize = 2;
const KEY_ENTRY: usize = 1;
const CERTIFICATE_ENTRY: usize = 2;
const SECRET_ENTRY: usize = 3;

/// As in Java, the digest is checked only if there is a password.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    purpose: StoreUse<'_>,
) -> Result<CertificateStore, String> {
    let (content, sum) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(DAMAGED)?;
    if password
        .is_some_and(|password| jks_digest(password, &[DIGEST_WORDS, content].concat()) != sum)
    {
        return Err(WRONG_PASSWORD.to_owned());
    }
    let mut store = CertificateStore::default();
    let keys = entries(JksFields(content), &mut store).ok_or(DAMAGED)?;
    if let StoreUse::Keys { password } = purpose {
        for key in keys {
            store.keys.push(decrypt(key, password.unwrap_or_default())?);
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
        let kind = fields.number(4)?;
        let _alias = fields.sized(2)?;
        let _date = fields.take(8)?;
        let certificates = match kind {
            KEY_ENTRY => {
                keys.push(fields.sized(4)?);
                fields.number(4)?
            }
            CERTIFICATE_ENTRY => 1,
            SECRET_ENTRY => fields.skip_secret().map(|()| 0)?,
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

/// The unread part of a file.
struct JksFields<'a>(&'a [u8]);

impl<'a> JksFields<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    /// The bytes after a length field of `width` bytes.
    fn sized(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }

    /// A secret key of JCEKS is a serialized Java object without a length: descriptions of classes, two arrays of
    /// bytes, and two strings.
    fn skip_secret(&mut self) -> Option<()> {
        const FIRST_ARRAY: &[u8] = b"\x75\x72\x00\x02[B";
        const STRING: usize = 0x74;
        let start = self.0.windows(FIRST_ARRAY.len()).position(|bytes| bytes == FIRST_ARRAY)?;
        let _class = self.take(start + FIRST_ARRAY.len() + 13)?;
        let _parameters = self.sized(4)?;
        let _same_class = self.take(6)?;
        let _secret = self.sized(4)?;
        for _ in 0..2 {
            // Either a new string, or a reference to an earlier one.
            if self.number(1)? == STRING {
                self.sized(2)?
            } else {
                self.take(4)?
            };
        }
        Some(())
    }
}
