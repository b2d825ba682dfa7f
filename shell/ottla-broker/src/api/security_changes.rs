//! A broker tries a change of its own `ssl.*` and `sasl.*` settings before it forwards AlterConfigs or
//! IncrementalAlterConfigs: the controller cannot open this broker's files. The other resources of the request go on.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_config::alter::{self, AlterOp, Alteration};
use ottla_config::secured::listener_prefix;
use ottla_config::{Scope, keys};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::ResourceType;
use ottla_protocol::acl::{AclResourceType, CLUSTER_NAME};
use ottla_protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, ResponseHeader,
};
use ottla_protocol::{ApiKey, Decoder, ErrorCode, Message, encode_to_bytes};

use super::access::RequestAccess;
use super::answer::{self, ControllerAnswer, RequestError};
use super::body;
use super::context::RequestContext;
use crate::drivers::controller::ControllerRequest;
use crate::node::Node;
use crate::security::users;

/// Has `forward` answer the request, without a change that this broker could not put into force.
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
    let own = others.take_broker(node.identity.node_id);
    let Some(fault) = fault(node, context, &own).await else { return forward(body).await };
    let refusal = Refusal { code: ErrorCode::InvalidRequest, message: Some(fault.into()) };
    let answer = forward(encode_to_bytes(&others, version)?).await?;
    let mut decoder = Decoder::new(answer.response.chunks.concat().into());
    let mut response =
        ResponseHeader::decode(&mut decoder, R::KEY.response_header_version(version))
            .and_then(|_| R::Response::decode(&mut decoder, version))
            .map_err(RequestError::Malformed)?;
    R::join(&mut response, own.refused(&refusal, version));
    Ok(ControllerAnswer { response: answer::encode(R::KEY, context, &response)?, ..answer })
}

/// `None` also for the faults that the controller finds itself.
async fn fault<R: SettingsRequest, E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    own: &R,
) -> Option<String> {
    let (alterations, config) = (own.alterations()?, node.config.get());
    let (stored, none) = (config.layers.dynamic_broker(), BTreeMap::new());
    let (kept, dropped) =
        if R::KEY == ApiKey::AlterConfigs { (&none, stored) } else { (stored, &none) };
    let names = alterations.iter().map(|one| one.name).chain(dropped.keys().map(String::as_str));
    let names: Vec<String> = names.filter(|name| is_of_security(name)).map(str::to_owned).collect();
    // A client without the right must not make this node open a file.
    let may = RequestAccess::of(node, context, R::KEY)
        .is_none_or(|access| access.allows(AclResourceType::Cluster, CLUSTER_NAME));
    if names.is_empty() || !may {
        return None;
    }
    let settings = alter::altered(Scope::Broker, kept, &alterations).ok()?;
    let changed = alterations
        .iter()
        .filter_map(|one| Some((one.name.to_owned(), settings.get(one.name)?.clone())));
    let checked = alter::check_broker(&config, false, &changed.collect(), &settings);
    if let Err(refusal) = checked {
        return Some(refusal.message().to_owned());
    }
    let next = config.with_dynamic(settings, config.layers.dynamic_default().clone()).ok()?;
    if let Err(mut errors) = users::check(&next) {
        return errors.pop().map(|error| error.message);
    }
    let affects = move |listener: &str| {
        names.iter().any(|name| {
            keys::listener_base(name).is_none() || name.starts_with(&listener_prefix(listener))
        })
    };
    let (keyring, env) = (Arc::clone(node.config.keyring()), node.env.clone());
    let tried =
        node.env.run_blocking(move || keyring.try_settings(&env, &next.layers, affects)).await;
    tried.unwrap_or_else(|_| Err("the broker is stopping".to_owned())).err()
}

fn is_of_security(name: &str) -> bool {
    keys::find_broker(name)
        .is_some_and(|key| key.name.starts_with("ssl.") || key.name.starts_with("sasl."))
}

/// The parts that the two requests have in common.
pub(super) trait SettingsRequest: ControllerRequest {
    /// Moves the resources that name this broker into a request of their own.
    fn take_broker(&mut self, node_id: i32) -> Self;

    /// The changes of the only resource.
    fn alterations(&self) -> Option<Vec<Alteration<'_>>>;

    fn join(response: &mut Self::Response, more: Self::Response);
}

macro_rules! settings_request {
    ($request:ident, |$config:ident| $op:expr) => {
        impl SettingsRequest for $request {
            fn take_broker(&mut self, node_id: i32) -> Self {
                let own = self.resources.extract_if(.., |one| {
                    ResourceType::from_code(one.resource_type) == Some(ResourceType::Broker)
                        && one.resource_name.parse() == Ok(node_id)
                });
                Self { resources: own.collect(), ..Default::default() }
            }

            fn alterations(&self) -> Option<Vec<Alteration<'_>>> {
                let [only] = &self.resources[..] else { return None };
                let all = only.configs.iter().map(|$config| {
                    Some(Alteration {
                        name: &$config.name,
                        op: $op,
                        value: $config.value.as_deref(),
                    })
                });
                all.collect()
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
