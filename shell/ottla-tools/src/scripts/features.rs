//! `kafka-features` (KIP-584, KIP-1022).

use ottla_client::Target;
use ottla_config::keys::ottla::{METADATA_VERSIONS, metadata_version_level};
use ottla_protocol::Str;
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_trees::IndirectSort;

use crate::scripts::call::{ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags, parsed};
use crate::scripts::layout::{joined, or};
use crate::scripts::requests::{self, TIMEOUT_MS};
use crate::scripts::script::{CONFIG, CONTROLLER, ClientScript, SERVER};

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-features",
    about: "describes and changes the levels of a cluster's features.",
    help: &[SERVER, CONTROLLER, CONFIG, HELP],
    syntax: FlagSyntax::Argparse { words: 0, help_code: 0 },
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
describe: Print the supported and the finalized levels.
  --node-id ID                    Ask this node.
upgrade: Raise levels.
  --feature NAME=LEVEL            May be repeated.
  --metadata VERSION              The metadata.version, such as 4.1 or 4.1-IV0.
  --release-version VERSION       All features, to their levels in this release of Kafka.
  --dry-run                       Change nothing.
downgrade: Lower levels.
  --feature NAME=LEVEL
  --metadata VERSION
  --release-version VERSION
  --unsafe                        Even if metadata is lost.
  --dry-run
disable: Lower levels to 0.
  --feature NAME
  --unsafe
  --dry-run
version-mapping: Print the levels of a release of Kafka.
  --release-version VERSION
feature-dependencies: Print the levels that a level needs.
  --feature NAME=LEVEL";

const METADATA: &str = "metadata.version";
const ELIGIBLE: &str = "eligible.leader.replicas.version";

/// Kafka's features. The list after each name has the `metadata.version` from which feature level 1, 2 and so on is the default.
const FEATURES: [(&str, &[i16]); 6] = [
    ("kraft.version", &[21]),
    ("transaction.version", &[24, 24]),
    ("group.version", &[22]),
    (ELIGIBLE, &[26]),
    ("share.version", &[28, 31]),
    ("streams.version", &[29]),
];

async fn main(call: &ScriptCall) -> ScriptOutcome {
    match call.flags.verb {
        "describe" => describe(call).await,
        "version-mapping" => {
            let release = call
                .flags
                .text("release-version")?
                .or(METADATA_VERSIONS.last().copied())
                .unwrap_or_default();
            let level = level_of(release)?;
            say!(call, "{METADATA}={level} ({release})");
            defaults(level).for_each(|(name, level)| say!(call, "{name}={level}"));
            Ok(())
        }
        "feature-dependencies" => dependencies(call),
        verb => update(call, verb).await,
    }
}

async fn describe(call: &ScriptCall) -> ScriptOutcome {
    let mut admin = call.connect().await?;
    if let Some(id) = call.flags.get("node-id")? {
        admin = call.node(&admin, id).await?;
    }
    let mut answer = requests::api_versions(&admin, Target::Any).await?;
    let epoch = or(Some(answer.finalized_features_epoch).filter(|epoch| *epoch >= 0), "-");
    answer.supported_features.indirect_sort_by(|a, b| a.name.cmp(&b.name));
    for feature in &answer.supported_features {
        let name = feature.name.as_str();
        let finalized = answer.finalized_features.iter().find(|one| one.name == name);
        let levels = [
            feature.min_version,
            feature.max_version,
            finalized.map_or(0, |one| one.max_version_level),
        ];
        let [min, max, level] = levels.map(|level| match name {
            METADATA => or(release_of(level), &format!("UNKNOWN {level}")),
            _ => level.to_string(),
        });
        say!(
            call,
            "Feature: {name:40}  SupportedMinVersion: {min:15}  SupportedMaxVersion: {max:15}  \
             FinalizedVersionLevel: {level:15}  Epoch: {epoch}"
        );
    }
    Ok(())
}

