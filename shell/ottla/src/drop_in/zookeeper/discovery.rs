//! Decides which of the brokers that name one ZooKeeper is the controller. A broker that cannot know does not start.
//!
//! | data directory | nobody is the controller | another broker is |
//! |--|--|--|
//! | empty | becomes it, unless members of a cluster wait for theirs | joins it |
//! | a member's | waits | joins it; the controller rejects another cluster's data |
//! | any other | becomes it | does not start |
//!
//! A member is a broker that is not the controller. The table shows what a starting broker does, depending on its data directory.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_broker::StartError;
use ottla_config::{
    Advertised, BrokerConfig, Layers, SecurityProtocol, Setting, VoterAddress, is_loopback,
    is_wildcard, resolve,
};
use ottla_env::os::{OsDisk, OsEnv};
use ottla_env::{Disk, Env, Stream};

use super::session::ZooKeeperSession;
use super::wire;
use crate::drop_in::container;

/// The name of the controller's znode. Its data is a list of `id@host:port`, or only the id if no other broker can join.
const CONTROLLER: &str = "controller";
/// The name of the znode that one of the non-controller brokers holds. It shows that the cluster exists.
const MEMBER: &str = "member";
/// Marks the data directory of a broker that is not the controller. Its metadata log is only a copy.
const MEMBER_FILE: &str = "member.properties";
const LISTENER: &str = "OTTLA_CONTROLLER";
/// The controller's port is the brokers' port plus the first of these that gives a free one. So two clusters that start
/// on one machine do not race for a port.
const PORT_STEPS: [u16; 3] = [300, 400, 500];
/// The controllers' port in the settings that messages suggest.
const SUGGESTED_PORT: u16 = 9392;
/// The node ids for brokers that have none configured. Kafka's generated ids begin at the same number.
const GENERATED_IDS: std::ops::Range<i32> = 1001..2001;
const TRY_EVERY: Duration = Duration::from_millis(100);
const RENEW_EVERY: Duration = Duration::from_secs(1);

/// This broker's role among the brokers that use the same ZooKeeper.
pub(crate) struct Discovery {
    env: OsEnv,
    config: BrokerConfig,
    connect: Setting,
    session: Option<ZooKeeperSession>,
    past: PreviousRole,
    id: Option<i32>,
    role: Option<DiscoveredRole>,
}

#[derive(Clone, Copy, PartialEq)]
enum PreviousRole {
    Nothing,
    Member,
    Controller,
}

enum DiscoveredRole {
    /// This broker is the controller. The list has the addresses at which other brokers may reach it.
    Controller(Vec<VoterAddress>),
    Member(VoterAddress),
}

impl Discovery {
    /// Discovers the other brokers in ZooKeeper, and returns the settings with this one's role. `connect` is `zookeeper.connect`.
    pub(crate) async fn discover(
        env: &OsEnv,
        config: &BrokerConfig,
        connect: &Setting,
    ) -> Result<(Discovery, BrokerConfig), String> {
        let on_disk = |error: io::Error| {
            let advice = OsDisk.advice(Path::new(&config.data_dir), &error).unwrap_or_default();
            format!("cannot use the data directory {}: {error}; {advice}", config.data_dir)
        };
        let (past, id) = remembered(config).map_err(on_disk)?;
        let env = env.clone();
        let connect = connect.clone();
        let mut discovery =
            Discovery { env, config: config.clone(), connect, session: None, past, id, role: None };
        let role = discovery.wait_for_role().await?;
        if past == PreviousRole::Nothing {
            remember(config, &role).map_err(on_disk)?;
        }
        match &role {
            DiscoveredRole::Controller(_) => tracing::info!(
                "this broker is the controller of all that name ZooKeeper at {}, and keeps the metadata itself",
                discovery.connect.value
            ),
            DiscoveredRole::Member(controller) => tracing::warn!(
                "this broker joins {controller}, the only controller: while that broker is down, no leader is \
                 elected. For a new cluster that survives the loss of any broker, {}",
                quorum_lines(config, &discovery.connect)
            ),
        }
        let config = BrokerConfig::build(discovery.settings(&role));
        let config = config.map_err(|errors| StartError::Config(errors).to_string())?;
        discovery.role = Some(role);
        Ok((discovery, config))
    }

