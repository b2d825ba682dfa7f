//! Runs `ottla.apply.file` and `KAFKA_CREATE_TOPICS` at a broker's start, and keeps the differences current for the health checks.

use std::sync::Arc;
use std::time::Duration;

use ottla_apply::{LocalRegistry, StartupApply, StartupSources};
use ottla_broker::Broker;
use ottla_broker::apply_status::ApplyStatus;
use ottla_broker::callers::HttpCaller;
use ottla_client::Admin;
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::Extensions;
use ottla_tools::output::escape_control;

pub(crate) struct NodeApply(StartupApply);

pub(crate) struct RunningApply {
    apply: StartupApply,
    admin: Admin<OsEnv>,
    registry: Option<LocalRegistry>,
    status: Arc<ApplyStatus>,
    may_have_peers: bool,
    differences: Vec<String>,
}

impl NodeApply {
    pub(crate) fn read(config: &BrokerConfig) -> Result<Option<NodeApply>, String> {
        let variable = |name| std::env::var(name).ok().filter(|text| !text.is_empty());
        let sources = StartupSources {
            files: config.ottla.apply_files.iter().map(Into::into).collect(),
            create_topics: variable("KAFKA_CREATE_TOPICS").unwrap_or_default(),
            separators: variable("KAFKA_CREATE_TOPICS_SEPARATOR"),
            brokers: expected_brokers(config).unwrap_or(1),
        };
        if !config.is_broker() || sources.files.is_empty() && sources.create_topics.is_empty() {
            return Ok(None);
        }
        let apply = StartupApply::new(sources)?;
        apply.warnings.iter().for_each(|warning| tracing::warn!("{}", escape_control(warning)));
        Ok(Some(NodeApply(apply)))
    }

    /// From now on the node is not ready, until [`RunningApply::before_ready`] has returned.
    pub(crate) fn start(self, broker: &Broker<OsEnv>, parts: &Extensions) -> RunningApply {
        let NodeApply(mut apply) = self;
        let status = Arc::clone(broker.monitor().apply_status());
        status.begin(apply.waiting_topics.clone());
        let callers = broker.callers();
        let config = callers.config();
        let has_peers = config.has_peers()
            || expected_brokers(&config) > Some(1)
            || callers.image().brokers.len() > 1;
        apply.has_open_peers = has_peers && config.security.allow_everyone_if_no_acl_found;
        apply.own_logins = if has_peers { callers.own_logins() } else { Vec::new() };
        apply.node_principals = callers.own_principals();
        let client = ottla_on_os::client_of(&callers, &HttpCaller::node());
        let registry = local_registry(client.env(), parts);
        RunningApply {
            apply,
            admin: Admin::new(client),
            registry,
            status,
            may_have_peers: may_have_peers(&config),
            differences: Vec::new(),
        }
    }
}

impl RunningApply {
    /// Waits only briefly for other brokers, because those may be started only when this one is ready.
    pub(crate) async fn before_ready(&mut self) {
        let env = self.admin.client().env().clone();
        let deadline = env.now() + BROKERS_WAIT_MAX;
        loop {
            let (differences, is_waiting) = self.attempt().await;
            if !is_waiting || !self.may_have_peers || env.now() >= deadline {
                return self.report(differences);
            }
            env.sleep(BROKERS_PAUSE).await;
        }
    }

    /// Returns when the cluster has the declared state. The pause grows with the cost of a comparison.
    pub(crate) async fn follow_differences(mut self) {
        let env = self.admin.client().env().clone();
        let mut pause = COMPARISON_PAUSE;
        while !self.differences.is_empty() {
            env.sleep(pause).await;
            let began = env.now();
            let (differences, _) = self.attempt().await;
            pause = (env.now().since(began) * PAUSE_FACTOR).clamp(COMPARISON_PAUSE, ATTEMPT_MAX);
            self.report(differences);
        }
        while !self.apply.extras.is_empty() {
            env.sleep(pause.max(EXTRAS_PAUSE)).await;
            let began = env.now();
            let recheck = Box::pin(self.apply.recheck_extras(&self.admin));
            let _the_next_may_succeed = env.timeout(ATTEMPT_MAX, recheck).await;
            pause = (env.now().since(began) * PAUSE_FACTOR).min(ATTEMPT_MAX);
            self.report_extras();
        }
    }

