//! `kafka-broker-api-versions`. Health checks read its exit code.

use ottla_client::Target;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::api_versions_response::ApiVersion;

use crate::scripts::call::{OsAdmin, ScriptCall, address, admin_at, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::layout::{joined, or};
use crate::scripts::requests;
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-broker-api-versions",
    about: "prints the versions of the requests that each broker serves.",
    help: &[SERVER, CONFIG],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    // Do not retry: a health check needs its result at once, even if the advertised address is unreachable from here.
    call.properties.set_default("default.api.timeout.ms", "0");
    print(call, &call.admin_of(&call.bootstrap()?)?).await
}

pub(crate) async fn print(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let cluster = call.nodes(admin).await?;
    for node in &cluster.brokers {
        let address = address(node);
        let rack = or(node.rack.as_ref(), "null");
        let title =
            format!("{address} (id: {} rack: {rack} isFenced: {})", node.broker_id, node.is_fenced);
        match requests::api_versions(&admin_at(admin, &cluster, node), Target::Any).await {
            Ok(answer) => say!(call, "{title} -> (\n\t{}\n)", lines(&answer.api_keys)),
            Err(error) => say!(call, "{title} -> ERROR: {error}"),
        }
    }
    Ok(())
}

fn lines(served: &[ApiVersion]) -> String {
    let mut lines = std::collections::BTreeMap::new();
    for key in ApiKey::ALL.into_iter().filter(|key| key.is_served_by_brokers()) {
        lines.insert(key.code(), format!("{}({}): UNSUPPORTED", key.name(), key.code()));
    }
    for &ApiVersion { api_key, min_version: min, max_version: max, .. } in served {
        let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
        let key = ApiKey::from_i16(api_key);
        let verdict = match key.map(ApiKey::versions) {
            None => String::new(),
            Some(known) if *known.end() < min => " [unusable: node too new]".to_owned(),
            Some(known) if *known.start() > max => " [unusable: node too old]".to_owned(),
            Some(known) => format!(" [usable: {}]", max.min(*known.end())),
        };
        lines.insert(
            api_key,
            format!("{}({api_key}): {range}{verdict}", key.map_or("UNKNOWN", ApiKey::name)),
        );
    }
    joined(lines.values(), ",\n\t")
}
