//! Keystores and truststores in PEM, PKCS12 and JKS. The content tells the format: many files that end in `.jks` are
//! PKCS12, and Java reads them too.

use p12_keystore::Pkcs12Archive;
use rustls::RootCertStore;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::name;

mod jks;
mod pem;

/// The content of a store.
#[derive(Default)]
pub(crate) struct CertificateStore {
    pub(crate) keys: Vec<PrivateKeyDer<'static>>,
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The certificates that count if this is a truststore. As in Java, the issuers in a key's chain do not.
    trusted: Vec<CertificateDer<'static>>,
}

/// The purpose for which a store is opened.
#[derive(Clone, Copy)]
pub(crate) enum StoreUse<'a> {
    /// Keys are skipped, so they need no password.
    Trust,
    Keys {
        password: Option<&'a str>,
    },
}

impl CertificateStore {
    pub(crate) fn open(
        bytes: &[u8],
        password: Option<&str>,
        purpose: StoreUse<'_>,
    ) -> Result<Self, String> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, password, purpose),
            [0x30, 0x80..=0x84, ..] => pkcs12(bytes, password.unwrap_or_default()),
            _ => pem::read(&String::from_utf8_lossy(bytes), purpose),
        }
    }

    /// The key with its chain of certificates.
    pub(crate) fn identity(&self) -> Result<CertifiedKey, String> {
        let key = match &self.keys[..] {
            [key] => any_supported_type(key).map_err(|_| {
                "the private key is not supported; use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519"
            })?,
            [] => return Err("it has no private key; put the key and its certificates into one file".to_owned()),
            _ => return Err("it has several private keys; keep only one".to_owned()),
        };
        let public = key.public_key().ok_or("the private key has no public key")?;
        let chain = self.chain_of(&public)?;
        if chain.is_empty() {
            return Err(
                "no certificate belongs to the private key; add the one that was issued for it"
                    .to_owned(),
            );
        }
        Ok(CertifiedKey::new(chain, key))
    }

    /// The certificate of a public key, followed by its issuers.
    fn chain_of(&self, public: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
        let parsed = self.certificates.iter().map(|der| Ok((name::parse(der)?, der)));
        let mut rest = parsed.collect::<Result<Vec<_>, String>>()?;
        let mut chain = Vec::new();
        let mut next = rest.iter().position(|(one, _)| one.public_key().raw == public);
        while let Some(at) = next {
            let (last, der) = rest.remove(at);
            chain.push(der.clone());
            rest.retain(|(_, other)| *other != der);
            next =
                rest.iter().position(|(one, _)| one.subject().as_raw() == last.issuer().as_raw());
        }
        Ok(chain)
    }

    pub(crate) fn roots(self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.trusted);
        if roots.is_empty() {
            return Err("it has no usable certificate; add that of the CA".to_owned());
        }
        Ok(roots)
    }
}

fn pkcs12(bytes: &[u8], password: &str) -> Result<CertificateStore, String> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| match error {
        p12_keystore::error::Error::MacError(_) => WRONG_PASSWORD.to_owned(),
        other => format!("it cannot be read as PKCS12 ({other}); convert it to PEM with openssl"),
    })?;
    let mut store = CertificateStore::default();
    for bag in &archive.keys {
        store.keys.push(PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into()));
    }
    for bag in &archive.certs {
        let certificate = CertificateDer::from(bag.cert.as_der().to_vec());
        if bag.trusted || bag.local_key_id.is_some() || archive.keys.is_empty() {
            store.trusted.push(certificate.clone());
        }
        store.certificates.push(certificate);
    }
    Ok(store)
}

const WRONG_PASSWORD: &str = "the store's password is wrong or missing, or the file is damaged";
const WRONG_KEY_PASSWORD: &str =
    "the private key's password is wrong or missing; set ssl.key.password";
