//! `kafka-cluster`.

use ottla_client::Target;
use ottla_protocol::Str;
use ottla_protocol::messages::UnregisterControllerRequest;

use crate::scripts::api_versions;
use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::layout::ColumnWidth::{AtLeast, Fixed};
use crate::scripts::layout::{or, row, table};
use crate::scripts::requests;
use crate::scripts::script::ClientScript;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-cluster",
    about: "shows a cluster's id and nodes, and unregisters nodes.",
    help: &[HELP],
    syntax: FlagSyntax::Argparse { words: 0, help_code: 1 },
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --bootstrap-server, -b HOST:PORT  Addresses of brokers, separated by commas.
  --bootstrap-controller, -C HOST:PORT  Addresses of controllers, in place of brokers.
  --command-config, --config, -c FILE  Settings of the client, such as TLS and login.
cluster-id: Print the id of the cluster.
api-versions: Print the versions of the requests that each node serves.
list-endpoints: Print the addresses of the nodes.
  --include-fenced-brokers        Also brokers that are registered, but not running.
unregister: Make the cluster forget a broker.
  --id, -i ID
unregister-controller: Make the cluster forget a controller.
  --id, -i ID";

async fn main(call: &ScriptCall) -> ScriptOutcome {
    call.flags.excludes("include-fenced-brokers", &["bootstrap-controller"])?;
    let admin = call.connect().await?;
    match call.flags.verb {
        "cluster-id" => say!(call, "Cluster ID: {}", call.nodes(&admin).await?.cluster_id),
        "api-versions" => api_versions::print(call, &admin).await?,
        "list-endpoints" => endpoints(call, &admin).await?,
        "unregister" => {
            let id = call.flags.needed("id")?;
            admin.unregister_broker(id).await?;
            say!(call, "Broker {id} is no longer registered.");
        }
        _ => {
            let id = call.flags.needed("id")?;
            unregister_controller(&admin, id).await?;
            say!(call, "Controller {id} is no longer registered.");
        }
    }
    Ok(())
}

pub(crate) async fn unregister_controller(admin: &OsAdmin, controller_id: i32) -> ScriptOutcome {
    let request = UnregisterControllerRequest { controller_id, ..Default::default() };
    let answered = requests::ask(admin, Target::Controller, &request, |answer| {
        vec![(answer.error_code, answer.error_message.as_deref())]
    });
    answered.await.map(|_| ())
}

async fn endpoints(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let kind = if call.flags.has("bootstrap-controller") { "controller" } else { "broker" };
    let nodes = call.nodes(admin).await?.brokers;
    let rows = nodes.iter().map(|node| {
        let state = if node.is_fenced { "fenced" } else { "unfenced" };
        row![node.broker_id, node.host, node.port, or(node.rack.as_ref(), "null"), state, kind]
    });
    let rack = nodes.iter().filter_map(|node| node.rack.as_ref()).map(Str::len).max();
    let columns = [
        ("ID", Fixed(10)),
        ("HOST", AtLeast(0)),
        ("PORT", Fixed(10)),
        ("RACK", Fixed(rack.unwrap_or(10))),
        ("STATE", Fixed(10).only_if(kind == "broker")),
        ("ENDPOINT_TYPE", Fixed(15)),
    ];
    call.line(&table(&columns, &Vec::from_iter(rows)));
    Ok(())
}
