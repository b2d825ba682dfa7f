//! Opens the store that a URL names.

use std::path::PathBuf;
use std::sync::Arc;

use object_store::path::Path;
use ottla_env::os::{FolderStore, OsEnv};
use ottla_env::store::Store;
use percent_encoding::percent_decode_str;

use crate::bucket::{BucketClients, CloudBucket};
use crate::clouds::{CLOUDS, Cloud, PART_RETRIED_FOR, REQUEST_RETRIED_FOR};
use crate::failure::FailureWords;
use crate::transport::StoreTransport;
use crate::variables::StoreVariables;

/// Opens a local directory, `file:///FOLDER`, `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. It sends no
/// request, and creates no directory.
///
/// # Errors
/// If the URL or the variables are wrong. The message tells the user what to change.
pub fn open(env: &OsEnv, url: &str, variables: &StoreVariables) -> Result<Arc<dyn Store>, String> {
    open_with(url, variables, &|path| FolderStore::new(env.clone(), path), &|url| url)
}

/// Like [`open`], for objects that other programs read. The files of a folder follow the umask, and the store's URL has a form
/// that those programs know.
pub fn open_shared(
    env: &OsEnv,
    url: &str,
    variables: &StoreVariables,
) -> Result<Arc<dyn Store>, String> {
    if url.split_once("://").is_some_and(|(scheme, rest)| {
        scheme != "file" && (rest.trim_end_matches('/').contains("//") || rest.contains('#'))
    }) {
        return Err("other programs cannot read a URL with an empty folder name or a #; is a variable in it empty?".to_owned());
    }
    let folder = |path: PathBuf| FolderStore::new(env.clone(), resolved(&path)).shared();
    open_with(url, variables, &folder, &|url| hadoop_url(&url, variables).unwrap_or(url))
}

/// Hadoop's URL for a place in Azure, because Iceberg's readers do not know `az://`. `None` for another cloud.
fn hadoop_url(url: &str, variables: &StoreVariables) -> Option<String> {
    let rest = url.strip_prefix("az://")?;
    let (container, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let account = variables.get("AZURE_STORAGE_ACCOUNT_NAME")?;
    // A national cloud has another domain.
    let domain = variables
        .get("AZURE_STORAGE_ENDPOINT")
        .and_then(|endpoint| endpoint.split_once(".blob.")?.1.split([':', '/']).next());
    Some(format!(
        "abfss://{container}@{account}.dfs.{}{prefix}",
        domain.unwrap_or("core.windows.net")
    ))
}

/// Resolves each `..` and each link, because this path is stored for readers, and one folder must have one name.
fn resolved(path: &std::path::Path) -> PathBuf {
    let resolved = path
        .ancestors()
        .find_map(|outer| Some(outer.canonicalize().ok()?.join(path.strip_prefix(outer).ok()?)));
    resolved.as_deref().unwrap_or(path).components().collect()
}

fn open_with(
    url: &str,
    variables: &StoreVariables,
    at: &dyn Fn(PathBuf) -> FolderStore,
    rename: &dyn Fn(String) -> String,
) -> Result<Arc<dyn Store>, String> {
    let folder = |path: &str| {
        let path =
            std::path::absolute(path).map_err(|_| format!("{path:?} is no folder; {FORMS}"))?;
        Ok(Arc::new(at(path.components().collect())) as Arc<dyn Store>)
    };
    let Some((scheme, rest)) = url.split_once("://") else {
        // A backup that was meant for a bucket must not land in a folder called `s3:`.
        let head = url.split_once(':').or(url.split_once("//")).map(|(head, _)| head);
        let scheme = head.unwrap_or_default().to_ascii_lowercase();
        if scheme == "file" || CLOUDS.iter().any(|one| one.scheme == scheme.as_str()) {
            return Err(format!("write {scheme}://; {FORMS}"));
        }
        return folder(url);
    };
    match CLOUDS.iter().find(|cloud| cloud.scheme == scheme) {
        Some(cloud) => {
            let bucket = bucket(cloud, rest, variables)?;
            Ok(Arc::new(CloudBucket { url: rename(bucket.url), ..bucket }))
        }
        None if scheme == "file" && rest.starts_with('/') => {
            folder(&percent_decode_str(rest).decode_utf8().map_err(|error| error.to_string())?)
        }
        None if scheme == "file" => Err(format!("file:// needs an absolute path; {FORMS}")),
        None => Err(format!("{scheme}:// is no store; {FORMS}")),
    }
}

fn bucket(cloud: &Cloud, rest: &str, variables: &StoreVariables) -> Result<CloudBucket, String> {
    let Cloud { scheme, usual_keys, .. } = cloud;
    if rest.contains(['@', '?']) {
        return Err(format!("the URL of a store has no login and no query; set {usual_keys}"));
    }
    let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
    let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if name.is_empty() || !name.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c)) {
        return Err(format!("{url} names no bucket; {FORMS}"));
    }
    let prefix = match Path::parse(prefix).map_err(|error| format!("{url}: {error}"))?.as_ref() {
        "" => String::new(),
        prefix => format!("{prefix}/"),
    };
    if let Some(advice) = cloud.missing_keys(variables) {
        return Err(format!("{url} needs keys: {advice}"));
    }
    let is_url = |text: &str| text.starts_with("https://") || text.starts_with("http://");
    let is_wrong =
        |name: &&&str| variables.get(name).is_some_and(|text| !is_url(text) || text.contains('@'));
    if let Some(name) =
        ENDPOINTS.iter().filter(|name| name.starts_with(cloud.prefix)).find(is_wrong)
    {
        return Err(format!("{name} must be https://HOST or http://HOST, without a login"));
    }
    let words = FailureWords { keys: usual_keys, secrets: variables.secrets(cloud.prefix) };
    let transport = StoreTransport::new(variables)?;
    let client = |variables: &StoreVariables, retried_for| {
        let client = (cloud.build)(name, variables, transport.clone(), retried_for);
        client.map_err(|error| format!("{url}: {}", words.hidden(&error.to_string())))
    };
    let clients_with = |variables: &StoreVariables| {
        let objects = client(variables, REQUEST_RETRIED_FOR)?;
        Ok::<_, String>(BucketClients { objects, uploads: client(variables, PART_RETRIED_FOR)? })
    };
    let clients = clients_with(variables)?;
    let checksum_clients = (*scheme == "s3")
        .then(|| clients_with(&variables.with("AWS_CHECKSUM_ALGORITHM", "sha256")))
        .transpose()?;
    Ok(CloudBucket {
        url,
        clients,
        checksum_clients,
        needs_checksums: Arc::default(),
        prefix,
        words,
        reads_tails: cloud.reads_tails,
    })
}

const ENDPOINTS: [&str; 5] = [
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AZURE_STORAGE_ENDPOINT",
    "GOOGLE_BASE_URL",
];
const FORMS: &str = "a store is a folder, file:///FOLDER, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or \
                     az://CONTAINER/PREFIX. For another server of S3, set AWS_ENDPOINT_URL";
