//! Runs Apache Kafka as a node: its jars, its storage tool and its server.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::programs::root;

/// Class of the storage tool. Its package depends on Kafka's version.
const STORAGE_TOOLS: [&str; 2] = ["kafka.tools.StorageTool", "org.apache.kafka.tools.StorageTool"];

/// Features that stay off. A controller rejects brokers that lack a finalized feature, as earlier releases of Ottla do.
/// Kafka's answers in `conformance/differential/recorded/cluster` were recorded with these levels.
const TURNED_OFF: [&str; 3] = ["share.version=0", "streams.version=0", "transaction.version=0"];

/// Directory with the jars of a version. Downloads them on first use.
pub fn jars(version: &str) -> Result<PathBuf, String> {
    let mut fetch = Command::new(root().join("harness/fetch-kafka"));
    let done = fetch.args(["server", version]).stderr(Stdio::inherit()).output();
    let done = done.map_err(|error| format!("harness/fetch-kafka: {error}"))?;
    if !done.status.success() {
        return Err(format!("cannot download Kafka {version}: {}", done.status));
    }
    Ok(String::from_utf8_lossy(&done.stdout).trim_end().into())
}

/// Arguments of `java` for any class of Kafka.
fn words(libs: &Path) -> Vec<String> {
    let logging =
        format!("-Dlog4j2.configurationFile={}/harness/log4j2.properties", root().display());
    let small = ["-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlevel=INFO", "-cp"];
    small
        .map(str::to_string)
        .into_iter()
        .chain([format!("{}/*", libs.display()), logging])
        .collect()
}

/// Formats the node's data directory, which Kafka's server does not do by itself.
pub fn format(
    libs: &Path,
    properties: &Path,
    cluster_id: &str,
    release: &str,
) -> Result<(), String> {
    let mut flags = vec!["-t", cluster_id, "--release-version", release];
    flags.extend(TURNED_OFF.iter().flat_map(|feature| ["--feature", feature]));
    format_with(libs, properties, &flags)
}

/// Runs `format` of Kafka's storage tool with these flags.
pub fn format_with(libs: &Path, properties: &Path, flags: &[&str]) -> Result<(), String> {
    let mut errors = String::new();
    for tool in STORAGE_TOOLS {
        let output = Command::new("java")
            .args(words(libs))
            .args([tool, "format"])
            .args(flags)
            .arg("-c")
            .arg(properties)
            .output()
            .map_err(|error| format!("java: {error}"))?;
        if output.status.success() {
            return Ok(());
        }
        errors.push_str(&String::from_utf8_lossy(&output.stderr));
        errors.push_str(&String::from_utf8_lossy(&output.stdout));
    }
    Err(format!("Kafka's storage tool: {errors}"))
}

/// Arguments of `java` for the node's server.
pub fn server(libs: &Path, properties: &Path) -> Vec<String> {
    let mut words = words(libs);
    words.push("kafka.Kafka".to_string());
    words.push(properties.display().to_string());
    words
}
