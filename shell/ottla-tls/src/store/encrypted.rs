//! Private keys under a password (PKCS#8): the schemes of OpenSSL that Kafka reads, and those of JKS and JCEKS.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use des::{Des, TdesEde3};
use md5::{Digest as _, Md5};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use rc2::Rc2;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{FromDer as _, Oid};

use crate::der;

/// The maximum number of iterations for deriving a key from a password. Java has the same limit.
const ROUNDS_MAX: u32 = 5_000_000;
const DAMAGED: &str = "an encrypted private key is damaged; copy it again";
const WRONG_PASSWORD: &str = "the private key's password is wrong or missing; set ssl.key.password";
pub(super) const UNKNOWN_SCHEME: &str = "the private key has an encryption that is not supported; convert it with \
    `openssl pkcs8 -topk8 -v2 aes-256-cbc`";

pub(super) fn decrypt(
    bytes: &[u8],
    password: &str,
) -> Result<PrivateKeyDer<'static>, &'static str> {
    let [algorithm, encrypted] = der::fields(bytes).ok_or(DAMAGED)?[..] else {
        return Err(DAMAGED);
    };
    let (parameters, scheme) = Oid::from_der(algorithm.content).map_err(|_| DAMAGED)?;
    let data = encrypted.content;
    let salted = || SaltedPassword::new(password, parameters);
    let key = match scheme.to_id_string().as_str() {
        "1.2.840.113549.1.5.13" => {
            let key = EncryptedPrivateKeyInfoRef::try_from(bytes).map_err(|_| UNKNOWN_SCHEME)?;
            key.decrypt(password).ok().map(|key| key.as_bytes().to_vec())
        }
        "1.2.840.113549.1.5.3" => salted()?.md5_des(data),
        "1.2.840.113549.1.12.1.3" => salted()?.sha1_with::<TdesEde3>(24, data),
        "1.2.840.113549.1.12.1.5" => salted()?.sha1_with::<Rc2>(16, data),
        "1.2.840.113549.1.12.1.6" => salted()?.sha1_with::<Rc2>(5, data),
        "1.3.6.1.4.1.42.2.17.1.1" => of_jks(password, data),
        "1.3.6.1.4.1.42.2.19.1" => salted()?.of_jceks(data),
        _ => return Err(UNKNOWN_SCHEME),
    };
    // Check the structure too, because one wrong password in 256 gives a valid padding.
    let key = key.filter(|key| der::fields(key).is_some()).ok_or(WRONG_PASSWORD)?;
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

struct SaltedPassword<'a> {
    password: &'a str,
    salt: &'a [u8],
    rounds: u32,
}

impl<'a> SaltedPassword<'a> {
    fn new(password: &'a str, parameters: &'a [u8]) -> Result<SaltedPassword<'a>, &'static str> {
        let [salt, rounds] = der::fields(parameters).ok_or(DAMAGED)?[..] else {
            return Err(DAMAGED);
        };
        let (_, rounds) = u32::from_der(rounds.whole).map_err(|_| DAMAGED)?;
        if !(1..=ROUNDS_MAX).contains(&rounds) {
            return Err(
                "the private key's password takes over 5,000,000 rounds; encrypt it with fewer",
            );
        }
        Ok(SaltedPassword { password, salt: salt.content, rounds })
    }

    /// Decrypts a key with the PKCS#12 key derivation, which uses SHA-1 (RFC 7292, appendix B).
    fn sha1_with<C: KeyInit + BlockCipherDecrypt>(
        &self,
        key_bytes: usize,
        data: &[u8],
    ) -> Option<Vec<u8>> {
        let rounds = i32::try_from(self.rounds).ok()?;
        let derive = |kind, length| {
            derive_key_utf8::<sha1::Sha1>(self.password, self.salt, kind, rounds, length).ok()
        };
        let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes)?;
        unchained::<C>(&key, &derive(Pkcs12KeyType::Iv, 8)?, data)
    }

    /// Decrypts a key with PBES1, using MD5 and DES (RFC 8018, section 6.1).
    fn md5_des(&self, data: &[u8]) -> Option<Vec<u8>> {
        let first = [self.password.as_bytes(), self.salt].concat();
        let derived = (0..self.rounds).fold(first, |last, _| Md5::digest(last).to_vec());
        unchained::<Des>(&derived[..8], &derived[8..], data)
    }

    /// Decrypts a JCEKS key. Each half of the salt gives half of the key and IV, by rounds of MD5 with the password.
    fn of_jceks(&self, data: &[u8]) -> Option<Vec<u8>> {
        let mut salt = <[u8; 8]>::try_from(self.salt).ok()?;
        if salt[..4] == salt[4..] {
            salt[..4].reverse();
        }
        let round = |last: Vec<u8>, _| {
            Md5::new().chain_update(last).chain_update(self.password).finalize().to_vec()
        };
        let halves = salt.chunks(4).flat_map(|half| (0..self.rounds).fold(half.to_vec(), round));
        let derived: Vec<u8> = halves.collect();
        unchained::<TdesEde3>(&derived[..24], &derived[24..], data)
    }
}

/// Decrypts in CBC mode.
fn unchained<C: KeyInit + BlockCipherDecrypt>(
    key: &[u8],
    start: &[u8],
    data: &[u8],
) -> Option<Vec<u8>> {
    let mode = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, start).ok()?;
    mode.decrypt_padded_vec::<Pkcs7>(data).ok()
}

/// JKS stores a salt, the key XORed with a chain of digests that begins at the salt, and a digest of the key.
fn of_jks(password: &str, data: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (encrypted, sum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let first = jks_digest(password, salt);
    let masks = std::iter::successors(Some(first), |last| Some(jks_digest(password, last)));
    let key: Vec<u8> =
        encrypted.iter().zip(masks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
    (jks_digest(password, &key) == sum).then_some(key)
}

pub(super) fn jks_digest(password: &str, bytes: &[u8]) -> Vec<u8> {
    let mut input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    input.extend_from_slice(bytes);
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}
