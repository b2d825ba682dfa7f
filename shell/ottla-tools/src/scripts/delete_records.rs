//! `kafka-delete-records`.

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::files;
use crate::scripts::flags::FlagSyntax;
use crate::scripts::requests;
use crate::scripts::script::{CONFIG, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-delete-records",
    about: "deletes the records of partitions before an offset.",
    help: &[SERVER, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = r#"
  --offset-json-file FILE         {"partitions":[{"topic":"t","partition":0,"offset":5}]}. Offset -1 means the end."#;

async fn main(call: &ScriptCall) -> ScriptOutcome {
    let path: String = call.flags.needed("offset-json-file")?;
    let offsets = files::partitions(&path, r#","offset":5"#, |entry| entry["offset"].as_i64())?;
    let admin = call.connect().await?;
    call.line("Executing records delete operation\nRecords delete operation completed:");
    for (partition, offset) in offsets {
        let deleted = async {
            requests::existing(&admin, &partition).await?;
            ScriptOutcome::Ok(admin.delete_records(&partition, offset).await?)
        };
        match deleted.await {
            Ok(start) => say!(call, "partition: {partition}\tlow_watermark: {start}"),
            Err(error) => {
                say!(call, "partition: {partition}\terror: {error}");
                call.fail_at_end();
            }
        }
    }
    Ok(())
}
