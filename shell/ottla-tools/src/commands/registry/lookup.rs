//! Fetches the schema that a record names.

use ottla_admin::registry::{FetchedSchema, RegistryClient, escaped};
use ottla_client::Client;
use ottla_env::os::OsEnv;
use ottla_schema::ParsedSchema;
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use ottla_schema::registry::SchemaGuid;
use parking_lot::Mutex;

use super::{RegistryFinder, RegistryFlags};
use crate::commands::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;

/// The registry for a command that runs for a long time. After a failure it is located again, because its node may be gone.
pub struct SchemaLookup {
    client: Client<OsEnv>,
    flags: RegistryFlags,
    cluster: ClusterFlags,
    registry: Mutex<Option<RegistryClient>>,
}

impl SchemaLookup {
    /// It does not connect yet.
    ///
    /// # Errors
    /// The exit code and the message, if a setting is wrong.
    pub fn new(
        client: Client<OsEnv>,
        flags: RegistryFlags,
        cluster: ClusterFlags,
    ) -> Result<SchemaLookup, (Exit, String)> {
        let lookup = SchemaLookup { client, flags, cluster, registry: Mutex::default() };
        lookup.unlocated().map(|_| lookup).map_err(|failure| (failure.exit(), failure.text()))
    }

    /// The inner error is the registry's own answer that it has no usable schema.
    ///
    /// # Errors
    /// If the registry gives no such answer.
    pub async fn find(
        &self,
        topic: &str,
        part: RecordPart,
        identifier: SchemaIdentifier,
    ) -> Result<Result<ParsedSchema, String>, (Exit, String)> {
        let finding = async {
            let known = self.registry.lock().take();
            let registry = match known {
                Some(registry) => registry,
                None => self.unlocated()?.located_by(&self.client).await?.registry,
            };
            let route = schema_route(topic, part, identifier);
            let found = match async {
                registry.try_parse(&registry.get::<FetchedSchema>(&route).await?).await
            }
            .await
            {
                Err(Failure::NotFound(text)) => Err(format!("the registry answers: {text}")),
                found => found?,
            };
            *self.registry.lock() = Some(registry);
            Ok(found)
        };
        finding.await.map_err(|failure: Failure| (failure.exit(), failure.text()))
    }

    fn unlocated(&self) -> CommandResult<RegistryFinder> {
        RegistryFinder::new(self.client.env().clone(), &self.flags, &self.cluster)
    }
}

/// Each schema context of the registry has its own ids. The topic and the subject tell the registry which context is meant.
pub(in crate::commands) fn schema_route(
    topic: &str,
    part: RecordPart,
    identifier: SchemaIdentifier,
) -> String {
    let topic = escaped(topic);
    match identifier {
        SchemaIdentifier::Id(id) => {
            format!("/schemas/ids/{id}?subject={topic}-{}&topic={topic}", part.name())
        }
        SchemaIdentifier::Guid(guid) => format!("/schemas/guids/{}", SchemaGuid(guid)),
    }
}
