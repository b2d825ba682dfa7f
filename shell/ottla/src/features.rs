//! The optional features that a build may leave out (ADR 55), and the errors that a build without them reports.

use std::sync::Arc;

use clap::error::ErrorKind;
use ottla_broker::Broker;
use ottla_config::BrokerConfig;
use ottla_env::os::OsEnv;
use ottla_env::store::Store;
use ottla_http::{Extensions, RouteTable, monitoring};
use ottla_tools::exit::Exit;
use ottla_tools::output;

/// The routes of a node.
pub(crate) fn routes(config: &BrokerConfig) -> Arc<RouteTable> {
    let has_console = cfg!(feature = "console") && config.ottla.console;
    let mut table = RouteTable { routes: monitoring::routes(has_console), ..RouteTable::default() };
    #[cfg(feature = "schemas")]
    {
        table.routes.extend(ottla_http_registry::routes());
        ottla_http_proxy::add_routes(&mut table);
    }
    #[cfg(feature = "console")]
    if has_console {
        ottla_http_console::add_routes(&mut table);
    }
    table.left_out = left_out(&[
        (cfg!(feature = "schemas"), "`schemas` (the registry, the REST proxy, events and queues)"),
        (cfg!(feature = "console"), "`console`"),
    ]);
    table.with_document()
}

/// Creates the node's schema registry and attaches it to the broker. Returns it as an extension for the HTTP routes.
#[cfg(feature = "schemas")]
pub(crate) fn attach_schemas(broker: &mut Broker<OsEnv>) -> Extensions {
    let callers = broker.callers();
    let client = ottla_on_os::client_of(&callers, &ottla_broker::callers::HttpCaller::node());
    // The registry gets a quarter of the node's memory budget, as the HTTP server does.
    let registry = ottla_registry::SchemaRegistry::of_node(client, callers.memory_bytes());
    broker.attach_schemas(registry.clone());
    let mut parts = Extensions::new();
    parts.insert(registry);
    parts
}

#[cfg(not(feature = "schemas"))]
pub(crate) fn attach_schemas(broker: &mut Broker<OsEnv>) -> Extensions {
    broker.attach_schemas(Arc::new(ottla_validation::WithoutSchemas));
    Extensions::new()
}

/// Refuses the settings that ask for a part which this build lacks.
pub(crate) fn check(config: &BrokerConfig) -> Result<(), String> {
    let keys = &config.ottla;
    let is_console_set = keys.console && config.layers.is_set("ottla.console.enable");
    let has_mirror =
        keys.mirror_to.is_some() || keys.mirror_from.is_some() || !keys.mirror_topics.is_empty();
    if is_console_set && !cfg!(feature = "console") {
        Err(needs("ottla.console.enable=true", "console"))
    } else if has_mirror && !cfg!(feature = "schemas") {
        Err(needs("a mirror (ottla.mirror.*)", "schemas"))
    } else if keys.backup_url.is_some() && !cfg!(feature = "backup") {
        Err(needs("ottla.backup.url", "backup"))
    } else {
        Ok(())
    }
}

/// Opens the object store of `ottla.tier.url`. It sends no request, because a failing store must not keep the node from starting.
pub(crate) fn tier_store(
    env: &OsEnv,
    config: &BrokerConfig,
) -> Result<Option<Arc<dyn Store>>, String> {
    let Some(url) = config.ottla.tier_url.as_ref().filter(|_| config.is_broker()) else {
        return Ok(None);
    };
    crate::drop_in::volumes::warn_of_store(url);
    #[cfg(feature = "backup")]
    let store = ottla_store::open(env, url, &ottla_store::StoreVariables::of_process());
    #[cfg(not(feature = "backup"))]
    let store = ottla_env::os::FolderStore::at(env, url)
        .ok_or_else(|| needs("a store other than an absolute path", "backup"));
    store.map(Some).map_err(|fault| format!("ottla.tier.url: {fault}"))
}

pub(crate) fn needs(thing: &str, feature: &str) -> String {
    format!("{thing} needs the feature `{feature}`, which this ottla was built without")
}

/// Prints a command-line error and exits, as clap does. It adds a note if an unknown command may belong to a feature that this
/// build lacks.
pub(crate) fn refuse_line(error: &clap::Error) -> ! {
    let note = left_out(&[
        (
            cfg!(feature = "tools"),
            "`tools` (topic, produce and the other commands for a running cluster)",
        ),
        (cfg!(feature = "schemas"), "`schemas` (mirror)"),
        (cfg!(feature = "backup"), "`backup`"),
        (cfg!(feature = "lake"), "`lake`"),
    ]);
    let Some(note) = note.filter(|_| error.kind() == ErrorKind::InvalidSubcommand) else {
        error.exit()
    };
    output::eprint_line(&format!("{}\nnote: {note}", error.to_string().trim_end()));
    std::process::exit(Exit::Usage as i32)
}

/// A sentence about the features that are not built. `None` if all are.
fn left_out(features: &[(bool, &str)]) -> Option<String> {
    let names =
        Vec::from_iter(features.iter().filter(|(is_built, _)| !is_built).map(|(_, name)| *name));
    let plural = if names.len() > 1 { "s" } else { "" };
    (!names.is_empty()).then(|| {
        format!("this ottla was built without the feature{plural} {}", names.join(" and "))
    })
}
