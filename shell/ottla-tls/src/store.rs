//! Keystores and truststores in PEM, PKCS12, JKS, JCEKS, DER and PKCS#7. The content tells the format: many files
//! that end in `.jks` are PKCS12, and Java reads them too.

use p12_keystore::Pkcs12Archive;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::X509Certificate;

use crate::identities::OwnIdentities;
use crate::trust::TrustedCertificates;
use crate::{curves, name};

mod bare;
mod encrypted;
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
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
                jks::read(bytes, password, purpose)
            }
            [0x30, 0x80..=0x84, ..] => match bare::read(bytes) {
                Some(certificates) => {
                    Ok(Self { keys: Vec::new(), trusted: certificates.clone(), certificates })
                }
                None => pkcs12(bytes, password.unwrap_or_default()),
            },
            // This also reads UTF-16: for ASCII text it only adds zero bytes, and a byte order mark outside the PEM blocks.
            _ => pem::read(&String::from_utf8_lossy(bytes).replace('\0', ""), purpose),
        }
    }

    /// The keys with their chains of certificates. A key that cannot be used is an error only if no other can.
    pub(crate) fn identities(&self) -> Result<OwnIdentities, String> {
        let mut fault =
            "it has no private key; put the key and its certificates into one file".to_owned();
        let usable =
            self.keys.iter().filter_map(|key| self.identity(key).map_err(|text| fault = text).ok());
        OwnIdentities::new(usable.collect()).ok_or(fault)
    }

    fn identity(&self, key: &PrivateKeyDer<'_>) -> Result<CertifiedKey, String> {
        let key = curves::signing_key(key).ok_or(
            "the private key is not supported; use RSA with 2048 to 4096 bits, P-256, P-384, P-521 or Ed25519",
        )?;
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
            // A certificate whose subject equals its issuer normally ends the chain, because another key of the store may have the
            // same subject. The exception is a leaf that has the same name as the CA that issued it.
            let is_root = last.subject().as_raw() == last.issuer().as_raw();
            let has_issued = |one: &X509Certificate<'_>| {
                one.subject().as_raw() == last.issuer().as_raw()
                    && (!is_root || one.is_ca() && !last.is_ca())
            };
            next = rest.iter().position(|(one, _)| has_issued(one));
        }
        Ok(chain)
    }

    pub(crate) fn roots(self) -> Result<TrustedCertificates, String> {
        let trusted = TrustedCertificates::new(self.trusted);
        trusted.ok_or_else(|| "it has no usable certificate; add that of the CA".to_owned())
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
