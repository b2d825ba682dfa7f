//! The identity of a client or a node, and the tickets that it holds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use ottla_env::{Disk, Env, MonoTime};
use ottla_sasl::jaas::LoginModule;
use parking_lot::Mutex;

use crate::initiator::TicketInitiator;
use crate::kdc::{KdcClient, TicketError, microseconds, outdated_keys};
use crate::keytab::{PrincipalKeys, file_path, keytab_of};
use crate::messages::Credential;
use crate::principal::Principal;
use crate::realms::RealmSettings;
use crate::rules::NameRules;
use crate::ticket_cache::TicketCache;

/// A login by Kerberos, with a keytab or with the tickets of `kinit`. Clones share their tickets.
///
/// It asks the KDC only when a connection needs a ticket that it lacks, or that has expired. So it needs no task that renews them.
#[derive(Clone)]
pub struct KerberosLogin(Arc<LoginState>);

struct LoginState {
    settings: LoginSettings,
    held: Mutex<HeldTickets>,
    /// Held while a KDC is asked, so that many new connections cause one request. A login that has its ticket does not wait for it.
    asking: tokio::sync::Mutex<()>,
    next_kdc: AtomicUsize,
}

#[derive(Debug, PartialEq)]
struct LoginSettings {
    source: KeySource,
    service_name: String,
    realms: RealmSettings,
}

#[derive(Debug, PartialEq)]
enum KeySource {
    Keytab {
        path: PathBuf,
        client: Principal,
        /// With `useTicketCache=true`, the file of tickets that is tried first, as in Java.
        cache: Option<PathBuf>,
    },
    /// `kinit` may replace the file at any time, so each login reads it.
    Cache { path: PathBuf, client: Option<Principal> },
}

#[derive(Default)]
struct HeldTickets {
    /// By client and service.
    tickets: BTreeMap<(Principal, Principal), Credential>,
    /// The hosts that have refused a ticket. Their next login asks the KDC for a new one.
    refusing_hosts: BTreeSet<String>,
    /// The KDC's last refusal for each host, and until when it is repeated. Nodes retry many times in a second.
    failures: BTreeMap<String, (TicketError, MonoTime)>,
    refused_keys: Option<RefusedKeys>,
    /// The keys with which the last ticket-granting ticket was obtained, or else those that the keytab had at the start.
    settled_keys: Option<PrincipalKeys>,
    /// The last usable content of the file of tickets. Its client stays the client of this login.
    cache: Option<Arc<TicketCache>>,
    has_had_ticket: bool,
}

/// A keytab may arrive some time after its key has changed at the KDC. Each attempt with the old key counts as a wrong password, and a few
/// lock the principal for all its users. So refused keys are sent again only after a growing pause, in case the KDC was a replica that lagged.
/// Keys that a working login has had before are old, and not early, so they get the longest pause at once.
struct RefusedKeys {
    keys: PrincipalKeys,
    pause: Duration,
    until: MonoTime,
}

/// The first token of a login.
pub struct LoginStart {
    pub initiator: TicketInitiator,
    pub token: Vec<u8>,
    /// Whether the KDC has issued the ticket for this login. If not, a refusal may be due to a key that has changed since.
    pub has_new_ticket: bool,
    /// The client and the service, for messages.
    pub description: String,
}

impl KerberosLogin {
    /// Takes the options of Java's `Krb5LoginModule`. Without a keytab, it uses the tickets of `kinit`. Reads `krb5.conf` and the keytab.
    ///
    /// # Errors
    /// If an option is missing, or a file cannot be used.
    pub fn read(
        disk: &impl Disk,
        module: &LoginModule,
        service_name: Option<&str>,
    ) -> Result<KerberosLogin, String> {
        let realms = RealmSettings::of_process(disk)?;
        let client = module
            .option("principal")
            .map(|name| Principal::parse(name, realms.default_realm()))
            .transpose()?;
        let is_on =
            |name| module.option(name).is_some_and(|word| word.eq_ignore_ascii_case("true"));
        let mut held = HeldTickets::default();
        let source = match (keytab_of(module, &realms), client) {
            (Some(path), Some(client)) => {
                let usable = PrincipalKeys::read(disk, &path, &client)
                    .and_then(|keys| realms.kdcs(&client.realm).map(|_| keys));
                match usable {
                    Ok(keys) => {
                        held.settled_keys = Some(keys);
                        let cache = cache_path(disk, module, &realms)
                            .ok()
                            .filter(|_| is_on("useTicketCache"));
                        KeySource::Keytab { path, client, cache }
                    }
                    // One file may serve both a program with a keytab and a person with `kinit`.
                    Err(_) if is_on("useTicketCache") => KeySource::Cache {
                        path: cache_path(disk, module, &realms)?,
                        client: Some(client),
                    },
                    Err(fault) => return Err(fault),
                }
            }
            (keytab, _) if (keytab.is_some() || is_on("useKeyTab")) && !is_on("useTicketCache") => {
                return Err(
                    "a login with a keytab needs both keyTab=\"PATH\" and principal=\"NAME@REALM\""
                        .to_owned(),
                );
            }
            (_, client) => KeySource::Cache { path: cache_path(disk, module, &realms)?, client },
        };
        let service_name =
            service_name.or(module.option("serviceName")).unwrap_or("kafka").to_owned();
        Ok(KerberosLogin(Arc::new(LoginState {
            settings: LoginSettings { source, service_name, realms },
            held: Mutex::new(held),
            asking: tokio::sync::Mutex::default(),
            next_kdc: AtomicUsize::new(0),
        })))
    }

