//! The certificates of this node's listeners, and the TLS settings and credentials with which it connects to other nodes. Changed
//! files and settings apply to new connections. Open connections keep the keys of their handshake.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_client::{ClientOptions, ClientSecurity, Connection, Error, LoginMechanism, TokenLogin};
use ottla_config::secured::{self, PeerListener};
use ottla_config::{BrokerConfig, Layers, NodeListener, SecurityProtocol};
use ottla_env::{Env, MonoTime};
use ottla_kerberos::GSSAPI;
use ottla_sasl::oauth::{OAUTHBEARER, WebToken};
use ottla_sasl::scram::{ScramKeys, ScramMechanism};
use ottla_tls::{ServerTls, TlsSettings};
use ottla_trees::CollectTree;
use parking_lot::Mutex;
use serde_json::Value;

use super::issuer::TokenIssuer;
use super::kerberos::{self, KerberosListeners};
use super::renewal::{RenewalStatus, RenewedPart};
use super::sources::{self, PeerSource};
use super::token_keys::TokenKeys;
use crate::security::users;

/// The same warning is logged again after this time.
const WARNED_FOR: Duration = Duration::from_secs(600);
/// Most warnings that are remembered for this. Further ones are dropped.
const WARNINGS_MAX: usize = 256;

/// The keys of a node. The protocols of its listeners never change while it runs.
pub(crate) struct Keyring {
    /// The listeners with TLS.
    listeners: Vec<NodeListener>,
    /// The listeners of other nodes to which this node connects, indexed by [`PeerRole`].
    peers: [PeerListener; 2],
    /// Whether the configuration names peers of that role. A single node starts without a login of its own.
    needs_peer: [bool; 2],
    keys: Mutex<Arc<NodeKeys>>,
    /// The OAuth issuer of each listener with SASL. An error matters only while the listener offers OAUTHBEARER.
    issuers: BTreeMap<String, Result<TokenIssuer, String>>,
    /// The claims of the tokens with which this node logs in to others, by [`PeerRole`], once it has got them.
    own_claims: [OnceLock<Value>; 2],
    pub(super) token_keys: TokenKeys,
    pub(super) kerberos: KerberosListeners,
    /// Held during a refresh, so that older settings never replace newer ones.
    refreshing: tokio::sync::Mutex<()>,
    warned: Mutex<BTreeMap<String, MonoTime>>,
    pub(crate) renewal: RenewalStatus,
}

/// The listener of another node that a connection goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerRole {
    Broker,
    Controller,
}

/// The loaded keys. Each is stored with the settings from which it was made, so that changes can be detected.
#[derive(Clone)]
struct NodeKeys {
    listeners: BTreeMap<String, (TlsSettings, Arc<ServerTls>)>,
    peers: [Result<(PeerSource, ClientSecurity), String>; 2],
    users: [Option<OwnUser>; 2],
}

/// How this node logs in at one listener of other nodes.
pub(super) struct OwnLogin<'a> {
    pub(super) listener: &'a PeerListener,
    pub(super) security: ClientSecurity,
    pub(super) claims: &'a OnceLock<Value>,
}

/// This node's own SCRAM user.
#[derive(Clone)]
struct OwnUser {
    login: ottla_client::Login,
    mechanism: ScramMechanism,
    keys: ScramKeys,
}

impl Keyring {
    /// Reads the keystores and truststores. Blocks if there are any.
    ///
    /// # Errors
    /// One text for each listener whose settings or stores are wrong.
    pub(crate) fn open<E: Env>(
        env: &E,
        config: &BrokerConfig,
    ) -> Result<Arc<Keyring>, Vec<String>> {
        let keys = NodeKeys {
            listeners: BTreeMap::new(),
            peers: [Err(String::new()), Err(String::new())],
            users: [None, None],
        };
        let issuers = config.served_listeners().filter(|one| one.protocol.has_login());
        let issuers = issuers.map(|one| {
            (one.name.clone(), TokenIssuer::open(env.disk(), &config.layers, &one.name))
        });
        let keyring = Keyring {
            listeners: config
                .served_listeners()
                .filter(|one| one.protocol.has_tls())
                .cloned()
                .collect(),
            peers: [
                PeerListener::of_brokers(&config.layers),
                PeerListener::of_controllers(&config.layers),
            ],
            needs_peer: [config.has_peers() && config.is_broker(), config.has_peers()],
            keys: Mutex::new(Arc::new(keys)),
            issuers: issuers.collect_map(),
            own_claims: Default::default(),
            token_keys: TokenKeys::default(),
            kerberos: KerberosListeners::default(),
            refreshing: tokio::sync::Mutex::new(()),
            warned: Mutex::default(),
            renewal: RenewalStatus::default(),
        };
        let mut faults = keyring.load(env, &config.layers);
        if faults.is_empty() && config.has_peers() {
            for name in keyring.kerberos_listeners(&config.layers) {
                if keyring.has_kerberos_nodes(name)
                    && let Err(fault) = kerberos::check_own_user(env.disk(), &config.layers, name)
                {
                    faults.push(format!("listener {name}: {fault}"));
                }
            }
        }
        faults.extend(super::node_users::check_client_ids(config, &keyring).err());
        for (name, issuer) in keyring.offered_issuers(&config.layers) {
            if issuer.as_ref().is_ok_and(TokenIssuer::is_unsecured) {
                tracing::warn!(
                    "listener {name} accepts unsecured OAuth tokens: every client can log in as any user"
                );
            }
        }
        if faults.is_empty() { Ok(Arc::new(keyring)) } else { Err(faults) }
    }

