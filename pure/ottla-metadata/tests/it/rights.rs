//! docs/reference/rights.md matches the table of rights. `UPDATE=1` rewrites it.

use std::path::Path;

#[test]
fn the_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/rights.md");
    let page = ottla_metadata::rights::page();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap_or_default() == page,
        "docs/reference/rights.md is outdated; run UPDATE=1 cargo test -p ottla-metadata"
    );
}
