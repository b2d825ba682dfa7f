//! `cargo xtask codegen`: generates the Rust code of every message and record from `pure/ottla-protocol/schema/`, and
//! the code and the reference page of Ottla's own fields. With `--check`, it writes nothing and fails if the committed code is stale.

mod api_key;
mod expression;
mod json;
mod module;
mod private;
mod reader;
pub(crate) mod schema;
mod writer;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use harness::error_at;
use schema::{MessageKind, MessageSchema};

use crate::files::list;

/// The reference page, as seen from the generated code.
const PAGE: &str = "../../../../docs/reference/private-fields.md";

pub(crate) fn run(check: bool) -> Result<(), String> {
    let messages = load()?;
    let path = protocol_dir().join("schema/ottla.fields");
    let text = fs::read_to_string(&path).map_err(error_at(&path))?;
    let own = private::parse(&text, &messages).map_err(error_at(&path))?;
    let mut files = generate(&messages);
    files.insert("private_fields.rs".into(), private::code::module(&own));
    files.insert(PAGE.into(), private::page::page(&own));
    let target = protocol_dir().join("src/generated");
    if check { compare(&files, &target) } else { write(&files, &target) }
}

/// Every schema, sorted by name.
pub(crate) fn load() -> Result<Vec<MessageSchema>, String> {
    let mut messages = Vec::new();
    for folder in list(&protocol_dir().join("schema"), "")?.iter().filter(|path| path.is_dir()) {
        for path in list(folder, "")? {
            let text = fs::read_to_string(&path).map_err(error_at(&path))?;
            messages.push(schema::parse(&text).map_err(error_at(&path))?);
        }
    }
    messages.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(messages)
}

pub(crate) fn protocol_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../pure/ottla-protocol")
}

/// Contents of the generated files, by file name.
fn generate(messages: &[MessageSchema]) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let responses: BTreeMap<i16, &MessageSchema> = messages
        .iter()
        .filter(|m| m.kind == MessageKind::Response)
        .filter_map(|m| m.key.map(|key| (key, m)))
        .collect();
    for message in messages {
        let response = message.key.and_then(|key| responses.get(&key).copied());
        let name = schema::snake(&message.name);
        files.insert(format!("{name}.rs"), module::message(message, response));
        files.insert(format!("json/{name}.rs"), json::message(message));
    }
    files.insert("mod.rs".into(), module::index(messages));
    files.insert("json/mod.rs".into(), json::index(messages));
    files.insert("api_key.rs".into(), api_key::table(messages));
    files
}

fn compare(files: &BTreeMap<String, String>, target: &Path) -> Result<(), String> {
    for (name, content) in files {
        let committed = fs::read_to_string(target.join(name)).unwrap_or_default();
        if committed != *content {
            let name = name.trim_start_matches("../");
            return Err(format!("the generated {name} is stale: run `cargo xtask codegen`"));
        }
    }
    match leftovers(files, target)?.first() {
        Some(path) => Err(format!("{} has no schema: run `cargo xtask codegen`", path.display())),
        None => Ok(()),
    }
}

fn write(files: &BTreeMap<String, String>, target: &Path) -> Result<(), String> {
    let describe = |e: std::io::Error| e.to_string();
    fs::create_dir_all(target.join("json")).map_err(describe)?;
    for path in leftovers(files, target)? {
        fs::remove_file(path).map_err(describe)?;
    }
    for (name, content) in files {
        // Leave unchanged files alone, so that cargo does not rebuild them.
        if fs::read_to_string(target.join(name)).unwrap_or_default() != *content {
            fs::write(target.join(name), content).map_err(describe)?;
        }
    }
    Ok(())
}

/// Generated files without a schema.
fn leftovers(files: &BTreeMap<String, String>, target: &Path) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    for folder in [target.to_path_buf(), target.join("json")].iter().filter(|one| one.exists()) {
        found.extend(list(folder, "")?);
    }
    found.retain(|path| path.is_file() && !files.keys().any(|name| target.join(name) == *path));
    Ok(found)
}
