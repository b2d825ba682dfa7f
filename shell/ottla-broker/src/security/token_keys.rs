//! The SCRAM keys of delegation tokens. Computing them takes milliseconds, so a node remembers them. The metadata
//! alone decides whether a token is valid.

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_sasl::delegation::TokenHmac;
use ottla_sasl::scram::{ScramKeys, ScramMechanism};
use tokio::sync::Mutex;

/// Limit for cached keys. The cache is cleared when it is full.
const KEYS_MAX: usize = 4096;

/// The lock is held while keys are computed, so that logins use at most one processor for it.
#[derive(Default)]
pub(super) struct TokenKeys(Mutex<BTreeMap<(String, ScramMechanism), ScramKeys>>);

impl TokenKeys {
    /// `None` if the node stops.
    pub(super) async fn get<E: Env>(
        &self,
        env: &E,
        secret: &str,
        token_id: &str,
        mechanism: ScramMechanism,
        salt: Vec<u8>,
    ) -> Option<ScramKeys> {
        let mut known = self.0.lock().await;
        let name = (token_id.to_owned(), mechanism);
        if let Some(keys) = known.get(&name) {
            return Some(keys.clone());
        }
        let hmac = TokenHmac::of_token(secret, token_id);
        let keys = env.run_blocking(move || hmac.scram_keys(mechanism, &salt)).await.ok()?;
        if known.len() >= KEYS_MAX {
            known.clear();
        }
        known.insert(name, keys.clone());
        Some(keys)
    }
}
