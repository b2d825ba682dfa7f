//! Turns the errors of rustls into messages that say how to fix the problem.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Explains a failed handshake. `None` if the connection was only lost.
pub fn handshake_failure(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(explain)
}

/// Explains the error of a read or a write if the peer has refused our certificate. In TLS 1.3 a client learns this after its
/// handshake.
pub fn certificate_refusal(error: &io::Error) -> Option<&'static str> {
    match error.get_ref()?.downcast_ref()? {
        Error::AlertReceived(alert) => of_alert(*alert),
        _ => None,
    }
}

pub(crate) fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(fault) => format!("its certificate {}", of_certificate(fault)),
        Error::NoCertificatesPresented => {
            "it sent no certificate; give it one from a CA in the truststore, or change ssl.client.auth".to_owned()
        }
        Error::AlertReceived(alert) => match of_alert(*alert) {
            Some(text) => text.to_owned(),
            None => format!("it sent the alert {alert:?}; see its log, and {VERSIONS}"),
        },
        Error::PeerIncompatible(why) => format!("it offers nothing in common ({why:?}); {VERSIONS}"),
        Error::InvalidMessage(_) => "it does not speak TLS; check the port and security.protocol".to_owned(),
        Error::General(text) => text.clone(),
        other => other.to_string(),
    }
}

fn of_alert(alert: AlertDescription) -> Option<&'static str> {
    match alert {
        AlertDescription::CertificateRequired => {
            Some("it wants a certificate; set ssl.keystore.location")
        }
        AlertDescription::CertificateExpired => {
            Some("it says that our certificate has expired; renew it")
        }
        AlertDescription::UnknownCA => {
            Some("it does not trust the CA of our certificate; add that CA to its truststore")
        }
        AlertDescription::BadCertificate
        | AlertDescription::DecryptError
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => Some(
            "it refused our certificate; check its truststore and the host name with `ottla cert check`",
        ),
        _ => None,
    }
}

/// Describes a certificate error, in words that complete the sentence "the certificate ...".
pub(crate) fn of_certificate(fault: &CertificateError) -> String {
    use CertificateError as Fault;
    let text = match fault {
        Fault::Expired | Fault::ExpiredContext { .. } => "has expired; renew it",
        Fault::NotValidYet | Fault::NotValidYetContext { .. } => {
            "is not valid yet; check the clocks"
        }
        Fault::UnknownIssuer => {
            "is not from a trusted CA; add the CA to the truststore (ssl.truststore.location), and intermediate \
             certificates to the keystore; each issuer needs basicConstraints=CA:TRUE"
        }
        Fault::BadSignature => {
            "has a signature that does not fit; check that the truststore has the current CA, and that RSA keys \
             have at least 2048 bits"
        }
        Fault::NotValidForNameContext { expected, .. } => {
            return format!(
                "is not for {}; add this name to its subjectAltName",
                expected.to_str()
            );
        }
        Fault::InvalidPurpose | Fault::InvalidPurposeContext { .. } => {
            "is for another purpose; in extendedKeyUsage a client needs clientAuth, a node also serverAuth, \
             and keyUsage needs digitalSignature"
        }
        Fault::UnsupportedSignatureAlgorithmContext { .. }
        | Fault::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported signature; sign it with SHA-256 and a key of RSA, P-256, P-384, P-521 or Ed25519"
        }
        other => return format!("is invalid ({other}); issue it again"),
    };
    text.to_owned()
}

const VERSIONS: &str = "compare ssl.enabled.protocols and ssl.cipher.suites: Ottla speaks TLS 1.3, and TLS 1.2 \
    with ECDHE and AES-GCM or ChaCha20";
