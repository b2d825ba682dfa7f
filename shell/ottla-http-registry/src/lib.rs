//! The routes of the schema registry: Confluent's API. Access to a subject is decided by the ACLs of its topic (ADR 38).

use std::sync::Arc;

use hyper::Method;
use ottla_http::answer::HttpResponse;
use ottla_http::error::HttpResult;
use ottla_http::route::{BodySchema, HttpRoute, RouteRight};
use ottla_registry::SchemaRegistry;
use serde_json::{Value, json};

mod schema_response;

mod extras;

mod request;

mod ids;

mod subjects;

mod settings;

mod about;

use request::SchemaCall;

/// The routes for a registry that runs inside a node.
pub fn routes() -> Vec<HttpRoute> {
    builder(None).routes
}

/// All routes of a standalone registry process.
pub fn standalone_routes(registry: Arc<SchemaRegistry>) -> Vec<HttpRoute> {
    let mut builder = builder(Some(registry));
    let ready = "Succeeds once the schemas are read";
    builder.add(
        (Method::GET, &["/"]),
        ANY_USER,
        "An empty object, as in Confluent's registry",
        &[],
        None,
        about::root,
    );
    builder.add((Method::GET, &["/healthz"]), ANY_USER, "Succeeds", &[], None, about::alive);
    builder.add((Method::GET, &["/readyz"]), ANY_USER, ready, &[], None, about::ready);
    builder.routes
}

/// Builds the routes of the API. Most are added twice: with and without the prefix `/contexts/{context}`.
fn builder(standalone: Option<Arc<SchemaRegistry>>) -> RouteBuilder {
    let mut builder = RouteBuilder { standalone, routes: Vec::new() };
    builder.ids();
    builder.subjects();
    builder.changes();
    builder.settings();
    builder.about();
    builder
}

struct RouteBuilder {
    /// The registry of a standalone process. `None` inside a node, where each request uses the node's registry.
    standalone: Option<Arc<SchemaRegistry>>,
    routes: Vec<HttpRoute>,
}

