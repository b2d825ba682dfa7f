//! Decides whether a peer's certificate is trusted. The rules are Java's, or stricter. webpki builds and checks the chains.

use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DistinguishedName, Error, OtherError};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::{curves, name};

mod leaf;
mod verifiers;

use leaf::LeafCopy;
pub(crate) use verifiers::{ClientVerifier, ServerVerifier};

/// The content of a truststore.
#[derive(Debug, Default)]
pub(crate) struct TrustedCertificates {
    /// All certificates of the truststore. A peer that presents one of these is trusted without an issuer.
    pinned: Vec<CertificateDer<'static>>,
    /// The certificates of the truststore that may also issue other certificates.
    authorities: Vec<TrustAnchor<'static>>,
    subjects: Vec<DistinguishedName>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandshakeRole {
    Server,
    Client,
}

impl TrustedCertificates {
    /// Skips certificates that cannot be read. `None` if none is left.
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Option<TrustedCertificates> {
        let mut trusted = TrustedCertificates::default();
        for der in certificates {
            let Ok(parsed) = name::parse(&der) else { continue };
            // Certificates before X.509 version 3 cannot say whether they belong to a CA, so they count as CAs.
            if parsed.version() != X509Version::V3
                || parsed.is_ca() && may_sign_certificates(&parsed)
            {
                let anchor = webpki::anchor_from_trusted_cert(&der);
                trusted.authorities.extend(anchor.map(|anchor| anchor.to_owned()));
            }
            trusted.subjects.push(parsed.subject().as_raw().to_vec().into());
            trusted.pinned.push(der);
        }
        (!trusted.pinned.is_empty()).then_some(trusted)
    }

    /// Checks a peer's certificate, except for the host name. `names_host` tells whether the caller will match a DNS name against
    /// the certificate.
    pub(crate) fn check(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: HandshakeRole,
        names_host: bool,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = leaf_copy(own)?;
        // This is stricter than Java, which never checks the dates of a certificate that is in the truststore itself.
        check_dates(&leaf.original, now)?;
        if self.pinned.contains(own) {
            return Ok(());
        }
        let may_issue = |der: &&CertificateDer<'_>| {
            name::parse(der)
                .is_ok_and(|one| one.version() == X509Version::V3 && may_sign_certificates(&one))
        };
        let issuers: Vec<_> = issuers.iter().filter(may_issue).cloned().collect();
        let usage = match role {
            HandshakeRole::Server => KeyUsage::server_auth(),
            HandshakeRole::Client => KeyUsage::client_auth(),
        };
        let verify = |leaf: &LeafCopy<'_>, authorities: &[TrustAnchor<'_>]| {
            let checks: Vec<_> =
                curves::algorithms().all.iter().map(|one| leaf.check_by(*one)).collect();
            let checks: Vec<_> =
                checks.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
            let copy = EndEntityCert::try_from(&leaf.copy)?;
            copy.verify_for_usage(&checks, authorities, &issuers, now, usage, None, None).map(drop)
        };
        match verify(&leaf, &self.authorities) {
            // The CN is not used as a host name here, and may be a user such as `ann`. As in Java, it is then checked only against
            // the name constraints of intermediate CAs.
            Err(webpki::Error::NameConstraintViolation) if !names_host => {
                let plain = LeafCopy::new(own, false).ok_or(CertificateError::BadEncoding)?;
                let mut unlimited = self.authorities.clone();
                unlimited.iter_mut().for_each(|one| one.name_constraints = None);
                verify(&plain, &self.authorities).and_then(|()| verify(&leaf, &unlimited))
            }
            verdict => verdict,
        }
        .map_err(fault)?;
        if suits(&leaf.original, role) {
            Ok(())
        } else {
            Err(CertificateError::InvalidPurpose.into())
        }
    }
}

pub(crate) fn check_host(own: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    verify_server_name(&ParsedCertificate::try_from(&leaf_copy(own)?.copy)?, host)
}

pub(crate) fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    match certificate.validity() {
        dates if dates.not_after.timestamp() < now => Err(CertificateError::Expired.into()),
        dates if dates.not_before.timestamp() > now => Err(CertificateError::NotValidYet.into()),
        _ => Ok(()),
    }
}

/// Whether the extensions let the key sign handshakes in this role.
pub(crate) fn suits(certificate: &X509Certificate<'_>, role: HandshakeRole) -> bool {
    let is_server = role == HandshakeRole::Server;
    certificate.key_usage().is_ok()
        && certificate.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::KeyUsage(usage) => usage.digital_signature(),
            ParsedExtension::ExtendedKeyUsage(usage) if is_server => usage.any || usage.server_auth,
            ParsedExtension::ExtendedKeyUsage(usage) => usage.any || usage.client_auth,
            ParsedExtension::NSCertType(kind) if is_server => kind.ssl_server(),
            ParsedExtension::NSCertType(kind) => kind.ssl_client(),
            _ => true,
        })
}

fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

fn leaf_copy<'a>(own: &'a CertificateDer<'_>) -> Result<LeafCopy<'a>, Error> {
    LeafCopy::new(own, true).ok_or(CertificateError::BadEncoding.into())
}

/// Converts an error of webpki to one of rustls. The chosen variant decides which TLS alert the peer gets, and which advice the
/// operator sees.
fn fault(error: webpki::Error) -> Error {
    use webpki::Error as Found;
    Error::InvalidCertificate(match error {
        Found::BadDer | Found::BadDerTime | Found::TrailingData(_) => CertificateError::BadEncoding,
        Found::CertExpired { .. } | Found::InvalidCertValidity => CertificateError::Expired,
        Found::CertNotValidYet { .. } => CertificateError::NotValidYet,
        Found::UnknownIssuer => CertificateError::UnknownIssuer,
        Found::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Found::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Found::UnsupportedSignatureAlgorithmContext(found) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: found.signature_algorithm_id,
                supported_algorithms: found.supported_algorithms,
            }
        }
        Found::UnsupportedSignatureAlgorithmForPublicKeyContext(found) => {
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                signature_algorithm_id: found.signature_algorithm_id,
                public_key_algorithm_id: found.public_key_algorithm_id,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}
