//! `zookeeper-server-start`: a minimal replacement for ZooKeeper. It answers health checks and lets brokers discover each other. It
//! stores nothing on disk, and rejects the requests of other programs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{HostPort, Layers};
use ottla_env::os::{self, OsEnv, OsListener, OsStream};
use ottla_env::{Env, Listener};
use ottla_tools::output::announce;
use ottla_trees::CollectTree;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;

use super::wire::{self, JuteReader, JuteWriter, SESSION_MS};

const CONNECTIONS_MAX: usize = 512;
const NODES_PER_SESSION_MAX: usize = 8;
/// The size of ZooKeeper's `Stat` structure, which follows a znode's data in a response.
const STAT_BYTES: usize = 68;

/// The znodes of all sessions, by path.
type Znodes = Arc<Mutex<BTreeMap<String, String>>>;

/// Serves until a signal comes. `file` has the entries of zookeeper.properties.
pub(crate) async fn run(env: OsEnv, file: &Layers) -> Result<(), String> {
    let mut signals =
        os::shutdown_signal().map_err(|error| format!("cannot listen for signals: {error}"))?;
    let port = variable(&["ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_PORT"]);
    let port = match port.as_deref().or(file.set_value("clientPort")) {
        Some(text) => text
            .trim()
            .parse()
            .map_err(|_| format!("the client port {text:?} is not a port number"))?,
        None => wire::CLIENT_PORT,
    };
    let host = file.set_value("clientPortAddress").map(str::trim);
    // Brokers may name different servers of an ensemble. All must see the same znodes, so the first server keeps them.
    let (keeper, peers) = match first_server(file)? {
        Some((first, true)) => (None, Some(listen(&env, None, first.port).await?)),
        Some((first, false)) => (Some(first), None),
        None => (None, None),
    };
    let clients = listen(&env, host, port).await?;
    announce(&format!(
        "Ottla stands in for ZooKeeper, binding to port {port}: brokers meet here, nothing is stored\n"
    ));
    let board = Znodes::default();
    tokio::select! {
        biased;
        _ = signals.next() => Ok(()),
        never = accept(&env, Some(clients), &board, keeper) => match never {},
        never = accept(&env, peers, &board, None) => match never {},
    }
}

fn variable(names: &[&str]) -> Option<String> {
    names.iter().filter_map(|name| std::env::var(name).ok()).find(|value| !value.trim().is_empty())
}

/// The peer address of an ensemble's first server, and whether this process is that server.
fn first_server(file: &Layers) -> Result<Option<(HostPort, bool)>, String> {
    let listed = variable(&["ZOOKEEPER_SERVERS", "ZOO_SERVERS"]).unwrap_or_else(|| {
        let entries = file.fixed_settings().filter(|set| set.key.starts_with("server."));
        entries.map(|set| format!("{}={} ", set.key, set.value)).collect()
    });
    let mut servers = ensemble(&listed);
    let Some((first, address)) = servers.pop_first().filter(|_| !servers.is_empty()) else {
        return Ok(None);
    };
    let stored = || {
        let path = std::path::Path::new(file.set_value("dataDir")?.trim()).join("myid");
        String::from_utf8(ottla_env::Disk::read_file(&os::OsDisk, &path, 64).ok()?).ok()
    };
    let own = variable(&["ZOOKEEPER_SERVER_ID", "ZOO_SERVER_ID", "ZOO_MY_ID"]).or_else(stored);
    let own: u32 = own.and_then(|id| id.trim().parse().ok()).ok_or(
        "several servers are listed, but this one has no number; set ZOOKEEPER_SERVER_ID, or write myid in dataDir",
    )?;
    Ok(Some((address, own == first)))
}

/// Parses the list of an ensemble's servers, in the formats that the common ZooKeeper images use.
fn ensemble(listed: &str) -> BTreeMap<u32, HostPort> {
    let entries =
        listed.split([';', ',', ' ', '\n']).filter(|entry| entry.matches(':').count() >= 2);
    let server = |(entry, place): (&str, u32)| {
        let named = entry.strip_prefix("server.").and_then(|rest| rest.split_once('='));
        let named = named.or_else(|| entry.split_once("::").map(|(address, id)| (id, address)));
        let (id, address) =
            named.map_or((Some(place), entry), |(id, address)| (id.parse().ok(), address));
        let mut parts = address.split(':');
        Some((id?, HostPort { host: parts.next()?.to_owned(), port: parts.next()?.parse().ok()? }))
    };
    entries.zip(1..).filter_map(server).collect_map()
}

