//! A listener's service principal, with its keys and its rules. It follows the changes of its keytab.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Disk, Env, MonoTime};
use ottla_sasl::jaas::LoginModule;
use parking_lot::Mutex;

use crate::acceptor::{AcceptorStep, TicketChecks, TicketRefusal};
use crate::keytab::{PrincipalKeys, keytab_of};
use crate::principal::Principal;
use crate::realms::RealmSettings;
use crate::replays::ReplayCache;
use crate::rules::{NameRules, RulesSetting};

pub struct ServicePrincipal {
    settings: ServiceSettings,
    rules: NameRules,
    keys: Mutex<Arc<PrincipalKeys>>,
    /// Held while a login reads the keytab. It has the time at which the last such read began.
    reading: tokio::sync::Mutex<Option<MonoTime>>,
}

#[derive(Clone, PartialEq)]
pub struct ServiceSettings {
    principal: Principal,
    keytab: PathBuf,
    rules: RulesSetting,
    default_realm: String,
    skew_ms: i64,
}

impl ServiceSettings {
    /// Takes the options of Java's `Krb5LoginModule`. Reads `krb5.conf`.
    ///
    /// # Errors
    /// If an option is missing, or `krb5.conf` cannot be read.
    pub fn read(
        disk: &impl Disk,
        module: &LoginModule,
        rules: RulesSetting,
    ) -> Result<ServiceSettings, String> {
        let realms = RealmSettings::of_process(disk)?;
        let keytab =
            keytab_of(module, &realms).ok_or("it needs useKeyTab=true and keyTab=\"PATH\"")?;
        let principal =
            module.option("principal").ok_or("it needs principal=\"kafka/HOST@REALM\"")?;
        let principal = Principal::parse(principal, realms.default_realm())?;
        Ok(ServiceSettings {
            default_realm: realms.default_realm().unwrap_or(&principal.realm).to_owned(),
            principal,
            keytab,
            rules,
            skew_ms: realms.clock_skew_ms()?,
        })
    }

    /// The user of the service's own principal.
    ///
    /// # Errors
    /// If the rules are invalid, or give it none.
    pub fn own_user(&self) -> Result<String, String> {
        NameRules::of(&self.rules, &self.default_realm)?.user_of(&self.principal)
    }

    #[must_use]
    pub fn with_rules(&self, rules: RulesSetting) -> ServiceSettings {
        ServiceSettings { rules, ..self.clone() }
    }
}

impl ServicePrincipal {
    /// Waits for the disk.
    ///
    /// # Errors
    /// If a rule is invalid, or the keytab has no usable key for the principal.
    pub fn open(disk: &impl Disk, settings: ServiceSettings) -> Result<ServicePrincipal, String> {
        let rules = NameRules::of(&settings.rules, &settings.default_realm)?;
        let keys = PrincipalKeys::read(disk, &settings.keytab, &settings.principal)?;
        Ok(ServicePrincipal {
            settings,
            rules,
            keys: Mutex::new(Arc::new(keys)),
            reading: tokio::sync::Mutex::default(),
        })
    }

    pub fn settings(&self) -> &ServiceSettings {
        &self.settings
    }

    /// Reads the keytab again, and waits for the disk. Returns whether the keys have changed.
    ///
    /// # Errors
    /// If the keytab has no usable key for the principal; no ticket is accepted then. If it cannot be read, the old keys stay.
    pub fn reload(&self, disk: &impl Disk) -> Result<bool, String> {
        let found = PrincipalKeys::find(disk, &self.settings.keytab, &self.settings.principal)?;
        let fault = found.as_ref().err().cloned();
        let read = found.unwrap_or_default();
        let mut keys = self.keys.lock();
        let has_changed = **keys != read;
        *keys = Arc::new(read);
        fault.map_or(Ok(has_changed), Err)
    }

    /// Takes the first token of a login.
    ///
    /// The KDC uses a new key at once, so a ticket may arrive before the node's next reload. A ticket without a key therefore causes a
    /// reload. Otherwise each rotation would refuse some clients.
    ///
    /// # Errors
    /// If the ticket is refused.
    pub async fn accept<E: Env>(
        self: &Arc<Self>,
        env: &E,
        replays: &Mutex<ReplayCache>,
        token: &[u8],
    ) -> Result<AcceptorStep, TicketRefusal> {
        let arrived_at = env.now();
        match self.check(env, replays, token) {
            Err(refusal) if refusal.lacks_key() => {
                let _or_the_old_keys =
                    env.timeout(RELOAD_WAIT_MAX, self.reload_after(env, arrived_at)).await;
                self.check(env, replays, token)
            }
            outcome => outcome,
        }
    }

    fn check<E: Env>(
        &self,
        env: &E,
        replays: &Mutex<ReplayCache>,
        token: &[u8],
    ) -> Result<AcceptorStep, TicketRefusal> {
        let keys = Arc::clone(&self.keys.lock());
        let checks = TicketChecks {
            service: &self.settings.principal,
            keys: &keys,
            rules: &self.rules,
            replays,
            now_ms: env.wall_ms(),
            skew_ms: self.settings.skew_ms,
        };
        checks.accept(token, &mut |bytes| env.fill_random(bytes))
    }

    /// Anybody can send a ticket without a key, so all logins that wait share one read, and reads have a pause between them.
    async fn reload_after<E: Env>(self: &Arc<Self>, env: &E, arrived_at: MonoTime) {
        let mut began_at = self.reading.lock().await;
        if let Some(last) = *began_at {
            if last > arrived_at {
                return;
            }
            env.sleep_until(last + RELOAD_PAUSE).await;
        }
        *began_at = Some(env.now());
        let service = Arc::clone(self);
        let env_of_work = env.clone();
        let _the_regular_reload_reports_faults =
            env.run_blocking(move || service.reload(env_of_work.disk())).await;
    }
}

const RELOAD_PAUSE: Duration = Duration::from_millis(200);
const RELOAD_WAIT_MAX: Duration = Duration::from_secs(2);
