//! Fetches one document from an issuer of OAuth tokens: a token, or its public keys. Follows no redirect and uses no
//! proxy. Ottla's broker shares this module; it is no part of the client's stable interface.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use httparse::Status::{Complete, Partial};
use ottla_env::{Disk, Env};
use ottla_tls::{ClientTls, STORE_BYTES_MAX, TlsSettings, handshake_failure};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::options::host_and_port;

pub const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// Shorter than the ten seconds that clients wait for a login.
const FETCH_MAX: Duration = Duration::from_secs(8);
const HEADERS_MAX: usize = 128;

/// A URL of the scheme file, http or https.
#[derive(Clone, PartialEq, Eq)]
pub enum IssuerUrl {
    File(PathBuf),
    Web(Box<WebAddress>),
}

#[derive(Clone, PartialEq, Eq)]
pub struct WebAddress {
    authority: String,
    host: String,
    port: u16,
    /// Path and query.
    target: String,
    tls: Option<TlsSettings>,
}

impl IssuerUrl {
    /// Reads a URL. For https, `ssl` has the `ssl.*` settings; without a truststore the system's CAs count.
    ///
    /// # Errors
    /// If the URL has another form, or a store cannot be read.
    pub fn parse(
        url: &str,
        ssl: impl Fn(&str) -> Option<String>,
        disk: &impl Disk,
    ) -> Result<IssuerUrl, String> {
        const FORM: &str =
            "write it like https://host/path, http://host:8080/path or file:/path, without a user";
        let (scheme, rest) = url.trim().split_once(':').ok_or(FORM)?;
        let file = |path: &Path| disk.read_file(path, STORE_BYTES_MAX);
        let (usual_port, tls) = match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                return Ok(IssuerUrl::File(
                    rest.strip_prefix("//").unwrap_or(rest).replace("%20", " ").into(),
                ));
            }
            "http" => (80, None),
            "https" => (443, Some(TlsSettings::read(ssl, file)?.or_system_roots(file))),
            _ => return Err(FORM.to_owned()),
        };
        let rest = rest.strip_prefix("//").and_then(|rest| rest.split('#').next()).ok_or(FORM)?;
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = host_and_port(authority).ok_or(FORM)?;
        if host.is_empty()
            || authority.contains('@')
            || !rest.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(FORM.to_owned());
        }
        let has_port = authority.contains(':') && !authority.ends_with(']');
        Ok(IssuerUrl::Web(Box::new(WebAddress {
            authority: authority.to_owned(),
            host: host.to_owned(),
            port: if has_port { port } else { usual_port },
            target: format!("/{}", target.strip_prefix('/').unwrap_or(target)),
            tls,
        })))
    }

    /// Returns the status and the document. With `post`, sends that `Authorization` header and that form.
    ///
    /// # Errors
    /// If there is no complete answer in time.
    pub async fn fetch<E: Env>(
        &self,
        env: &E,
        post: Option<(&str, &str)>,
    ) -> Result<(u16, Vec<u8>), String> {
        let fetching = async {
            match self {
                IssuerUrl::Web(address) => address.fetch(env, post).await,
                IssuerUrl::File(path) => {
                    let (own, path) = (env.clone(), path.clone());
                    let read =
                        env.run_blocking(move || own.disk().read_file(&path, DOCUMENT_BYTES_MAX));
                    Ok((200, read.await.map_err(|_| io::ErrorKind::Interrupted)??))
                }
            }
        };
        match env.timeout(FETCH_MAX, Box::pin(fetching)).await {
            Ok(fetched) => fetched
                .map_err(|error| handshake_failure(&error).unwrap_or_else(|| error.to_string())),
            Err(_) => Err(format!("no answer within {} s", FETCH_MAX.as_secs())),
        }
    }
}

/// Leaves out the query, which may hold a secret.
impl fmt::Display for IssuerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IssuerUrl::File(path) => write!(f, "{}", path.display()),
            IssuerUrl::Web(web) => {
                write!(f, "{}{}", web.authority, web.target.split('?').next().unwrap_or_default())
            }
        }
    }
}

impl WebAddress {
    async fn fetch<E: Env>(
        &self,
        env: &E,
        post: Option<(&str, &str)>,
    ) -> io::Result<(u16, Vec<u8>)> {
        let WebAddress { authority, host, port, target, tls } = self;
        let head = format!(
            "{target} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: ottla\r\nAccept: */*\r\nConnection: close\r\n"
        );
        let request = match post {
            None => format!("GET {head}\r\n"),
            Some((authorization, form)) => format!(
                "POST {head}Authorization: {authorization}\r\n\
                 Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
                form.len()
            ),
        };
        let mut stream = Err(io::Error::other("the host name has no address"));
        for address in env.resolve(host, *port).await? {
            stream = env.connect(address).await;
            if stream.is_ok() {
                break;
            }
        }
        match tls.as_ref().map(ClientTls::new).transpose().map_err(io::Error::other)? {
            Some(tls) => exchange(tls.connect(host, stream?).await?, &request).await,
            None => exchange(stream?, &request).await,
        }
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
) -> io::Result<(u16, Vec<u8>)> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut received = Vec::with_capacity(16 << 10);
    while received.len() as u64 <= DOCUMENT_BYTES_MAX {
        let has_ended = match stream.read_buf(&mut received).await {
            // Many servers close without ending TLS. A document that is cut short is not valid JSON.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => true,
            read => read? == 0,
        };
        match answer(&received, has_ended).map_err(io::Error::other)? {
            Some(whole) => return Ok(whole),
            None if has_ended => return Err(io::Error::other("the answer is incomplete")),
            None => {}
        }
    }
    Err(io::Error::other("the answer is larger than 1 MiB"))
}

/// Status and body. `None` while bytes are missing.
fn answer(received: &[u8], has_ended: bool) -> Result<Option<(u16, Vec<u8>)>, &'static str> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut headers);
    let rest = match head.parse(received).map_err(|_| NOT_HTTP)? {
        Complete(length) => &received[length..],
        Partial => return Ok(None),
    };
    let header = |name: &str| head.headers.iter().find(|one| one.name.eq_ignore_ascii_case(name));
    let body = match (header("transfer-encoding"), header("content-length")) {
        (Some(_), _) => joined_chunks(rest)?,
        (None, Some(length)) => {
            let length: usize =
                String::from_utf8_lossy(length.value).trim().parse().map_err(|_| NOT_HTTP)?;
            rest.get(..length).map(<[u8]>::to_vec)
        }
        (None, None) => has_ended.then(|| rest.to_vec()),
    };
    Ok(head.code.zip(body))
}

fn joined_chunks(mut rest: &[u8]) -> Result<Option<Vec<u8>>, &'static str> {
    let mut body = Vec::new();
    while let Complete((start, length)) = httparse::parse_chunk_size(rest).map_err(|_| NOT_HTTP)? {
        if length == 0 {
            return Ok(Some(body));
        }
        let length = usize::try_from(length).map_err(|_| NOT_HTTP)?;
        let Some((chunk, [_, _, after @ ..])) = rest[start..].split_at_checked(length) else {
            break;
        };
        body.extend_from_slice(chunk);
        rest = after;
    }
    Ok(None)
}

const NOT_HTTP: &str = "the answer is not HTTP; check the scheme and the port";
