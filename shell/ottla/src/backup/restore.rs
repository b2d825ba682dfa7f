//! `ottla backup restore`: runs a restore, and prints what it has made and each difference from the source.

use ottla_archive::layout::RETENTION_PAUSED;
use ottla_backup::{BackupProgress, PointChoice, RestoreTopic, RestoredTopic};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_tools::commands::endpoint;
use ottla_tools::exit::Exit;
use ottla_tools::output;

use super::flags::RestoreBackup;
use super::{BackupOutcome, counted, named, open, stored, utc, warn_of_limits, with_progress};

pub(super) async fn cluster(env: &OsEnv, flags: &RestoreBackup) -> BackupOutcome {
    let nodes = flags.nodes().map_err(|reason| (Exit::Usage, reason))?;
    let vault = open(env, &flags.url)?;
    let progress = BackupProgress::default();
    let restoring =
        ottla_backup::restore_directories(&vault, choice(env, flags), &nodes, &progress);
    let restored = with_progress(env, &progress, restoring).await?;
    let mut text =
        format!("restored {} as cluster {}\n", named(&restored.head), restored.cluster_id);
    for (node, path) in &nodes.directories {
        text.push_str(&format!("  node.id={node}  {}\n", path.display()));
    }
    text.extend(restored.differences.iter().map(|one| format!("  differs: {one}\n")));
    text.extend(restored.losses.iter().map(|one| format!("  LOST: {one}\n")));
    text.push_str(&format!(
        "Retention is paused. To resume it: ottla config set {RETENTION_PAUSED}=false\n"
    ));
    output::print(&text);
    if !restored.node_settings.is_empty() {
        let settings = restored.node_settings.join(", ");
        output::eprint_line(&format!(
            "warning: settings of single nodes are not restored: {settings}"
        ));
    }
    warn_of_limits(&restored.head);
    check_losses(&restored.losses)
}

pub(super) async fn topic(env: &OsEnv, flags: &RestoreBackup, topic: &String) -> BackupOutcome {
    let vault = open(env, &flags.url)?;
    let progress = BackupProgress::default();
    let client = endpoint::connect(env, &flags.cluster).await?;
    let name = flags.name.as_ref().unwrap_or(topic);
    let wanted = RestoreTopic {
        topic: topic.into(),
        topic_id: flags.topic_id,
        name: name.into(),
        choice: choice(env, flags),
        with_groups: !flags.no_groups,
        checks_schemas: !flags.no_schemas,
        without_tier: flags.no_tier,
        skips_damage: flags.skip_damaged,
    };
    let restoring = ottla_backup::restore_topic(&vault, &client, &wanted, &progress);
    let restored = with_progress(env, &progress, restoring).await?;
    output::print(&report(name, &restored));
    warn_of_limits(&restored.head);
    if !restored.faults.is_empty() {
        let reason =
            "the topic is restored, but it differs from the point: see the lines with FAULT";
        return Err((Exit::Failed, reason.to_owned()));
    }
    check_losses(&restored.losses)
}

fn report(name: &str, restored: &RestoredTopic) -> String {
    let mut text = format!(
        "restored {name} from {}: {}, {}\n  {}, replication factor {}{}\n",
        named(&restored.head),
        counted(restored.records.cast_unsigned(), "record"),
        counted(restored.groups as u64, "group"),
        counted(restored.partitions as u64, "partition"),
        restored.replicas,
        if restored.is_tiered { ", tiered" } else { "" },
    );
    text.extend(restored.namesakes.iter().map(|one| format!("  not restored: {}\n", stored(one))));
    text.extend(restored.differences.iter().map(|one| format!("  differs: {one}\n")));
    text.extend(restored.losses.iter().map(|one| format!("  LOST: {one}\n")));
    text.extend(restored.faults.iter().map(|one| format!("  FAULT: {one}\n")));
    let commands = Vec::from_iter(restored.paused.iter().map(|(key, value)| match value {
        Some(value) => format!("ottla config set {key}={value} --topic {name} --allow-data-loss"),
        None => format!("ottla config unset {key} --topic {name} --allow-data-loss"),
    }));
    if !commands.is_empty() {
        text.push_str(&format!(
            "Its retention is paused. To resume it: {}\n",
            commands.join(" && ")
        ));
    }
    text
}

fn choice(env: &OsEnv, flags: &RestoreBackup) -> PointChoice {
    let choice = flags.choice(env.wall_ms());
    if let (PointChoice::At(time_ms), Some(at)) = (choice, flags.at)
        && at.lacks_zone
    {
        output::eprint_line(&format!(
            "note: --at has no zone, so it is read as UTC: {}",
            utc(time_ms)
        ));
    }
    choice
}

fn check_losses(losses: &[String]) -> BackupOutcome {
    let reason = "the restore is finished, but without the records of damaged packs: see the lines with LOST. Transactions \
                  that were open at those offsets count as aborted there";
    if losses.is_empty() { Ok(()) } else { Err((Exit::Failed, reason.to_owned())) }
}
