//! TLS of a client, and of a node that connects to another.

use std::sync::Arc;
use std::{fmt, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::TlsConnector;

use crate::policy::TlsPolicy;
use crate::settings::TlsSettings;

/// Bytes of one read from the socket. rustls alone reads 4 KiB at a time.
const READ_BYTES: usize = 64 << 10;
const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// The CAs that a client trusts, and its own certificate if it has one. Cheap to clone.
#[derive(Clone)]
pub struct ClientTls {
    connector: TlsConnector,
    warnings: Arc<[String]>,
}

impl ClientTls {
    /// # Errors
    /// If there is no truststore, a store cannot be opened, or a setting is not supported.
    pub fn new(settings: &TlsSettings) -> Result<ClientTls, String> {
        let roots = settings
            .roots()?
            .ok_or("TLS needs the CA of the brokers; set ssl.truststore.location")?;
        if settings.get(HOST_CHECK).is_some_and(|name| !name.eq_ignore_ascii_case("https")) {
            return Err(format!(
                "{HOST_CHECK} takes https, or nothing to skip the check of host names"
            ));
        }
        let TlsPolicy { provider, versions, warnings } = TlsPolicy::new(settings)?;
        let algorithms = provider.signature_verification_algorithms;
        let builder =
            ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder = builder.map_err(|error| error.to_string())?;
        let builder = if settings.is_empty(HOST_CHECK) {
            builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(AnyHost { roots, algorithms }))
        } else {
            builder.with_root_certificates(roots)
        };
        let mut config = match settings.identity()? {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(ClientTls { connector: TlsConnector::from(Arc::new(config)), warnings: warnings.into() })
    }

    /// Remarks about parts of the settings that have no effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Makes the handshake with `host`, without a time limit. Writes to the returned stream need a flush.
    ///
    /// # Errors
    /// See [`handshake_failure`](crate::handshake_failure).
    pub async fn connect<S>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            io::Error::other(Error::General(format!("{host:?} is not a valid host name")))
        })?;
        self.connector.connect(name, BufReader::with_capacity(READ_BYTES, stream)).await
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

/// Makes every check of a server's certificate except that of the host name.
#[derive(Debug)]
struct AnyHost {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let own = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(
            &own,
            &self.roots,
            issuers,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
