//! Validates a change of this broker's `ssl.*` and `sasl.*` settings, or of values with config provider placeholders, before
//! AlterConfigs or IncrementalAlterConfigs is forwarded. The controller cannot do that, because it cannot open this broker's files.
//! The other resources of the request are forwarded unchanged.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_config::alter::{self, AlterOp, Alteration};
use ottla_config::providers::{look_up_dynamic, needs_lookup};
use ottla_config::resolve::Overrides;
use ottla_config::secured::listener_prefix;
use ottla_config::{BrokerConfig, Scope, keys};
use ottla_env::{Disk, Env, FileKind};
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::ResourceType;
use ottla_protocol::acl::{AclResourceType, CLUSTER_NAME};
use ottla_protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, ResponseHeader,
};
use ottla_protocol::{ApiKey, Decoder, ErrorCode, Message, encode_to_bytes};
use ottla_trees::CollectTree;

use super::access::RequestAccess;
use super::answer::{self, ControllerAnswer, RequestError};
use super::body;
use super::context::RequestContext;
use crate::drivers::controller::ControllerRequest;
use crate::node::Node;
use crate::security::keyring::Keyring;
use crate::security::users;

/// Forwards the request with `forward`, without any change that this broker could not apply.
pub(super) async fn serve<
    R: SettingsRequest,
    E: Env,
    F: Future<Output = Result<ControllerAnswer, RequestError>>,
>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    body: Bytes,
    forward: impl FnOnce(Bytes) -> F,
) -> Result<ControllerAnswer, RequestError> {
    let version = context.version;
    let mut others: R = body::read(body.clone(), version)?;
    let mut refused = Vec::new();
    for of_all in [false, true] {
        let mut rest = others.clone();
        let own = rest.take_broker(node.identity.node_id, of_all);
        if let Some(fault) = fault(node, context, &own).await {
            let refusal = Refusal { code: ErrorCode::InvalidRequest, message: Some(fault.into()) };
            refused.push(own.refused(&refusal, version));
            others = rest;
        }
    }
    if refused.is_empty() {
        return forward(body).await;
    }
    let answer = forward(encode_to_bytes(&others, version)?).await?;
    let mut decoder = Decoder::new(answer.response.chunks.concat().into());
    let mut response =
        ResponseHeader::decode(&mut decoder, R::KEY.response_header_version(version))
            .and_then(|_| R::Response::decode(&mut decoder, version))
            .map_err(RequestError::Malformed)?;
    refused.into_iter().for_each(|more| R::join(&mut response, more));
    Ok(ControllerAnswer { response: answer::encode(R::KEY, context, &response)?, ..answer })
}

/// Why this broker cannot apply the change. `None` if it can, and also for errors that the controller detects itself.
async fn fault<R: SettingsRequest, E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    own: &R,
) -> Option<String> {
    let (alterations, of_all) = own.alterations()?;
    let config = node.config.get();
    let stored =
        if of_all { config.layers.dynamic_default() } else { config.layers.dynamic_broker() };
    let none = BTreeMap::new();
    let (kept, dropped) =
        if R::KEY == ApiKey::AlterConfigs { (&none, stored) } else { (stored, &none) };
    let names = alterations.iter().map(|one| one.name).chain(dropped.keys().map(String::as_str));
    let secured: Vec<String> =
        names.filter(|name| is_of_security(name)).map(str::to_owned).collect();
    let provided =
        alterations.iter().filter(|one| one.value.is_some_and(|text| needs_lookup(one.name, text)));
    let provided: Vec<String> = provided.map(|one| one.name.to_owned()).collect();
    // A client without the right must not make this node open a file.
    let may = RequestAccess::of(node, context, R::KEY)
        .is_none_or(|access| access.allows(AclResourceType::Cluster, CLUSTER_NAME));
    if secured.is_empty() && provided.is_empty() || !may {
        return None;
    }
    let settings = alter::altered(Scope::Broker, kept, &alterations).ok()?;
    let changed = alterations.iter().map(|one| one.name.to_owned()).collect();
    let trial = SettingsTrial { of_all, settings, changed, secured, provided };
    let keyring = Arc::clone(node.config.keyring());
    let env = node.env.clone();
    let tried = node.env.run_blocking(move || trial.run(&env, &keyring, &config)).await;
    tried.unwrap_or_else(|_| Err("the broker is stopping".to_owned())).err()
}

/// A change of dynamic settings that is not stored yet.
struct SettingsTrial {
    of_all: bool,
    /// All settings of the resource after the change.
    settings: Overrides,
    changed: Vec<String>,
    /// The changed or dropped keys of TLS and SASL.
    secured: Vec<String>,
    /// The changed keys with placeholders.
    provided: Vec<String>,
}

