//! The server side of TLS for a listener: its certificate, its handshakes, and the user names of client certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::mapping::MappingRules;
use crate::name;
use crate::policy::TlsPolicy;
use crate::session::TlsSession;
use crate::settings::TlsSettings;
use crate::trust::ClientVerifier;

/// The certificate of a listener, and its rules for clients.
pub struct ServerTls {
    acceptor: TlsAcceptor,
    rules: MappingRules,
    /// For each subject, the end of its longest-lived certificate, in milliseconds since 1970.
    subjects: BTreeMap<String, i64>,
    hosts: BTreeSet<String>,
    warnings: Vec<String>,
}

/// A connection whose handshake is complete.
pub struct AcceptedTls<S>(TlsStream<S>);

impl ServerTls {
    /// # Errors
    /// If there is no keystore, a store cannot be opened, or a setting is not supported.
    pub fn new(settings: &TlsSettings) -> Result<ServerTls, String> {
        let identities = settings.identities()?.ok_or(
            "TLS needs a key and a certificate; set ssl.keystore.location (`ottla cert dev` makes one for tests)",
        )?;
        let mut subjects = BTreeMap::new();
        let mut hosts = BTreeSet::new();
        for identity in identities.all() {
            let own = name::parse(&identity.cert[0])?;
            let end_ms = subjects.entry(name::subject(&own)?).or_insert(i64::MIN);
            *end_ms = own.validity().not_after.timestamp().saturating_mul(1000).max(*end_ms);
            hosts.extend(name::hosts(&own));
        }
        let policy = TlsPolicy::new(settings)?;
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&policy.provider))
            .with_protocol_versions(&policy.versions)
            .map_err(|error| error.to_string())?
            .with_client_cert_verifier(verifier(settings)?)
            .with_cert_resolver(Arc::new(identities));
        // Turn off session resumption, because a resumed session would skip the check of the client's certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let rules =
            MappingRules::parse(settings.get("ssl.principal.mapping.rules").unwrap_or("DEFAULT"))?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        Ok(ServerTls { acceptor, rules, subjects, hosts, warnings: policy.warnings })
    }

    /// The new configuration for a running listener whose settings or certificates have changed.
    ///
    /// # Errors
    /// Those of [`ServerTls::new`]. Also if the certificate has another subject or fewer hosts, unless the settings allow that
    /// (KIP-978).
    pub fn renewed(&self, settings: &TlsSettings) -> Result<ServerTls, String> {
        let next = ServerTls::new(settings)?;
        let allows =
            |key| settings.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if let Some(new) = next.subjects.keys().find(|new| !self.subjects.contains_key(*new))
            && !allows("ssl.allow.dn.changes")
        {
            let old: Vec<&str> = self.subjects.keys().map(String::as_str).collect();
            return Err(format!(
                "the new certificate is for {new}, not for {}; that needs a restart or ssl.allow.dn.changes=true",
                old.join(" or ")
            ));
        }
        if let Some(lost) = self.hosts.difference(&next.hosts).next()
            && !allows("ssl.allow.san.changes")
        {
            return Err(format!(
                "the new certificate lacks the host {lost}; that needs a restart or ssl.allow.san.changes=true"
            ));
        }
        Ok(next)
    }

    /// Remarks about parts of the settings that have no effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// End of the certificate's validity, in milliseconds since 1970.
    pub fn expires_at_ms(&self) -> i64 {
        self.subjects.values().copied().min().unwrap_or(i64::MAX)
    }

    /// Makes the handshake, without a time limit. The caller has read the bytes `first` from the stream.
    ///
    /// # Errors
    /// See [`handshake_failure`](crate::handshake_failure).
    pub async fn accept<S>(&self, first: [u8; 4], stream: S) -> io::Result<AcceptedTls<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut fed = Ok(0);
        let accepting =
            self.acceptor.accept_with(stream, |new| fed = new.read_tls(&mut &first[..]));
        fed?;
        accepting.await.map(AcceptedTls)
    }

    /// The user that the client's certificate names. `None` if it has sent none.
    ///
    /// # Errors
    /// If no mapping rule matches.
    pub fn user<S>(&self, accepted: &AcceptedTls<S>) -> Result<Option<String>, String> {
        let Some([own, ..]) = accepted.0.get_ref().1.peer_certificates() else { return Ok(None) };
        let subject = name::subject(&name::parse(own)?)?;
        match self.rules.apply(&subject) {
            Ok(Some(user)) => Ok(Some(user)),
            Ok(None) => Err(format!(
                "no rule matches its certificate {subject:?}; add one to ssl.principal.mapping.rules"
            )),
            Err(fault) => Err(format!("ssl.principal.mapping.rules fails on {subject:?}: {fault}")),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AcceptedTls<S> {
    /// The TLS state without the stream, for a caller that reads and writes the socket itself.
    pub fn into_session(self) -> TlsSession {
        TlsSession::new(self.0.into_inner().1)
    }

    /// The decrypted stream. Writes need a flush.
    pub fn into_stream(self) -> impl AsyncRead + AsyncWrite + Unpin {
        self.0
    }
}

fn verifier(settings: &TlsSettings) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let roots = settings.roots()?;
    let is_required = match settings.get("ssl.client.auth").map(str::to_ascii_lowercase).as_deref()
    {
        None | Some("none") => return Ok(Arc::new(NoClientAuth)),
        Some("requested") => false,
        Some("required") => true,
        Some(_) => return Err("ssl.client.auth takes none, requested or required".to_owned()),
    };
    let trusted =
        roots.ok_or("ssl.client.auth needs the CA of the clients; set ssl.truststore.location")?;
    Ok(Arc::new(ClientVerifier { trusted, is_required }))
}
