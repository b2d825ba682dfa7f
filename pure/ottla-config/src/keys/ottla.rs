//! Keys that Kafka does not have.

use std::net::IpAddr;

use crate::address::InitialController;
use crate::check::{Check, at_least};
use crate::gateway::PublishedPort;
use crate::value::{BalanceMode, FlushMode};

/// Kafka's names of the metadata.version levels. The first one is level 7.
pub const METADATA_VERSIONS: &[&str] = &[
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// Level of a metadata.version, by its name.
pub fn metadata_version_level(name: &str) -> Option<i16> {
    let at = METADATA_VERSIONS.iter().position(|known| *known == name)?;
    i16::try_from(at).ok().map(|at| at + METADATA_VERSION_FIRST)
}

/// Name of a metadata.version, by its level.
pub fn metadata_version_name(level: i16) -> Option<&'static str> {
    METADATA_VERSIONS
        .get(usize::try_from(level.checked_sub(METADATA_VERSION_FIRST)?).ok()?)
        .copied()
}

const METADATA_VERSION_FIRST: i16 = 7;

impl OttlaConfig {
    /// The port of the container's host that leads to the port `inside`.
    pub fn published_port(&self, inside: u16) -> u16 {
        self.gateway_ports
            .iter()
            .find(|port| port.inside == inside)
            .map_or(inside, |port| port.outside)
    }
}

