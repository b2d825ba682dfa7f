//! The routes about the registry as a whole.

use ottla_http::answer::{self, HttpResponse};
use ottla_http::error::HttpResult;
use serde_json::json;

use super::request::SchemaCall;
use super::schema_response::show;

pub(super) async fn formats(_: SchemaCall) -> HttpResult<HttpResponse> {
    show(&["JSON", "PROTOBUF", "AVRO"])
}

/// Returns an empty list of associations between topics and subjects. Serializers then derive the subject from the topic's name.
pub(super) async fn associations(_: SchemaCall) -> HttpResult<HttpResponse> {
    show(&json!([]))
}

pub(super) async fn contexts(call: SchemaCall) -> HttpResult<HttpResponse> {
    let prefix = call.http.queries("contextPrefix").next().unwrap_or_default();
    let all = call.registry.read(|registry| Ok(registry.contexts())).await?;
    show(&call.page(all.into_iter().filter(|name| name.starts_with(&prefix)))?)
}

pub(super) async fn delete_context(call: SchemaCall) -> HttpResult<HttpResponse> {
    call.require_administrator()?;
    call.write(|registry| registry.delete_context(call.http.parameter("context"))).await?;
    Ok(answer::empty())
}

pub(super) async fn identity(call: SchemaCall) -> HttpResult<HttpResponse> {
    if call.registry.cluster_id().is_none() {
        call.registry.catch_up().await?;
    }
    let cluster = call.registry.cluster_id();
    let group = call.registry.options().group.as_str();
    let clusters = json!({"kafka-cluster": cluster.as_deref(), "schema-registry-cluster": group});
    show(&json!({"scope": {"path": [], "clusters": clusters}, "id": ""}))
}

pub(super) async fn version(_: SchemaCall) -> HttpResult<HttpResponse> {
    show(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "ottla"}))
}

pub(super) async fn root(_: SchemaCall) -> HttpResult<HttpResponse> {
    show(&json!({}))
}

pub(super) async fn alive(_: SchemaCall) -> HttpResult<HttpResponse> {
    Ok(answer::whole(answer::TEXT, "alive\n"))
}

pub(super) async fn ready(call: SchemaCall) -> HttpResult<HttpResponse> {
    call.registry.read_known(|_| Ok(())).await?;
    Ok(answer::whole(answer::TEXT, "ready\n"))
}
