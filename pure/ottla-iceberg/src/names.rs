//! The names of a table's objects, below its folder.
//!
//! The name of each data file and manifest begins with the version of the table that is meant to add it. Once that version exists, no
//! writer can add the file any more. This is the proof by which unused files are deleted.

pub const DATA: &str = "data";
pub const METADATA: &str = "metadata";
/// Readers without a catalog take the current version from this object.
pub const VERSION_HINT: &str = "metadata/version-hint.text";
/// A listing of [`METADATA`] has the versions after this name, and the manifests before it.
pub const VERSION_PREFIX: &str = "metadata/v";
/// An empty object whose time shows the store's clock. It is listed after the versions.
pub const CLOCK_PROBE: &str = "metadata/written-now";
/// The folder of the markers that say below which number versions may have been deleted.
pub const EXPIRED: &str = "expired";

pub fn version(number: i64) -> String {
    format!("{VERSION_PREFIX}{number}.metadata.json")
}

pub fn parse_version(name: &str) -> Option<i64> {
    number(name.strip_prefix(VERSION_PREFIX)?.strip_suffix(".metadata.json")?)
}

pub fn expiry_marker(version: i64) -> String {
    format!("{EXPIRED}/{version:010}")
}

pub fn parse_expiry_marker(name: &str) -> Option<i64> {
    number(name.strip_prefix(EXPIRED)?.strip_prefix('/')?)
}

pub fn data_file(version: i64, schema_id: i32, random: u64) -> String {
    format!("{DATA}/{version:010}-{random:016x}-s{schema_id}.parquet")
}

/// The id of the table's schema with which a data file was written.
pub fn schema_of(data_file: &str) -> Option<i32> {
    data_file.strip_suffix(".parquet")?.rsplit_once("-s")?.1.parse().ok()
}

pub(crate) fn manifest(version: i64, random: u64, index: usize) -> String {
    format!("{METADATA}/{version:010}-{random:016x}-m{index}.avro")
}

pub(crate) fn manifest_list(version: i64, random: u64) -> String {
    format!("{METADATA}/{version:010}-{random:016x}-list.avro")
}

/// The version for which a data file, a manifest or a manifest list was written. `None` for any other object.
pub fn written_for(name: &str) -> Option<i64> {
    let stem = match name.split_once('/')? {
        (DATA, file) => file.strip_suffix(".parquet")?,
        (METADATA, file) => file.strip_suffix(".avro")?,
        _ => return None,
    };
    let [version, random, kind] = Vec::from_iter(stem.split('-'))[..] else { return None };
    let is_own = version.len() >= 10
        && random.len() == 16
        && (kind == "list" || kind.strip_prefix(['s', 'm']).and_then(number).is_some());
    if is_own { number(version) } else { None }
}

/// Iceberg stores absolute paths. The last two segments are the object's name, also after the table has been moved.
pub(crate) fn of_path(path: &str) -> &str {
    path.rmatch_indices('/').nth(1).map_or(path, |(at, _)| &path[at + 1..])
}

fn number(digits: &str) -> Option<i64> {
    (digits.len() < 16 && digits.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| digits.parse().ok())?
}

/// The location of a topic's table in a store. Iceberg wants a URI, and Trino and ClickHouse refuse a path without a scheme.
pub fn location(store_url: &str, topic: &str) -> String {
    // Readers do not unescape a path, and would end a URI at these characters.
    let scheme = if store_url.starts_with('/') && !store_url.contains(['#', '?']) {
        FOLDER_SCHEME
    } else {
        ""
    };
    format!("{scheme}{store_url}/{topic}")
}

/// Whether a stored location names the place of `current`. Release 0.7.0 wrote that of a folder without its scheme.
pub fn is_same_place(stored: &str, current: &str) -> bool {
    stored == current || current.strip_prefix(FOLDER_SCHEME) == Some(stored)
}

const FOLDER_SCHEME: &str = "file://";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_writers_own_files_have_a_version() {
        let own = [data_file(7, 2, 1), manifest(7, 1, 0), manifest_list(7, 1)];
        assert_eq!(own.each_ref().map(|name| written_for(name)), [Some(7); 3]);
        for other in [
            &own[0].replace(".p", " copy.p"),
            "data/00000-0-1b2c.parquet",
            VERSION_HINT,
            &version(7),
        ] {
            assert_eq!(written_for(other), None, "{other}");
        }
    }
}
