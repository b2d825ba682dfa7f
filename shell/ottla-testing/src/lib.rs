//! Runs the production broker inside a test, on a free port of the loopback interface and in a temporary folder.
//!
//! ```no_run
//! let kafka = ottla_testing::TestBroker::builder().topic("orders", 3).start()?;
//! let servers = kafka.bootstrap_servers(); // for any Kafka client
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! The broker has threads of its own, so the test may use any async runtime, or none. It reads no `KAFKA_*` variable.
//! Topics with schema validation need the feature `schemas`.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use ottla_broker::Broker;
use ottla_client::{Admin, Client, ClientOptions, NewTopic};
use ottla_config::{Layers, Remark, Setting, providers, remarks};
use ottla_env::Disk;
use ottla_env::os::{self, OsDisk, OsEnv};
use tokio::sync::oneshot;

/// A running broker. Dropping it stops the broker and deletes its temporary folder.
pub struct TestBroker {
    address: String,
    folder: PathBuf,
    settings: Vec<Setting>,
    /// Stops the broker and waits for its threads.
    stop: Option<Box<dyn FnOnce() -> io::Result<()> + Send + Sync>>,
}

/// The settings and topics of a broker that is not started yet.
#[derive(Debug, Default)]
#[must_use]
pub struct TestBrokerBuilder {
    settings: Vec<Setting>,
    topics: Vec<(String, i32)>,
}

impl TestBroker {
    /// Starts a broker with the default settings. It serves clients when this returns.
    ///
    /// # Errors
    /// With the reason why the broker did not start.
    pub fn start() -> io::Result<TestBroker> {
        Self::builder().start()
    }

    /// Begins a broker with settings or topics.
    pub fn builder() -> TestBrokerBuilder {
        TestBrokerBuilder::default()
    }

    /// The value for a client's `bootstrap.servers`: the address of the first listener.
    pub fn bootstrap_servers(&self) -> &str {
        &self.address
    }

    /// The temporary folder. It is the data directory, unless `log.dirs` is set.
    pub fn data_dir(&self) -> &Path {
        &self.folder
    }

    /// Stops the broker and keeps its data, to test an outage.
    ///
    /// # Errors
    /// If the broker had failed while it ran.
    pub fn stop(&mut self) -> io::Result<()> {
        self.stop.take().map_or(Ok(()), |stop| stop())
    }

    /// Stops the broker if it runs, and starts it with the same data and address.
    ///
    /// # Errors
    /// If the broker had failed, or another program has taken the port.
    pub fn restart(&mut self) -> io::Result<()> {
        self.stop()?;
        self.launch(Vec::new())
    }

    fn launch(&mut self, topics: Vec<(String, i32)>) -> io::Result<()> {
        let defaults = [
            Setting::flag("listeners", format!("PLAINTEXT://{}", self.address)),
            Setting::flag("log.dirs", self.folder.to_string_lossy()),
            // The data ends with the test, so no write needs to wait for the disk.
            Setting::flag("ottla.flush", "none"),
        ];
        let layers = Layers::new(defaults.into_iter().chain(self.settings.iter().cloned()));
        // A server only warns about an unknown key. Here it is an error, because nobody reads the log of a test.
        if let Some(unknown) =
            remarks(&layers).iter().find(|remark| matches!(remark, Remark::Unknown { .. }))
        {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, unknown.to_string()));
        }
        if let Some(set) =
            layers.fixed_settings().find(|set| providers::needs_lookup(&set.key, &set.value))
        {
            let text = format!(
                "{} has a placeholder, and a test broker resolves none; pass the value",
                set.key
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let (ready, address) = mpsc::sync_channel(1);
        let (keep, released) = oneshot::channel();
        let thread = os::run_in_background(2, |env| serve(env, layers, topics, ready, released))?;
        self.stop = Some(Box::new(move || {
            drop(keep);
            thread
                .join()
                .map_err(|_| io::Error::other("the broker panicked"))??
                .map_err(io::Error::other)
        }));
        address.recv().map(|address| self.address = address).or_else(|_| self.stop())
    }
}

