//! `cub`, with which setup containers of Confluent's images wait for the cluster.

use std::time::Duration;

use ottla_env::Env;

use crate::scripts::call::{ScriptCall, note};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, parsed};
use crate::scripts::script::ClientScript;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "cub",
    about: "waits for a cluster.",
    help: &[HELP],
    syntax: FlagSyntax::Argparse { words: 2, help_code: 0 },
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
zk-ready: HOST:PORT SECONDS. Succeeds at once, because Ottla needs no ZooKeeper.
kafka-ready: BROKERS SECONDS. Waits until the cluster has so many brokers.
  --bootstrap-server, --bootstrap_broker_list, -b HOST:PORT  Addresses of brokers.
  --zookeeper, --zookeeper_connect, -z HOST:PORT  Ignored: OTTLA_BOOTSTRAP or the broker of this machine is used.
  --command-config, --config, -c FILE  Settings of the client, such as TLS and login.
  --security-protocol, --security_protocol, -s NAME  Ignored: the file names the protocol.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    const PAUSE: Duration = Duration::from_millis(200);
    let [expected, seconds] = &call.flags.words[..] else {
        return usage(format!("{} needs two arguments", call.flags.verb));
    };
    if call.flags.verb == "zk-ready" {
        note("Ottla needs no ZooKeeper, so there is nothing to wait for.");
        return Ok(());
    }
    let (expected, seconds): (usize, u32) =
        (parsed("BROKERS", expected)?, parsed("SECONDS", seconds)?);
    call.properties.set("default.api.timeout.ms", "0");
    let admin = call.admin_of(&call.bootstrap()?)?;
    let mut last = "no broker answered".to_owned();
    let waiting = async {
        loop {
            last = match admin.client().metadata(Some(&[])).await {
                Ok(cluster) if cluster.brokers.len() >= expected => return,
                Ok(cluster) => format!("found only {}", cluster.brokers.len()),
                Err(error) => error.to_string(),
            };
            call.env.sleep(PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        () = waiting => Ok(()),
        () = call.env.sleep(Duration::from_secs(seconds.into())) => {
            fail(format!("expected {expected} brokers within {seconds} s: {last}"))
        }
    }
}
