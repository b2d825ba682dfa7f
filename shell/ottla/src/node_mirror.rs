//! The mirror that runs inside a node and copies topics between clusters, configured by `ottla.mirror.*`. It needs no credentials
//! for the node's own cluster, and ACLs do not apply to it there.

use std::convert::Infallible;
use std::path::Path;

use ottla_broker::Broker;
use ottla_broker::callers::HttpCaller;
use ottla_client::Client;
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::MirrorPage;
use ottla_mirror::{Mirror, MirrorOptions, NameChoice};
use ottla_tools::commands::endpoint;

use crate::mirror::CLIENT_ID;

/// The mirror of a node, if it has one. Its settings have been checked.
pub(crate) struct NodeMirror(Option<CheckedMirror>);

/// The running mirror of a node. It holds `None` if the node has no mirror, or after the mirror has ended.
pub(crate) struct RunningMirror(Option<Mirror>);

struct CheckedMirror {
    other: Client<OsEnv>,
    is_outgoing: bool,
    options: MirrorOptions,
}

impl NodeMirror {
    pub(crate) fn read(env: &OsEnv, config: &BrokerConfig) -> Result<NodeMirror, String> {
        let keys = &config.ottla;
        let address = match (&keys.mirror_to, &keys.mirror_from) {
            (None, None) if keys.mirror_topics.is_empty() => return Ok(NodeMirror(None)),
            (Some(address), None) | (None, Some(address)) => address,
            _ => {
                return Err("a mirror needs either ottla.mirror.to or ottla.mirror.from".to_owned());
            }
        };
        if keys.mirror_topics.is_empty() {
            return Err("a mirror needs ottla.mirror.topics; .* stands for all".to_owned());
        }
        if !config.is_broker() {
            return Err("ottla.mirror.*: this node is only a controller; set the keys on a broker"
                .to_owned());
        }
        let named = |fault| format!("ottla.mirror.*: {fault}");
        let options = MirrorOptions {
            name: keys.mirror_name.clone(),
            topics: NameChoice::new(&keys.mirror_topics, &keys.mirror_exclude).map_err(named)?,
            groups: NameChoice::new(&keys.mirror_groups, &[]).map_err(named)?,
            prefix: keys.mirror_prefix.clone().unwrap_or_default(),
            bytes_per_second: keys.mirror_rate.unsigned_abs(),
            replication_factor: i16::try_from(keys.mirror_replicas)
                .ok()
                .filter(|count| *count >= 0),
            until_caught_up: false,
            never_gives_up: true,
            without_schemas: !keys.mirror_schemas,
            keeps_settings: keys.mirror_keeps_settings,
            allows_other_writers: true,
            with_acls: keys.mirror_acls,
            with_quotas: keys.mirror_quotas,
            node_id: Some(config.node_id),
        };
        options.check().map_err(named)?;
        let file = keys.mirror_client_file.as_deref().map(Path::new);
        let other = endpoint::client(env, CLIENT_ID, (address, file)).map_err(named)?;
        Ok(NodeMirror(Some(CheckedMirror {
            other,
            is_outgoing: keys.mirror_to.is_some(),
            options,
        })))
    }

    pub(crate) fn start(self, broker: &Broker<OsEnv>) -> RunningMirror {
        let Some(CheckedMirror { other, is_outgoing, options }) = self.0 else {
            return RunningMirror(None);
        };
        let own = ottla_on_os::client_of(&broker.callers(), &HttpCaller::node());
        let env = own.env().clone();
        let mirror = match is_outgoing {
            true => Mirror::start(own, other, options),
            false => Mirror::start(other, own, options),
        };
        let progress = mirror.progress().clone();
        broker.attach_mirror(Box::new(move || progress.problems(env.now())));
        RunningMirror(Some(mirror))
    }
}

impl RunningMirror {
    pub(crate) fn page(&self, env: &OsEnv) -> Option<MirrorPage> {
        self.0.as_ref().map(|mirror| crate::mirror::page(env, mirror))
    }

    /// Logs the end of the mirror. The node goes on without it.
    pub(crate) async fn watch(&mut self) -> Infallible {
        if let Some(running) = &mut self.0 {
            if let Err(error) = running.ended().await {
                tracing::error!(
                    "this node's mirror has ended, until the node's next start: {error}"
                );
            }
            self.0 = None;
        }
        std::future::pending().await
    }

    /// Lets the mirror commit, so that readers of the target need not wait for its transaction's time-out.
    pub(crate) async fn stop(self) {
        if let Some(mut mirror) = self.0 {
            mirror.stop();
            let _next_start_goes_on = mirror.ended().await;
        }
    }
}
