//! Answers the questions of `conformance/schema-rules/compare.py`: one line of JSON in, one line out.

use std::error::Error;
use std::io::{BufRead, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_schema::{JsonStyle, ParsedSchema, SchemaFormat};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct SchemaPair {
    format: String,
    reader: String,
    writer: String,
    #[serde(default)]
    reader_references: Vec<(String, String)>,
    #[serde(default)]
    writer_references: Vec<(String, String)>,
    /// A payload of the writer, in base64.
    payload: Option<String>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut out = std::io::stdout().lock();
    for line in std::io::stdin().lock().lines() {
        let answer = answer(&serde_json::from_str(&line?)?)
            .unwrap_or_else(|error| json!({ "error": error.to_string() }));
        writeln!(out, "{answer}")?;
    }
    Ok(())
}

fn answer(pair: &SchemaPair) -> Result<Value, Box<dyn Error>> {
    let format = SchemaFormat::from_name(&pair.format).ok_or("unknown format")?;
    let parse = |text: &str, references: &[(String, String)]| {
        ParsedSchema::parse(
            format,
            text,
            &references.iter().map(|(name, text)| (&**name, &**text)).collect::<Vec<_>>(),
        )
    };
    let reader = parse(&pair.reader, &pair.reader_references)?;
    let writer = parse(&pair.writer, &pair.writer_references)?;
    let reasons: Vec<_> = reader.cannot_read(&writer).iter().map(ToString::to_string).collect();
    let mut answer = json!({ "reasons": reasons, "canonical": writer.canonical(), "serialized": writer.serialized() });
    if let Some(payload) = &pair.payload {
        let payload = BASE64_STANDARD.decode(payload)?;
        let plain = writer.to_json_in(JsonStyle::Plain, &[], &payload)?;
        let standard = writer.to_json(&[], &payload)?;
        // Encoding a decimal again gives its shortest bytes, which may differ from the original. So the round trip through the
        // plain JSON style is compared as JSON text.
        let from_plain = writer.from_json_in(JsonStyle::Plain, &[], &plain)?;
        let survives = writer.from_json(&[], &standard)? == payload
            && writer.to_json_in(JsonStyle::Plain, &[], &from_plain)? == plain;
        answer["survives"] = survives.into();
        answer["json"] = standard.into();
    }
    Ok(answer)
}
