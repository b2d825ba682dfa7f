//! Checks that a crate depends only on crates of lower floors, and that `pure/` never depends on `shell/`.

use crate::source;

/// Folder, crate and floor of every crate, as in ARCHITECTURE.md.
const FLOORS: &[(&str, &str, u8)] = &[
    ("pure", "ottla-protocol", 0),
    ("pure", "ottla-config", 0),
    ("pure", "ottla-console", 0),
    ("pure", "ottla-judge", 0),
    ("pure", "ottla-pattern", 0),
    ("pure", "ottla-plant", 0),
    ("pure", "ottla-sasl", 0),
    ("pure", "ottla-schema", 1),
    ("pure", "ottla-queue", 1),
    ("pure", "ottla-balance", 1),
    ("pure", "ottla-raft", 1),
    ("pure", "ottla-metadata", 1),
    ("pure", "ottla-replica", 2),
    ("pure", "ottla-coordinator", 2),
    ("pure", "ottla-table", 2),
    ("pure", "ottla-archive", 3),
    ("shell", "ottla-env", 0),
    ("shell", "ottla-store", 2),
    ("shell", "ottla-tls", 1),
    ("shell", "ottla-log", 1),
    ("shell", "ottla-client", 2),
    ("shell", "ottla-registry", 3),
    ("shell", "ottla-mirror", 4),
    ("shell", "ottla-tools", 3),
    ("shell", "ottla-broker", 4),
    ("shell", "ottla-backup", 5),
    ("shell", "ottla-on-os", 5),
    ("shell", "ottla-on-sim", 5),
    ("shell", "ottla-http", 6),
    ("shell", "ottla", 7),
    ("shell", "ottla-sim", 6),
    ("shell", "ottla-testing", 6),
    ("bench", "ottla-bench", 7),
    ("bench", "hot-paths", 7),
    ("conformance", "differential", 7),
    ("conformance", "loads", 7),
    ("harness", "harness", 0),
    ("xtask", "xtask", 9),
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
