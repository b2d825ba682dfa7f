//! The routes of the schema registry: Confluent's API. A subject has the ACLs of its topic (ADR 38).

use std::sync::Arc;

use hyper::Method;
use ottla_http::answer::HttpResponse;
use ottla_http::error::HttpResult;
use ottla_http::route::{BodySchema, HttpRoute, RouteRight};
use ottla_registry::SchemaRegistry;
use serde_json::{Value, json};

mod shown;

mod extras;

mod request;

mod ids;

mod subjects;

mod settings;

mod about;

use request::SchemaCall;

/// The routes for a registry that runs inside a node.
pub fn routes() -> Vec<HttpRoute> {
    rows(None).routes
}

/// All routes of a standalone registry process.
pub fn lone_routes(registry: Arc<SchemaRegistry>) -> Vec<HttpRoute> {
    let mut rows = rows(Some(registry));
    let ready = "Succeeds once the schemas are read";
    rows.add((Method::GET, &["/"]), ANY, "Nothing", &[], None, about::root);
    rows.add((Method::GET, &["/healthz"]), ANY, "Succeeds", &[], None, about::alive);
    rows.add((Method::GET, &["/readyz"]), ANY, ready, &[], None, about::ready);
    rows.routes
}

/// The routes that may follow `/contexts/{context}` appear twice.
fn rows(lone: Option<Arc<SchemaRegistry>>) -> SchemaRows {
    let mut rows = SchemaRows { lone, routes: Vec::new() };
    rows.ids();
    rows.subjects();
    rows.changes();
    rows.settings();
    rows.about();
    rows
}

struct SchemaRows {
    lone: Option<Arc<SchemaRegistry>>,
    routes: Vec<HttpRoute>,
}