    /// Keeps this broker's znodes in ZooKeeper, so that brokers which start later find the cluster.
    pub(crate) async fn keep_registered(&mut self) -> Infallible {
        let mut was_agreed = true;
        loop {
            match self.renew().await {
                Ok(false) if was_agreed => {
                    was_agreed = false;
                    tracing::error!(
                        "ZooKeeper at {} names another controller than this broker knows, so the brokers may not be \
                         one cluster; stop all of them, and start the one with the metadata first",
                        self.connect.value
                    );
                }
                Ok(is_agreed) => was_agreed = is_agreed,
                // The running cluster does not need ZooKeeper.
                Err(error) => tracing::debug!(%error, "ZooKeeper does not answer"),
            }
            self.env.sleep(RENEW_EVERY).await;
        }
    }

    /// Deletes this broker's znodes.
    pub(crate) async fn leave(self) {
        if let Some(session) = self.session {
            session.close().await;
        }
    }

    async fn wait_for_role(&mut self) -> Result<DiscoveredRole, String> {
        let limit_ms =
            self.config.node.initial_broker_registration_timeout_ms.try_into().unwrap_or(0);
        let deadline = self.env.now() + Duration::from_millis(limit_ms);
        let mut logged = String::new();
        loop {
            let trying = async {
                let mut session = self.take_session().await?;
                let found = self.find_role(&mut session).await?;
                self.session = Some(session);
                io::Result::Ok(found)
            };
            let obstacle = match trying.await {
                Ok(Ok(role)) => return Ok(role),
                Ok(Err(obstacle)) => obstacle,
                Err(error) => format!(
                    "cannot ask ZooKeeper whether there are other brokers: {error}. If this is the only broker, \
                     remove this setting. If ZooKeeper's container runs Ottla, give it the tag `zookeeper`"
                ),
            };
            let text = format!("{} ({}): {obstacle}", self.connect.origin, self.connect.value);
            if self.env.now() >= deadline {
                let lines = quorum_lines(&self.config, &self.connect);
                return Err(format!("{text}.\nFor a new cluster that needs no ZooKeeper, {lines}"));
            }
            if text != logged {
                tracing::info!("waiting: {text}");
                logged = text;
            }
            self.env.sleep(TRY_EVERY).await;
        }
    }

    async fn take_session(&mut self) -> io::Result<ZooKeeperSession> {
        match self.session.take() {
            Some(session) => Ok(session),
            None => ZooKeeperSession::open(&self.env, self.connect.value.trim()).await,
        }
    }

    /// One attempt to find the role. The inner error is a reason to wait: it may disappear when the session of a dead process
    /// expires.
    async fn find_role(
        &mut self,
        session: &mut ZooKeeperSession,
    ) -> io::Result<Result<DiscoveredRole, String>> {
        let wait = |reason: &str| Ok(Err(reason.to_owned()));
        if session.has_kafka().await? {
            return wait(
                "brokers of Apache Kafka use this ZooKeeper, and Ottla joins only KRaft clusters; replace all at once",
            );
        }
        let Some(id) = self.claim_id(session).await? else {
            return wait("another running broker has this broker.id; give each its own");
        };
        let Some(text) = session.read(CONTROLLER).await? else {
            let is_awaited =
                self.past == PreviousRole::Nothing && session.read(MEMBER).await?.is_some();
            if is_awaited || self.past == PreviousRole::Member {
                return wait(
                    "the broker that has this cluster's metadata is not running; start it with its volume",
                );
            }
            let own = self.own_addresses(id, session).await?;
            if session.hold(CONTROLLER, &listed(id, &own)).await? {
                return Ok(Ok(DiscoveredRole::Controller(own)));
            }
            return wait("another broker has just become the controller");
        };
        if self.past == PreviousRole::Controller {
            return wait(
                "this broker's data directory has a cluster of its own, but another broker is the controller; \
                 two clusters cannot be merged. If the other broker is new, start this one first, and then the other \
                 with an empty data directory",
            );
        }
        if !text.contains('@') {
            return wait(
                "another broker names this ZooKeeper, but brokers with TLS or logins between them must name their controllers",
            );
        }
        for address in text.split(',').filter_map(VoterAddress::parse) {
            if wire::connect(&self.env, &address.host, address.port).await.is_ok() {
                return Ok(Ok(DiscoveredRole::Member(address)));
            }
        }
        wait(&format!("the controller does not accept connections at {text:?}"))
    }

