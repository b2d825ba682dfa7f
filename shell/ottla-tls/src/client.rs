//! TLS of a client, and of a node that connects to another.

use std::sync::Arc;
use std::{fmt, io};

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::TlsConnector;

use crate::identities::OwnIdentities;
use crate::mapping::MappingRules;
use crate::name;
use crate::policy::TlsPolicy;
use crate::settings::TlsSettings;
use crate::trust::ServerVerifier;

/// The buffer size for one read from the socket. Without this buffer, rustls would read only 4 KiB at a time.
const READ_BYTES: usize = 64 << 10;
const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// The CAs that a client trusts, and its own certificate if it has one. Cheap to clone.
#[derive(Clone)]
pub struct ClientTls {
    connector: TlsConnector,
    warnings: Arc<[String]>,
    own_user: Option<Arc<str>>,
}

impl ClientTls {
    /// # Errors
    /// If there is no truststore, a store cannot be opened, or a setting is not supported.
    pub fn new(settings: &TlsSettings) -> Result<ClientTls, String> {
        let trusted = settings
            .roots()?
            .ok_or("TLS needs the CA of the brokers; set ssl.truststore.location")?;
        if settings.get(HOST_CHECK).is_some_and(|name| !name.eq_ignore_ascii_case("https")) {
            return Err(format!(
                "{HOST_CHECK} takes https, or nothing to skip the check of host names"
            ));
        }
        let TlsPolicy { provider, versions, warnings } = TlsPolicy::new(settings)?;
        let builder =
            ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder = builder.map_err(|error| error.to_string())?;
        let verifier = ServerVerifier { trusted, checks_host: !settings.is_empty(HOST_CHECK) };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let identities = settings.identities()?;
        let own_user = identities.as_ref().and_then(|own| user_of(settings, own)).map(Arc::from);
        let mut config = match identities {
            Some(own) => builder.with_client_cert_resolver(Arc::new(own)),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(ClientTls {
            connector: TlsConnector::from(Arc::new(config)),
            warnings: warnings.into(),
            own_user,
        })
    }

    /// The user that the mapping rules of the same settings make of the own certificate. `None` unless there is exactly one.
    pub fn own_user(&self) -> Option<&str> {
        self.own_user.as_deref()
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

fn user_of(settings: &TlsSettings, identities: &OwnIdentities) -> Option<String> {
    let rules =
        MappingRules::parse(settings.get("ssl.principal.mapping.rules").unwrap_or("DEFAULT"))
            .ok()?;
    let mut users = identities.all().map(|identity| {
        let subject = name::subject(&name::parse(&identity.cert[0]).ok()?).ok()?;
        rules.apply(&subject).ok()?
    });
    let first = users.next()??;
    users.all(|user| user.as_ref() == Some(&first)).then_some(first)
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}
