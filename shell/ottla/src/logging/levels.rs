//! The loggers whose levels clients can change. They have Kafka's names, and each stands for some modules.

use std::collections::BTreeMap;

use ottla_broker::Loggers;
use parking_lot::Mutex;
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{EnvFilter, Registry, reload};

/// Each logger with the module prefixes that it covers. A module belongs to the logger with the longest matching prefix.
#[rustfmt::skip]
const LOGGERS: [(&str, &[&str]); 13] = [
    ("root", &[""]),
    ("kafka.authorizer.logger", &["ottla_broker::api::access"]),
    ("kafka.controller", &["ottla_broker::drivers::controller", "ottla_broker::drivers::channel"]),
    ("kafka.coordinator", &["ottla_broker::drivers::coordinator", "ottla_broker::drivers::groups",
        "ottla_broker::drivers::transactions"]),
    ("kafka.log", &["ottla_log"]),
    ("kafka.log.LogCleaner", &["ottla_replica_manager::drivers::cleaner", "ottla_log::upkeep::cleaning"]),
    ("kafka.network", &["ottla_broker::net", "ottla_broker::security", "ottla_http"]),
    ("kafka.server.BrokerLifecycleManager", &["ottla_broker::drivers::lifecycle"]),
    ("kafka.server.KafkaApis", &["ottla_broker::api", "ottla_broker::refusal_log"]),
    ("kafka.server.ReplicaFetcherThread", &["ottla_replica_manager::drivers::fetchers"]),
    ("org.apache.kafka.clients", &["ottla_client"]),
    ("org.apache.kafka.raft", &["ottla_quorum", "ottla_broker::drivers::metadata"]),
    ("state.change.logger", &["ottla_replica_manager::drivers::replica", "ottla_replica_manager::drivers::isr",
        "ottla_replica_manager::partition"]),
];

pub(super) fn logger_of(module: &str) -> &'static str {
    let all = LOGGERS
        .iter()
        .flat_map(|(name, prefixes)| prefixes.iter().map(move |prefix| (*name, *prefix)));
    let found =
        all.filter(|(_, prefix)| module.starts_with(prefix)).max_by_key(|(_, prefix)| prefix.len());
    found.map_or("root", |(name, _)| name)
}

pub(super) struct LogLevels {
    /// The log filter that was set at startup.
    initial: String,
    changed: Mutex<ChangedLevels>,
    filter: reload::Handle<EnvFilter, Registry>,
}

type ChangedLevels = BTreeMap<&'static str, &'static str>;

impl LogLevels {
    pub(super) fn new(initial: String, filter: reload::Handle<EnvFilter, Registry>) -> Self {
        Self { initial, changed: Mutex::default(), filter }
    }

    /// Builds the filter directives: the initial filter, then the changed levels. A later directive overrides an earlier one for
    /// the same modules.
    fn directives(&self, changed: &ChangedLevels) -> String {
        let mut all = vec![self.initial.trim_end_matches(',').to_owned()];
        for (name, prefixes) in LOGGERS {
            let Some(&level) = changed.get(name) else { continue };
            // `tracing` has no FATAL level. Use ERROR, so that the errors that stop a node stay visible.
            let level = if level == "FATAL" { "ERROR" } else { level };
            all.extend(prefixes.iter().map(|prefix| match *prefix {
                "" => level.to_owned(),
                _ => format!("{prefix}={level}"),
            }));
        }
        all.join(",")
    }
}

impl Loggers for &LogLevels {
    fn levels(&self) -> Vec<(&'static str, &'static str)> {
        let changed = self.changed.lock();
        let targets: Targets = self.directives(&changed).parse().unwrap_or_default();
        let in_force = |module: &str| {
            let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
            levels
                .iter()
                .find(|level| targets.would_enable(module, level))
                .map_or("FATAL", Level::as_str)
        };
        LOGGERS
            .map(|(name, prefixes)| {
                (name, changed.get(name).copied().unwrap_or_else(|| in_force(prefixes[0])))
            })
            .into()
    }

    fn set_level(&self, logger: &'static str, level: Option<&'static str>) {
        let mut changed = self.changed.lock();
        match level {
            Some(level) => changed.insert(logger, level),
            None => changed.remove(logger),
        };
        let _log_is_gone = self.filter.reload(EnvFilter::new(self.directives(&changed)));
    }
}