fn dependencies(call: &ScriptCall) -> ScriptOutcome {
    call.flags.one_of(&["feature"])?;
    for (name, level) in named_levels(&call.flags)? {
        let is_known =
            defaults(i16::MAX).any(|(known, max)| known == name && (0..=max).contains(&level));
        match (name, release_of(level)) {
            (METADATA, Some(release)) => {
                say!(call, "{name}={level} ({release}) has no dependencies.")
            }
            (ELIGIBLE, _) if level == 1 => {
                say!(call, "{name}=1 requires:\n    {METADATA}=23 (4.0-IV1)")
            }
            _ if is_known => say!(call, "{name}={level} has no dependencies."),
            _ => return fail(format!("Kafka has no feature {name} with level {level}")),
        }
    }
    Ok(())
}

async fn update(call: &ScriptCall, verb: &str) -> ScriptOutcome {
    let flags = &call.flags;
    flags.excludes("release-version", &["feature", "metadata"])?;
    let mut levels = named_levels(flags)?;
    if let Some(release) = flags.text("release-version")?.or(flags.text("metadata")?) {
        let level = level_of(release)?;
        levels.push((METADATA, level));
        levels.extend(defaults(level).filter(|(_, level)| {
            flags.has("release-version") && (verb != "upgrade" || *level > 0)
        }));
    }
    levels.sort_unstable();
    if levels.is_empty() || levels.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return usage(format!("Name at least one feature to {verb}, and each only once"));
    }
    let updates = levels.iter().map(|(name, level)| FeatureUpdateKey {
        feature: Str::copy_from(name),
        max_version_level: *level,
        upgrade_type: if verb == "upgrade" { 1 } else { 2 + i8::from(flags.has("unsafe")) },
        ..Default::default()
    });
    let admin = call.connect().await?;
    let validate_only = flags.has("dry-run");
    let request = UpdateFeaturesRequest {
        timeout_ms: TIMEOUT_MS,
        feature_updates: updates.collect(),
        validate_only,
        ..Default::default()
    };
    let answered = requests::ask(&admin, Target::Controller, &request, |answer| {
        let each = answer.results.iter().map(|one| (one.error_code, one.error_message.as_deref()));
        [(answer.error_code, answer.error_message.as_deref())].into_iter().chain(each).collect()
    });
    let answered = answered.await;
    let (done, refused) = if validate_only { ("can be", "Can not") } else { ("was", "Could not") };
    for (name, level) in levels {
        let to = if verb == "disable" { String::new() } else { format!(" to {level}") };
        match &answered {
            Ok(_) => say!(call, "{name} {done} {verb}d{to}."),
            Err(error) => say!(call, "{refused} {verb} {name}{to}. {}", error.message()),
        }
    }
    answered.map(|_| ())
}

fn named_levels(flags: &ScriptFlags) -> ScriptOutcome<Vec<(&str, i16)>> {
    let levels = flags.all("feature").into_iter().map(|text| match text.split_once('=') {
        _ if flags.verb == "disable" => Ok((text, 0)),
        Some((name, level)) => Ok((name.trim(), parsed("feature", level.trim())?)),
        None => usage(format!("Write --feature {text}=LEVEL")),
    });
    levels.collect()
}

fn defaults<'a>(metadata: i16) -> impl Iterator<Item = (&'a str, i16)> {
    FEATURES
        .into_iter()
        .map(move |(name, since)| (name, since.partition_point(|from| *from <= metadata) as i16))
}

/// Returns the `metadata.version` level of a release. `4.1` and `4.1.2` both mean the highest level of release 4.1.
fn level_of(release: &str) -> ScriptOutcome<i16> {
    let short = joined(release.split('.').take(2), ".");
    let name = METADATA_VERSIONS
        .iter()
        .rfind(|name| **name == release || name.starts_with(&format!("{short}-")));
    let level = name.and_then(|name| metadata_version_level(name));
    Ok(level.ok_or_else(|| {
        format!("Unknown metadata.version '{release}': use one of {}", METADATA_VERSIONS.join(", "))
    })?)
}

fn release_of(level: i16) -> Option<&'static str> {
    METADATA_VERSIONS.iter().copied().find(|name| metadata_version_level(name) == Some(level))
}
