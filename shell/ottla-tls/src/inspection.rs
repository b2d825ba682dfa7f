//! Finds the reasons for which Ottla would refuse a certificate.

use std::time::Duration;

use rustls::Error;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;

use crate::store::{CertificateStore, StoreUse};
use crate::trust::{self, HandshakeRole};
use crate::{advice, name};

/// The content of a keystore, a truststore or a file of certificates.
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
    /// Each text also says how to fix the problem.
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
    let role = if hosts.is_empty() { HandshakeRole::Client } else { HandshakeRole::Server };
    let now = UnixTime::since_unix_epoch(now);
    let named = hosts.iter().map(|host| {
        ServerName::try_from(host.as_str()).map_err(|_| format!("{host:?} is not a host name"))
    });
    let named = named.collect::<Result<Vec<_>, String>>()?;
    let missing_hosts = |own: &CertificateDer<'_>| -> Vec<Error> {
        named.iter().filter_map(|host| trust::check_host(own, host).err()).collect()
    };
    let chain = if has_key {
        let has_hosts = |key: &CertifiedKey| missing_hosts(&key.cert[0]).is_empty();
        store.identities().map_err(in_file)?.choose(role, now, None, has_hosts).cert.clone()
    } else {
        store.certificates
    };
    let first = chain.first().ok_or_else(|| in_file("it has no certificate".to_owned()))?;
    let own = name::parse(first).map_err(in_file)?;
    let mut errors = missing_hosts(first);
    errors.extend(trust::check_dates(&own, now).err());
    if let Some(StoreFile { name, bytes, password }) = truststore {
        let store = CertificateStore::open(bytes, password.as_deref(), StoreUse::Trust);
        let trusted =
            store.and_then(CertificateStore::roots).map_err(|fault| format!("{name}: {fault}"))?;
        let names_host = named.iter().any(|host| matches!(host, ServerName::DnsName(_)));
        errors.extend(trusted.check(first, &chain[1..], role, names_host, now).err());
    }
    let explained = errors.iter().map(|error| match error {
        Error::InvalidCertificate(fault) => advice::of_certificate(fault),
        other => format!("cannot be checked: {other}"),
    });
    let mut faults: Vec<String> = explained.collect();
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
