//! `kafka-groups`.

use ottla_client::admin::GroupListing;
use ottla_trees::IndirectSort;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::layout::ColumnWidth::Fixed;
use crate::scripts::layout::{longest, row, table};
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-groups",
    about: "lists groups of all types.",
    help: &[SERVER, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --list                          Print the groups.
  --group-type TYPE               Only groups of this type: classic, consumer, share or streams.
  --protocol NAME                 Only groups with this protocol.
  --consumer                      Only groups of consumers, of either type.
  --share                         Only share groups.
  --streams                       Only streams groups.";

const KINDS: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];

async fn main(call: &ScriptCall) -> ScriptOutcome {
    list(call).await.inspect_err(|error| {
        if error.is_failure() {
            say!(call, "Error while executing groups command : {}", error.message());
        }
    })
}

async fn list(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    flags.one_of(&["list"])?;
    flags.excludes("consumer", &["group-type", "protocol", "share", "streams"])?;
    flags.excludes("share", &["group-type", "protocol", "streams"])?;
    flags.excludes("streams", &["group-type", "protocol"])?;
    let mut kinds = flags.choices("group-type", &KINDS)?;
    let protocol = flags.text("protocol")?;
    kinds.extend(["Share", "Streams"].into_iter().filter(|kind| flags.has(&kind.to_lowercase())));
    let mut groups = listed(&call.connect().await?, flags.has("consumer")).await?;
    groups.retain(|one| kinds.is_empty() || kinds.contains(&&*one.kind));
    groups.retain(|one| protocol.is_none_or(|protocol| one.protocol_type == protocol));
    let rows: Vec<_> =
        groups.iter().map(|one| row![one.group, one.kind, one.protocol_type]).collect();
    let width = Fixed(longest(&rows, 0).max(longest(&rows, 2)).max(20));
    let text = table(&["GROUP", "TYPE", "PROTOCOL"].map(|title| (title, width)), &rows);
    for (number, line) in text.lines().enumerate() {
        say!(call, "{line}{}", if number == 0 { "" } else { " " });
    }
    Ok(())
}

/// The groups by name, with their types as Kafka's tools spell them.
pub(crate) async fn listed(
    admin: &OsAdmin,
    only_consumers: bool,
) -> ScriptOutcome<Vec<GroupListing>> {
    let mut groups = admin.list_groups().await?;
    groups.retain(|one| !only_consumers || matches!(&*one.protocol_type, "" | "consumer"));
    groups.indirect_sort_by(|a, b| a.group.cmp(&b.group));
    for one in &mut groups {
        one.kind = KINDS
            .into_iter()
            .find(|kind| kind.eq_ignore_ascii_case(&one.kind))
            .unwrap_or("Unknown")
            .into();
    }
    Ok(groups)
}
