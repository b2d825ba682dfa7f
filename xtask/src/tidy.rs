//! `cargo xtask tidy`: checks rules of this repository that no compiler checks. Writes nothing.

mod docs;
mod bindings;
mod floors;
mod manual;
mod names;
mod order;
mod plants;
mod prose;
mod settings;
mod sizes;
mod weight;
mod words;

use crate::{codegen, source};

/// Runs every check and prints the sizes of files and functions. The error lists all violations.
pub(crate) fn run() -> Result<(), String> {
    let rust = source::files(&[".rs"])?;
    let mut faults = floors::check()?;
    faults.extend(weight::check()?);
    faults.extend(order::check(&rust));
    let (report, found) = sizes::check(&rust);
    faults.extend(found);
    faults.extend(names::check(&rust));
    faults.extend(words::check(&rust));
    faults.extend(prose::check(&rust));
    faults.extend(bindings::check(&rust));
    faults.extend(plants::check(&rust)?);
    let mut scripts = source::files(&[".py", ".js", ".java", ".sh"])?;
    scripts.retain(|file| file.path.starts_with("conformance/"));
    faults.extend(settings::check(&rust, &scripts));
    faults.extend(docs::check()?);
    faults.extend(manual::check()?);
    if let Err(message) = codegen::run(true) {
        faults.push(message);
    }
    println!("{report}");
    if faults.is_empty() {
        println!("tidy: {} files, no faults", rust.len());
        return Ok(());
    }
    Err(format!("{}\ntidy: {} faults", faults.join("\n"), faults.len()))
}
