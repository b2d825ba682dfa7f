//! The keys of a keystore, and the choice of one of them for a handshake.

use std::cmp::Reverse;
use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::name;
use crate::trust::{self, HandshakeRole};

/// The private keys of a keystore, each with its certificate chain. There is at least one. Those with a certificate from a CA come
/// first, and among equals those that expire last.
#[derive(Debug)]
pub(crate) struct OwnIdentities(Vec<Arc<CertifiedKey>>);

impl OwnIdentities {
    /// `None` if there is no key.
    pub(crate) fn new(mut keys: Vec<CertifiedKey>) -> Option<OwnIdentities> {
        keys.sort_by_cached_key(|key| {
            let own = name::parse(&key.cert[0]).ok()?;
            let is_self_signed = own.subject().as_raw() == own.issuer().as_raw();
            Some((own.is_ca(), is_self_signed, Reverse(own.validity().not_after.timestamp())))
        });
        (!keys.is_empty()).then(|| OwnIdentities(keys.into_iter().map(Arc::new).collect()))
    }

    /// The keys that are in use. The key of a CA is left out if it has signed another one: tutorials keep both in one
    /// store.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<CertifiedKey>> {
        self.0
            .iter()
            .filter(|key| !self.0.iter().any(|other| other.cert[1..].contains(&key.cert[0])))
    }

    /// Chooses the key that fits a handshake best. `is_wanted` tells whether a key matches what the peer has asked for.
    pub(crate) fn choose(
        &self,
        role: HandshakeRole,
        now: UnixTime,
        schemes: Option<&[SignatureScheme]>,
        is_wanted: impl Fn(&CertifiedKey) -> bool,
    ) -> &Arc<CertifiedKey> {
        if let [only] = &self.0[..] {
            return only;
        }
        let faults = |key: &&Arc<CertifiedKey>| {
            let own = name::parse(&key.cert[0]).ok();
            [
                schemes.is_some_and(|schemes| key.key.choose_scheme(schemes).is_none()),
                !own.as_ref().is_some_and(|own| trust::suits(own, role)),
                !is_wanted(key),
                own.is_none_or(|own| trust::check_dates(&own, now).is_err()),
            ]
        };
        self.all().min_by_key(faults).unwrap_or(&self.0[0])
    }
}

impl ResolvesServerCert for OwnIdentities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().and_then(|host| ServerName::try_from(host).ok());
        let has_host = |key: &CertifiedKey| {
            host.as_ref().is_none_or(|host| trust::check_host(&key.cert[0], host).is_ok())
        };
        let schemes = Some(hello.signature_schemes());
        Some(Arc::clone(self.choose(HandshakeRole::Server, UnixTime::now(), schemes, has_host)))
    }
}

impl ResolvesClientCert for OwnIdentities {
    fn resolve(&self, trusted: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_trusted = |key: &CertifiedKey| {
            let mut chain = key.cert.iter().filter_map(|der| name::parse(der).ok());
            chain.any(|one| {
                trusted.contains(&one.issuer().as_raw())
                    || trusted.contains(&one.subject().as_raw())
            })
        };
        Some(Arc::clone(self.choose(
            HandshakeRole::Client,
            UnixTime::now(),
            Some(schemes),
            is_trusted,
        )))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
