//! Replaces the damaged files that a node needs before it can open its directories or join the quorum.

use std::path::Path;
use std::time::Duration;

use ottla_config::{BrokerConfig, Layers};
use ottla_env::Env;
use ottla_log::AsideReason;
use ottla_log::data_dir::{read_identity, restore_identity};
use ottla_quorum::recovery::give_up;

use super::{StartError, open_keyring};
use crate::founding::active_controller;
use crate::home::find_metadata;

const ASK_PAUSE: Duration = Duration::from_millis(200);

/// Restores each directory's `meta.properties` if it is damaged, and returns the configuration.
pub(super) fn restore_identities<E: Env>(
    env: &E,
    layers: Layers,
) -> Result<BrokerConfig, StartError> {
    let build =
        |layers| BrokerConfig::build(find_metadata(env.disk(), layers)).map_err(StartError::Config);
    let config = build(layers.clone())?;
    let mut has_restored = false;
    for folder in std::iter::once(&config.data_dir).chain(&config.more_data_dirs) {
        // Ignore errors: the start meets the same one, and knows whether the node can continue without this directory.
        has_restored |= restore_identity(env, Path::new(folder), config.node_id).unwrap_or(false);
    }
    // Build the configuration again after a restore, because the restored directory may be the one with the metadata log.
    if has_restored { build(layers) } else { Ok(config) }
}

/// Sets this node's metadata log aside after a start has failed with `damage`, so that the next start fetches it from the quorum.
///
/// This cannot be undone, and the intact part of this node's copy may be the newest one. So it needs proof that the quorum has a
/// majority without this node: a leader that stays in office for longer than a leader without a majority could.
///
/// # Errors
/// The `damage` itself, if there is no such leader in time.
pub(super) async fn give_up_metadata<E: Env>(
    env: &E,
    layers: Layers,
    damage: StartError,
) -> Result<(), StartError> {
    let config = restore_identities(env, layers)?;
    let identity = read_identity(env.disk(), Path::new(&config.data_dir));
    let (true, Ok(Some(identity))) = (config.has_peers(), identity) else { return Err(damage) };
    let keyring = open_keyring(env, &config).map_err(StartError::Config)?;
    tracing::error!(
        "the metadata of this node is damaged, so it waits for the other controllers: {damage}"
    );
    let milliseconds = |ms: i32| Duration::from_millis(ms.unsigned_abs().into());
    let proven_after = 2 * milliseconds(config.quorum.fetch_timeout_ms);
    let patience = milliseconds(config.node.initial_broker_registration_timeout_ms);
    let deadline = env.now() + patience + proven_after;
    let mut seen = None;
    loop {
        let leader = active_controller(env, &config, &keyring, &identity.cluster_id).await;
        let kept = seen.filter(|(known, _)| Some(*known) == leader);
        seen = kept.or(leader.map(|leader| (leader, env.now())));
        if seen.is_some_and(|(_, since)| env.now().since(since) >= proven_after) {
            break;
        }
        if env.now() >= deadline {
            return Err(damage);
        }
        env.sleep(ASK_PAUSE).await;
    }
    let node = env.clone();
    let given_up = env.run_blocking(move || give_up(&node, &config, AsideReason::Damaged)).await;
    let aside = given_up.map_err(|_stopped| damage)?.map_err(StartError::DataDir)?;
    tracing::warn!(path = %aside.path.display(), "set the damaged metadata aside, and copies that of the other controllers");
    Ok(())
}
