//! Reads the settings of topics on both sides, and changes those in the target as `retention` decides.

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::cluster::Topic;
use ottla_client::copying::description::{
    BATCH_BYTES, DescribedSettings, FOLLOWED, POLICY, SettingValues, TOPICS, describe,
};
use ottla_client::copying::walk::offsets;
use ottla_client::{Admin, Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;

use crate::context::MirrorContext;
use crate::error::MirrorError::{self, Source};
use crate::error::MirrorResult;
use crate::positions::PositionBook;
use crate::retention::{self, SettingsVerdict};
use crate::state_topic::{StateEntry, StateTable};

/// How the settings of a copy compare with those of its source.
pub(crate) struct SettingsReview {
    pub(crate) verdict: SettingsVerdict,
    pub(crate) batch_bytes_max: usize,
    /// The state topic entry to write once the changes are made.
    pub(crate) note: Option<StateEntry>,
}

/// Reviews each pair of a source topic and its copy. It changes nothing.
pub(crate) async fn review<E: Env>(
    context: &MirrorContext<E>,
    pairs: &[(&Topic, Topic)],
    (notes, book): (&StateTable, &PositionBook),
) -> MirrorResult<Vec<MirrorResult<SettingsReview>>> {
    let (sources, copies): (Vec<_>, Vec<_>) =
        pairs.iter().map(|(source, copy)| (source.name.clone(), copy.name.clone())).unzip();
    let keys = Some(&FOLLOWED[..]);
    let in_source = describe(&context.source, TOPICS, &sources, keys).await.map_err(Source)?;
    let in_target = describe(&context.target, TOPICS, &copies, keys).await;
    let in_target = in_target.map_err(MirrorError::Target)?;
    let mut reviews = Vec::new();
    for (((source, copy), wanted), found) in pairs.iter().zip(in_source).zip(in_target) {
        reviews.push(match (wanted, found) {
            (Ok(wanted), Ok(found)) => {
                let reviewed =
                    review_one(context, (source, copy), (&wanted, &found), (notes, book));
                reviewed.await.map_err(MirrorError::Target)
            }
            (Err(error), _) => Err(Source(error)),
            (_, Err(error)) => Err(MirrorError::Target(error)),
        });
    }
    Ok(reviews)
}

async fn review_one<E: Env>(
    context: &MirrorContext<E>,
    (source, copy): (&Topic, &Topic),
    sides: (&DescribedSettings, &DescribedSettings),
    (notes, book): (&StateTable, &PositionBook),
) -> Result<SettingsReview> {
    let key = format!("settings/{}", copy.name);
    let mut current = retention::followed(sides.0);
    current.insert(SOURCE_ID.to_owned(), source.id.to_string());
    let noted = notes.entries.get(&key).and_then(|text| serde_json::from_str(text).ok());
    // Ignore the noted settings if the source topic was recreated. A topic that a client has auto-created has only defaults, and
    // following them could delete the records that were copied earlier.
    let earlier = noted.filter(|old: &SettingValues| old.get(SOURCE_ID) == current.get(SOURCE_ID));
    let is_free = !context.options.keeps_settings;
    let mut verdict = retention::judge(sides, earlier.as_ref(), |_| is_free);
    let compacts =
        verdict.changes.iter().any(|(key, new)| *key == POLICY && new.contains("compact"));
    // Do not turn on compaction in this case, because it would remove records that other producers have written to the target.
    if compacts && !book.has_topic(&copy.name) && has_records(&context.target, copy).await? {
        verdict = retention::judge(sides, earlier.as_ref(), |key| key != POLICY);
    }
    let raised = verdict.changes.iter().find(|(key, _)| *key == BATCH_BYTES).map(|(_, new)| new);
    let limits = raised.into_iter().chain(sides.1.values.get(BATCH_BYTES));
    let batch_bytes_max = limits.filter_map(|text| text.parse().ok()).min().unwrap_or(usize::MAX);
    let is_news = is_free && earlier.as_ref() != Some(&current);
    let note = is_news.then(|| (key, serde_json::to_string(&current).ok()));
    Ok(SettingsReview { verdict, batch_bytes_max, note })
}

async fn has_records<E: Env>(client: &Client<E>, topic: &Topic) -> Result<bool> {
    let all = topic.partitions.iter().map(|one| TopicPartition::new(&topic.name, one.index));
    let all = Vec::from_iter(all);
    let find = |spec| offsets(client, &all, spec, Isolation::ReadUncommitted);
    Ok(find(OffsetSpec::Earliest).await? != find(OffsetSpec::Latest).await?)
}

/// Sets values in the target, and logs them.
pub(crate) async fn change<E: Env>(
    context: &MirrorContext<E>,
    resource: &Resource,
    changes: &[(impl AsRef<str>, String)],
) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let set = |(key, new): &(_, String)| {
        ConfigChange::Set(Str::copy_from(AsRef::<str>::as_ref(key)), new.into())
    };
    let admin = Admin::new(context.target.clone());
    admin.alter_configs(resource, &Vec::from_iter(changes.iter().map(set)), false).await?;
    if let Resource::Topic(name) | Resource::Group(name) = resource {
        tracing::info!("the mirror has set {} for \"{name}\" in the target", listed(changes));
    }
    Ok(())
}

/// Formats settings as "a=1, b=2".
pub(crate) fn listed(changes: &[(impl AsRef<str>, String)]) -> String {
    Vec::from_iter(changes.iter().map(|(key, new)| format!("{}={new}", key.as_ref()))).join(", ")
}

/// Says that a copy retains less data than its source, and what to do.
pub(crate) fn loss_text(copy: &Str, losses: &[String]) -> String {
    format!(
        "topic \"{copy}\" in the target would not keep what the source keeps: it has {}; change that, or accept it \
         with --keep-settings (ottla.mirror.keep.settings)",
        losses.join(" and "),
    )
}

const SOURCE_ID: &str = "source.id";
