//! Lets rustls ask a [`TrustedCertificates`] about its peers.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme, crypto};

use super::{HandshakeRole, TrustedCertificates, check_host, leaf_copy};
use crate::curves::algorithms;

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) trusted: TrustedCertificates,
    pub(crate) checks_host: bool,
}

#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pub(crate) trusted: TrustedCertificates,
    pub(crate) is_required: bool,
}

type SignatureVerdict = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let names_host = self.checks_host && matches!(host, ServerName::DnsName(_));
        self.trusted.check(own, issuers, HandshakeRole::Server, names_host, now)?;
        if self.checks_host {
            check_host(own, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        proof: &DigitallySignedStruct,
    ) -> SignatureVerdict {
        crypto::verify_tls12_signature(message, &leaf_copy(own)?.copy, proof, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        proof: &DigitallySignedStruct,
    ) -> SignatureVerdict {
        crypto::verify_tls13_signature(message, &leaf_copy(own)?.copy, proof, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trusted.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trusted.check(own, issuers, HandshakeRole::Client, false, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        proof: &DigitallySignedStruct,
    ) -> SignatureVerdict {
        crypto::verify_tls12_signature(message, &leaf_copy(own)?.copy, proof, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        proof: &DigitallySignedStruct,
    ) -> SignatureVerdict {
        crypto::verify_tls13_signature(message, &leaf_copy(own)?.copy, proof, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