    async fn claim_id(&mut self, session: &mut ZooKeeperSession) -> io::Result<Option<i32>> {
        let wanted: Vec<i32> = self.id.map_or_else(|| GENERATED_IDS.collect(), |id| vec![id]);
        for id in wanted {
            if session.hold(&format!("broker-{id}"), "").await? {
                self.id = Some(id);
                return Ok(self.id);
            }
        }
        Ok(None)
    }

    /// Returns the addresses of the controller listener, the most stable first. There are none if the brokers authenticate each
    /// other, because an unauthenticated controller listener would bypass that.
    async fn own_addresses(
        &self,
        id: i32,
        session: &ZooKeeperSession,
    ) -> io::Result<Vec<VoterAddress>> {
        let listener = self.config.inter_broker_listener();
        let Some(listener) =
            listener.filter(|listener| listener.protocol == SecurityProtocol::Plaintext)
        else {
            return Ok(Vec::new());
        };
        let ip = session.stream.local_addr()?.ip().to_canonical();
        let mut hosts = vec![listener.host.clone()];
        if is_wildcard(&listener.host) {
            hosts.clear();
            let advertised = match &listener.advertised {
                Advertised::At { host, .. } if !is_loopback(host) => Some(host.clone()),
                _ => None,
            };
            for name in advertised.into_iter().chain(self.env.host_name()) {
                let found =
                    wire::within(&self.env, wire::SESSION_MS / 4, self.env.resolve(&name, 0)).await;
                if found.is_ok_and(|found| found.iter().any(|address| address.ip() == ip)) {
                    hosts.push(name);
                }
            }
            hosts.push(ip.to_string());
        }
        let ports = PORT_STEPS
            .map(|step| listener.port.checked_add(step).unwrap_or_else(|| listener.port - step));
        for port in ports
            .into_iter()
            .filter(|port| self.config.listeners.iter().all(|own| own.port != *port))
        {
            if self.env.listen((ip, port).into()).await.is_ok() {
                return Ok(hosts.into_iter().map(|host| VoterAddress { id, host, port }).collect());
            }
        }
        Err(io::Error::other(format!("no port in {ports:?} is free for the controller")))
    }

    /// Returns whether ZooKeeper agrees with this broker's role.
    async fn renew(&mut self) -> io::Result<bool> {
        let mut session = self.take_session().await?;
        self.claim_id(&mut session).await?;
        let known = match &self.role {
            Some(DiscoveredRole::Controller(own)) => {
                let text = listed(self.id.unwrap_or_default(), own);
                session.hold(CONTROLLER, &text).await?;
                text.split(',').next().map(str::to_owned)
            }
            Some(DiscoveredRole::Member(controller)) => {
                session.hold(MEMBER, "").await?;
                Some(controller.to_string())
            }
            None => None,
        };
        let named = session.read(CONTROLLER).await?;
        let known = known.unwrap_or_default();
        self.session = Some(session);
        Ok(named.is_none_or(|text| text.split(',').any(|address| address == known)))
    }

    fn settings(&self, role: &DiscoveredRole) -> Layers {
        let layers = &self.config.layers;
        let extended = |key, more: String| {
            (key, format!("{},{more}", resolve::broker_text(layers, key).unwrap_or_default()))
        };
        let mut added = vec![("node.id", self.id.unwrap_or(self.config.node_id).to_string())];
        let voter = match role {
            DiscoveredRole::Controller(own) => own.first().inspect(|own| {
                let host =
                    self.config.inter_broker_listener().map(|listener| listener.host.clone());
                let bound =
                    ottla_config::HostPort { host: host.unwrap_or_default(), port: own.port };
                added.push(extended("listeners", format!("{LISTENER}://{bound}")));
            }),
            DiscoveredRole::Member(controller) => {
                added.push(("process.roles", "broker".to_owned()));
                Some(controller)
            }
        };
        if let Some(voter) = voter {
            added.push(("controller.quorum.voters", voter.to_string()));
            added.push(("controller.listener.names", LISTENER.to_owned()));
            added.push(extended("listener.security.protocol.map", format!("{LISTENER}:PLAINTEXT")));
        }
        let kept =
            layers.fixed_settings().filter(|set| added.iter().all(|(key, _)| *key != set.key));
        let setting = |(key, value): &(&str, String)| Setting {
            key: (*key).to_owned(),
            value: value.clone(),
            origin: self.connect.origin.clone(),
        };
        layers.with_fixed(kept.cloned().chain(added.iter().map(setting)))
    }
}