impl TestBrokerBuilder {
    /// Sets a key of `server.properties`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.settings.push(Setting::flag(key, value.to_string()));
        self
    }

    /// Creates a topic at the start, through the first listener. That listener must not require TLS or a login.
    pub fn topic(mut self, name: &str, partitions: i32) -> Self {
        self.topics.push((name.to_owned(), partitions));
        self
    }

    /// Starts the broker. It serves clients, and the topics exist, when this returns.
    ///
    /// # Errors
    /// If a key is unknown, a value or a topic is invalid, or the broker cannot start.
    pub fn start(self) -> io::Result<TestBroker> {
        let name = format!("ottla-{:016x}", RandomState::new().hash_one(std::process::id()));
        let address = "127.0.0.1:0".to_owned();
        let folder = std::env::temp_dir().join(name);
        let mut broker = TestBroker { address, folder, settings: self.settings, stop: None };
        broker.launch(self.topics)?;
        Ok(broker)
    }
}

impl std::fmt::Debug for TestBroker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TestBroker({})", self.address)
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        // A panic here would hide the test's own result.
        let _failed = self.stop();
        let _left_behind = OsDisk.remove_dir_all(&self.folder);
    }
}

async fn serve(
    env: OsEnv,
    layers: Layers,
    topics: Vec<(String, i32)>,
    ready: mpsc::SyncSender<String>,
    released: oneshot::Receiver<()>,
) -> Result<(), String> {
    let no_folder = "ottla.tier.url of a test broker must be an absolute path";
    let url = layers.set_value("ottla.tier.url");
    let tier =
        url.map(|url| ottla_env::os::FolderStore::at(&env, url).ok_or(no_folder)).transpose()?;
    let mut broker =
        ottla_on_os::start(env.clone(), layers).await.map_err(|error| error.to_string())?;
    tier.into_iter().for_each(|store| ottla_on_os::attach_tier(&mut broker, store));
    attach_schemas(&mut broker);
    let serving = async {
        let address =
            broker.local_addrs().first().ok_or("the broker has no listener")?.1.to_string();
        apply_files(&broker).await?;
        create(env, &address, topics).await.map_err(|error| error.to_string())?;
        let _nobody_waits = ready.send(address);
        let _dropped = released.await;
        Ok(())
    };
    let result = tokio::select! {
        biased;
        reason = broker.failed() => Err(reason),
        result = serving => result,
    };
    ottla_on_os::shutdown(broker).await;
    result
}

#[cfg(feature = "schemas")]
fn attach_schemas(broker: &mut Broker<OsEnv>) {
    let callers = broker.callers();
    let client = ottla_on_os::client_of(&callers, &ottla_broker::callers::HttpCaller::node());
    broker.attach_schemas(ottla_registry::SchemaRegistry::of_node(client, callers.memory_bytes()));
}

#[cfg(not(feature = "schemas"))]
fn attach_schemas(broker: &mut Broker<OsEnv>) {
    broker.attach_schemas(std::sync::Arc::new(ottla_validation::WithoutSchemas));
}

/// A server goes on with a difference. Here it is an error, because the test relies on the files.
#[cfg(feature = "apply")]
async fn apply_files(broker: &Broker<OsEnv>) -> Result<(), String> {
    use ottla_apply::{StartupApply, StartupSources};
    let callers = broker.callers();
    let files = callers.config().ottla.apply_files.iter().map(Into::into).collect();
    let mut apply = StartupApply::new(StartupSources { files, ..StartupSources::default() })?;
    let admin =
        Admin::new(ottla_on_os::client_of(&callers, &ottla_broker::callers::HttpCaller::node()));
    let differences = Box::pin(apply.attempt(&admin, None)).await.differences;
    if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
}

#[cfg(not(feature = "apply"))]
async fn apply_files(broker: &Broker<OsEnv>) -> Result<(), String> {
    if broker.callers().config().ottla.apply_files.is_empty() {
        return Ok(());
    }
    Err("ottla.apply.file needs the feature `apply` of ottla-testing".to_owned())
}

async fn create(env: OsEnv, address: &str, topics: Vec<(String, i32)>) -> ottla_client::Result<()> {
    if topics.is_empty() {
        return Ok(());
    }
    let admin = Admin::new(Client::connect(env, ClientOptions::new(address)).await?);
    for (name, partitions) in topics {
        admin.create_topic(&NewTopic::new(name).partitions(partitions), false).await?;
    }
    Ok(())
}

/// Runs the example in the Rust client guide as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guide/rust-client.md")]
struct RustClientGuide;
