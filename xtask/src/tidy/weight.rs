//! Checks that a build has the packages of an optional part only if a feature asks for it (ADR 55). Compiles nothing.

use std::collections::BTreeSet;
use std::process::Command;

use crate::source;

const SCHEMA_LIBRARIES: &[&str] = &["ottla-schema", "ottla-table", "referencing", "protox", "cel"];
const REGISTRY: &[&str] = &["ottla-registry"];
const SCHEMA_USERS: &[&str] = &["ottla-http-registry", "ottla-http-proxy", "ottla-mirror"];
const CONSOLE: &[&str] = &["ottla-http-console", "ottla-console", "askama"];
const TOOLS: &[&str] = &["ottla-apply", "ottla-webhook", "ratatui-core", "hdrhistogram"];
const BACKUP: &[&str] = &["ottla-backup", "object_store"];
const LAKE: &[&str] = &["ottla-lake", "ottla-http-catalog", "parquet"];
const BINARY: &[&str] = &["ottla-http", "ottla-tools", "clap"];
const TEST_ORACLES: &[&str] = &["apache-avro", "jsonschema"];
const PARTS: [&[&str]; 9] =
    [SCHEMA_LIBRARIES, REGISTRY, SCHEMA_USERS, CONSOLE, TOOLS, BACKUP, LAKE, BINARY, TEST_ORACLES];

/// Each entry has a package, its enabled features, and the optional parts that this build must contain. It must contain no other
/// part.
const BUILDS: [(&str, &str, &[&[&str]]); 11] = [
    ("ottla-broker", "", &[]),
    ("ottla-testing", "default", &[]),
    ("ottla-testing", "schemas", &[&["ottla-schema", "referencing", "protox"], REGISTRY]),
    ("ottla-testing", "apply", &[&["ottla-apply", "ottla-schema", "referencing", "protox"]]),
    ("ottla", "", &[BINARY]),
    ("ottla", "tools", &[BINARY, SCHEMA_LIBRARIES, TOOLS]),
    ("ottla", "backup", &[BINARY, SCHEMA_LIBRARIES, TOOLS, BACKUP]),
    ("ottla", "lake", &[BINARY, SCHEMA_LIBRARIES, REGISTRY, SCHEMA_USERS, TOOLS, BACKUP, LAKE]),
    ("ottla", "schemas", &[BINARY, SCHEMA_LIBRARIES, REGISTRY, SCHEMA_USERS]),
    ("ottla", "console", &[BINARY, SCHEMA_LIBRARIES, REGISTRY, SCHEMA_USERS, CONSOLE]),
    (
        "ottla",
        "default",
        &[BINARY, SCHEMA_LIBRARIES, REGISTRY, SCHEMA_USERS, CONSOLE, TOOLS, BACKUP, LAKE],
    ),
];

pub(super) fn check() -> Result<Vec<String>, String> {
    let mut faults = Vec::new();
    for (package, features, parts) in BUILDS {
        let built = packages(package, features)?;
        let wanted = parts.concat();
        for name in
            PARTS.concat().into_iter().filter(|name| built.contains(*name) != wanted.contains(name))
        {
            let verb = if built.contains(name) { "builds" } else { "lacks" };
            faults.push(format!("{package} with the features [{features}] {verb} {name}"));
        }
    }
    Ok(faults)
}

fn packages(package: &str, features: &str) -> Result<BTreeSet<String>, String> {
    let mut tree = Command::new("cargo");
    tree.args([
        "tree",
        "--quiet",
        "--locked",
        "--edges=normal",
        "--prefix=none",
        "--package",
        package,
    ]);
    if features != "default" {
        tree.args(["--no-default-features", "--features", features]);
    }
    // A user's build has the features of this package alone, whatever a developer has configured.
    tree.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION").current_dir(source::root());
    let done = tree.output().map_err(|error| format!("cargo tree: {error}"))?;
    if !done.status.success() {
        return Err(format!("cargo tree: {}", String::from_utf8_lossy(&done.stderr)));
    }
    let text = String::from_utf8_lossy(&done.stdout);
    Ok(text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect())
}
