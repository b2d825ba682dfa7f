//! The part of IncrementalAlterConfigs that the receiving node answers itself: changes of its log levels (KIP-412), and
//! subscriptions to client metrics whose patterns it cannot compile. The controller gets the other resources.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::image::ResourceType;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str};
use ottla_trees::CollectTree;

use super::access::{RequestAccess, message};
use super::answer::{self, ControllerAnswer, RequestError};
use super::audited;
use super::body;
use super::context::RequestContext;
use super::forward;
use super::table::CallFuture;
use crate::loggers::LOG_LEVELS;
use crate::node::Node;
use crate::telemetry;

const KEY: ApiKey = ApiKey::IncrementalAlterConfigs;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type LocalOutcome<T = ()> = Result<T, (ErrorCode, Option<Str>)>;

/// Serves the request. `decide` sends a request body to the active controller.
pub(super) async fn serve<'a, E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    body: Bytes,
    decide: impl FnOnce(Bytes) -> CallFuture<'a, ControllerAnswer>,
) -> Result<ControllerAnswer, RequestError> {
    let mut request: IncrementalAlterConfigsRequest = body::read(body.clone(), context.version)?;
    let own = take_own(node, context, &mut request);
    if own.iter().all(Option::is_none) {
        return decide(body).await;
    }
    for done in own.iter().flatten().filter(|own| own.error_code == 0 && !request.validate_only) {
        let change = audited::change("BROKER_LOGGER", &done.resource_name, "", 0);
        audited::record(node, context, KEY, &[change]);
    }
    let mut response = IncrementalAlterConfigsResponse::default();
    if !request.resources.is_empty() {
        response = forward::decide_part(KEY, context, &request, decide).await?;
    }
    let mut decided = std::mem::take(&mut response.responses).into_iter();
    response.responses = own.into_iter().filter_map(|own| own.or_else(|| decided.next())).collect();
    Ok(answer::encode(KEY, context, &response)?.into())
}

/// Handles the resources that this node answers itself, and removes them from the request. The result has one entry for each
/// resource of the original request, with `None` for those that go to the controller.
fn take_own<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    request: &mut IncrementalAlterConfigsRequest,
) -> Vec<Option<AlterConfigsResourceResponse>> {
    let access = RequestAccess::of(node, context, KEY);
    let check_rights = || {
        access
            .as_ref()
            .map_or(Ok(()), |access| access.check_cluster())
            .map_err(|error| (error, message(error)))
    };
    let loggers = request
        .resources
        .iter()
        .filter(|asked| asked.resource_type == ResourceType::BrokerLogger.code());
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<Str> = loggers
        .map(|asked| &asked.resource_name)
        .filter(|name| !seen.insert(*name))
        .cloned()
        .collect_set();
    let mut answers = Vec::new();
    request.resources.retain(|asked| {
        let outcome = match ResourceType::from_code(asked.resource_type) {
            Some(ResourceType::BrokerLogger) if repeated.contains(&asked.resource_name) => {
                Some(invalid("Each resource must appear at most once.".into()))
            }
            Some(ResourceType::BrokerLogger) => Some(
                check_rights()
                    .and_then(|()| set_levels(node, context, asked, request.validate_only)),
            ),
            Some(ResourceType::ClientMetrics) => {
                check_rights().and_then(|()| check_patterns(asked)).err().map(Err)
            }
            _ => None,
        };
        let is_left = outcome.is_none();
        answers.push(outcome.map(|outcome| {
            let (error, error_message) = outcome.err().unwrap_or((ErrorCode::None, None));
            let resource_type = asked.resource_type;
            let resource_name = asked.resource_name.clone();
            AlterConfigsResourceResponse {
                error_code: error.code(),
                error_message,
                resource_type,
                resource_name,
                ..Default::default()
            }
        }));
        is_left
    });
    answers
}

fn check_patterns(asked: &AlterConfigsResource) -> LocalOutcome {
    let added = asked
        .configs
        .iter()
        .filter(|one| one.name.as_str() == "match" && matches!(one.config_operation, SET | APPEND));
    match added
        .filter_map(|one| one.value.as_ref())
        .find_map(|text| telemetry::selectors(text).err())
    {
        Some(pattern) => wrong_value(format!("Illegal client matching pattern: {pattern}")),
        None => Ok(()),
    }
}

/// Changes the log levels. If one change is invalid, none is made.
fn set_levels<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    asked: &AlterConfigsResource,
    validate_only: bool,
) -> LocalOutcome {
    let mut seen = BTreeSet::new();
    if !asked.configs.iter().all(|one| seen.insert(&one.name)) {
        return invalid("Error due to duplicate config keys".into());
    }
    let own = node.identity.node_id;
    let name = &asked.resource_name;
    match name.parse::<i32>() {
        Ok(id) if id == own => {}
        Ok(id) => return invalid(format!("Unexpected node id. Expected {own}, but received {id}")),
        Err(_) => return invalid(format!("Node id must be an integer, but it is: {name}")),
    }
    let Some(loggers) = node.loggers.get() else {
        return invalid(
            "This node is still starting, or the program that embeds it controls its log.".into(),
        );
    };
    let known = loggers.levels();
    let changes =
        asked.configs.iter().map(|one| change(one, &known)).collect::<LocalOutcome<Vec<_>>>()?;
    if validate_only {
        return Ok(());
    }
    for (logger, level) in changes {
        let user = context.principal.name.as_str();
        let to = level.unwrap_or("its default");
        tracing::info!(user, "a client sets the log level of {logger} to {to}");
        loggers.set_level(logger, level);
    }
    Ok(())
}

/// Validates one requested change. Returns the logger and its new level, or no level if the change is a deletion.
fn change(
    asked: &AlterableConfig,
    known: &[(&'static str, &'static str)],
) -> LocalOutcome<(&'static str, Option<&'static str>)> {
    let name = asked.name.as_str();
    let forbidden = |operation: &str| {
        invalid(format!("{operation} is not allowed for the BROKER_LOGGER resource"))
    };
    let level = match (asked.config_operation, asked.value.as_deref()) {
        (DELETE, _) if name == "root" => {
            return invalid("Removing the log level of the root logger is not allowed".into());
        }
        (DELETE, _) => None,
        (_, None) => return invalid(format!("Null value not supported for : {name}")),
        (SET, level) => level,
        (APPEND, _) => return forbidden("APPEND operation"),
        (SUBTRACT, _) => return forbidden("SUBTRACT operation"),
        (other, _) => return forbidden(&format!("Unknown operation type {other}")),
    };
    let Some((logger, _)) = known.iter().find(|(logger, _)| *logger == name) else {
        return wrong_value(format!("Logger {name} does not exist!"));
    };
    match (level, LOG_LEVELS.into_iter().find(|known| Some(*known) == level)) {
        (Some(level), None) => wrong_value(format!(
            "Cannot set the log level of {name} to {level} as it is not a supported log level. \
             Valid log levels are {}",
            LOG_LEVELS.join(", ")
        )),
        (_, level) => Ok((logger, level)),
    }
}

fn invalid<T>(message: String) -> LocalOutcome<T> {
    Err((ErrorCode::InvalidRequest, Some(message.into())))
}

fn wrong_value<T>(message: String) -> LocalOutcome<T> {
    Err((ErrorCode::InvalidConfig, Some(message.into())))
}
