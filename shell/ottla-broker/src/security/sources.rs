//! Reads the settings and files behind a node's certificates and its own logins. All calls may wait for the disk.

use std::cell::OnceCell;
use std::path::Path;

use ottla_client::{ClientSecurity, Login, LoginMechanism, TokenLogin};
use ottla_config::secured::{self, PeerListener};
use ottla_config::{Layers, SecurityProtocol, providers, resolve};
use ottla_env::Disk;
use ottla_kerberos::GSSAPI;
use ottla_sasl::jaas;
use ottla_sasl::oauth::OAUTHBEARER;
use ottla_tls::{ClientTls, STORE_BYTES_MAX, TlsSettings};

use super::kerberos;

/// TLS and login with which a node of these settings connects to brokers.
///
/// # Errors
/// If a setting is missing, or a store cannot be opened.
pub fn security_towards_brokers(
    disk: &impl Disk,
    layers: &Layers,
) -> Result<ClientSecurity, String> {
    PeerSource::read(disk, layers, &PeerListener::of_brokers(layers))?.open()
}

/// The TLS settings of HTTP: the keys `listener.name.https.ssl.*`, or else the node's.
///
/// # Errors
/// If a store cannot be read.
pub fn https_settings(disk: &impl Disk, layers: &Layers) -> Result<TlsSettings, String> {
    tls_settings(disk, layers, "HTTPS", SecurityProtocol::Ssl)
}

/// The settings for connections to one listener of other nodes.
#[derive(Clone, PartialEq)]
pub(super) struct PeerSource {
    tls: Option<TlsSettings>,
    pub(super) login: Option<Login>,
    token: Option<TokenLogin>,
}

impl PeerSource {
    pub(super) fn read(
        disk: &impl Disk,
        layers: &Layers,
        peer: &PeerListener,
    ) -> Result<PeerSource, String> {
        let tls =
            peer.protocol.has_tls().then(|| tls_settings(disk, layers, &peer.name, peer.protocol));
        let file = |path: &Path| disk.read_file(path, STORE_BYTES_MAX);
        let token = own_token(disk, layers, peer)?;
        let has_password = peer.protocol.has_login() && token.is_none();
        Ok(PeerSource {
            tls: tls.transpose()?.map(|settings| settings.or_system_roots(file)),
            login: has_password.then(|| own_login(layers, peer)).transpose()?,
            token,
        })
    }

    pub(super) fn open(&self) -> Result<ClientSecurity, String> {
        let tls = self.tls.as_ref().map(ClientTls::new).transpose()?;
        let mut security = ClientSecurity::new(tls, self.login.clone());
        security.token.clone_from(&self.token);
        Ok(security)
    }
}

// The commands call this too, and share this copy (ADR 31).
#[inline(never)]
pub(super) fn tls_settings(
    disk: &impl Disk,
    layers: &Layers,
    listener: &str,
    protocol: SecurityProtocol,
) -> Result<TlsSettings, String> {
    // Resolve config providers again, because a provider may read a key or a certificate from a file that has been renewed since.
    let fault = OnceCell::new();
    let value = |key: &str| {
        let at_start = secured::tls_text(layers, listener, protocol, key)?;
        let own = format!("{}{key}", secured::listener_prefix(listener));
        let now = providers::resolve_again(layers, &own, at_start);
        now.map_err(|text| fault.get_or_init(|| text)).ok()
    };
    let settings = TlsSettings::read(value, |path| disk.read_file(path, STORE_BYTES_MAX));
    fault.into_inner().map_or(settings, Err)
}

/// The source of this node's tokens, if it logs in to others by OAUTHBEARER or GSSAPI.
fn own_token(
    disk: &impl Disk,
    layers: &Layers,
    peer: &PeerListener,
) -> Result<Option<TokenLogin>, String> {
    let name = resolve::broker_text(layers, peer.mechanism_key).unwrap_or_default();
    let mechanism = match name.trim().to_ascii_uppercase().as_str() {
        _ if !peer.protocol.has_login() => return Ok(None),
        OAUTHBEARER => OAUTHBEARER,
        // It is the default. Without its login module, the mechanism was more likely forgotten.
        GSSAPI if kerberos::has_module(layers, &peer.name) => GSSAPI,
        _ => return Ok(None),
    };
    let value = |key: &str| match key {
        "sasl.mechanism" => Some(mechanism.to_owned()),
        _ => secured::sasl_text(layers, &peer.name, mechanism, key),
    };
    let security = ClientSecurity::default().with_sasl(value, disk);
    security
        .map(|security| security.token)
        .map_err(|fault| format!("nodes log in to each other here; {fault}"))
}

/// The user as which this node logs in to others.
pub(super) fn own_login(layers: &Layers, peer: &PeerListener) -> Result<Login, String> {
    let name = resolve::broker_text(layers, peer.mechanism_key).unwrap_or_default();
    let name = name.trim().to_ascii_lowercase();
    let mechanism = LoginMechanism::by_name(&name).ok_or_else(|| {
        format!(
            "nodes log in to each other here; set {} to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER, or give GSSAPI a Krb5LoginModule in {}",
            peer.mechanism_key,
            secured::mechanism_key(&peer.name, GSSAPI, "sasl.jaas.config")
        )
    })?;
    let key = format!("{}{name}.sasl.jaas.config", secured::listener_prefix(&peer.name));
    let missing =
        || format!("nodes log in to each other here; set {key} with a username and a password");
    let text = secured::sasl_login(layers, &peer.name, &name).ok_or_else(missing)?;
    let module = jaas::module(text.reveal()).map_err(|fault| format!("{key}: {fault}"))?;
    let option = |name| {
        module.option(name).filter(|text| !text.is_empty()).map(str::to_owned).ok_or_else(missing)
    };
    Ok(Login { mechanism, user: option("username")?, password: option("password")? })
}
