//! `ottla cat`, with the flags of kcat 1.7.

use std::io::{IsTerminal, stdin};

use crate::scripts::call::ScriptCall;
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::script::ClientScript;
use crate::template;

mod settings;
mod printer;
mod consume;
mod metadata;
mod produce;

pub(crate) use produce::partition_by_crc;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kcat",
    about: "sends and reads records, and lists metadata.",
    help: &[HELP],
    syntax: FlagSyntax::Getopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = r"
  --version, -V                   The same as above.
  -C                              Consume. This is the default if standard input is a terminal.
  -P                              Produce from standard input, or one record from each file that is named.
  -G GROUP                        Consume the named topics as a member of a group. ^ begins a regular expression.
  -L                              List brokers and topics.
  -Q                              Print the offset for each -t TOPIC:PARTITION:TIMESTAMP.
  -b HOST:PORT                    Addresses of brokers, separated by commas.
  -t TOPIC                        The topic.
  -p PARTITION                    Only this partition.
  -c COUNT                        End after so many records.
  -D TEXT                         The end of a record. The default is \n.
  -K TEXT                         The end of a key.
  -Z                              Send empty keys and values as null; print them as NULL.
  -X KEY=VALUE                    A setting under librdkafka's name; may be repeated.
  -F FILE                         Settings from a file. The default is $KCAT_CONFIG or ~/.config/kcat.conf.
  -m SECONDS                      Longest wait for the cluster. The default is 5.
  -q                              Print no notes.
  -k KEY                          The key of records without one.
  -H NAME=VALUE                   A header; may be repeated.
  -z CODEC                        gzip, snappy, lz4 or zstd.
  -l                              Split the named file into records.
  -T                              Copy the values to standard output.
  -o OFFSET                       beginning, end, stored, an offset, -N, s@MS to start at a time or e@MS to end at one.
  -e                              End when all partitions are read to their ends.
  -f FORMAT                       Such as '%t %p %o %T %h %k %s\n'; also %K, %S and %R for lengths.
  -J                              Print JSON.
  -s LETTERS                      Unpack numbers: < > b B h H i I q Q c s $. After key= or value=, only there.
  -E                              Ignored: a consumer always outlasts a lost broker.
  -u                              Ignored: output is never held back.
  -O                              Ignored, as in kcat 1.7.
  -v                              Ignored.
  -d TOPICS                       Ignored.";

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.properties = settings::read(&call.flags)?;
    let given = call
        .flags
        .given
        .iter()
        .map(|(flag, _)| *flag)
        .rfind(|flag| ["C", "P", "L", "Q"].contains(flag));
    let mode = if call.flags.has("G") {
        "G"
    } else {
        given.unwrap_or(if stdin().is_terminal() { "C" } else { "P" })
    };
    if !matches!(mode, "G" | "L") && !call.flags.has("t") {
        return usage("-t <topic> missing");
    }
    let admin = call.connect().await?;
    match mode {
        "L" => metadata::list(call, &admin).await,
        "Q" => metadata::query(call, &admin).await,
        "P" => produce::run(call, &admin).await,
        _ => consume::run(call, &admin).await,
    }
}

/// Returns the key delimiter and the record delimiter. The key delimiter is empty without `-K`.
fn delimiters(flags: &ScriptFlags) -> ScriptOutcome<(Vec<u8>, Vec<u8>)> {
    Ok((
        template::unescaped(flags.text("K")?.unwrap_or(""))?,
        template::unescaped(flags.text("D")?.unwrap_or("\n"))?,
    ))
}

/// The limit of `-c`.
fn count(flags: &ScriptFlags) -> ScriptOutcome<usize> {
    Ok(flags.get::<i64>("c")?.filter(|count| *count > 0).map_or(usize::MAX, |count| count as usize))
}
