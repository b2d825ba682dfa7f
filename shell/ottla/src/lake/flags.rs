//! The flags of `ottla lake`, and the settings that they give its tables.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ottla_admin::schema_file::read_text;
use ottla_iceberg::declared::DeclaredColumns;
use ottla_iceberg::masks::{HashKey, MaskKind, MaskedField};
use ottla_iceberg::properties::SettingChanges;
use ottla_iceberg::upkeep::KEPT_SNAPSHOTS_MAX;
use ottla_tools::commands::{ClusterFlags, RegistryFlags};

use super::catalog::CatalogFlags;
use crate::backup::flags::span;

#[derive(Debug, Args)]
pub(crate) struct LakeFlags {
    /// Topics to copy, as regular expressions for whole names. New topics that match are copied too.
    #[arg(required_unless_present = "catalog", value_name = "TOPIC")]
    pub(super) topics: Vec<String>,
    /// A folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Each table is below it, with its topic's name.
    #[arg(long, value_name = "URL", required_unless_present = "propose_columns")]
    pub(super) to: Option<String>,
    /// Topics to leave out; repeat the flag for more.
    #[arg(long, value_name = "PATTERN")]
    pub(super) exclude: Vec<String>,
    /// Commit new rows this often.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = span)]
    pub(super) every: Duration,
    /// Stop at the current end of the topics. Fails if a record is missing, unless compaction has replaced it.
    #[arg(short, long)]
    pub(super) exit: bool,
    /// With --exit: fail after this time without progress.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = span, requires = "exit")]
    pub(super) give_up_after: Duration,
    /// Ask no registry, and keep keys and values as text or bytes.
    #[arg(long, conflicts_with = "registry")]
    pub(super) raw: bool,
    /// Typed columns for JSON without a schema, such as celsius:double,place.room:string,tags[]:string; or none. The table keeps
    /// them for later runs.
    #[arg(long, value_name = "NAME:TYPE,...", requires = "topics")]
    columns: Option<DeclaredColumns>,
    /// Like --columns, from the properties of a JSON Schema.
    #[arg(long, value_name = "FILE", conflicts_with = "columns", requires = "topics")]
    json_schema: Option<PathBuf>,
    /// Print a value for --columns that fits the topic's newest records, and write nothing.
    #[arg(long, conflicts_with_all = ["columns", "json_schema", "catalog"], requires = "topics")]
    pub(super) propose_columns: bool,
    /// Whether kafka_value keeps a JSON value that fits its columns, as it does at first. The table keeps this choice.
    #[arg(long, value_name = "CHOICE", requires = "topics")]
    json_text: Option<JsonText>,
    /// Fields to leave out of the table, such as customer.address, or kafka_key. The table keeps them for later runs.
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',', requires = "topics")]
    omit: Vec<MaskedField>,
    /// Fields of which the table gets only a keyed hash, so that queries can still join and count by them.
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',', requires_all = ["topics", "hash_key_file"])]
    hash: Vec<MaskedField>,
    /// A file with the secret key of these hashes. Each run of a table with hashes needs the same key.
    #[arg(long, value_name = "FILE", requires = "topics")]
    hash_key_file: Option<PathBuf>,
    /// How long old snapshots stay, for time travel and streaming reads; at first 1h. The table keeps this choice.
    #[arg(long, value_name = "TIME", value_parser = span, requires = "topics")]
    keep_snapshots: Option<Duration>,
    #[command(flatten)]
    pub(super) catalog: CatalogFlags,
    /// Serve /metrics and /healthz at this address.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) metrics: Option<String>,
    /// Stop when the process with this id has ended.
    #[arg(long, hide = true, value_name = "PID")]
    pub(super) with_parent: Option<u32>,
    #[command(flatten)]
    pub(super) registry: RegistryFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum JsonText {
    Keep,
    Drop,
}

impl LakeFlags {
    pub(super) fn settings(&self) -> Result<SettingChanges, String> {
        // Merges add snapshots too.
        let commits_max = KEPT_SNAPSHOTS_MAX as u32 * 4 / 5;
        if let Some(age) = self.keep_snapshots
            && !self.exit
            && age / commits_max > self.every
        {
            return Err(format!(
                "--keep-snapshots may be at most {commits_max} times --every, because each commit lists all snapshots; add --every {}s, or more",
                (age / commits_max).as_secs() + 1
            ));
        }
        let of_file = self.json_schema.as_ref().map(|path| {
            let text = read_text(path).map_err(|failure| failure.text())?;
            DeclaredColumns::of_json_schema(&text)
                .map_err(|fault| format!("{}: {fault}", path.display()))
        });
        let hash_key = self.hash_key_file.as_ref().map(|path| {
            let text = read_text(path).map_err(|failure| failure.text())?;
            HashKey::new(text.trim().as_bytes())
                .map_err(|fault| format!("{}: {fault}", path.display()))
        });
        let omitted = self.omit.iter().map(|field| (field.clone(), MaskKind::Omit));
        let hashed = self.hash.iter().map(|field| (field.clone(), MaskKind::Hash));
        Ok(SettingChanges {
            masks: omitted.chain(hashed).collect(),
            hash_key: hash_key.transpose()?,
            columns: of_file.transpose()?.or_else(|| self.columns.clone()),
            drops_json_text: self.json_text.map(|choice| choice == JsonText::Drop),
            snapshot_age_ms: self
                .keep_snapshots
                .map(|age| age.as_millis().try_into().unwrap_or(i64::MAX)),
        })
    }
}
