//! A session with ZooKeeper or with Ottla's replacement for it. It creates only ephemeral znodes, so it leaves nothing behind.

use std::io;

use ottla_config::{HostPort, list};
use ottla_env::os::{OsEnv, OsStream};

use super::wire::{self, JuteReader, JuteWriter, SESSION_MS};

/// The ACL of our znodes: everybody may read them, and nobody may change them.
const READ: i32 = 1;

/// An open session. After an error it is of no use.
pub(super) struct ZooKeeperSession {
    env: OsEnv,
    pub(super) stream: OsStream,
    /// The path at the end of `zookeeper.connect`, which keeps several clusters apart.
    chroot: String,
    /// The names of the znodes that this session has created.
    held: Vec<String>,
}

impl ZooKeeperSession {
    /// Opens a session with the first server of `zookeeper.connect` that grants one.
    pub(super) async fn open(env: &OsEnv, connect: &str) -> io::Result<Self> {
        let (servers, chroot) = connect.split_at(connect.find('/').unwrap_or(connect.len()));
        let mut last = io::Error::other("no server is named");
        for word in list::elements(servers) {
            let bare = || HostPort { host: word.to_owned(), port: wire::CLIENT_PORT };
            match handshake(env, &HostPort::parse(word).unwrap_or_else(bare)).await {
                Ok(stream) => {
                    let chroot = chroot.trim_end_matches('/').to_owned();
                    return Ok(Self { env: env.clone(), stream, chroot, held: Vec::new() });
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Creates the ephemeral znode `name`. Returns false if another session has it.
    pub(super) async fn hold(&mut self, name: &str, text: &str) -> io::Result<bool> {
        if self.held.iter().any(|held| held == name) {
            return Ok(true);
        }
        let node = request(wire::CREATE).sized(self.path(name)).sized(text);
        let node = node.int(1).int(READ).sized("world").sized("anyone").int(wire::EPHEMERAL);
        let is_created = self.call(node, wire::NODE_EXISTS).await?.is_some();
        self.held.extend(is_created.then(|| name.to_owned()));
        Ok(is_created)
    }

    /// The text of the znode `name`, if some session holds it.
    pub(super) async fn read(&mut self, name: &str) -> io::Result<Option<String>> {
        self.get(self.path(name)).await
    }

    /// Whether a cluster of Apache Kafka runs on this ZooKeeper.
    pub(super) async fn has_kafka(&mut self) -> io::Result<bool> {
        Ok(self.get(format!("{}/controller", self.chroot)).await?.is_some())
    }

    /// Ends the session, so that the next start need not wait for it to expire.
    pub(super) async fn close(mut self) {
        let _expires_anyway = self.call(request(wire::CLOSE), wire::NO_NODE).await;
    }

    /// Our znodes are directly below the root, because they would otherwise need a parent, and a parent cannot be ephemeral.
    fn path(&self, name: &str) -> String {
        format!("{}{}-{name}", wire::PREFIX, self.chroot.replace('/', ":"))
    }

    async fn get(&mut self, path: String) -> io::Result<Option<String>> {
        let unwatched = request(wire::GET_DATA).sized(path).raw(&[0]);
        self.call(unwatched, wire::NO_NODE).await?.map(|mut answer| answer.text()).transpose()
    }

    /// Sends a request and returns the body of the response. Returns `None` if the response has the error code `expected`.
    async fn call(&mut self, request: JuteWriter, expected: i32) -> io::Result<Option<JuteReader>> {
        let mut answer = exchange(&self.env, &mut self.stream, request).await?;
        let _request_and_transaction_ids = answer.take(12)?;
        match answer.int()? {
            0 => Ok(Some(answer)),
            code if code == expected => Ok(None),
            code => Err(io::Error::other(format!(
                "it answers with error {code}, and may require a login"
            ))),
        }
    }
}

/// Only one request is in flight at a time, so all requests can have the same id.
fn request(operation: i32) -> JuteWriter {
    JuteWriter::default().int(1).int(operation)
}

async fn handshake(env: &OsEnv, server: &HostPort) -> io::Result<OsStream> {
    let mut stream = wire::connect(env, &server.host, server.port).await?;
    // The fields of the connect request: protocol version, last zxid, timeout, session id, password, read-only flag.
    let hello = JuteWriter::default().int(0).long(0).int(SESSION_MS.into()).long(0);
    exchange(env, &mut stream, hello.sized([0; 16]).raw(&[0])).await?;
    Ok(stream)
}

async fn exchange(
    env: &OsEnv,
    stream: &mut OsStream,
    request: JuteWriter,
) -> io::Result<JuteReader> {
    let exchanging = async {
        request.send(stream).await?;
        JuteReader::receive(stream).await
    };
    wire::within(env, SESSION_MS / 2, exchanging).await
}
