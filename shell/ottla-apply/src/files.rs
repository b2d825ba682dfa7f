//! Finds and reads the files of `ottla apply`, and the passwords that they name.

use std::path::{Path, PathBuf};

use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::os::read_input;

use crate::declaration::{Declaration, DeclaredUser};
use crate::yaml::{self, Parsed};
use crate::{own_format, strimzi};

pub fn read(paths: &[PathBuf]) -> Declaration {
    let mut declared = Declaration::default();
    for path in paths {
        let mut files = Vec::new();
        match find(path, 0, &mut files) {
            Ok(()) if files.is_empty() => declared
                .errors
                .push(format!("{} has no file that ends in .yaml or .yml", path.display())),
            found => declared.errors.extend(found.err()),
        }
        for file in files {
            let added = read_text(&file).and_then(|text| add_text(&file, &text, &mut declared));
            declared.errors.extend(added.err());
        }
    }
    declared.warnings.append(&mut declared.idle_settings());
    declared
}

pub(crate) fn add_text(file: &Path, text: &str, declared: &mut Declaration) -> Parsed<()> {
    // The parser would take a zero byte for the end of the file.
    if text.contains('\0') {
        return Err(format!("{} has a zero byte; save it as UTF-8", file.display()));
    }
    // Its field `kind` is optional.
    if file.file_stem().is_some_and(|stem| stem.eq_ignore_ascii_case("kustomization")) {
        declared.warnings.push(format!("{} is left out, and so are its patches; to apply those, use `kustomize build | ottla apply -`", file.display()));
        return Ok(());
    }
    let documents = yaml::parse(file, text)?;
    if documents.is_empty() {
        declared.warnings.push(format!("{} {DECLARES_NOTHING}", file.display()));
    }
    for document in documents {
        let added = match document.get("kind") {
            Some(_) => strimzi::read(&document, declared),
            None => own_format::read(&document, declared),
        };
        declared.errors.extend(added.err());
    }
    Ok(())
}

pub(crate) fn password(user: &DeclaredUser) -> Result<String, String> {
    let (text, advice) = match user {
        DeclaredUser::PasswordInVariable(name) => {
            (std::env::var(name).unwrap_or_default(), format!("set the variable {name}"))
        }
        DeclaredUser::PasswordInFile(path) => {
            (read_text(path)?, format!("write it into {}", path.display()))
        }
    };
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(format!("the user has no password; {advice}")),
        password => Ok(password.to_owned()),
    }
}

/// Names that begin with a dot are skipped, because a mounted ConfigMap has each file again in such a folder.
fn find(path: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Parsed<()> {
    let cannot_read = |error: std::io::Error| format!("cannot read {}: {error}", path.display());
    if path == Path::new("-") || !path.metadata().map_err(cannot_read)?.is_dir() {
        let is_yaml = path.extension().is_some_and(|ending| {
            ending.eq_ignore_ascii_case("yaml") || ending.eq_ignore_ascii_case("yml")
        });
        files.extend((is_yaml || depth == 0).then(|| path.to_owned()));
        return Ok(());
    }
    if depth > FOLDER_DEPTH_MAX {
        return Err(format!(
            "{} lies more than {FOLDER_DEPTH_MAX} folders deep; a link may lead in a circle",
            path.display()
        ));
    }
    let names =
        path.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    let mut names: Vec<_> = names.map_err(cannot_read)?;
    names.sort();
    names
        .iter()
        .filter(|name| !name.as_encoded_bytes().starts_with(b"."))
        .try_for_each(|name| find(&path.join(name), depth + 1, files))
}

fn read_text(path: &Path) -> Parsed<String> {
    let name = path.display().to_string();
    let bytes =
        read_input(if name == "-" { Path::new("/dev/stdin") } else { path }, FILE_BYTES_MAX);
    let bytes = bytes.map_err(|error| format!("cannot read {name}: {error}"))?;
    Ok(decode(&name, &bytes, Unmarked::Utf8).map_err(|error| error.to_string())?.to_string())
}

pub(crate) const DECLARES_NOTHING: &str = "declares nothing";
const FOLDER_DEPTH_MAX: usize = 16;
const FILE_BYTES_MAX: u64 = 64 << 20;
