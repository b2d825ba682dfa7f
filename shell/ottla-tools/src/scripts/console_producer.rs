//! `kafka-console-producer`.

use std::io::{IsTerminal, stdin, stdout};

use bytes::Bytes;
use ottla_client::ProducerRecord;
use ottla_pattern::SeparatorPattern;
use ottla_protocol::Str;

use crate::scripts::call::{ScriptCall, note};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::FlagSyntax;
use crate::scripts::java;
use crate::scripts::properties::ScriptProperties;
use crate::scripts::script::{BROKER_LIST, ClientScript, SERVER};
use crate::scripts::sending::{self, RecordSender};
use crate::text_input::{TextInput, split_at_returns, split_once};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-console-producer",
    about: "sends the lines of standard input as records.",
    help: &[SERVER, BROKER_LIST, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --topic NAME                    The topic.
  --command-config, --producer.config FILE  Settings of the producer.
  --command-property, --producer-property KEY=VALUE  A setting of the producer; may be repeated.
  --reader-property, --property KEY=VALUE  How lines are split: parse.key, key.separator, parse.headers,
                                  headers.delimiter, headers.separator, headers.key.separator, null.marker, ignore.error.
  --reader-config FILE            The same from a file.
  --line-reader CLASS             Only Kafka's LineMessageReader.
  --sync                          Wait for each record, and fail if one is rejected.
  --compression-codec [NAME]      none, gzip, snappy, lz4 or zstd. Without a name, gzip.
  --batch-size BYTES              batch.size
  --max-partition-memory-bytes BYTES  batch.size
  --max-block-ms MS               max.block.ms
  --max-memory-bytes BYTES        buffer.memory
  --metadata-expiry-ms MS         metadata.max.age.ms
  --request-required-acks ACKS    acks
  --request-timeout-ms MS         request.timeout.ms
  --retry-backoff-ms MS           retry.backoff.ms
  --timeout MS                    linger.ms
  --message-send-max-retries N    Ignored: delivery.timeout.ms limits the retries.
  --socket-buffer-size BYTES      Ignored: the system sizes the buffers.";

const KEYS: &[(&str, &str)] = &[
    ("compression-codec", "compression.type"),
    ("batch-size", "batch.size"),
    ("max-partition-memory-bytes", "batch.size"),
    ("max-block-ms", "max.block.ms"),
    ("max-memory-bytes", "buffer.memory"),
    ("metadata-expiry-ms", "metadata.max.age.ms"),
    ("request-required-acks", "acks"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("retry-backoff-ms", "retry.backoff.ms"),
    ("timeout", "linger.ms"),
];

async fn main(call: &mut ScriptCall) -> ScriptOutcome {
    call.take_broker_list()?;
    if call.flags.has("compression-codec") {
        call.properties.set("compression.type", "gzip");
    }
    call.properties.set_from(&call.flags, KEYS)?;
    call.properties.set_default("client.id", "console-producer");
    let format = LineFormat::of(call)?;
    let admin = call.connect().await?;
    let prompts = stdin().is_terminal() && stdout().is_terminal();
    let waits = call.flags.has("sync");
    let feed = async |outlet: &RecordSender<'_>| {
        let mut input = TextInput::new();
        let mut number = 0u64;
        let mut has_ended = false;
        while !has_ended {
            if prompts {
                call.write(b">");
            }
            let piece = sending::input(&call.env).await?;
            has_ended = piece.is_empty();
            // In Java a carriage return alone also ends a line.
            for line in input.take(piece)?.iter().flat_map(split_at_returns) {
                number += 1;
                let record = format
                    .record(&line)
                    .map_err(|missing| format!("No {missing} found on line number {number}"))?;
                if waits {
                    outlet.start(record).await?.await?;
                } else {
                    outlet.send(record).await?;
                }
            }
        }
        Ok(false)
    };
    let mut lost = None;
    let sent = sending::send_all(call, &admin, feed, |outcome| {
        if let Err(error) = outcome {
            note(&format!(
                "ERROR Error when sending message to topic {}: {}",
                format.topic,
                java::exception(&error)
            ));
            lost = Some(error);
        }
    });
    sent.await?;
    // Kafka's script succeeds although records are lost (ADR 20).
    lost.map_or(Ok(()), |error| Err(error.into()))
}

/// How a line is split into a record: headers, then the key, then the value.
struct LineFormat {
    topic: Str,
    /// The delimiters that follow the headers and the key in a line. Each is `None` if lines do not have that part.
    headers_end: Option<Vec<u8>>,
    key_end: Option<Vec<u8>>,
    between_headers: SeparatorPattern,
    header_key_end: Vec<u8>,
    null: Option<Vec<u8>>,
    is_lenient: bool,
}

impl LineFormat {
    fn of(call: &ScriptCall) -> ScriptOutcome<Self> {
        if let Some(class) =
            call.flags.text("line-reader")?.filter(|class| !class.ends_with("LineMessageReader"))
        {
            return fail(format!(
                "Ottla cannot load the Java class {class}: use Kafka's own script for it"
            ));
        }
        let given = ScriptProperties::of(&call.flags, "reader-config", "reader-property")?;
        let end = |switch, key| given.is_on(switch, false).then(|| given.exact(key, "\t").to_vec());
        let between = String::from_utf8_lossy(given.exact("headers.separator", ","));
        let between = SeparatorPattern::compile(&between);
        Ok(LineFormat {
            topic: call.flags.needed::<String>("topic")?.into(),
            headers_end: end("parse.headers", "headers.delimiter"),
            key_end: end("parse.key", "key.separator"),
            between_headers: between.map_err(|error| format!("headers.separator: {error}"))?,
            header_key_end: given.exact("headers.key.separator", ":").to_vec(),
            null: given.0.get("null.marker").map(|marker| marker.as_bytes().to_vec()),
            is_lenient: given.is_on("ignore.error", false),
        })
    }

    /// Parses a line into a record. The error names the part that the line lacks.
    fn record(&self, whole: &Bytes) -> Result<ProducerRecord, &'static str> {
        let mut line = &whole[..];
        let nullable =
            |part: &[u8]| (self.null.as_deref() != Some(part)).then(|| whole.slice_ref(part));
        let mut field =
            |end: &Option<Vec<u8>>, name| match end.as_ref().map(|end| split_once(line, end)) {
                Some(Some((field, rest))) => {
                    line = rest;
                    Ok(nullable(field))
                }
                Some(None) if !self.is_lenient => Err(name),
                _ => Ok(None),
            };
        let pairs = field(&self.headers_end, "headers delimiter")?;
        let key = field(&self.key_end, "key separator")?;
        let mut headers = Vec::new();
        let pairs = self.between_headers.split(pairs.as_deref().unwrap_or_default());
        for pair in pairs.map_err(|_| "headers separator within the limit of backtracking")? {
            let (name, value) = match split_once(pair, &self.header_key_end) {
                Some((name, value)) => (name, nullable(value)),
                None if self.is_lenient => (pair, None),
                None => return Err("header key separator"),
            };
            headers.push((Str::from_utf8_lossy(nullable(name).ok_or("header key")?), value));
        }
        Ok(ProducerRecord {
            topic: self.topic.clone(),
            key,
            value: nullable(line),
            headers,
            ..Default::default()
        })
    }
}
