//! Finds the reasons for which Ottla would refuse a certificate.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{Error, RootCertStore};
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::store::{CertificateStore, StoreUse};
use crate::{advice, name, policy};

/// The content of a file in PEM, PKCS12 or JKS.
pub struct StoreFile {
    /// The file's name, for errors.
    pub name: String,
    pub bytes: Vec<u8>,
    pub password: Option<String>,
}

/// The facts of a certificate, and its problems.
#[derive(Debug)]
pub struct CertificateReport {
    pub subject: String,
    pub issuer: String,
    pub hosts: Vec<String>,
    pub expires: String,
    pub has_key: bool,
    /// Each with its cure.
    pub problems: Vec<String>,
}

/// Checks the certificate of a keystore's key, or else the first of a file. With `hosts` it is checked as a server's,
/// otherwise as a client's. The chain and the purpose are checked only with a `truststore`. `now` counts from 1970.
///
/// # Errors
/// If a file cannot be opened, or its key has no certificate.
pub fn inspect(
    file: &StoreFile,
    truststore: Option<&StoreFile>,
    hosts: &[String],
    now: Duration,
) -> Result<CertificateReport, String> {
    let in_file = |fault: String| format!("{}: {fault}", file.name);
    let password = file.password.as_deref();
    let store = CertificateStore::open(&file.bytes, password, StoreUse::Keys { password })
        .map_err(in_file)?;
    let has_key = !store.keys.is_empty();
    let chain = if has_key { store.identity().map_err(in_file)?.cert } else { store.certificates };
    let first = chain.first().ok_or_else(|| in_file("it has no certificate".to_owned()))?;
    let own = name::parse(first).map_err(in_file)?;
    let mut errors = Vec::new();
    for host in hosts {
        let host = ServerName::try_from(host.as_str())
            .map_err(|_| format!("{host:?} is not a host name"))?;
        errors.extend(
            ParsedCertificate::try_from(first)
                .and_then(|own| verify_server_name(&own, &host))
                .err(),
        );
    }
    if let Some(StoreFile { name, bytes, password }) = truststore {
        let store = CertificateStore::open(bytes, password.as_deref(), StoreUse::Trust);
        let roots =
            store.and_then(CertificateStore::roots).map_err(|fault| format!("{name}: {fault}"))?;
        errors.extend(
            verify(&chain, roots, !hosts.is_empty(), UnixTime::since_unix_epoch(now)).err(),
        );
    }
    let mut faults = own_faults(&own, now);
    faults.extend(errors.iter().map(|error| match error {
        Error::InvalidCertificate(fault) => advice::of_certificate(fault),
        other => format!("cannot be checked: {other}"),
    }));
    faults.sort();
    faults.dedup();
    Ok(CertificateReport {
        subject: name::subject(&own)?,
        issuer: name::distinguished_name(own.issuer().as_raw()).unwrap_or_default(),
        hosts: name::hosts(&own).into_iter().collect(),
        expires: own.validity().not_after.to_datetime().date().to_string(),
        has_key,
        problems: faults.iter().map(|fault| format!("the certificate {fault}")).collect(),
    })
}

/// The faults that show without the CA.
fn own_faults(own: &X509Certificate<'_>, now: Duration) -> Vec<String> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let checks = [
        (own.version() == X509Version::V1, advice::VERSION_1),
        (own.is_ca(), advice::CA_AS_LEAF),
        (own.validity().not_after.timestamp() < now, advice::EXPIRED),
        (own.validity().not_before.timestamp() > now, advice::TOO_EARLY),
    ];
    checks.into_iter().filter(|(fails, _)| *fails).map(|(_, text)| text.to_owned()).collect()
}

fn verify(
    chain: &[CertificateDer<'_>],
    roots: RootCertStore,
    is_server: bool,
    now: UnixTime,
) -> Result<(), Error> {
    let provider = policy::provider();
    if is_server {
        let (own, algorithms) =
            (ParsedCertificate::try_from(&chain[0])?, provider.signature_verification_algorithms);
        return verify_server_cert_signed_by_trust_anchor(
            &own,
            &roots,
            &chain[1..],
            now,
            algorithms.all,
        );
    }
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::new(provider)).build();
    let verifier = verifier.map_err(|error| Error::General(error.to_string()))?;
    verifier.verify_client_cert(&chain[0], &chain[1..], now).map(drop)
}
