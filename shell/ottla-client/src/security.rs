//! Encryption and login of a client's connections.

pub use ottla_tls::{ClientTls, TlsSettings};

use crate::login::Login;

/// Kafka's `security.protocol` with its settings. The default is PLAINTEXT.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ClientSecurity {
    /// For SSL and SASL_SSL.
    pub tls: Option<ClientTls>,
    /// For SASL_PLAINTEXT and SASL_SSL.
    pub login: Option<Login>,
}

impl ClientSecurity {
    pub fn new(tls: Option<ClientTls>, login: Option<Login>) -> ClientSecurity {
        ClientSecurity { tls, login }
    }
}