keys! {
    /// Ottla's own keys, all under `ottla.`.
    OttlaConfig in Broker for AllNodes;
    fields {
        /// When a record may be acknowledged: `wal` waits until it is on stable storage, `none`
        /// leaves that to the operating system, as Kafka does. Metadata is on stable storage in both cases.
        flush: FlushMode = "wal", Check::OneOf(&["wal", "none"]), "ottla.flush", ReadOnly, High;
        /// Largest size of the write-ahead log. It limits how long a start after a crash takes. If it is not set, the
        /// log uses at most an eighth of the disk. A batch may take a quarter of the limit. The file `wal/reserve`, of up to
        /// 32 MiB, does not count.
        wal_size_max: i64 = "1073741824", at_least(16_777_216), "ottla.wal.size.max",
            ReadOnly, Medium;
        /// How long a log that is set aside is kept. With -1, it has no time limit. In both cases the oldest ones are
        /// removed when the disk is short of space.
        aside_retention_ms: i64 = "604800000", at_least(-1), "ottla.aside.retention.ms", ReadOnly, Medium;
        /// Whether all records and the offsets of groups are kept, whatever their retention says. `ottla backup restore`
        /// sets it, so that old records outlive the first start.
        retention_paused: bool = "false", Check::Any, "ottla.retention.paused", ClusterWide, Medium;
        /// Folder or bucket to which this node backs the cluster up, as `ottla backup create` does. If several nodes have
        /// it, one writes and the others stand by.
        backup_url: Option<String> = null, Check::NonEmpty, "ottla.backup.url", ReadOnly, Medium;
        /// Time between two points of the backup.
        backup_interval_ms: i64 = "60000", at_least(100), "ottla.backup.interval.ms", ReadOnly, Medium;
        /// Age at which a point of the backup expires. The newest never does.
        backup_retention_ms: i64 = "604800000", at_least(1), "ottla.backup.retention.ms", ReadOnly, Medium;
        /// Folder or bucket for the topics with `remote.storage.enable`. All nodes need the same one, also controllers.
        tier_url: Option<String> = null, Check::NonEmpty, "ottla.tier.url", ReadOnly, Medium;
        /// The numbers that tell this cluster's objects in the tier from those of its copies. The brokers add to it themselves.
        tier_generations: Vec<String> = "", Check::Any, "ottla.tier.generations", ClusterWide, Low;
        /// Time for which no object is deleted from the tier after this node has started, or after a copy of its cluster has used
        /// the bucket. It keeps a copy for a test from deleting the records of its original.
        tier_delete_delay_ms: i64 = "43200000", at_least(0), "ottla.tier.delete.delay.ms", ClusterWide, Low;
        /// Time in which the node reads all of its segments and its own files once, to find damage that no reader meets. -1
        /// turns this off.
        scrub_interval_ms: i64 = "604800000", at_least(-1), "ottla.scrub.interval.ms", ReadOnly, Medium;
        /// Memory for requests, write buffers and caches together. -1 uses a quarter of the memory of the machine or
        /// container, but at most 1 GiB.
        memory_budget: i64 = "-1", at_least(-1), "ottla.memory.budget", ReadOnly, High;
        /// Longest time for one disk operation before this broker gives up its leaderships, so that other brokers serve
        /// its partitions. It takes them back once the disk responds.
        disk_leadership_timeout_ms: i64 = "10000", at_least(1), "ottla.disk.leadership.timeout.ms",
            ReadOnly, Medium, for Brokers;
        /// Longest time for one disk operation before this node stops.
        disk_timeout_ms: i64 = "30000", at_least(1), "ottla.disk.timeout.ms", ReadOnly, Medium;
        /// Longest time for which a follower may hold up acknowledgements that enough other replicas have. It then leaves the
        /// ISR until it has caught up, and producers are slowed if it needs that. A follower that stalls again and again is slow, and
        /// gets more time. A leader whose disk is that slow hands over. 0 turns all of this off.
        replica_delay_max_ms: i32 = "300", at_least(0), "ottla.replica.delay.max.ms", ClusterWide, Medium, for Brokers;
        /// With `on`, the active controller moves replicas and leaders by itself: away from absent brokers and full disks,
        /// and until brokers have equal shares. With `advise` it only plans, and the console shows the moves.
        balance: BalanceMode = "advise", Check::OneOf(&["off", "advise", "on"]), "ottla.balance", ClusterWide, High, for Controllers;
        /// Time between two plans of the balancer. Its other waits are multiples of this time.
        balance_interval_ms: i64 = "60000", Check::Between(100, 86_400_000), "ottla.balance.interval.ms",
            ClusterWide, Low, for Controllers;
        /// Time for which a broker may be down before the balancer makes its replicas anew on other brokers.
        balance_absent_ms: i64 = "1800000", at_least(0), "ottla.balance.absent.ms", ClusterWide, Medium, for Controllers;
        /// Most bytes per second that each broker sends, fetches and copies between its disks for replicas that move.
        /// `ottla cluster rebalance --throttle` sets it for the cluster, and the controller removes it there after ten seconds
        /// without a reassignment.
        move_throttled_rate: i64 = "9223372036854775807", at_least(1), "ottla.move.throttled.rate", ClusterWide, Low;
        /// File to which this node appends its audit log: logins, denials and changes, as lines of JSON.
        audit_file: Option<String> = null, Check::NonEmpty, "ottla.audit.file", ReadOnly, Medium;
        /// Topic to which this node writes its audit log. The node creates it if needed.
        audit_topic: Option<String> = null, Check::NonEmpty, "ottla.audit.topic", ReadOnly, Medium;
        /// Most failed logins and TLS handshakes of one address per second, averaged over the quota window. Beyond
        /// that, new logins of the address wait until it is within the limit again. Those that would wait over 5 s are refused.
        login_failures_per_ip: i32 = "100", at_least(1), "ottla.login.failures.per.ip", ClusterWide, Low;
        /// Addresses from which clients on a container's host connect. A listener that advertises no host tells them
        /// `localhost`. The container image sets this to its gateway.
        gateway_addresses: Vec<IpAddr> = "", Check::Any, "ottla.gateway.addresses", ReadOnly, Low;
        /// Ports that the container's host publishes under another number, each as `HOST_PORT:CONTAINER_PORT`. Clients
        /// from ottla.gateway.addresses are told the host's port.
        gateway_ports: Vec<PublishedPort> = "", Check::Any, "ottla.gateway.ports", ReadOnly, Low;
        /// Addresses for HTTP, separated by commas, or `off`. Each serves the console, metrics, health checks, schemas
        /// and records. One that begins with `https://` uses the node's keystore. If the key is not set and the port is
        /// taken, the node runs without HTTP.
        http_listen: String = "127.0.0.1:9404", Check::ListenAddress, "ottla.http.listen",
            ReadOnly, Medium;
        /// URL by which HTTP callers reach this very node, such as `https://kafka-1.example:9443`. Consumer instances
        /// and links name it. By default they name the address of the request, which may be that of a balancer.
        http_advertised_url: Option<String> = null, Check::NonEmpty, "ottla.http.advertised.url", ReadOnly, Low;
        /// Path below which a proxy shows this node, such as `/kafka`. The node serves all routes with and without it,
        /// and the URLs in its answers have it.
        http_path: Option<String> = null, Check::NonEmpty, "ottla.http.path", ReadOnly, Low;
        /// Whether HTTP callers without a login get schemas and records, as User:ANONYMOUS. Otherwise they get them only
        /// on a loopback address of a node that has neither logins nor ACLs.
        http_anonymous: bool = "false", Check::Any, "ottla.http.anonymous.enable", ReadOnly, Medium, for Brokers;
        /// Whether an address of HTTP without TLS takes passwords and tokens. If not, it serves only health checks and open metrics.
        http_plaintext_login: bool = "true", Check::Any, "ottla.http.plaintext.login.enable", ReadOnly, Medium;
        /// Whether all metrics need a login, and the right to describe the cluster. With an authorizer, those that name topics or
        /// groups always do.
        http_metrics_login: bool = "false", Check::Any, "ottla.http.metrics.login.enable", ReadOnly, Low;
        /// Listener whose users and tokens HTTP accepts. By default the first one with SASL, and that of the brokers
        /// only if there is no other.
        http_login_listener: Option<String> = null, Check::NonEmpty, "ottla.http.login.listener", ReadOnly, Low;
        /// Other sites whose pages may call this node over HTTP, such as `https://shop.example`. `*` stands for all.
        http_allowed_origins: Vec<String> = "", Check::Any, "ottla.http.allowed.origins", ReadOnly, Low;
        /// Public host names by which HTTP callers without a login may reach this node. `*` stands for all. Addresses,
        /// local names and advertised hosts need no entry.
        http_allowed_hosts: Vec<String> = "", Check::Any, "ottla.http.allowed.hosts", ReadOnly, Low;
        /// Whether the REST proxy stores a JSON key without spaces and needless escapes, as Confluent's does, so that all
        /// spellings of a key reach one partition. A change moves the keys that have another spelling.
        http_compact_keys: bool = "false", Check::Any, "ottla.http.compact.keys.enable", ReadOnly, Low, for Brokers;
        /// Memory for the last records of keys, which `/topics/T/keys` and streams with `from=state` read. It is a part of HTTP's
        /// quarter of ottla.memory.budget, and at most three quarters of that. -1 uses half of it.
        http_keys_bytes: i64 = "-1", at_least(-1), "ottla.http.keys.bytes", ReadOnly, Low, for Brokers;
        /// Whether the addresses of ottla.http.listen serve the web console, and the node keeps the last hour for its
        /// plots.
        console: bool = "true", Check::Any, "ottla.console.enable", ReadOnly, Low, for Brokers;
        /// Whether the console refuses all changes, whatever the ACLs allow. Other HTTP routes are not affected.
        console_read_only: bool = "false", Check::Any, "ottla.console.read.only", ReadOnly, Medium, for Brokers;
        /// Whether the console offers records as files.
        console_downloads: bool = "true", Check::Any, "ottla.console.downloads.enable", ReadOnly, Low, for Brokers;
        /// URL of the OpenID provider at which people log in to the console, such as `https://id.example.com/realms/shop`.
        console_oidc_issuer: Option<String> = null, Check::NonEmpty, "ottla.console.oidc.issuer", ReadOnly, Medium;
        /// The console's client id at the OpenID provider.
        console_oidc_client_id: Option<String> = null, Check::NonEmpty, "ottla.console.oidc.client.id", ReadOnly, Medium;
        /// URL at which browsers reach this node or its proxy, such as `https://kafka.example.com`. The provider must allow a
        /// redirect to `/console/login/callback` below it.
        console_oidc_url: Option<String> = null, Check::NonEmpty, "ottla.console.oidc.url", ReadOnly, Medium, for Brokers;
        /// Scopes that the console asks for, separated by spaces. By default those of `openid profile email groups` that the
        /// provider offers.
        console_oidc_scope: Option<String> = null, Check::NonEmpty, "ottla.console.oidc.scope", ReadOnly, Low, for Brokers;
        /// PEM file with the CAs that the OpenID provider's certificate may come from. By default those of the system. Listeners
        /// use it too, if they fetch the keys of tokens from the provider's host.
        console_oidc_truststore: Option<String> = null, Check::NonEmpty, "ottla.console.oidc.truststore.location", ReadOnly, Low;
        /// Client ids with which the nodes get their OAuth tokens. If it is set, only tokens of these clients may have the
        /// name of a node's user or of a super user. No person may be able to log in through one of them.
        oauthbearer_node_client_ids: Vec<String> = "", Check::Any, "ottla.oauthbearer.node.client.ids", ReadOnly, Low;
        /// Time after which a session of the console passes through the OpenID provider again.
        console_session_ms: i64 = "3600000", at_least(1000), "ottla.console.session.ms", ReadOnly, Low, for Brokers;
        /// YAML files or folders that a broker applies at its start, as `ottla apply` does, before it reports that it is ready. It
        /// makes no change that costs records.
        apply_files: Vec<String> = "", Check::Any, "ottla.apply.file", ReadOnly, Medium, for Brokers;
        /// Brokers of another cluster, to which this node copies topics as `ottla mirror` does. If several nodes of a
        /// cluster have it, one copies and the others stand by.
        mirror_to: Option<String> = null, Check::NonEmpty, "ottla.mirror.to", ReadOnly, Medium;
        /// Brokers of another cluster, from which this node copies topics. It excludes ottla.mirror.to.
        mirror_from: Option<String> = null, Check::NonEmpty, "ottla.mirror.from", ReadOnly, Medium;
        /// File with TLS settings and the login for the mirror's other cluster: a client.properties.
        mirror_client_file: Option<String> = null, Check::NonEmpty, "ottla.mirror.command.config", ReadOnly, Low;
        /// Topics that the mirror copies, as regular expressions for whole names.
        mirror_topics: Vec<String> = "", Check::Any, "ottla.mirror.topics", ReadOnly, Medium;
        /// Topics that the mirror leaves out, as regular expressions.
        mirror_exclude: Vec<String> = "", Check::Any, "ottla.mirror.exclude", ReadOnly, Low;
        /// Groups whose offsets the mirror translates, as regular expressions.
        mirror_groups: Vec<String> = "", Check::Any, "ottla.mirror.groups", ReadOnly, Low;
        /// Text before the name of each topic in the mirror's target.
        mirror_prefix: Option<String> = null, Check::Any, "ottla.mirror.prefix", ReadOnly, Low;
        /// Name under which the target keeps the mirror's position. By default the id of the source cluster.
        mirror_name: Option<String> = null, Check::NonEmpty, "ottla.mirror.name", ReadOnly, Low;
        /// Most bytes that the mirror copies in a second. With 0 there is no limit.
        mirror_rate: i64 = "0", at_least(0), "ottla.mirror.bytes.per.second", ReadOnly, Low;
        /// Replicas of the topics that the mirror creates. With -1 they get three, or as many as in the source if that is
        /// more, but at most one on each broker.
        mirror_replicas: i32 = "-1", Check::Between(-1, 32_767), "ottla.mirror.replication.factor", ReadOnly, Low;
        /// Whether the mirror copies the schemas of its topics, with their ids.
        mirror_schemas: bool = "true", Check::Any, "ottla.mirror.schemas", ReadOnly, Low;
        /// Whether the mirror leaves the settings of existing topics in the target alone, and copies to them even if they
        /// keep less than the source.
        mirror_keeps_settings: bool = "false", Check::Any, "ottla.mirror.keep.settings", ReadOnly, Low;
        /// Whether the mirror adds the source's ACLs to the target.
        mirror_acls: bool = "false", Check::Any, "ottla.mirror.acls", ReadOnly, Low;
        /// Whether the mirror sets the source's quotas in the target.
        mirror_quotas: bool = "false", Check::Any, "ottla.mirror.quotas", ReadOnly, Low;
        /// Id of a new cluster in an empty data directory; random if it is not set. A directory with data must belong
        /// to this cluster.
        cluster_id: Option<String> = null, Check::NonEmpty, "ottla.cluster.id", ReadOnly, Low;
        /// The controllers of a quorum whose voters can change, as id@host:port, the same on every node. The first one
        /// begins the quorum, and the others join it as voters. Bitnami's KAFKA_INITIAL_CONTROLLERS sets this.
        initial_controllers: Vec<InitialController> = "", Check::Any, "ottla.initial.controllers", ReadOnly, Low;
        /// metadata.version of a new cluster. Use a lower level if nodes of an older Apache Kafka are to join, for
        /// example 4.3-IV0 for Kafka 4.3.
        metadata_version: String = "4.4-IV2", Check::OneOf(METADATA_VERSIONS),
            "ottla.metadata.version", ReadOnly, Low;
        /// Voters of the metadata quorum that an empty node does not wait for, because they do not exist yet or have
        /// lost their data for good. Each is an id, or an address from controller.quorum.bootstrap.servers. This works
        /// for one start only, with the flag `--begin-without`.
        begin_without: Vec<String> = "", Check::Any, "ottla.begin.without", ReadOnly, Low;
        /// Ids of log directories whose data is gone for good. Without this key, a node that lacks one of its directories
        /// refuses to start, and replicas that were in it stay offline until another replica leads. `*` stands for every
        /// missing directory, and suits disks that are meant to be lost with their container.
        log_dirs_lost: Vec<String> = "", Check::Any, "ottla.log.dirs.lost", ReadOnly, Low;
    }
    shared {
        /// Whether OAUTHBEARER accepts tokens without a signature, on listeners without
        /// sasl.oauthbearer.jwks.endpoint.url. Every client can then log in as any user.
        Boolean "ottla.oauthbearer.allow.unsecured" = "false", Check::Any, ReadOnly, Low, for Oauth;
        /// The claim of an OAuth token that lists the user's groups, such as `groups` or `realm_access.roles`. The user gets what
        /// ACLs allow to `Group:NAME`. Set it on controllers too.
        String "ottla.oauthbearer.groups.claim.name" = null, Check::Any, ReadOnly, Medium, for Oauth;
        /// Text before each name that comes from the first claim of sasl.oauthbearer.sub.claim.name, such as `sso:`. It keeps a
        /// person from taking the name of an application, or of a user with a password. Set it on controllers too.
        String "ottla.oauthbearer.name.prefix" = null, Check::Any, ReadOnly, Medium, for Oauth;
        /// Client ids through which people log in, such as that of `ottla login`. A token of one of them, or of the console's client,
        /// is refused if it lacks the first claim of sasl.oauthbearer.sub.claim.name.
        List "ottla.oauthbearer.person.client.ids" = "", Check::Any, ReadOnly, Medium, for Oauth;
        /// The console's client secret at the OpenID provider. A public client has none.
        Password "ottla.console.oidc.client.secret" = null, Check::Any, ReadOnly, Medium, for Brokers;
        /// A random text of at least 32 characters that encrypts the console's cookies. All nodes need the same. A new one ends all
        /// sessions.
        Password "ottla.console.session.secret" = null, Check::Any, ReadOnly, Medium, for Brokers;
        /// SCRAM users of a new cluster: `user_ann="her password" user_bob="his"`. The first active controller stores
        /// them. An existing cluster keeps its users.
        Password "ottla.scram.first.users" = null, Check::Any, ReadOnly, Low, for Controllers;
    }
    accepted {}
}
