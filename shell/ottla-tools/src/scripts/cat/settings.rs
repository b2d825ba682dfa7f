//! Reads kcat's settings, and translates librdkafka's names to those of Java's clients.

use std::env::var;
use std::path::Path;

use crate::scripts::call::note;
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::files;
use crate::scripts::flags::ScriptFlags;
use crate::scripts::layout::quoted;
use crate::scripts::properties::ScriptProperties;

/// The settings that have different names: each pair has librdkafka's name and the Java client's name.
const RENAMED: [(&str, &str); 13] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("request.required.acks", "acks"),
    ("compression.codec", "compression.type"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("message.max.bytes", "max.request.size"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

pub(super) fn read(flags: &ScriptFlags) -> ScriptOutcome<ScriptProperties> {
    let mut properties = ScriptProperties::default();
    if let Some(path) = file(flags)? {
        // Unlike in Java's properties, a backslash is an ordinary character here.
        for (number, line) in (1u64..).zip(files::settings(&path)?.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                set(&mut properties, line)
                    .map_err(|error| format!("{path}, line {number}: {error}"))?;
            }
        }
    }
    for pair in flags.all("X") {
        set(&mut properties, pair).map_err(|error| format!("-X: {error}"))?;
    }
    properties.set_from(
        flags,
        &[("b", "bootstrap.servers"), ("z", "compression.type"), ("G", "group.id")],
    )?;
    if properties.text("bootstrap.servers").is_none() {
        return usage("-b <broker,..> missing");
    }
    if !flags.has("G") && !flags.all("o").contains(&"stored") {
        properties.0.remove("group.id");
    }
    if let (Some(user), Some(password)) =
        (properties.text("sasl.username"), properties.text("sasl.password"))
    {
        let is_plain = properties
            .text("sasl.mechanism")
            .is_some_and(|name| name.eq_ignore_ascii_case("PLAIN"));
        let module = if is_plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
        let login = format!(
            "org.apache.kafka.common.security.{module} required username={} password={};",
            quoted(user),
            quoted(password)
        );
        properties.set("sasl.jaas.config", &login);
    }
    translate_kerberos(&mut properties);
    translate_tls(&mut properties)?;
    let wait_ms = (flags.get::<f64>("m")?.unwrap_or(5.0) * 1000.0) as u32;
    properties.set("default.api.timeout.ms", &wait_ms.to_string());
    properties.set_default("client.id", "rdkafka");
    properties.set_default("isolation.level", "read_committed");
    properties.set_default("allow.auto.create.topics", "false");
    properties.set_default("partition.assignment.strategy", "range,roundrobin");
    Ok(properties)
}

/// librdkafka's default mechanism is GSSAPI. Without a keytab, it takes the tickets of `kinit`.
fn translate_kerberos(properties: &mut ScriptProperties) {
    let principal = properties.0.remove("sasl.kerberos.principal");
    let keytab = properties.0.remove("sasl.kerberos.keytab");
    let is_kerberos =
        properties.text("sasl.mechanism").is_none_or(|name| name.eq_ignore_ascii_case("GSSAPI"));
    if is_kerberos && let Some(keytab) = keytab {
        let login = format!(
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab={} principal={};",
            quoted(&keytab),
            quoted(principal.as_deref().unwrap_or("kafkaclient"))
        );
        properties.set_default("sasl.jaas.config", &login);
    }
    properties.set_default("sasl.kerberos.service.name", "kafka");
}

fn file(flags: &ScriptFlags) -> ScriptOutcome<Option<String>> {
    let named =
        flags.get("F")?.or_else(|| var("KCAT_CONFIG").or_else(|_| var("KAFKACAT_CONFIG")).ok());
    if named.is_some() {
        return Ok(named.filter(|path| path != "none"));
    }
    for path in var("HOME")
        .iter()
        .flat_map(|home| ["kcat", "kafkacat"].map(|name| format!("{home}/.config/{name}.conf")))
    {
        match Path::new(&path).try_exists() {
            Ok(true) => return Ok(Some(path)),
            Ok(false) => {}
            Err(error) => return fail(format!("cannot read {path}: {error}; -F none skips it")),
        }
    }
    Ok(None)
}

fn set(properties: &mut ScriptProperties, pair: &str) -> ScriptOutcome {
    let Some((key, value)) = pair.split_once('=') else { return fail("expected KEY=VALUE") };
    let key = key.trim().trim_start_matches("topic.");
    properties.set(RENAMED.iter().find(|(old, _)| *old == key).map_or(key, |(_, new)| new), value);
    Ok(())
}

fn translate_tls(properties: &mut ScriptProperties) -> ScriptOutcome {
    const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";
    match ["ssl.key.location", "ssl.certificate.location"].map(|key| properties.0.remove(key)) {
        [Some(key), Some(chain)] if key == chain => properties.set("ssl.keystore.location", &key),
        paths => {
            for (key, path) in
                ["ssl.keystore.key", "ssl.keystore.certificate.chain"].into_iter().zip(paths)
            {
                if let Some(path) = path {
                    properties.set(key, &files::settings(path.trim())?);
                }
            }
        }
    }
    if properties.text(HOST_CHECK) == Some("none") {
        properties.set(HOST_CHECK, "");
    }
    if !properties.is_on("enable.ssl.certificate.verification", true) {
        note(
            "warning: Ottla always checks the broker's certificate; name its authority with -X ssl.ca.location=FILE",
        );
    }
    Ok(())
}