/// The name, the type and the description of a query parameter, for the OpenAPI document.
type QueryParameter = (&'static str, &'static str, &'static str);

/// A method with two paths: the given path, and the same path below `/contexts/{context}`.
macro_rules! with_context {
    ($method:ident $path:literal) => {
        (Method::$method, &[$path, concat!("/contexts/{context}", $path)])
    };
}

// The permissions that routes need, as the OpenAPI document describes them.
const ANY_USER: &str = "none beyond the login";
const DESCRIBE: &str = "DESCRIBE on the subject's topic";
const DESCRIBE_ANY: &str = "DESCRIBE on the topic of a subject with this schema";
const LISTS: &str = "the list has the subjects whose topic the caller may DESCRIBE";
const WRITE: &str = "WRITE on the subject's topic, and DESCRIBE on those of its references";
const DELETE: &str = "DELETE on the subject's topic";
const ALTER: &str =
    "ALTER_CONFIGS on the subject's topic; for a context, ALTER_CONFIGS on the cluster";
const ALTER_ALL: &str = "ALTER_CONFIGS on the cluster";

const DELETED: QueryParameter = ("deleted", "boolean", "Also soft-deleted versions");
const DELETED_ONLY: QueryParameter = ("deletedOnly", "boolean", "Only soft-deleted versions");
const FORMAT: QueryParameter = (
    "format",
    "string",
    "serialized gives Protobuf as a descriptor in base64; resolved writes out the references of Avro",
);
const REFERENCES: QueryParameter =
    ("referenceFormat", "string", "qualified names the context of each reference");
const TOPIC: QueryParameter = ("topic", "string", "A topic whose settings may name the context");
const RECURSIVE: QueryParameter =
    ("recursive", "boolean", "Of a context: also the modes of its subjects");
const SUBJECT_HINT: QueryParameter =
    ("subject", "string", "A subject or a context in which the id is valid");
const NORMALIZE: QueryParameter =
    ("normalize", "boolean", "Ignores the order of properties and imports");
const PREFIX: QueryParameter = ("subjectPrefix", "string", "Only subjects that begin like this");
const OFFSET: QueryParameter = ("offset", "integer", "Entries to skip");
const LIMIT: QueryParameter = ("limit", "integer", "Most entries");
const PERMANENT: QueryParameter = ("permanent", "boolean", "Deletes for good, after a soft delete");
const INHERITED: QueryParameter =
    ("defaultToGlobal", "boolean", "The value in force, if none is set");
const FORCE: QueryParameter = ("force", "boolean", "Begins an import although schemas exist");

impl RouteBuilder {
    #[rustfmt::skip]
    fn ids(&mut self) {
        const LATEST: QueryParameter = ("latestOnly", "boolean", "Only the latest version of each subject");
        const ALIASES: QueryParameter = ("aliases", "boolean", "Adds the aliases of each subject, and finds subjects by them");
        const RULE: QueryParameter = ("ruleType", "string", "Only versions with a rule of this type");
        const MAX_ID: QueryParameter = ("fetchMaxId", "boolean", "Adds the highest id of the context");
        self.add(with_context!(GET "/schemas"), LISTS, "All versions of a context", &[PREFIX, DELETED, LATEST, ALIASES, RULE, OFFSET, LIMIT], None, ids::all);
        self.add(with_context!(GET "/schemas/ids/{id}"), DESCRIBE_ANY, "The schema with an id", &[SUBJECT_HINT, TOPIC, FORMAT, REFERENCES, MAX_ID], None, ids::schema);
        self.add(with_context!(GET "/schemas/ids/{id}/schema"), DESCRIBE_ANY, "Only the text of the schema", &[SUBJECT_HINT, FORMAT], None, ids::text);
        self.add(with_context!(GET "/schemas/ids/{id}/subjects"), DESCRIBE_ANY, "The subjects with an id", &[SUBJECT_HINT, DELETED, OFFSET, LIMIT], None, ids::subjects);
        self.add(with_context!(GET "/schemas/ids/{id}/versions"), DESCRIBE_ANY, "The versions with an id", &[SUBJECT_HINT, DELETED, OFFSET, LIMIT], None, ids::versions);
        self.add(with_context!(GET "/schemas/guids/{guid}"), DESCRIBE_ANY, "The schema with a guid", &[FORMAT], None, ids::schema);
        self.add(with_context!(GET "/schemas/guids/{guid}/ids"), DESCRIBE_ANY, "The schema's id in each context", &[OFFSET, LIMIT], None, ids::of_guid);
    }

    #[rustfmt::skip]
    fn subjects(&mut self) {
        const KEY: QueryParameter = ("key", "string", "A property of the metadata; may be repeated");
        const VALUE: QueryParameter = ("value", "string", "The value of each key");
        const VERBOSE: QueryParameter = ("verbose", "boolean", "Adds the reasons");
        const NEGATIVE: QueryParameter = ("deletedAsNegative", "boolean", "Gives soft-deleted versions a minus sign");
        self.add(with_context!(GET "/subjects"), LISTS, "The subjects", &[PREFIX, DELETED, DELETED_ONLY, OFFSET, LIMIT], None, subjects::names);
        self.add(with_context!(GET "/subjects/{subject}/versions"), DESCRIBE, "The versions of a subject", &[DELETED, DELETED_ONLY, NEGATIVE, OFFSET, LIMIT], None, subjects::versions);
        self.add(with_context!(GET "/subjects/{subject}/versions/{version}"), DESCRIBE, "A version, or the latest", &[DELETED, FORMAT, REFERENCES, TOPIC], None, subjects::version);
        self.add(with_context!(GET "/subjects/{subject}/versions/{version}/schema"), DESCRIBE, "Only the text of the schema", &[DELETED, FORMAT], None, subjects::text);
        self.add(with_context!(GET "/subjects/{subject}/versions/{version}/referencedby"), DESCRIBE, "The ids of the schemas that refer to it", &[DELETED, OFFSET, LIMIT], None, subjects::referrers);
        self.add(with_context!(GET "/subjects/{subject}/metadata"), DESCRIBE, "The latest version with this metadata", &[KEY, VALUE, DELETED, FORMAT], None, subjects::with_metadata);
        self.add(with_context!(POST "/subjects/{subject}"), DESCRIBE, "Finds the version with a schema", &[NORMALIZE, DELETED, FORMAT], Some(schema_body), subjects::look_up);
        self.add(with_context!(POST "/compatibility/subjects/{subject}/versions"), DESCRIBE, "Checks a schema as a registration would", &[NORMALIZE, VERBOSE], Some(schema_body), subjects::check);
        self.add(with_context!(POST "/compatibility/subjects/{subject}/versions/{version}"), DESCRIBE, "Checks a schema against one version", &[NORMALIZE, VERBOSE], Some(schema_body), subjects::check);
    }

    #[rustfmt::skip]
    fn changes(&mut self) {
        const UNCHECKED: QueryParameter = ("force", "boolean", "Skips the check of compatibility; needs ALTER_CONFIGS");
        self.add(with_context!(POST "/subjects/{subject}/versions"), WRITE, "Registers a schema", &[NORMALIZE, FORMAT, UNCHECKED], Some(schema_body), subjects::register);
        self.add(with_context!(DELETE "/subjects/{subject}"), DELETE, "Deletes a subject", &[PERMANENT], None, subjects::delete);
        self.add(with_context!(DELETE "/subjects/{subject}/versions/{version}"), DELETE, "Deletes a version", &[PERMANENT], None, subjects::delete_version);
    }

    #[rustfmt::skip]
    fn settings(&mut self) {
        const IMPORT: &str = "ALTER_CONFIGS on the subject's topic; for a context or the mode IMPORT, ALTER_CONFIGS on the cluster";
        self.add(with_context!(GET "/config"), ANY_USER, "The default settings", &[INHERITED], None, settings::get);
        self.add(with_context!(PUT "/config"), ALTER_ALL, "Changes the default settings", &[], Some(config_body), settings::put);
        self.add(with_context!(DELETE "/config"), ALTER_ALL, "Resets the default settings", &[], None, settings::delete);
        self.add(with_context!(GET "/config/{subject}"), DESCRIBE, "The settings of a subject", &[INHERITED], None, settings::get);
        self.add(with_context!(PUT "/config/{subject}"), ALTER, "Changes the settings of a subject", &[], Some(config_body), settings::put);
        self.add(with_context!(DELETE "/config/{subject}"), ALTER, "Removes the settings of a subject", &[], None, settings::delete);
        self.add(with_context!(GET "/mode"), ANY_USER, "The default mode", &[INHERITED], None, settings::mode);
        self.add(with_context!(PUT "/mode"), ALTER_ALL, "Sets the default mode", &[FORCE], Some(mode), settings::put_mode);
        self.add(with_context!(DELETE "/mode"), ALTER_ALL, "Resets the default mode", &[RECURSIVE], None, settings::delete_mode);
        self.add(with_context!(GET "/mode/{subject}"), DESCRIBE, "The mode of a subject", &[INHERITED], None, settings::mode);
        self.add(with_context!(PUT "/mode/{subject}"), IMPORT, "Sets the mode of a subject", &[FORCE], Some(mode), settings::put_mode);
        self.add(with_context!(DELETE "/mode/{subject}"), ALTER, "Removes the mode of a subject", &[RECURSIVE], None, settings::delete_mode);
    }

    #[rustfmt::skip]
    fn about(&mut self) {
        const ASSOCIATIONS: &[QueryParameter] = &[("resourceType", "string", "A filter"), ("associationType", "string", "A filter"), ("lifecycle", "string", "A filter"), OFFSET, LIMIT];
        const CONTEXT_PREFIX: QueryParameter = ("contextPrefix", "string", "Only contexts that begin like this");
        self.add(with_context!(GET "/schemas/types"), ANY_USER, "The formats of schemas", &[], None, about::formats);
        self.add(with_context!(GET "/associations/resources/{namespace}/{name}"), ANY_USER, "Always an empty list; serializers ask for it before their first record", ASSOCIATIONS, None, about::associations);
        self.add(with_context!(GET "/contexts"), ANY_USER, "The contexts", &[CONTEXT_PREFIX, OFFSET, LIMIT], None, about::contexts);
        self.add((Method::DELETE, &["/contexts/{context}"]), ALTER_ALL, "Deletes an empty context", &[], None, about::delete_context);
        self.add((Method::GET, &["/v1/metadata/id"]), ANY_USER, "The ids of the cluster and its registry", &[], None, about::identity);
        self.add((Method::GET, &["/v1/metadata/version"]), ANY_USER, "The version of the server", &[], None, about::version);
    }

    fn add<F>(
        &mut self,
        (method, patterns): (Method, &[&'static str]),
        rights: &'static str,
        summary: &'static str,
        query: &'static [QueryParameter],
        body: Option<BodySchema>,
        handler: fn(SchemaCall) -> F,
    ) where
        F: Future<Output = HttpResult<HttpResponse>> + Send + 'static,
    {
        for pattern in patterns {
            let standalone = self.standalone.clone();
            let handle = move |call| {
                let call = SchemaCall::new(call, standalone.as_ref());
                async move { call?.answer(query, handler).await }
            };
            let route = HttpRoute::new(
                (method.clone(), *pattern),
                RouteRight::Each(rights),
                summary,
                handle,
            );
            let status = if *pattern == "/contexts/{context}" { 204 } else { 200 };
            let route = route.query(query).answers(status, schema_response::MEDIA_TYPE);
            self.routes.push(match body {
                Some(schema) => {
                    route.takes(&[schema_response::MEDIA_TYPE, ottla_http::answer::JSON], schema)
                }
                None => route,
            });
        }
    }
}

/// The JSON Schema of a request body that contains a schema.
fn schema_body() -> Value {
    let reference = json!({
        "type": "object",
        "required": ["name", "subject", "version"],
        "properties": {"name": {"type": "string"}, "subject": {"type": "string"}, "version": {"type": "integer"}},
    });
    json!({"type": "object", "properties": {
        "schema": {"type": "string", "examples": ["\"string\""]},
        "schemaType": {"enum": ["AVRO", "PROTOBUF", "JSON"]},
        "references": {"type": "array", "items": reference},
        "metadata": {"type": "object"},
        "ruleSet": {"type": "object"},
        "id": {"type": "integer"},
        "version": {"type": "integer"},
    }})
}

fn config_body() -> Value {
    json!({"type": "object", "properties": {
        "compatibility": {"enum": [
            "NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE",
        ]},
        "normalize": {"type": "boolean"},
        "alias": {"type": "string"},
        "validateFields": {"type": "boolean"},
        "validateNewSchemas": {"type": "boolean"},
        "compatibilityGroup": {"type": "string"},
        "defaultMetadata": {"type": "object"},
        "overrideMetadata": {"type": "object"},
        "defaultRuleSet": {"type": "object"},
        "overrideRuleSet": {"type": "object"},
    }})
}

fn mode() -> Value {
    let modes = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];
    json!({"type": "object", "required": ["mode"], "properties": {"mode": {"enum": modes}}})
}
