//! Generates `docs/reference/configs.md` from the definitions of the keys.

use std::fmt::Write;

use crate::definition::{KeyDef, KeyEffect, Scope};
use crate::keys;

const OPENING: &str = "\
# Configuration keys

Generated from the definitions in `pure/ottla-config/src/keys` by `UPDATE=1 cargo test -p ottla-config`.

The names are Kafka's. Set them in a `.properties` file, in a TOML file with the same dotted keys, in environment
variables (`KAFKA_NUM_PARTITIONS`, `KAFKA_CFG_NUM_PARTITIONS`) or with `--set num.partitions=3`. Flags win over the environment,
and the environment wins over the file. `ottla config explain KEY` shows the effective value and its source.
";

const BROKER_PREFACE: &str = "\
The last column says whether a key can change while the node runs. It also names the role that the key needs, and its prefixes: one for a
listener (`listener.name.NAME.`), or for a mechanism too (`listener.name.NAME.plain.`). Other keys take no prefix.";

/// The whole page.
pub fn page() -> String {
    let mut page = OPENING.to_owned();
    let sections = [
        ("Broker", Scope::Broker, BROKER_PREFACE),
        ("Topic", Scope::Topic, "A topic's default comes from the broker keys in the last column."),
        ("Group", Scope::Group, "A group's default comes from the broker key in the last column."),
        ("Client metrics", Scope::ClientMetrics, ""),
    ];
    for (title, scope, preface) in sections {
        let rows = keys::keys(scope);
        let in_effect: Vec<&KeyDef> =
            rows.iter().copied().filter(|def| def.effect == KeyEffect::InEffect).collect();
        let accepted: Vec<&KeyDef> =
            rows.iter().copied().filter(|def| def.effect != KeyEffect::InEffect).collect();
        if !in_effect.is_empty() {
            heading(&mut page, title, preface);
            table(&mut page, &in_effect, scope);
        }
        if !accepted.is_empty() {
            let preface = "These keys are checked, so that files for Kafka work, but they have no \
                           effect in this version.";
            heading(&mut page, &format!("{title}, without effect"), preface);
            accepted_table(&mut page, &accepted);
        }
    }
    page
}

fn heading(page: &mut String, title: &str, preface: &str) {
    page.push_str(&format!("\n## {title}\n\n"));
    if !preface.is_empty() {
        page.push_str(preface);
        page.push_str("\n\n");
    }
}

fn table(page: &mut String, rows: &[&KeyDef], scope: Scope) {
    let last = if scope == Scope::Broker { "Update; set for" } else { "Default from" };
    line(page, &["Key", "Meaning", "Type", "Default", "Valid", "Importance", last]);
    line(page, &["--"; 7]);
    for def in rows {
        let name = format!("`{}`", def.name);
        let synonyms: Vec<String> =
            def.synonyms.iter().map(|synonym| format!("`{}`", synonym.name)).collect();
        let last = match def.usage.describe() {
            _ if scope != Scope::Broker => synonyms.join(", "),
            "" => def.update_name().to_owned(),
            usage => format!("{}; {usage}", def.update_name()),
        };
        let importance = def.importance.name().to_lowercase();
        let value_type = def.value_type.name().to_lowercase();
        let default = default_of(def);
        let valid = def.check.describe();
        line(page, &[&name, def.doc(), &value_type, &default, &valid, &importance, &last]);
    }
}

fn accepted_table(page: &mut String, rows: &[&KeyDef]) {
    line(page, &["Key", "Meaning in Kafka", "Type", "Default", "Why it has no effect"]);
    line(page, &["--"; 5]);
    for def in rows {
        let KeyEffect::Accepted(reason) = def.effect else { continue };
        let name = format!("`{}`", def.name);
        let value_type = def.value_type.name().to_lowercase();
        line(page, &[&name, def.doc(), &value_type, &default_of(def), reason]);
    }
}

fn default_of(def: &KeyDef) -> String {
    match def.default {
        None => "null".into(),
        Some("") => "\"\"".into(),
        Some(text) => format!("`{text}`"),
    }
}

fn line(page: &mut String, cells: &[&str]) {
    let escaped: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    writeln!(page, "| {} |", escaped.join(" | ")).expect("writing to a text cannot fail");
}