    /// Whether there is anything to refresh.
    pub(crate) fn is_used(&self) -> bool {
        !self.listeners.is_empty()
            || !self.issuers.is_empty()
            || self.peers.iter().any(|peer| peer.protocol != SecurityProtocol::Plaintext)
    }

    /// Reloads changed files and settings. A listener keeps its old keys if the new ones are invalid.
    pub(crate) async fn refresh<E: Env>(
        self: &Arc<Self>,
        env: &E,
        layers: impl FnOnce() -> Layers,
    ) {
        if !self.is_used() {
            return;
        }
        let _alone = self.refreshing.lock().await;
        let keyring = Arc::clone(self);
        let env_of_work = env.clone();
        let layers = layers();
        let faults = env.run_blocking(move || keyring.load(&env_of_work, &layers)).await;
        for fault in faults.unwrap_or_default() {
            self.warn(env, format!("changed security settings cannot be used: {fault}"));
        }
    }

    /// Fetches the keys of the token issuers that are due. May wait for the network.
    pub(crate) async fn refresh_issuers<E: Env>(&self, env: &E, layers: &Layers) {
        let mut failed = Vec::new();
        for (name, issuer) in self.offered_issuers(layers) {
            if let Ok(issuer) = issuer
                && let Some(fault) = issuer.refresh(env).await
            {
                self.warn(env, format!("listener {name} {fault}"));
                failed.push(name.clone());
            }
        }
        self.renewal.note_failed(RenewedPart::Issuers, failed);
    }

    /// Gets the claims of this node's own tokens, if people log in and they are not known yet. May wait for the network.
    pub(crate) async fn learn_own_claims<E: Env>(&self, env: &E, config: &BrokerConfig) {
        if !self.issuers.values().flatten().any(TokenIssuer::is_for_people) {
            return;
        }
        for own in self.own_logins() {
            if let (Some(TokenLogin::Bearer(login)), None) = (&own.security.token, own.claims.get())
                && let Ok(token) = login.token(env).await
                && let Ok(token) = WebToken::parse(&token)
            {
                let client = ottla_sasl::oauth::client_of(
                    own.claims.get_or_init(|| token.unchecked_claims()),
                )
                .unwrap_or_default();
                let listed = &config.ottla.oauthbearer_node_client_ids;
                if !listed.is_empty() && !listed.contains(&client) {
                    self.warn(env, format!("this node's token has the client {client:?}, which ottla.oauthbearer.node.client.ids lacks, so other nodes may refuse it"));
                }
            }
        }
    }

    pub(crate) fn issuer(&self, listener: &str) -> Option<&TokenIssuer> {
        self.issuers.get(listener)?.as_ref().ok()
    }

    fn offered_issuers(&self, layers: &Layers) -> Vec<(&String, &Result<TokenIssuer, String>)> {
        self.issuers
            .iter()
            .filter(|(name, _)| secured::mechanisms(layers, name).contains(OAUTHBEARER))
            .collect()
    }

    /// A node without peers may name GSSAPI, which is Kafka's default, as the mechanism of nodes, and have no keytab. So only the
    /// enabled mechanisms count.
    fn kerberos_listeners(&self, layers: &Layers) -> Vec<&String> {
        let has_kerberos = |name: &&String| {
            secured::enabled_mechanisms(layers, name).iter().any(|one| one == GSSAPI)
        };
        self.issuers.keys().filter(has_kerberos).collect()
    }

    fn check_stored_login(&self, layers: &Layers, peer: &PeerListener) -> Result<(), String> {
        if self.has_kerberos_nodes(&peer.name) {
            kerberos::check_stored_login(layers, &peer.name)
        } else {
            Ok(())
        }
    }

    fn has_kerberos_nodes(&self, listener: &str) -> bool {
        let has_kerberos =
            |own: &OwnLogin<'_>| matches!(own.security.token, Some(TokenLogin::Kerberos(_)));
        self.own_logins().iter().any(|own| own.listener.name == listener && has_kerberos(own))
    }

