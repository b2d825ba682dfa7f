//! Finds packs (backup objects) that have vanished from the store, for example through a bucket's lifecycle rule. Every later
//! restore point would need them.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_archive::names;
use ottla_archive::point::BackupPoint;
use ottla_env::Env;
use ottla_protocol::Uuid;

use crate::error::BackupResult;
use crate::vault::{BackupVault, PAGE_OBJECTS};

/// Returns the topics of the restore point that lack a pack, and the number of requests that it took to find them.
pub(crate) async fn incomplete_topics<E: Env>(
    vault: &BackupVault<E>,
    point: &BackupPoint,
) -> BackupResult<(Vec<Uuid>, u32)> {
    let mut missing: BTreeMap<Uuid, (&[Range<u64>], usize)> = BTreeMap::new();
    missing
        .extend(point.topics.iter().map(|one| (one.id, (&one.packs[..], one.numbers().count()))));
    let mut after = None;
    let mut pages = 0;
    while pages == 0 || after.is_some() {
        let page = vault.page(names::PACKS, after.as_deref()).await?;
        for (id, number) in page.iter().filter_map(|object| names::parse_pack(&object.name)) {
            missing.entry(id).and_modify(|(packs, count)| {
                *count = count.saturating_sub(packs.iter().any(|run| run.contains(&number)).into());
            });
        }
        (after, pages) = (page.get(PAGE_OBJECTS - 1).map(|last| last.name.clone()), pages + 1);
    }
    missing.retain(|_, (_, count)| *count > 0);
    Ok((missing.into_keys().collect(), pages))
}
