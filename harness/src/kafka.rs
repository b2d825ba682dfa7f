//! Runs Apache Kafka as a node: its jars, its storage tool and its server.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::command::{error_at, output};
use crate::programs::root;

/// Class of the storage tool. Its package depends on Kafka's version.
const STORAGE_TOOLS: [&str; 2] = ["kafka.tools.StorageTool", "org.apache.kafka.tools.StorageTool"];

/// Directory with the jars of a version. Downloads them on first use.
pub fn jars(version: &str) -> Result<PathBuf, String> {
    let mut fetch = Command::new(root().join("harness/fetch-kafka"));
    Ok(output(fetch.args(["server", version]).stderr(Stdio::inherit()))?.trim_end().into())
}

/// Arguments of `java` for any class of Kafka.
fn words(libs: &Path) -> Vec<String> {
    let logging =
        format!("-Dlog4j2.configurationFile={}/harness/log4j2.properties", root().display());
    let small = ["-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlevel=INFO", "-cp"];
    let mut words = small.map(str::to_string).to_vec();
    words.extend([format!("{}/*", libs.display()), logging]);
    words
}

/// Formats the node's data directory, which Kafka's server does not do by itself. `flags` go to the storage tool.
pub fn format(libs: &Path, properties: &Path, flags: &[&str]) -> Result<(), String> {
    let mut errors = String::new();
    for tool in STORAGE_TOOLS {
        let mut java = Command::new("java");
        java.args(words(libs)).args([tool, "format"]).args(flags).arg("-c").arg(properties);
        let output = java.output().map_err(error_at("java"))?;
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