    /// The user that a node with these rules makes of this client. `None` if there is none, or if only `kinit` decides on the principal.
    pub fn user(&self, rules: &str) -> Option<String> {
        let LoginSettings { source, realms, .. } = &self.0.settings;
        let (KeySource::Keytab { client, .. } | KeySource::Cache { client: Some(client), .. }) =
            source
        else {
            return None;
        };
        NameRules::parse(rules, realms.default_realm().unwrap_or(&client.realm))
            .ok()?
            .user_of(client)
            .ok()
    }

    /// Begins a login at the broker with this host name.
    ///
    /// # Errors
    /// If there is no ticket for it.
    pub async fn start<E: Env>(&self, env: &E, host: &str) -> Result<LoginStart, TicketError> {
        let settings = &self.0.settings;
        let (client, cache) = self.client_and_cache(env).await?;
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        let realm = settings
            .realms
            .realm_of_host(&name)
            .or(settings.realms.default_realm())
            .unwrap_or(&client.realm)
            .to_owned();
        let service = Principal { components: vec![settings.service_name.clone(), name], realm };
        let find = || {
            let held = self.0.held.lock();
            let cached = cache.as_ref().and_then(|cache| cache.find(&service));
            let found = held
                .valid(&client, &service, env.wall_ms())
                .or(cached.filter(|one| env.wall_ms() < one.end_ms));
            if held.refusing_hosts.contains(host) { None } else { found.cloned() }
        };
        let known = find();
        let has_new_ticket = known.is_none();
        let credential = match known {
            Some(credential) => credential,
            None => {
                let _alone = self.0.asking.lock().await;
                match find() {
                    Some(credential) => credential,
                    None => {
                        self.ask_in_turn(env, host, (&client, &service), cache.as_deref()).await?
                    }
                }
            }
        };
        let now_ms = env.wall_ms();
        let (initiator, token) =
            TicketInitiator::new(&credential, now_ms, microseconds(env, now_ms), &mut |bytes| {
                env.fill_random(bytes)
            });
        Ok(LoginStart {
            initiator,
            token,
            has_new_ticket,
            description: format!("as {client} to {service}"),
        })
    }

    /// Notes that this broker has refused a ticket that was not new, so that the next login there gets another.
    pub fn refused(&self, host: &str) {
        self.0.held.lock().refusing_hosts.insert(host.to_owned());
    }

    /// Whether this broker has refused a ticket, and none has been obtained since.
    pub fn needs_new_ticket(&self, host: &str) -> bool {
        self.0.held.lock().refusing_hosts.contains(host)
    }

    /// Whether the last request to the KDC for some broker has failed.
    pub fn lacks_ticket(&self) -> bool {
        !self.0.held.lock().failures.is_empty()
    }

    /// The client, and the tickets of `kinit` if this login is to use them.
    async fn client_and_cache<E: Env>(
        &self,
        env: &E,
    ) -> Result<(Principal, Option<Arc<TicketCache>>), TicketError> {
        match &self.0.settings.source {
            KeySource::Keytab { client, cache: None, .. } => Ok((client.clone(), None)),
            KeySource::Keytab { client, cache: Some(path), .. } => {
                let read = read_cache(env, path, Some(client)).await.ok();
                let usable = read.filter(|cache| granting_ticket(cache, env.wall_ms()).is_some());
                Ok((client.clone(), usable.map(Arc::new)))
            }
            // A `kinit` for another user must not change the user of a running program.
            KeySource::Cache { path, client } => {
                let last = self.0.held.lock().cache.clone();
                let wanted = last.as_ref().map(|last| &last.client).or(client.as_ref());
                let cache = match read_cache(env, path, wanted).await {
                    Ok(read) => Arc::new(read),
                    Err(error) => last
                        .filter(|last| granting_ticket(last, env.wall_ms()).is_some())
                        .ok_or(error)?,
                };
                self.0.held.lock().cache = Some(Arc::clone(&cache));
                Ok((cache.client.clone(), Some(cache)))
            }
        }
    }