    fn report_extras(&self) {
        let extras = self.apply.extras.iter().map(|line| escape_control(line).into_owned());
        self.status.report_extras(extras.collect());
    }

    /// Returns the differences, and whether a later attempt may do more.
    async fn attempt(&mut self) -> (Vec<String>, bool) {
        let attempt = Box::pin(self.apply.attempt(&self.admin, self.registry.as_ref()));
        let Ok(outcome) = self.admin.client().env().timeout(ATTEMPT_MAX, attempt).await else {
            return (
                vec!["the changes take long, and the node goes on with them".to_owned()],
                true,
            );
        };
        outcome
            .made
            .iter()
            .take(LOGGED_MAX)
            .for_each(|line| tracing::info!("applied: {}", escape_control(line)));
        outcome
            .notes
            .iter()
            .take(LOGGED_MAX)
            .for_each(|note| tracing::info!("ottla apply: {}", escape_control(note)));
        self.status.set_waiting_topics(self.apply.waiting_topics.clone());
        if outcome.made.len() > LOGGED_MAX {
            tracing::info!("applied {} further changes", outcome.made.len() - LOGGED_MAX);
        }
        (
            outcome.differences.iter().map(|line| escape_control(line).into_owned()).collect(),
            outcome.is_waiting,
        )
    }

    fn report(&mut self, differences: Vec<String>) {
        let new =
            differences.iter().take(LOGGED_MAX).filter(|line| !self.differences.contains(line));
        new.for_each(|line| tracing::warn!("not applied: {line}"));
        self.report_extras();
        self.status.report(differences.clone());
        self.differences = differences;
    }
}

/// The highest replication factor that the settings name.
fn expected_brokers(config: &BrokerConfig) -> Option<usize> {
    let keys = ["default.replication.factor", "offsets.topic.replication.factor"];
    keys.iter().filter_map(|key| config.layers.set_value(key)?.trim().parse().ok()).max()
}

/// The only voter cannot know whether brokers will come. It does not wait for `KAFKA_CREATE_TOPICS` alone, whose usual example has three
/// replicas for one broker.
fn may_have_peers(config: &BrokerConfig) -> bool {
    let is_likely =
        config.layers.is_set("controller.listener.names") && !config.ottla.apply_files.is_empty();
    config.has_peers() || expected_brokers(config).map_or(is_likely, |count| count > 1)
}

#[cfg(feature = "schemas")]
fn local_registry(env: &OsEnv, parts: &Extensions) -> Option<LocalRegistry> {
    let routes: Arc<[_]> = ottla_http_registry::standalone_routes(Arc::clone(parts.get()?)).into();
    let env = env.clone();
    Some(Arc::new(move |method, target, json| {
        Box::pin(ottla_http::local::call(env.clone(), Arc::clone(&routes), method, target, json))
    }))
}

#[cfg(not(feature = "schemas"))]
fn local_registry(_: &OsEnv, _: &Extensions) -> Option<LocalRegistry> {
    None
}

const BROKERS_WAIT_MAX: Duration = Duration::from_secs(15);
const BROKERS_PAUSE: Duration = Duration::from_millis(250);
const ATTEMPT_MAX: Duration = Duration::from_secs(120);
const COMPARISON_PAUSE: Duration = Duration::from_secs(3);
const EXTRAS_PAUSE: Duration = Duration::from_secs(10);
const PAUSE_FACTOR: u32 = 50;
const LOGGED_MAX: usize = 100;