/// Whether Apache Kafka wrote the data directory in ZooKeeper mode. The node rejects it, and says how to keep the data.
pub(crate) fn has_old_data(config: &BrokerConfig) -> bool {
    let stored = container::stored_identity(&config.data_dir).ok().flatten();
    stored.is_some_and(|stored| stored.set_value("version") == Some("0"))
}

/// Rejects a member's data directory on a node that would be its own controller: it would begin a second cluster.
pub(crate) fn check_alone(config: &BrokerConfig) -> Result<(), String> {
    // The node reports an unreadable directory when it opens it.
    if config.has_peers() || !OsDisk.try_exists(&member_file(config)).unwrap_or(false) {
        return Ok(());
    }
    Err(format!(
        "{} belongs to a broker that found its controller through ZooKeeper; start it as before, with \
         zookeeper.connect, or set process.roles=broker and controller.quorum.voters",
        config.data_dir
    ))
}

fn listed(id: i32, addresses: &[VoterAddress]) -> String {
    if addresses.is_empty() {
        return id.to_string();
    }
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn member_file(config: &BrokerConfig) -> PathBuf {
    Path::new(&config.data_dir).join(MEMBER_FILE)
}

/// Returns the role that this broker had at its last start, and its node id from the settings or else from the data directory.
fn remembered(config: &BrokerConfig) -> io::Result<(PreviousRole, Option<i32>)> {
    let given =
        (config.layers.is_set("node.id") || config.node.broker_id >= 0).then_some(config.node_id);
    let Some(stored) = container::stored_identity(&config.data_dir)? else {
        return Ok((PreviousRole::Nothing, given));
    };
    let id = stored.set_value("node.id");
    let past = if OsDisk.try_exists(&member_file(config))? {
        PreviousRole::Member
    } else {
        PreviousRole::Controller
    };
    Ok((past, given.or(id.and_then(|id| id.trim().parse().ok()))))
}

/// Writes the role down before the data directory is formatted.
fn remember(config: &BrokerConfig, role: &DiscoveredRole) -> io::Result<()> {
    let folder = Path::new(&config.data_dir);
    let file = member_file(config);
    match role {
        DiscoveredRole::Member(_) => {
            OsDisk.create_dir_all(folder)?;
            OsDisk.replace_file(
                &file,
                b"# This broker finds its controller through zookeeper.connect.\n",
            )
        }
        DiscoveredRole::Controller(_) if OsDisk.try_exists(&file)? => {
            OsDisk.remove_file(&file)?;
            OsDisk.sync_dir(folder)
        }
        DiscoveredRole::Controller(_) => Ok(()),
    }
}

/// Returns suggested settings for a quorum of three controllers, in the same notation as the user's own settings.
fn quorum_lines(config: &BrokerConfig, connect: &Setting) -> String {
    let text = |key| resolve::broker_text(&config.layers, key).unwrap_or_default();
    let protocol = config
        .inter_broker_listener()
        .map_or(SecurityProtocol::Plaintext, |listener| listener.protocol);
    let port = SUGGESTED_PORT;
    let map = "listener.security.protocol.map";
    let mut lines = vec![
        ("process.roles", "broker,controller".to_owned()),
        ("controller.quorum.voters", format!("ID1@HOST1:{port},ID2@HOST2:{port},ID3@HOST3:{port}")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listeners", format!("{},CONTROLLER://:{port}", text("listeners"))),
        (map, format!("{},CONTROLLER:{}", text(map), protocol.name())),
    ];
    if protocol.has_login() {
        lines.push((
            "sasl.mechanism.controller.protocol",
            text("sasl.mechanism.inter.broker.protocol"),
        ));
    }
    let spelled = |key: &str| match &connect.origin {
        ottla_config::SettingOrigin::Environment { variable } => {
            variable.replace("ZOOKEEPER_CONNECT", &key.to_ascii_uppercase().replace('.', "_"))
        }
        _ => key.to_owned(),
    };
    let lines: Vec<String> =
        lines.iter().map(|(key, value)| format!("{}={value}", spelled(key))).collect();
    format!("set these on each broker, with the brokers' ids and names: {}", lines.join(" "))
}