    /// Tries other settings on the listeners that they affect, and changes nothing. Waits for the disk.
    ///
    /// # Errors
    /// The first fault for which a refresh would refuse them.
    pub(crate) fn try_settings<E: Env>(
        &self,
        env: &E,
        layers: &Layers,
        affects: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let fault = |name: &str, fault: &str| format!("listener {name}: {fault}");
        for NodeListener { name, protocol, .. } in
            self.listeners.iter().filter(|one| affects(&one.name))
        {
            let Some(current) = self.tls(name) else { continue };
            let settings = sources::tls_settings(env.disk(), layers, name, *protocol);
            settings
                .and_then(|settings| current.renewed(&settings))
                .map_err(|text| fault(name, &text))?;
        }
        for (peer, is_needed) in self.peers.iter().zip(self.needs_peer) {
            if is_needed && affects(&peer.name) {
                self.check_stored_login(layers, peer).map_err(|text| fault(&peer.name, &text))?;
                let source = PeerSource::read(env.disk(), layers, peer);
                source.and_then(|source| source.open()).map_err(|text| fault(&peer.name, &text))?;
            }
        }
        for (name, issuer) in self.offered_issuers(layers) {
            issuer.as_ref().map_err(|text| fault(name, text))?;
        }
        for name in self.kerberos_listeners(layers).into_iter().filter(|name| affects(name)) {
            kerberos::try_settings(env.disk(), layers, name, self.has_kerberos_nodes(name))
                .map_err(|text| fault(name, &text))?;
        }
        Ok(())
    }

    /// The current TLS of a listener. `None` if its protocol has none.
    pub(crate) fn tls(&self, listener: &str) -> Option<Arc<ServerTls>> {
        self.keys.lock().listeners.get(listener).map(|(_, tls)| Arc::clone(tls))
    }

    /// The keys of `user`, if this node itself logs in as that user, by this mechanism and on this listener.
    pub(crate) fn own_user(
        &self,
        listener: &str,
        mechanism: ScramMechanism,
        user: &str,
    ) -> Option<(PeerRole, ScramKeys)> {
        let keys = self.keys.lock();
        [PeerRole::Controller, PeerRole::Broker].into_iter().find_map(|role| {
            let own = keys.users[role as usize].as_ref()?;
            let fits = self.peers[role as usize].name == listener
                && own.mechanism == mechanism
                && own.login.user == user;
            fits.then(|| (role, own.keys.clone()))
        })
    }

    /// Whether this node logs in to other brokers with the password of `user`.
    pub(crate) fn logs_in_to_brokers_as(&self, user: &str) -> bool {
        let keys = self.keys.lock();
        let peer = keys.peers[PeerRole::Broker as usize].as_ref();
        peer.is_ok_and(|(source, _)| source.login.as_ref().is_some_and(|own| own.user == user))
    }

    pub(crate) fn own_passwords(&self) -> Vec<ottla_client::Login> {
        self.own_logins().into_iter().filter_map(|own| own.security.login).collect()
    }