type QueryRow = (&'static str, &'static str, &'static str);

/// A path, alone and inside a context.
macro_rules! both {
    ($method:ident $path:literal) => {
        (Method::$method, &[$path, concat!("/contexts/{context}", $path)])
    };
}

const ANY: &str = "none beyond the login";
const SEE: &str = "DESCRIBE on the subject's topic";
const SEE_ANY: &str = "DESCRIBE on the topic of a subject with this schema";
const LISTS: &str = "the list has the subjects whose topic the caller may DESCRIBE";
const WRITE: &str = "WRITE on the subject's topic, and DESCRIBE on those of its references";
const DELETE: &str = "DELETE on the subject's topic";
const ALTER: &str = "ALTER_CONFIGS on the subject's topic, or for a context on the cluster";
const ALTER_ALL: &str = "ALTER_CONFIGS on the cluster";

const DELETED: QueryRow = ("deleted", "boolean", "Also soft-deleted versions");
const DELETED_ONLY: QueryRow = ("deletedOnly", "boolean", "Only soft-deleted versions");
const FORMAT: QueryRow = (
    "format",
    "string",
    "serialized gives Protobuf as a descriptor in base64; resolved writes out the references of Avro",
);
const REFERENCES: QueryRow =
    ("referenceFormat", "string", "qualified names the context of each reference");
const TOPIC: QueryRow = ("topic", "string", "A topic whose settings may name the context");
const RECURSIVE: QueryRow =
    ("recursive", "boolean", "Of a context: also the modes of its subjects");
const HINT: QueryRow = ("subject", "string", "A subject or a context in which the id is valid");
const NORMALIZE: QueryRow = ("normalize", "boolean", "Ignores the order of properties and imports");
const PREFIX: QueryRow = ("subjectPrefix", "string", "Only subjects that begin like this");
const OFFSET: QueryRow = ("offset", "integer", "Entries to skip");
const LIMIT: QueryRow = ("limit", "integer", "Most entries");
const PERMANENT: QueryRow = ("permanent", "boolean", "Deletes for good, after a soft delete");
const INHERITED: QueryRow = ("defaultToGlobal", "boolean", "The value in force, if none is set");
const FORCE: QueryRow = ("force", "boolean", "Begins an import although schemas exist");

impl SchemaRows {
    #[rustfmt::skip]
    fn ids(&mut self) {
        const LATEST: QueryRow = ("latestOnly", "boolean", "Only the latest version of each subject");
        const ALIASES: QueryRow = ("aliases", "boolean", "Adds the aliases of each subject, and finds subjects by them");
        const RULE: QueryRow = ("ruleType", "string", "Only versions with a rule of this type");
        const MAX_ID: QueryRow = ("fetchMaxId", "boolean", "Adds the highest id of the context");
        self.add(both!(GET "/schemas"), LISTS, "All versions of a context", &[PREFIX, DELETED, LATEST, ALIASES, RULE, OFFSET, LIMIT], None, ids::all);
        self.add(both!(GET "/schemas/ids/{id}"), SEE_ANY, "The schema with an id", &[HINT, TOPIC, FORMAT, REFERENCES, MAX_ID], None, ids::schema);
        self.add(both!(GET "/schemas/ids/{id}/schema"), SEE_ANY, "Its text alone", &[HINT, FORMAT], None, ids::text);
        self.add(both!(GET "/schemas/ids/{id}/subjects"), SEE_ANY, "The subjects with an id", &[HINT, DELETED, OFFSET, LIMIT], None, ids::subjects);
        self.add(both!(GET "/schemas/ids/{id}/versions"), SEE_ANY, "The versions with an id", &[HINT, DELETED, OFFSET, LIMIT], None, ids::versions);
        self.add(both!(GET "/schemas/guids/{guid}"), SEE_ANY, "The schema with a guid", &[FORMAT], None, ids::schema);
        self.add(both!(GET "/schemas/guids/{guid}/ids"), SEE_ANY, "Its id in each context", &[OFFSET, LIMIT], None, ids::of_guid);
    }

    #[rustfmt::skip]
    fn subjects(&mut self) {
        const KEY: QueryRow = ("key", "string", "A property of the metadata; may be repeated");
        const VALUE: QueryRow = ("value", "string", "The value of each key");
        const VERBOSE: QueryRow = ("verbose", "boolean", "Adds the reasons");
        const NEGATIVE: QueryRow = ("deletedAsNegative", "boolean", "Gives soft-deleted versions a minus sign");
        self.add(both!(GET "/subjects"), LISTS, "The subjects", &[PREFIX, DELETED, DELETED_ONLY, OFFSET, LIMIT], None, subjects::names);
        self.add(both!(GET "/subjects/{subject}/versions"), SEE, "The versions of a subject", &[DELETED, DELETED_ONLY, NEGATIVE, OFFSET, LIMIT], None, subjects::versions);
        self.add(both!(GET "/subjects/{subject}/versions/{version}"), SEE, "A version, or the latest", &[DELETED, FORMAT, REFERENCES, TOPIC], None, subjects::version);
        self.add(both!(GET "/subjects/{subject}/versions/{version}/schema"), SEE, "Its text alone", &[DELETED, FORMAT], None, subjects::text);
        self.add(both!(GET "/subjects/{subject}/versions/{version}/referencedby"), SEE, "The ids of the schemas that refer to it", &[DELETED, OFFSET, LIMIT], None, subjects::referrers);
        self.add(both!(GET "/subjects/{subject}/metadata"), SEE, "The latest version with this metadata", &[KEY, VALUE, DELETED, FORMAT], None, subjects::with_metadata);
        self.add(both!(POST "/subjects/{subject}"), SEE, "Finds the version with a schema", &[NORMALIZE, DELETED, FORMAT], Some(draft), subjects::look_up);
        self.add(both!(POST "/compatibility/subjects/{subject}/versions"), SEE, "Checks a schema as a registration would", &[NORMALIZE, VERBOSE], Some(draft), subjects::check);
        self.add(both!(POST "/compatibility/subjects/{subject}/versions/{version}"), SEE, "Checks a schema against one version", &[NORMALIZE, VERBOSE], Some(draft), subjects::check);
    }

    #[rustfmt::skip]
    fn changes(&mut self) {
        const UNCHECKED: QueryRow = ("force", "boolean", "Skips the check of compatibility; needs ALTER_CONFIGS");
        self.add(both!(POST "/subjects/{subject}/versions"), WRITE, "Registers a schema", &[NORMALIZE, FORMAT, UNCHECKED], Some(draft), subjects::register);
        self.add(both!(DELETE "/subjects/{subject}"), DELETE, "Deletes a subject", &[PERMANENT], None, subjects::delete);
        self.add(both!(DELETE "/subjects/{subject}/versions/{version}"), DELETE, "Deletes a version", &[PERMANENT], None, subjects::delete_version);
    }

    #[rustfmt::skip]
    fn settings(&mut self) {
        const IMPORT: &str = "ALTER_CONFIGS on the subject's topic, or for a context or IMPORT on the cluster";
        self.add(both!(GET "/config"), ANY, "The default settings", &[INHERITED], None, settings::get);
        self.add(both!(PUT "/config"), ALTER_ALL, "Changes the default settings", &[], Some(config), settings::put);
        self.add(both!(DELETE "/config"), ALTER_ALL, "Resets the default settings", &[], None, settings::delete);
        self.add(both!(GET "/config/{subject}"), SEE, "The settings of a subject", &[INHERITED], None, settings::get);
        self.add(both!(PUT "/config/{subject}"), ALTER, "Changes the settings of a subject", &[], Some(config), settings::put);
        self.add(both!(DELETE "/config/{subject}"), ALTER, "Removes the settings of a subject", &[], None, settings::delete);
        self.add(both!(GET "/mode"), ANY, "The default mode", &[INHERITED], None, settings::mode);
        self.add(both!(PUT "/mode"), ALTER_ALL, "Sets the default mode", &[FORCE], Some(mode), settings::put_mode);
        self.add(both!(DELETE "/mode"), ALTER_ALL, "Resets the default mode", &[RECURSIVE], None, settings::delete_mode);
        self.add(both!(GET "/mode/{subject}"), SEE, "The mode of a subject", &[INHERITED], None, settings::mode);
        self.add(both!(PUT "/mode/{subject}"), IMPORT, "Sets the mode of a subject", &[FORCE], Some(mode), settings::put_mode);
        self.add(both!(DELETE "/mode/{subject}"), ALTER, "Removes the mode of a subject", &[RECURSIVE], None, settings::delete_mode);
    }

    #[rustfmt::skip]
    fn about(&mut self) {
        const ASSOCIATIONS: &[QueryRow] = &[("resourceType", "string", "A filter"), ("associationType", "string", "A filter"), ("lifecycle", "string", "A filter"), OFFSET, LIMIT];
        const BEGINNING: QueryRow = ("contextPrefix", "string", "Only contexts that begin like this");
        self.add(both!(GET "/schemas/types"), ANY, "The formats of schemas", &[], None, about::formats);
        self.add(both!(GET "/associations/resources/{namespace}/{name}"), ANY, "None: serializers ask before their first record", ASSOCIATIONS, None, about::associations);
        self.add(both!(GET "/contexts"), ANY, "The contexts", &[BEGINNING, OFFSET, LIMIT], None, about::contexts);
        self.add((Method::DELETE, &["/contexts/{context}"]), ALTER_ALL, "Deletes an empty context", &[], None, about::delete_context);
        self.add((Method::GET, &["/v1/metadata/id"]), ANY, "The ids of the cluster and its registry", &[], None, about::identity);
        self.add((Method::GET, &["/v1/metadata/version"]), ANY, "The version of the server", &[], None, about::version);
    }

    fn add<F>(
        &mut self,
        (method, patterns): (Method, &[&'static str]),
        rights: &'static str,
        summary: &'static str,
        query: &'static [QueryRow],
        body: Option<BodySchema>,
        handler: fn(SchemaCall) -> F,
    ) where
        F: Future<Output = HttpResult<HttpResponse>> + Send + 'static,
    {
        for pattern in patterns {
            let lone = self.lone.clone();
            let handle = move |call| {
                let call = SchemaCall::new(call, lone.as_ref());
                async move { call?.answer(query, handler).await }
            };
            let route = HttpRoute::new(
                (method.clone(), *pattern),
                RouteRight::Each(rights),
                summary,
                handle,
            );
            let status = if *pattern == "/contexts/{context}" { 204 } else { 200 };
            let route = route.query(query).answers(status, shown::MEDIA_TYPE);
            self.routes.push(match body {
                Some(schema) => route.takes(&[shown::MEDIA_TYPE, ottla_http::answer::JSON], schema),
                None => route,
            });
        }
    }
}

fn draft() -> Value {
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

fn config() -> Value {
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