impl SettingsTrial {
    /// Tries the settings without applying them. Blocks, because it reads files.
    fn run<E: Env>(&self, env: &E, keyring: &Keyring, config: &BrokerConfig) -> Result<(), String> {
        let layers = &config.layers;
        let settings = self.settings.clone();
        let found = match self.of_all {
            true => look_up_dynamic(layers, layers.dynamic_broker().clone(), settings),
            false => look_up_dynamic(layers, settings, layers.dynamic_default().clone()),
        };
        if let Some((_, fault)) =
            found.faults.into_iter().find(|(key, _)| self.provided.contains(key))
        {
            return Err(fault);
        }
        // Error texts quote all values except passwords, but the client must not learn the contents of this node's files. So
        // conceal the values from config providers, including those that an earlier request has stored.
        let all = found.broker.iter().chain(&found.default);
        let stored = all.filter(|(key, value)| found.layers.is_concealed(key, value));
        let concealed = stored.map(|(key, _)| key).chain(&self.provided);
        let concealed = concealed.filter(|key| !is_password(key)).cloned().collect_set();
        self.check(env, keyring, config, [found.broker, found.default]).map_err(|fault| {
            if concealed.is_empty() {
                return fault;
            }
            format!(
                "this broker cannot use the change; the reason is hidden, because config providers return the values of {}",
                Vec::from_iter(concealed).join(", ")
            )
        })
    }

    fn check<E: Env>(
        &self,
        env: &E,
        keyring: &Keyring,
        config: &BrokerConfig,
        [own, all]: [Overrides; 2],
    ) -> Result<(), String> {
        let settings = if self.of_all { &all } else { &own };
        // Reject pipes: reading one could block forever, and its content would be gone at the next start.
        let is_pipe = |path: &String| {
            env.disk().metadata(Path::new(path)).is_ok_and(|found| found.kind == FileKind::Other)
        };
        let mut stores = self.changed.iter().filter(|name| name.ends_with("store.location"));
        if let Some(name) = stores.find(|name| settings.get(*name).is_some_and(is_pipe)) {
            return Err(format!("{name} is no regular file; save the store in one"));
        }
        // Leave out passwords that come from a config provider, because they may contain any characters.
        let changed = self
            .changed
            .iter()
            .filter(|name| !(is_password(name) && self.provided.contains(name)))
            .filter_map(|name| Some((name.clone(), settings.get(name)?.clone())));
        alter::check_broker(config, self.of_all, &changed.collect_map(), settings)
            .map_err(|refusal| refusal.message().to_owned())?;
        let Ok(next) = config.with_dynamic(own, all) else { return Ok(()) };
        if let Some(error) = users::check(&next).err().and_then(|mut errors| errors.pop()) {
            return Err(error.message);
        }
        let affects = |listener: &str| {
            self.secured.iter().any(|name| {
                keys::listener_base(name).is_none() || name.starts_with(&listener_prefix(listener))
            })
        };
        keyring.try_settings(env, &next.layers, affects)
    }
}

fn is_password(name: &str) -> bool {
    keys::find_broker(name).is_some_and(|key| key.sensitive())
}

fn is_of_security(name: &str) -> bool {
    keys::find_broker(name)
        .is_some_and(|key| key.name.starts_with("ssl.") || key.name.starts_with("sasl."))
}

/// The parts that AlterConfigs and IncrementalAlterConfigs have in common.
pub(super) trait SettingsRequest: ControllerRequest + Clone {
    /// Moves the resources that name this broker into a request of their own. With `of_all`, moves those that name all
    /// brokers and have placeholders.
    fn take_broker(&mut self, node_id: i32, of_all: bool) -> Self;

    /// The changes of the only resource, and whether they are for all brokers.
    fn alterations(&self) -> Option<(Vec<Alteration<'_>>, bool)>;

    fn join(response: &mut Self::Response, more: Self::Response);
}

macro_rules! settings_request {
    ($request:ident, |$config:ident| $op:expr) => {
        impl SettingsRequest for $request {
            fn take_broker(&mut self, node_id: i32, of_all: bool) -> Self {
                let own = self.resources.extract_if(.., |one| {
                    let mut values =
                        one.configs.iter().filter_map(|set| Some((&set.name, set.value.as_ref()?)));
                    ResourceType::from_code(one.resource_type) == Some(ResourceType::Broker)
                        && if of_all {
                            one.resource_name.is_empty()
                                && values.any(|(name, text)| needs_lookup(name, text))
                        } else {
                            one.resource_name.parse() == Ok(node_id)
                        }
                });
                Self { resources: own.collect(), ..Default::default() }
            }

            fn alterations(&self) -> Option<(Vec<Alteration<'_>>, bool)> {
                let [only] = &self.resources[..] else { return None };
                let all = only.configs.iter().map(|$config| {
                    Some(Alteration {
                        name: &$config.name,
                        op: $op,
                        value: $config.value.as_deref(),
                    })
                });
                Some((all.collect::<Option<_>>()?, only.resource_name.is_empty()))
            }

            fn join(response: &mut Self::Response, more: Self::Response) {
                response.responses.extend(more.responses);
            }
        }
    };
}

settings_request!(AlterConfigsRequest, |config| AlterOp::Set);
settings_request!(IncrementalAlterConfigsRequest, |config| AlterOp::from_code(
    config.config_operation
)?);
