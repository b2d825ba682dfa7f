//! The ACL routes of the REST proxy, version 3.

use std::fmt::Display;

use hyper::StatusCode;
use hyper::header::{HeaderValue, LOCATION};
use ottla_client::admin::{
    AclBinding, AclFilter, AclNames, AclOperation, AclPatternType, AclPermission, AclResourceType,
};
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::{HttpCall, escaped};
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::fields::{BodyObject, Posted, PostedList};
use serde::Deserialize;
use serde_json::{Value, json};

use super::links::ClusterCall;

pub(super) const FILTER: &[(&str, &str, &str)] = &[
    (
        "resource_type",
        "string",
        "TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN, USER or ANY",
    ),
    ("resource_name", "string", "All names if it is left out"),
    ("pattern_type", "string", "LITERAL, PREFIXED, MATCH or ANY"),
    ("principal", "string", "For example User:ann"),
    ("host", "string", "An address, or *"),
    ("operation", "string", "For example READ, or ANY"),
    ("permission", "string", "ALLOW, DENY or ANY"),
];

#[derive(Deserialize)]
struct AclBody {
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

impl BodyObject for AclBody {}

#[derive(Deserialize)]
struct AclListBody {
    data: PostedList<AclBody>,
}

impl BodyObject for AclListBody {}

pub(super) fn list_schema() -> Value {
    json!({"type": "object", "required": ["data"], "properties": {"data": {"type": "array", "items": schema()}}})
}

pub(super) fn schema() -> Value {
    json!({"type": "object", "required": FILTER.iter().map(|(name, ..)| *name).collect::<Vec<_>>(), "properties": {
        "resource_type": {"enum": names(AclResourceType::VALUES)},
        "resource_name": {"type": "string"},
        "pattern_type": {"enum": names(AclPatternType::VALUES)},
        "principal": {"type": "string"},
        "host": {"type": "string"},
        "operation": {"enum": names(AclOperation::VALUES)},
        "permission": {"enum": names(AclPermission::VALUES)},
    }})
}

pub(super) async fn list(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let found = matching(&cluster).await?;
    let all = || found.iter().map(|acl| resource(&cluster, acl));
    cluster.long_list("KafkaAcl", found.len(), all).await
}

pub(super) async fn create(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let acl = binding(cluster.call.json::<Posted<_>>()?.0)?;
    cluster.admin.create_acls(std::slice::from_ref(&acl)).await?;
    let described = resource(&cluster, &acl);
    let mut answer = answer::json(JSON, &described)?;
    let location = described["metadata"]["self"].as_str().map(HeaderValue::from_str);
    answer.headers_mut().extend(location.and_then(Result::ok).map(|url| (LOCATION, url)));
    Ok(answer::with_status(StatusCode::CREATED, answer))
}

pub(super) async fn create_all(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    let Posted(AclListBody { data }) = cluster.call.json()?;
    let acls = data.0.into_iter().map(binding).collect::<HttpResult<Vec<_>>>()?;
    if !acls.is_empty() {
        cluster.admin.create_acls(&acls).await?;
    }
    Ok(answer::empty())
}

fn binding(body: AclBody) -> HttpResult<AclBinding> {
    Ok(AclBinding {
        resource_type: named(AclResourceType::VALUES, &body.resource_type)?,
        name: body.resource_name.into(),
        pattern_type: named(AclPatternType::VALUES, &body.pattern_type)?,
        principal: body.principal.into(),
        host: body.host.into(),
        operation: named(AclOperation::VALUES, &body.operation)?,
        permission: named(AclPermission::VALUES, &body.permission)?,
    })
}

pub(super) async fn delete(cluster: ClusterCall) -> HttpResult<HttpResponse> {
    // A forgotten query must not delete all ACLs.
    for name in ["resource_type", "pattern_type", "operation", "permission"] {
        cluster
            .call
            .queries(name)
            .next()
            .ok_or_else(|| HttpError::new(400, format!("set {name}; ANY matches all")))?;
    }
    let filters: Vec<AclFilter> =
        matching(&cluster).await?.into_iter().map(AclFilter::from).collect();
    let deleted =
        if filters.is_empty() { Vec::new() } else { cluster.admin.delete_acls(&filters).await? };
    answer::json(
        JSON,
        &json!({"data": deleted.iter().map(|acl| resource(&cluster, acl)).collect::<Vec<_>>()}),
    )
}

/// Lists the ACLs that match the query. The pattern type and the resource name are filtered here, because the admin client's filter
/// cannot have one of them without the other.
async fn matching(cluster: &ClusterCall) -> HttpResult<Vec<AclBinding>> {
    let call = &cluster.call;
    let text = |name| call.queries(name).next().filter(|text| !text.is_empty());
    let is_match = text("pattern_type").is_some_and(|text| text.eq_ignore_ascii_case("MATCH"));
    let pattern_type =
        if is_match { None } else { chosen(call, "pattern_type", AclPatternType::VALUES)? };
    let mut name = text("resource_name");
    let filter = AclFilter {
        resource_type: chosen(call, "resource_type", AclResourceType::VALUES)?,
        names: name.take_if(|_| is_match).map(|name| AclNames::ApplyingTo(name.into())),
        principal: text("principal").map(Into::into),
        host: text("host").map(Into::into),
        operation: chosen(call, "operation", AclOperation::VALUES)?,
        permission: chosen(call, "permission", AclPermission::VALUES)?,
    };
    let mut found = cluster.admin.list_acls(&filter).await?;
    found.retain(|acl| {
        pattern_type.is_none_or(|wanted| acl.pattern_type == wanted)
            && name.as_ref().is_none_or(|wanted| acl.name == *wanted)
    });
    Ok(found)
}

fn chosen<T: Display + Copy>(
    call: &HttpCall,
    parameter: &str,
    values: &[T],
) -> HttpResult<Option<T>> {
    let text = call.queries(parameter).next().filter(|text| !text.eq_ignore_ascii_case("ANY"));
    text.map(|text| named(values, &text)).transpose()
}

fn named<T: Display + Copy>(values: &[T], text: &str) -> HttpResult<T> {
    let found = values.iter().copied().find(|value| value.to_string().eq_ignore_ascii_case(text));
    found.ok_or_else(|| {
        HttpError::new(400, format!("{text:?} is none of {}", names(values).join(", ")))
    })
}

fn names<T: Display>(values: &[T]) -> Vec<String> {
    values.iter().map(T::to_string).collect()
}

fn resource(cluster: &ClusterCall, acl: &AclBinding) -> Value {
    let AclBinding { resource_type, name, pattern_type, principal, host, operation, permission } =
        acl;
    let values = [
        resource_type.name(),
        name,
        pattern_type.name(),
        principal,
        host,
        operation.name(),
        permission.name(),
    ];
    let pairs = || FILTER.iter().map(|(name, ..)| *name).zip(values);
    let query: Vec<String> =
        pairs().map(|(name, value)| format!("{name}={}", escaped(value))).collect();
    cluster.resource("KafkaAcl", &format!("/acls?{}", query.join("&")), &[], pairs().collect())
}
