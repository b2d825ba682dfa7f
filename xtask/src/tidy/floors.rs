//! Checks that a crate depends only on crates of lower layers ("floors"), and that `pure/` never depends on `shell/`.

use crate::source;

/// Folder, crate and floor of every crate, as in ARCHITECTURE.md.
const FLOORS: &[(&str, &str, u8)] = &[
    ("pure", "ottla-random", 0),
    ("pure", "ottla-trees", 0),
    ("pure", "ottla-protocol", 1),
    ("pure", "ottla-config", 1),
    ("pure", "ottla-console", 1),
    ("pure", "ottla-judge", 1),
    ("pure", "ottla-pattern", 1),
    ("pure", "ottla-plant", 1),
    ("pure", "ottla-sasl", 1),
    ("pure", "ottla-schema", 2),
    ("pure", "ottla-validation", 2),
    ("pure", "ottla-prometheus", 2),
    ("pure", "ottla-queue", 2),
    ("pure", "ottla-balance", 2),
    ("pure", "ottla-view", 2),
    ("pure", "ottla-cursor", 2),
    ("pure", "ottla-format", 2),
    ("pure", "ottla-repair", 3),
    ("pure", "ottla-tier", 3),
    ("pure", "ottla-raft", 2),
    ("pure", "ottla-metadata", 2),
    ("pure", "ottla-replica", 3),
    ("pure", "ottla-coordinator", 3),
    ("pure", "ottla-table", 3),
    ("pure", "ottla-iceberg", 3),
    ("pure", "ottla-archive", 4),
    ("shell", "ottla-env", 1),
    ("shell", "ottla-store", 3),
    ("shell", "ottla-tls", 2),
    ("shell", "ottla-kerberos", 2),
    ("shell", "ottla-log", 4),
    ("shell", "ottla-client", 3),
    ("shell", "ottla-quorum", 5),
    ("shell", "ottla-replica-manager", 5),
    ("shell", "ottla-registry", 4),
    ("shell", "ottla-lake", 4),
    ("shell", "ottla-mirror", 5),
    ("shell", "ottla-admin", 4),
    ("shell", "ottla-apply", 5),
    ("shell", "ottla-webhook", 5),
    ("shell", "ottla-tools", 6),
    ("shell", "ottla-broker", 6),
    ("shell", "ottla-backup", 7),
    ("shell", "ottla-on-os", 7),
    ("shell", "ottla-on-sim", 7),
    ("shell", "ottla-http", 8),
    ("shell", "ottla-http-records", 9),
    ("shell", "ottla-http-registry", 10),
    ("shell", "ottla-http-proxy", 10),
    ("shell", "ottla-http-catalog", 10),
    ("shell", "ottla-http-console", 10),
    ("shell", "ottla", 11),
    ("shell", "ottla-sim", 8),
    ("shell", "ottla-testing", 8),
    ("bench", "ottla-bench", 9),
    ("bench", "hot-paths", 9),
    ("conformance", "differential", 9),
    ("conformance", "loads", 9),
    ("harness", "harness", 1),
    ("xtask", "xtask", 11),
];

pub(super) fn check() -> Result<Vec<String>, String> {
    let mut faults = Vec::new();
    for manifest in source::files(&["Cargo.toml"])? {
        let Some(folder) = manifest.path.strip_suffix("/Cargo.toml") else { continue };
        if folder.starts_with("fuzz") {
            continue;
        }
        let name = folder.rsplit('/').next().unwrap_or(folder);
        let Some(&(wing, _, floor)) = FLOORS.iter().find(|row| row.1 == name) else {
            faults.push(format!(
                "{}: no floor for {name} in xtask/src/tidy/floors.rs",
                manifest.path
            ));
            continue;
        };
        for import in imports(&manifest.text) {
            let Some(&(other_wing, _, below)) = FLOORS.iter().find(|row| row.1 == import) else {
                continue;
            };
            if below >= floor {
                faults.push(format!("{name} (floor {floor}) imports {import} (floor {below})"));
            }
            if wing == "pure" && other_wing == "shell" {
                faults.push(format!("{name} is pure and imports {import} of the shell"));
            }
        }
    }
    Ok(faults)
}

/// Workspace crates under `[dependencies]`. Dependencies of tests do not count.
fn imports(manifest: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut within = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            within = line.trim() == "[dependencies]";
        } else if within && line.starts_with("ottla") {
            names.push(line.split(['.', ' ', '=']).next().unwrap_or("").to_string());
        }
    }
    names
}
