//! The feature levels of a new cluster: `--release-version` and `--feature`.

use std::collections::BTreeMap;

use ottla_config::keys::ottla::{METADATA_VERSIONS, metadata_version_level};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::{KRAFT_VERSION, METADATA_VERSION, SUPPORTED};
use ottla_protocol::messages::FeatureLevelRecord;

/// The name and level of the `metadata.version` of a release such as `3.9`, `3.9.1` or `3.9-IV0`.
pub(super) fn release(asked: &str) -> Result<(&'static str, i16), String> {
    let short = asked.split('.').take(2).collect::<Vec<_>>().join(".");
    let fits = |name: &&&str| **name == short || name.split('-').next() == Some(&short);
    let name = METADATA_VERSIONS.iter().rfind(fits);
    name.and_then(|name| Some((*name, metadata_version_level(name)?))).ok_or_else(|| {
        let known = METADATA_VERSIONS.join(", ");
        format!("Unknown metadata.version '{asked}'. Supported metadata.version are: {known}")
    })
}

/// Returns a metadata record for each feature that is enabled. `is_dynamic` says that the voters are stored in the metadata log
/// (KIP-853), and not in the configuration.
pub(super) fn records(
    metadata_version: i16,
    asked: &[String],
    is_dynamic: bool,
) -> Result<Vec<MetadataRecord>, String> {
    let mut levels = BTreeMap::from([(METADATA_VERSION, metadata_version)]);
    for word in asked {
        let parsed = word.split_once('=');
        let parsed =
            parsed.and_then(|(name, level)| Some((name.trim(), level.trim().parse().ok()?)));
        let (name, level) = parsed.ok_or(format!("--feature {word}: expected NAME=LEVEL"))?;
        check(name, level, is_dynamic)?;
        if levels.insert(name, level).is_some() {
            return Err(format!("Feature {name} was specified more than once."));
        }
    }
    // `kraft.version` gets no record here, because the quorum stores that level itself.
    let stored = SUPPORTED.iter().filter(|feature| feature.name != KRAFT_VERSION);
    let records = stored.filter_map(|feature| {
        let default = feature.initial_at(metadata_version);
        let feature_level = levels.get(feature.name).copied().unwrap_or(default);
        let record =
            FeatureLevelRecord { name: feature.name.into(), feature_level, ..Default::default() };
        (feature_level > 0).then(|| record.into())
    });
    Ok(records.collect())
}

fn check(name: &str, level: i16, is_dynamic: bool) -> Result<(), String> {
    match SUPPORTED.iter().find(|feature| feature.name == name) {
        _ if name == METADATA_VERSION => {
            Err("Use --release-version instead of --feature metadata.version.".to_owned())
        }
        Some(feature) if !(feature.min..=feature.max).contains(&level) => {
            Err(format!("{name} has the levels {} to {}, not {level}.", feature.min, feature.max))
        }
        Some(_) if name == KRAFT_VERSION && (level > 0) != is_dynamic => Err(
            "kraft.version is 1 with --standalone, --initial-controllers or --no-initial-controllers, and 0 without."
                .to_owned(),
        ),
        Some(_) => Ok(()),
        None => {
            let known: Vec<&str> = SUPPORTED[1..].iter().map(|feature| feature.name).collect();
            Err(format!("Unsupported feature: {name}. Supported features are: {}", known.join(", ")))
        }
    }
}