    async fn ask_in_turn<E: Env>(
        &self,
        env: &E,
        host: &str,
        names: (&Principal, &Principal),
        cache: Option<&TicketCache>,
    ) -> Result<Credential, TicketError> {
        if let Some((error, _)) =
            self.0.held.lock().failures.get(host).filter(|(_, until)| env.now() < *until)
        {
            return Err(error.clone());
        }
        let outcome = Box::pin(self.ask(env, names, cache)).await;
        let mut held = self.0.held.lock();
        let outcome = outcome.map_err(|error| match error {
            // These settings have worked, so a new keytab or a change at the KDC may follow. That must not end the program.
            TicketError::Refused(reason) if held.has_had_ticket && cache.is_none() => {
                TicketError::Unavailable(reason)
            }
            other => other,
        });
        held.failures.retain(|_, (_, until)| env.now() < *until);
        match &outcome {
            Ok(credential) => {
                held.has_had_ticket = true;
                held.failures.remove(host);
                held.refusing_hosts.remove(host);
                held.add(names, credential, env.wall_ms());
            }
            Err(error) => drop(
                held.failures.insert(host.to_owned(), (error.clone(), env.now() + FAILURE_PAUSE)),
            ),
        }
        outcome
    }

    async fn ask<E: Env>(
        &self,
        env: &E,
        (client, service): (&Principal, &Principal),
        cache: Option<&TicketCache>,
    ) -> Result<Credential, TicketError> {
        let kdc = KdcClient { env, realms: &self.0.settings.realms, next_kdc: &self.0.next_kdc };
        let granting = Principal::ticket_granting(&client.realm, &client.realm);
        if let Some(ticket) = cache.and_then(|cache| granting_ticket(cache, env.wall_ms())) {
            return kdc.service_ticket(ticket.clone(), service).await;
        }
        let path = match &self.0.settings.source {
            KeySource::Keytab { path, .. } => path.clone(),
            KeySource::Cache { path, .. } => {
                return Err(TicketError::Refused(format!(
                    "the ticket of {client} in {} has expired, or has no AES key; run kinit",
                    path.display()
                )));
            }
        };
        // A new ticket ends with the ticket-granting ticket, so one that is about to end is of little use.
        let held = self
            .0
            .held
            .lock()
            .valid(client, &granting, env.wall_ms() + GRANTING_MARGIN_MS)
            .cloned();
        if let Some(ticket) = held {
            match kdc.service_ticket(ticket, service).await {
                // The KDC may have got a new key of its own.
                Err(TicketError::Refused(_)) => {}
                outcome => return outcome,
            }
        }
        let env_of_work = env.clone();
        let principal = client.clone();
        let keys = env
            .run_blocking(move || PrincipalKeys::read(env_of_work.disk(), &path, &principal))
            .await;
        // The keytab was valid at the start, so it is probably being replaced.
        let keys =
            keys.unwrap_or_else(|_| Err(STOPPING.to_owned())).map_err(TicketError::Unavailable)?;
        let ticket = self.first_ticket(&kdc, client, keys).await?;
        self.0.held.lock().add((client, &granting), &ticket, env.wall_ms());
        kdc.service_ticket(ticket, service).await
    }

    async fn first_ticket<E: Env>(
        &self,
        kdc: &KdcClient<'_, E>,
        client: &Principal,
        keys: PrincipalKeys,
    ) -> Result<Credential, TicketError> {
        let outdated = TicketError::Refused(outdated_keys(client));
        let pause = match &self.0.held.lock().refused_keys {
            Some(last) if last.keys == keys && kdc.env.now() < last.until => return Err(outdated),
            Some(last) if last.keys == keys => (last.pause * 4).min(KEY_PAUSE_MAX),
            _ => KEY_PAUSE_MIN,
        };
        let outcome = kdc.first_ticket(client, &keys).await;
        let mut held = self.0.held.lock();
        match &outcome {
            Ok(_) => held.settled_keys = Some(keys),
            Err(error) if *error == outdated => {
                let pause = if held.has_had_ticket && held.settled_keys.as_ref() == Some(&keys) {
                    KEY_PAUSE_MAX
                } else {
                    pause
                };
                held.refused_keys = Some(RefusedKeys { keys, pause, until: kdc.env.now() + pause });
            }
            Err(_) => {}
        }
        outcome
    }
}

