//! The part of ZooKeeper's protocol that controller discovery needs: open a session, create an ephemeral node, read a node.

use std::io;

use ottla_env::Env;
use ottla_env::os::{OsEnv, OsStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(super) const CREATE: i32 = 1;
pub(super) const GET_DATA: i32 = 4;
pub(super) const PING: i32 = 11;
pub(super) const CLOSE: i32 = -11;

pub(super) const UNIMPLEMENTED: i32 = -6;
pub(super) const NO_NODE: i32 = -101;
pub(super) const NODE_EXISTS: i32 = -110;

/// The flag of an ephemeral znode, which is deleted with its session.
pub(super) const EPHEMERAL: i32 = 1;
/// A session ends after this time without a request.
pub(super) const SESSION_MS: u16 = 6_000;
/// The names of all our znodes begin with this.
pub(super) const PREFIX: &str = "/ottla";
pub(super) const CLIENT_PORT: u16 = 2181;
const FRAME_BYTES_MAX: usize = 4096;

/// A message under construction.
#[derive(Default)]
pub(super) struct JuteWriter(Vec<u8>);

impl JuteWriter {
    pub(super) fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub(super) fn int(self, value: i32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn long(self, value: i64) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn sized(self, bytes: impl AsRef<[u8]>) -> Self {
        self.int(bytes.as_ref().len().try_into().unwrap_or(i32::MAX)).raw(bytes.as_ref())
    }

    pub(super) async fn send(self, stream: &mut OsStream) -> io::Result<()> {
        stream.write_all(&Self::default().sized(self.0).0).await
    }
}

/// The unread part of a message.
pub(super) struct JuteReader(Vec<u8>);

impl JuteReader {
    pub(super) async fn receive(stream: &mut OsStream) -> io::Result<Self> {
        let length = stream.read_u32().await?;
        Self::receive_body(stream, length).await
    }

    pub(super) async fn receive_body(stream: &mut OsStream, length: u32) -> io::Result<Self> {
        let mut buffer = [0; FRAME_BYTES_MAX];
        let body = buffer.get_mut(..length as usize).ok_or_else(malformed)?;
        stream.read_exact(body).await?;
        Ok(Self(body.to_vec()))
    }

    pub(super) fn take(&mut self, count: usize) -> io::Result<Vec<u8>> {
        if count > self.0.len() {
            return Err(malformed());
        }
        Ok(self.0.drain(..count).collect())
    }

    pub(super) fn int(&mut self) -> io::Result<i32> {
        self.take(4)?.try_into().map(i32::from_be_bytes).map_err(|_| malformed())
    }

    /// A null text is read as an empty one.
    pub(super) fn text(&mut self) -> io::Result<String> {
        let length = self.int()?.try_into().unwrap_or(0);
        Ok(String::from_utf8_lossy(&self.take(length)?).into_owned())
    }
}

/// Connects to the first address of a host that accepts.
pub(super) async fn connect(env: &OsEnv, host: &str, port: u16) -> io::Result<OsStream> {
    let connecting = async {
        let mut last = Err(io::Error::other("the name has no address"));
        for address in env.resolve(host, port).await? {
            last = env.connect(address).await;
            if last.is_ok() {
                break;
            }
        }
        last
    };
    within(env, SESSION_MS / 4, connecting).await
}

/// Gives `work` a time limit.
pub(super) async fn within<T: Send>(
    env: &OsEnv,
    limit_ms: u16,
    work: impl Future<Output = io::Result<T>> + Send,
) -> io::Result<T> {
    let limit = std::time::Duration::from_millis(limit_ms.into());
    env.timeout(limit, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the peer does not speak ZooKeeper's protocol without TLS",
    )
}