    /// The credentials with which this node logs in to brokers and to controllers.
    pub(super) fn own_logins(&self) -> Vec<OwnLogin<'_>> {
        let keys = self.keys.lock();
        let peers = self.peers.iter().zip(&self.own_claims).zip(&keys.peers);
        peers
            .filter_map(|((listener, claims), peer)| {
                Some(OwnLogin { listener, security: peer.as_ref().ok()?.1.clone(), claims })
            })
            .collect()
    }

    /// Connects to another node. Logs a refused certificate or login, because callers only try again.
    pub(crate) async fn connect<E: Env>(
        &self,
        env: &E,
        role: PeerRole,
        address: &str,
        options: &ClientOptions,
    ) -> Result<Connection<E>, Error> {
        let keys = Arc::clone(&self.keys.lock());
        let opened = match &keys.peers[role as usize] {
            Ok((_, security)) => Connection::open_to_node(env, address, options, security).await,
            Err(fault) => Err(Error::Invalid(fault.clone())),
        };
        // A KDC that is away looks like a lost connection.
        let lacks_ticket = || match &keys.peers[role as usize] {
            Ok((_, ClientSecurity { token: Some(TokenLogin::Kerberos(login)), .. })) => {
                login.lacks_ticket()
            }
            _ => false,
        };
        if let Err(error) = &opened
            && (matches!(error, Error::Invalid(_) | Error::Answer { .. })
                || matches!(error, Error::Disconnected { .. }) && lacks_ticket())
        {
            let listener = &self.peers[role as usize].name;
            self.warn(
                env,
                format!("cannot connect to listener {listener} of the node at {address}: {error}"),
            );
        }
        opened
    }

    /// Logs a warning, unless it was logged in the last [`WARNED_FOR`].
    pub(crate) fn warn<E: Env>(&self, env: &E, text: String) {
        let mut warned = self.warned.lock();
        let now = env.now();
        warned.retain(|_, at| now < *at + WARNED_FOR);
        if warned.len() < WARNINGS_MAX && !warned.contains_key(&text) {
            tracing::warn!("{text}");
            warned.insert(text, now);
        }
    }

    /// Reloads the keys whose files or settings have changed. Returns the errors of those that could not be reloaded.
    fn load<E: Env>(&self, env: &E, layers: &Layers) -> Vec<String> {
        let mut keys = NodeKeys::clone(&self.keys.lock());
        let mut faults = BTreeMap::new();
        for listener in &self.listeners {
            if let Err(fault) = keys.load_listener(env, layers, listener) {
                faults.insert(&listener.name, fault);
            }
        }
        for (at, peer) in self.peers.iter().enumerate() {
            // The listener's new certificate is invalid. The node presents the same certificate as a server and as a client, so
            // keep the old one for outgoing connections too.
            if faults.contains_key(&peer.name) {
                continue;
            }
            if self.needs_peer[at]
                && let Err(fault) = self.check_stored_login(layers, peer)
            {
                faults.insert(&peer.name, fault);
                continue;
            }
            keys.load_user(env, layers, peer, at);
            match keys.load_peer(env, layers, peer, at) {
                Ok(()) => {}
                Err(fault) if keys.peers[at].is_err() && !self.needs_peer[at] => {
                    keys.peers[at] = Err(fault)
                }
                Err(fault) => drop(faults.insert(&peer.name, fault)),
            }
        }
        for (name, issuer) in self.offered_issuers(layers) {
            faults.extend(issuer.as_ref().err().map(|fault| (name, fault.clone())));
        }
        for (name, (_, tls)) in &keys.listeners {
            self.renewal.note_certificate(name, tls.expires_at_ms());
            if tls.expires_at_ms() < env.wall_ms() {
                self.warn(env, format!("the certificate of listener {name} has expired; renew it"));
            }
        }
        *self.keys.lock() = Arc::new(keys);
        // This needs the node's own logins, which have just been stored.
        for name in self.kerberos_listeners(layers) {
            let loaded =
                self.kerberos.load(env.disk(), layers, name, self.has_kerberos_nodes(name));
            faults.extend(loaded.err().map(|fault| (name, fault)));
        }
        let failed = faults.keys().map(|name| (*name).clone()).collect();
        self.renewal.note_failed(RenewedPart::Listeners, failed);
        faults.iter().map(|(name, fault)| format!("listener {name}: {fault}")).collect()
    }
}

impl NodeKeys {
    fn load_listener<E: Env>(
        &mut self,
        env: &E,
        layers: &Layers,
        listener: &NodeListener,
    ) -> Result<(), String> {
        let name = &listener.name;
        let settings = sources::tls_settings(env.disk(), layers, name, listener.protocol)?;
        let tls = match self.listeners.get(name) {
            Some((old, _)) if *old == settings => return Ok(()),
            Some((_, old)) => old.renewed(&settings)?,
            None => ServerTls::new(&settings)?,
        };
        for warning in tls.warnings() {
            tracing::warn!("listener {name}: {warning}");
        }
        if self.listeners.insert(name.clone(), (settings, Arc::new(tls))).is_some() {
            tracing::info!(
                "listener {name} uses its changed certificates and TLS settings for new connections"
            );
        }
        Ok(())
    }

    fn load_peer<E: Env>(
        &mut self,
        env: &E,
        layers: &Layers,
        peer: &PeerListener,
        at: usize,
    ) -> Result<(), String> {
        let source = PeerSource::read(env.disk(), layers, peer)?;
        if !self.peers[at].as_ref().is_ok_and(|(old, _)| *old == source) {
            let security = source.open()?;
            self.peers[at] = Ok((source, security));
        }
        Ok(())
    }

    /// Updates the SCRAM user as which this node logs in to `peer`. Errors are ignored here, because [`NodeKeys::load_peer`]
    /// reports them.
    fn load_user<E: Env>(&mut self, env: &E, layers: &Layers, peer: &PeerListener, at: usize) {
        let login =
            if peer.protocol.has_login() { sources::own_login(layers, peer).ok() } else { None };
        if login.as_ref() == self.users[at].as_ref().map(|own| &own.login) {
            return;
        }
        self.users[at] = login.and_then(|login| {
            let mechanism = match login.mechanism {
                LoginMechanism::Plain => return None,
                LoginMechanism::Scram256 => ScramMechanism::Sha256,
                LoginMechanism::Scram512 => ScramMechanism::Sha512,
            };
            let keys = users::new_keys(env, mechanism, &login.password);
            Some(OwnUser { login, mechanism, keys })
        });
    }
}
