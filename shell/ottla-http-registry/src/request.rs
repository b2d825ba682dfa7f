//! A request to the registry: its subject, its parameters and the caller's rights.

use std::sync::Arc;

use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue, WARNING};
use ottla_http::answer::{HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http_records::context::topic_context;
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};
use ottla_registry::SchemaRegistry;
use ottla_schema::ParsedSchema;
use ottla_schema::registry::{
    Registry, RegistryChange, RegistryCode, RegistryError, SchemaDraft, SoftDeleted, Subject,
    SubjectVersion,
};
use parking_lot::Mutex;

use super::extras::{self, BodyMembers};
use super::schema_response::{MEDIA_TYPE, SchemaResponse};

pub(super) struct SchemaCall {
    pub(super) http: HttpCall,
    pub(super) registry: Arc<SchemaRegistry>,
    /// The process is only a registry, and has no ACLs.
    is_standalone: bool,
    /// The fields and parameters that have no effect.
    ignored: Arc<Mutex<Vec<String>>>,
}

const DRAFT_FIELDS: [&str; 7] =
    ["schema", "schemaType", "references", "metadata", "ruleSet", "id", "version"];

impl SchemaCall {
    pub(super) fn new(
        http: HttpCall,
        standalone: Option<&Arc<SchemaRegistry>>,
    ) -> HttpResult<Self> {
        let registry = match standalone {
            Some(registry) => Arc::clone(registry),
            None => Arc::clone(http.node()?.schemas()?),
        };
        Ok(SchemaCall {
            http,
            registry,
            is_standalone: standalone.is_some(),
            ignored: Arc::default(),
        })
    }

    /// Checks the query against the route's known parameters (`rows`), runs the handler, and adds the headers of its response.
    pub(super) async fn answer<F>(
        self,
        rows: &[(&str, &str, &str)],
        handler: fn(SchemaCall) -> F,
    ) -> HttpResult<HttpResponse>
    where
        F: Future<Output = HttpResult<HttpResponse>>,
    {
        let ignored = Arc::clone(&self.ignored);
        *ignored.lock() = extras::check_query(&self.http, rows)?;
        let accepted = self.http.header(ACCEPT).unwrap_or_default();
        let wants_json = accepted.contains(JSON) && !accepted.contains(MEDIA_TYPE);
        let parses = self.http.head.method == hyper::Method::POST || self.format().is_some();
        let _place = match parses {
            true => Some(self.registry.place_of(format!("{:?}", self.http.caller)).await?),
            false => None,
        };
        let mut response = handler(self).await?;
        let headers = response.headers_mut();
        if wants_json && headers.get(CONTENT_TYPE).is_some_and(|own| own == MEDIA_TYPE) {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
        }
        let names = ignored.lock().join(", ");
        if !names.is_empty() {
            let names = names
                .replace(|one: char| !one.is_ascii_alphanumeric() && !"_-., ".contains(one), "?");
            let text = format!("299 ottla \"these have no effect and were ignored: {names}\"");
            headers.extend(HeaderValue::from_str(&text).map(|text| (WARNING, text)));
        }
        Ok(response)
    }