async fn listen(env: &OsEnv, host: Option<&str>, port: u16) -> Result<OsListener, String> {
    let failed = |error| format!("cannot listen on port {port}: {error}");
    let addresses = match host {
        Some(host) => env.resolve(host, port).await.map_err(failed)?,
        None => vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()],
    };
    let mut last = io::Error::other("clientPortAddress has no address");
    for address in addresses {
        match env.listen(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(failed(last))
}

async fn accept(
    env: &OsEnv,
    listener: Option<OsListener>,
    board: &Znodes,
    keeper: Option<HostPort>,
) -> Infallible {
    let Some(listener) = listener else { std::future::pending::<!>().await };
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let place = Arc::clone(&places).acquire_owned().await;
        let Ok((stream, _)) = listener.accept().await else {
            // Running out of file descriptors is temporary, so wait and retry.
            env.sleep(Duration::from_millis(100)).await;
            continue;
        };
        let visit = FakeSession { env: env.clone(), board: Arc::clone(board), held: Vec::new() };
        let keeper = keeper.clone();
        drop(env.spawn("zookeeper", async move {
            let _the_client_left = visit.serve(stream, keeper).await;
            drop(place);
        }));
    }
}

/// One client connection. Its znodes are ephemeral: they are deleted when it closes.
struct FakeSession {
    env: OsEnv,
    board: Znodes,
    held: Vec<String>,
}

impl FakeSession {
    async fn serve(mut self, mut stream: OsStream, keeper: Option<HostPort>) -> io::Result<()> {
        let env = self.env.clone();
        let length = wire::within(&env, SESSION_MS, stream.read_u32()).await?;
        if let Some(answer) = health(length.to_be_bytes()) {
            stream.write_all(answer.as_bytes()).await?;
            stream.shutdown().await?;
            // Read the line break after the command first. Closing with unread data would reset the connection, and could lose the
            // response.
            return wire::within(&env, SESSION_MS, stream.read(&mut [0; 64])).await.map(drop);
        }
        if let Some(keeper) = keeper {
            let mut onward = wire::connect(&env, &keeper.host, keeper.port).await?;
            onward.write_u32(length).await?;
            return tokio::io::copy_bidirectional(&mut stream, &mut onward).await.map(drop);
        }
        wire::within(&env, SESSION_MS, JuteReader::receive_body(&mut stream, length)).await?;
        let mut answer =
            JuteWriter::default().int(0).int(SESSION_MS.into()).long(1).sized([0; 16]).raw(&[0]);
        loop {
            wire::within(&env, SESSION_MS, answer.send(&mut stream)).await?;
            answer = self
                .answer(wire::within(&env, SESSION_MS, JuteReader::receive(&mut stream)).await?)?;
        }
    }

    fn answer(&mut self, mut request: JuteReader) -> io::Result<JuteWriter> {
        let header = JuteWriter::default().int(request.int()?).long(0);
        let mut board = self.board.lock();
        Ok(match request.int()? {
            wire::PING | wire::CLOSE => header.int(0),
            wire::GET_DATA => match board.get(&request.text()?) {
                Some(text) => header.int(0).sized(text).raw(&[0; STAT_BYTES]),
                None => header.int(wire::NO_NODE),
            },
            wire::CREATE => match request.text()? {
                path if board.contains_key(&path) => header.int(wire::NODE_EXISTS),
                path if path.starts_with(wire::PREFIX)
                    && self.held.len() < NODES_PER_SESSION_MAX =>
                {
                    board.insert(path.clone(), request.text()?);
                    self.held.push(path.clone());
                    header.int(0).sized(path)
                }
                _ => header.int(wire::UNIMPLEMENTED),
            },
            _ => header.int(wire::UNIMPLEMENTED),
        })
    }
}

impl Drop for FakeSession {
    fn drop(&mut self) {
        self.board.lock().retain(|path, _| !self.held.contains(path));
    }
}

/// The answer to one of ZooKeeper's four-letter commands.
fn health(word: [u8; 4]) -> Option<&'static str> {
    match &word {
        b"ruok" => Some("imok"),
        b"isro" => Some("rw"),
        b"srvr" | b"stat" => Some("Zookeeper version: none, Ottla stands in\nMode: standalone\n"),
        b"mntr" => Some("zk_server_state\tstandalone\n"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_servers_of_all_images_are_read() {
        for listed in [
            "a:2888:3888;b:2889:3888",
            "a:2888:3888,b:2889:3888",
            "b:2889:3888::2,a:2888:3888::1",
            "server.2=b:2889:3888;2181 server.1=a:2888:3888;0.0.0.0:2181",
        ] {
            let servers = super::ensemble(listed);
            let found: Vec<String> =
                servers.iter().map(|(id, address)| format!("{id}@{address}")).collect();
            assert_eq!(found, ["1@a:2888", "2@b:2889"], "{listed}");
        }
    }
}
