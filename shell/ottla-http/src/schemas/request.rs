//! A request to the registry: its subject, its parameters and the caller's rights.

use std::sync::Arc;

use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};
use ottla_registry::SchemaRegistry;
use ottla_schema::registry::{
    Registry, RegistryChange, RegistryCode, RegistryError, SchemaDraft, SoftDeleted, Subject,
    SubjectVersion,
};

use super::shown::ShownSchema;
use crate::call::HttpCall;
use crate::error::HttpResult;

pub(super) struct SchemaCall {
    pub(super) http: HttpCall,
    pub(super) registry: Arc<SchemaRegistry>,
    /// The process is only a registry, and has no ACLs.
    is_lone: bool,
}

impl SchemaCall {
    pub(super) fn new(http: HttpCall, lone: Option<&Arc<SchemaRegistry>>) -> HttpResult<Self> {
        let registry = match lone {
            Some(registry) => Arc::clone(registry),
            None => Arc::clone(http.node()?.schemas()?),
        };
        Ok(SchemaCall { http, registry, is_lone: lone.is_some() })
    }

    /// The subject of the path. Without one, the context of the path.
    pub(super) fn subject(&self) -> Subject {
        self.in_context(self.http.parameter("subject"))
    }

    pub(super) fn in_context(&self, name: &str) -> Subject {
        Subject::in_context(self.http.parameter("context"), "").beside(name)
    }

    /// The parameter `subjectPrefix`. Outside a context it stands for all contexts by default.
    pub(super) fn prefix(&self) -> String {
        let prefix = self.http.queries("subjectPrefix").next();
        if self.http.parameter("context").is_empty() {
            return prefix.unwrap_or_else(|| ":*:".to_owned());
        }
        self.in_context(prefix.as_deref().unwrap_or_default()).to_string()
    }

    /// Python's clients write `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.http.queries(name).next().is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    pub(super) fn deleted(&self) -> SoftDeleted {
        match (self.flag("deletedOnly"), self.flag("deleted")) {
            (true, _) => SoftDeleted::Only,
            (_, true) => SoftDeleted::Included,
            _ => SoftDeleted::Hidden,
        }
    }

    /// The part of a list that `offset` and `limit` name. A negative limit is none.
    pub(super) fn page<T>(&self, all: impl IntoIterator<Item = T>) -> HttpResult<Vec<T>> {
        let number = |name| {
            let number = self.http.query::<i64>(name);
            number.map(|number| number.and_then(|number| usize::try_from(number).ok()))
        };
        let (offset, limit) = (number("offset")?.unwrap_or(0), number("limit")?);
        Ok(all.into_iter().skip(offset).take(limit.unwrap_or(usize::MAX)).collect())
    }

    pub(super) fn shown(
        &self,
        registry: &Registry,
        version: SubjectVersion,
    ) -> Result<ShownSchema, RegistryError> {
        let is_serialized = self.http.queries("format").any(|format| format == "serialized");
        ShownSchema::new(registry, version, is_serialized)
    }

    /// The schema of the body. Its references need a right, because messages about it may quote them.
    pub(super) fn draft(&self, subject: &Subject) -> HttpResult<SchemaDraft> {
        let draft: SchemaDraft = self.http.json()?;
        for reference in &draft.references {
            self.require(AclOperation::Describe, &subject.beside(&reference.subject))?;
        }
        Ok(draft)
    }

    pub(super) fn may(&self, operation: AclOperation, subject: &Subject) -> bool {
        self.is_lone || self.http.may(operation, AclResourceType::Topic, subject.topic())
    }

    pub(super) fn may_see(&self, subject: &Subject) -> bool {
        self.may(AclOperation::Describe, subject)
    }

    pub(super) fn require(&self, operation: AclOperation, subject: &Subject) -> HttpResult<()> {
        if self.is_lone {
            return Ok(());
        }
        self.http.require(operation, AclResourceType::Topic, subject.topic())
    }

    /// The right to change a whole context.
    pub(super) fn require_administrator(&self) -> HttpResult<()> {
        if self.is_lone {
            return Ok(());
        }
        self.http.require(AclOperation::AlterConfigs, AclResourceType::Cluster, CLUSTER_NAME)
    }

    /// Asks about the subject of the path, or the one that it is an alias of.
    pub(super) async fn read<T>(
        &self,
        question: impl Fn(&Registry, &Subject) -> Result<T, RegistryError>,
    ) -> HttpResult<T> {
        let named = self.subject();
        self.require(AclOperation::Describe, &named)?;
        let asking = self.registry.read(|registry| {
            question(registry, &self.resolved(registry, AclOperation::Describe, &named)?)
        });
        Ok(asking.await?)
    }

    /// An alias gives no rights.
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