    /// The members of the body, which may have the fields `known`.
    pub(super) fn members(&self, known: &[&str]) -> HttpResult<BodyMembers<'_>> {
        let members = self.http.json()?;
        self.ignored.lock().extend(extras::check_body(&members, known)?);
        Ok(members)
    }

    pub(super) fn note_ignored(&self, name: &str) {
        self.ignored.lock().push(name.to_owned());
    }

    /// The parameter `format`, unless it asks for the stored text.
    pub(super) fn format(&self) -> Option<String> {
        self.http.queries("format").next().filter(|name| !matches!(name.trim(), "" | "default"))
    }

    /// The subject named in the URL, or else the context named there.
    pub(super) fn subject(&self) -> Subject {
        self.in_context(self.http.parameter("subject"))
    }

    pub(super) fn in_context(&self, name: &str) -> Subject {
        let context = self.http.parameter("context");
        let of_topic = self.http.queries("topic").next().filter(|_| context.is_empty());
        match of_topic
            .zip(self.http.started.as_ref())
            .filter(|_| self.http.head.method == hyper::Method::GET)
        {
            Some((topic, node)) => topic_context(node, &topic).beside(name),
            None => Subject::in_context(context, "").beside(name),
        }
    }

    /// Returns the parameter `subjectPrefix`, qualified with the context in the URL. If the request has neither, it returns the
    /// argument `default`.
    pub(super) fn prefix(&self, default: &str) -> String {
        let prefix = self.http.queries("subjectPrefix").next();
        if self.http.parameter("context").is_empty() {
            return prefix.unwrap_or_else(|| default.to_owned());
        }
        self.in_context(prefix.as_deref().unwrap_or_default()).to_string()
    }

    /// Reads a boolean query parameter. It ignores case, because Python's clients write `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.http.queries(name).next().is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    pub(super) fn deleted(&self) -> SoftDeleted {
        match (self.flag("deletedOnly") || self.flag("deleted_only"), self.flag("deleted")) {
            (true, _) => SoftDeleted::Only,
            (_, true) => SoftDeleted::Included,
            _ => SoftDeleted::Hidden,
        }
    }

    /// The page of a list that `offset` and `limit` select. A negative limit means no limit.
    pub(super) fn page<T>(&self, all: impl IntoIterator<Item = T>) -> HttpResult<Vec<T>> {
        let number = |name| {
            let number = self.http.query::<i64>(name);
            number.map(|number| number.and_then(|number| usize::try_from(number).ok()))
        };
        let offset = number("offset")?.unwrap_or(0);
        let limit = number("limit")?;
        Ok(all.into_iter().skip(offset).take(limit.unwrap_or(usize::MAX)).collect())
    }

    pub(super) fn schema_response(
        &self,
        registry: &Registry,
        version: SubjectVersion,
    ) -> Result<SchemaResponse, RegistryError> {
        self.response_in_format(version, |version| registry.parsed(version))
    }

    /// Returns a version with its schema in the requested `format`. A format that is meant for another schema type gives the stored
    /// text, because clients ask before they know the type.
    pub(super) fn response_in_format(
        &self,
        version: SubjectVersion,
        parse: impl FnOnce(&SubjectVersion) -> Result<Arc<ParsedSchema>, RegistryError>,
    ) -> Result<SchemaResponse, RegistryError> {
        let text = match (self.format().as_deref(), &*version.schema.schema_type) {
            (Some("serialized"), "PROTOBUF") => parse(&version)?.serialized(),
            (Some("resolved"), "AVRO") => parse(&version)?.resolved(),
            (None | Some("serialized" | "resolved"), _)
            | (Some("ignore_extensions"), "AVRO" | "JSON") => None,
            (Some(other), _) => {
                let message = format!(
                    "The format {other:?} is not supported. Use serialized or resolved, or none."
                );
                return Err(RegistryCode::Malformed.because(message));
            }
        };
        let asked = self.http.queries("referenceFormat");
        let is_qualified =
            asked.chain(self.http.queries("reference_format")).any(|name| name == "qualified");
        Ok(SchemaResponse::new(version).in_form(text, is_qualified))
    }

    /// The schema in the request body. The caller must be allowed to read its references, because error messages may quote them.
    pub(super) fn draft(&self, subject: &Subject) -> HttpResult<SchemaDraft> {
        self.members(&DRAFT_FIELDS)?;
        let draft: SchemaDraft = self.http.json()?;
        for reference in &draft.references {
            self.require(AclOperation::Describe, &subject.beside(&reference.subject))?;
        }
        Ok(draft)
    }

    pub(super) fn may(&self, operation: AclOperation, subject: &Subject) -> bool {
        self.is_standalone || self.http.may(operation, AclResourceType::Topic, subject.topic())
    }

    pub(super) fn may_see(&self, subject: &Subject) -> bool {
        self.may(AclOperation::Describe, subject)
    }

    pub(super) fn require(&self, operation: AclOperation, subject: &Subject) -> HttpResult<()> {
        if self.is_standalone {
            return Ok(());
        }
        self.http.require(operation, AclResourceType::Topic, subject.topic())
    }

    /// Requires the permission that is needed to change a whole context.
    pub(super) fn require_administrator(&self) -> HttpResult<()> {
        if self.is_standalone {
            return Ok(());
        }
        self.http.require(AclOperation::AlterConfigs, AclResourceType::Cluster, CLUSTER_NAME)
    }

    /// Runs a read on the subject named in the URL, or on the subject that it is an alias of.
    pub(super) async fn read<T>(
        &self,
        read_fn: impl Fn(&Registry, &Subject) -> Result<T, RegistryError>,
    ) -> HttpResult<T> {
        let named = self.subject();
        self.require(AclOperation::Describe, &named)?;
        let asking = self.registry.read(|registry| {
            read_fn(registry, &self.resolved(registry, AclOperation::Describe, &named)?)
        });
        Ok(asking.await?)
    }

    /// Resolves an alias. The caller needs the permission on the target too, so that an alias grants no access.
    pub(super) fn resolved(
        &self,
        registry: &Registry,
        operation: AclOperation,
        named: &Subject,
    ) -> Result<Subject, RegistryError> {
        let subject = registry.resolve(named);
        if subject == *named || self.may(operation, &subject) {
            return Ok(subject);
        }
        let message = format!(
            "Subject '{named}' is an alias of one whose topic the caller may not {operation}."
        );
        Err(RegistryCode::Forbidden.because(message))
    }

    /// Carries out a change that the caller has the right to, and writes it to the audit log.
    pub(super) async fn write<T>(
        &self,
        decide: impl Fn(&Registry) -> Result<RegistryChange<T>, RegistryError>,
    ) -> HttpResult<T> {
        let (reply, has_written) = self.registry.write(decide).await?;
        if let Some(node) = self.http.started.as_ref().filter(|_| has_written) {
            let api = format!("{} {}", self.http.head.method, self.http.pattern);
            let path = self.http.head.uri.path_and_query().map_or("", |target| target.as_str());
            let resource = format!("Subject:{}", self.subject());
            let details = [("api", &*api), ("resource", &resource), ("path", path)];
            node.gateway.report_change(&self.http.caller, &details);
        }
        Ok(reply)
    }
}
