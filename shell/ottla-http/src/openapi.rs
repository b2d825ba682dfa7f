//! The OpenAPI document of a table of routes.

use serde_json::{Map, Value, json};

use crate::route::{HttpRoute, RouteRight};

pub(crate) fn document<'a>(routes: impl Iterator<Item = &'a HttpRoute>) -> Value {
    let mut paths = json!({});
    for route in routes {
        paths[route.pattern][route.method.as_str().to_ascii_lowercase()] = operation(route);
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Ottla", "version": env!("CARGO_PKG_VERSION")},
        "paths": paths,
        "components": {
            "securitySchemes": {
                "password": {"type": "http", "scheme": "basic"},
                "token": {"type": "http", "scheme": "bearer"},
                "certificate": {"type": "mutualTLS"},
            },
            "schemas": {"Error": {
                "type": "object",
                "required": ["error_code", "message"],
                "properties": {"error_code": {"type": "integer"}, "message": {"type": "string"}},
            }},
        },
    })
}

fn operation(route: &HttpRoute) -> Value {
    let in_path = route.parameters(route.pattern).into_iter().flatten();
    let in_path = in_path.map(|(name, _)| {
        json!({"name": name, "in": "path", "required": true, "schema": {"type": "string", "minLength": 1}})
    });
    let in_query = route.query.iter().map(|(name, kind, description)| {
        json!({"name": name, "in": "query", "description": description, "schema": {"type": kind}})
    });
    let (status, media_type) = route.answers;
    let mut success = json!({"description": "Success"});
    if status != 204 {
        for media_type in route.other_answers.iter().chain([&media_type]) {
            success["content"][media_type] = json!({});
        }
    }
    let error = match route.error_type() {
        Some(media_type) => json!({media_type: {"schema": {"$ref": "#/components/schemas/Error"}}}),
        None => json!({"text/plain": {}}),
    };
    let (right, needs) = right(route.right);
    let mut operation = json!({
        "summary": route.summary,
        "description": format!("Rights: {needs}."),
        "x-ottla-right": right,
        "parameters": in_path.chain(in_query).collect::<Vec<_>>(),
        "responses": {status.to_string(): success, "default": {"description": "Failure", "content": error}},
    });
    if route.right != RouteRight::Open {
        // The empty entry says that a login is optional, because a node without users needs none.
        operation["security"] = json!([{"password": []}, {"token": []}, {"certificate": []}, {}]);
    }
    if let Some((media_types, schema)) = route.takes {
        let content =
            media_types.iter().map(|name| ((*name).to_owned(), json!({"schema": schema()})));
        operation["requestBody"] = json!({"content": content.collect::<Map<_, _>>()});
    }
    operation
}

/// Describes a route's required permission twice: as JSON for programs, and as text for people.
fn right(right: RouteRight) -> (Value, String) {
    let (operation, kind, name) = match right {
        RouteRight::Open => return (json!("open"), "none".to_owned()),
        RouteRight::Metrics => {
            return (
                json!("metrics"),
                "DESCRIBE on the cluster, if metrics need a login".to_owned(),
            );
        }
        RouteRight::Each(text) => return (json!("each"), text.to_owned()),
        RouteRight::Cluster(operation) => (operation, "cluster", "the cluster"),
        RouteRight::Topic(operation) => (operation, "topic", "the topic"),
        RouteRight::Group(operation) => (operation, "group", "the group"),
    };
    (
        json!({"operation": operation.to_string(), "resource": kind}),
        format!("{operation} on {name}"),
    )
}