impl HeldTickets {
    fn valid(&self, client: &Principal, service: &Principal, at_ms: i64) -> Option<&Credential> {
        self.tickets.get(&(client.clone(), service.clone())).filter(|one| at_ms < one.end_ms)
    }

    fn add(
        &mut self,
        (client, service): (&Principal, &Principal),
        credential: &Credential,
        now_ms: i64,
    ) {
        self.tickets.retain(|_, one| now_ms < one.end_ms);
        self.tickets.insert((client.clone(), service.clone()), credential.clone());
    }
}

fn granting_ticket(cache: &TicketCache, now_ms: i64) -> Option<&Credential> {
    let realm = &cache.client.realm;
    cache.find(&Principal::ticket_granting(realm, realm)).filter(|one| now_ms < one.end_ms)
}

fn cache_path(
    disk: &impl Disk,
    module: &LoginModule,
    realms: &RealmSettings,
) -> Result<PathBuf, String> {
    let variable = std::env::var("KRB5CCNAME").ok().filter(|name| !name.is_empty());
    let name = module
        .option("ticketCache")
        .or(variable.as_deref())
        .or(realms.default_cache())
        .unwrap_or("/tmp/krb5cc_%{uid}");
    let user_id = ottla_env::os::user_id().to_string();
    let mut name = name.replace("%{TEMP}", "/tmp");
    for token in ["%{uid}", "%{euid}", "%{USERID}"] {
        name = name.replace(token, &user_id);
    }
    if name.contains("%{username}") {
        let user = user_name(disk, &user_id).ok_or_else(|| {
            format!("cannot tell the user's name for {name}; name the file in KRB5CCNAME")
        })?;
        name = name.replace("%{username}", &user);
    }
    match name.split_once(':') {
        Some((kind, _)) if ["KEYRING", "KCM", "DIR", "API", "MEMORY"].contains(&kind) => {
            Err(format!(
                "Ottla reads tickets only from a file, and not from {name}; run `export KRB5CCNAME=FILE:/tmp/krb5cc_{user_id}`, and then kinit"
            ))
        }
        _ => Ok(file_path(&name)),
    }
}

/// A static binary cannot ask a directory service, so the name of a user that `/etc/passwd` lacks comes from `USER`.
fn user_name(disk: &impl Disk, user_id: &str) -> Option<String> {
    let users = disk.read_file(Path::new("/etc/passwd"), CACHE_BYTES_MAX).unwrap_or_default();
    let users = String::from_utf8_lossy(&users);
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(user_id));
    let listed = line.and_then(|line| line.split(':').next()).map(str::to_owned);
    listed.or_else(|| std::env::var("USER").ok())
}

async fn read_cache<E: Env>(
    env: &E,
    path: &Path,
    wanted: Option<&Principal>,
) -> Result<TicketCache, TicketError> {
    let name = path.display();
    let env_of_work = env.clone();
    let own_path = path.to_owned();
    let read =
        env.run_blocking(move || env_of_work.disk().read_file(&own_path, CACHE_BYTES_MAX)).await;
    let bytes = read.map_err(|_| TicketError::Unavailable(STOPPING.to_owned()))?.map_err(|error| {
        TicketError::Refused(match error.kind() {
            ErrorKind::NotFound => format!("there are no Kerberos tickets in {name}; run kinit, or name a keyTab and a principal in sasl.jaas.config"),
            _ => format!("cannot read the Kerberos tickets in {name}: {error}"),
        })
    })?;
    match (TicketCache::parse(&bytes), wanted) {
        (None, _) => Err(TicketError::Refused(format!(
            "{name} is not a file of Kerberos tickets; run kinit"
        ))),
        (Some(cache), Some(wanted)) if cache.client != *wanted => {
            Err(TicketError::Refused(format!(
                "{name} has the tickets of {}; this login is that of {wanted}, so run `kinit {wanted}`",
                cache.client
            )))
        }
        (Some(cache), _) => Ok(cache),
    }
}

/// Compares the settings.
impl PartialEq for KerberosLogin {
    fn eq(&self, other: &KerberosLogin) -> bool {
        self.0.settings == other.0.settings
    }
}

impl fmt::Debug for KerberosLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KerberosLogin")
            .field("source", &self.0.settings.source)
            .finish_non_exhaustive()
    }
}

const STOPPING: &str = "the process is stopping";
const FAILURE_PAUSE: Duration = Duration::from_secs(2);
const KEY_PAUSE_MIN: Duration = Duration::from_secs(60);
const KEY_PAUSE_MAX: Duration = Duration::from_secs(3600);
const GRANTING_MARGIN_MS: i64 = 600_000;
const CACHE_BYTES_MAX: u64 = 64 << 20;
