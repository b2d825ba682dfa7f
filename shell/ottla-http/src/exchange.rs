//! One request and its response in HTTP/1.0 or 1.1. Each connection carries one, and no request has a body.

use std::io;
use std::time::Duration;

use ottla_env::Env;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Limits for the head of a request.
const HEAD_BYTES_MAX: usize = 16 << 10;
const HEADERS_MAX: usize = 100;
/// Time limit for the head to arrive, and for the client to take one piece of the response.
const STALL_MAX: Duration = Duration::from_secs(5);
/// Limits for reading what the client sends after the head.
const LINGER_MAX: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: u64 = 1 << 20;

/// A status, and a text for people.
pub(crate) type PlainReply = (&'static str, &'static str);

pub(crate) struct HttpExchange<E: Env> {
    env: E,
    stream: E::Stream,
    /// False for HEAD.
    pub(crate) wants_body: bool,
    knows_chunks: bool,
}

impl<E: Env> HttpExchange<E> {
    pub(crate) fn new(env: E, stream: E::Stream) -> Self {
        Self { env, stream, wants_body: true, knows_chunks: false }
    }

    /// Reads the request, and returns its path with the query.
    pub(crate) async fn receive(&mut self) -> Result<String, PlainReply> {
        let late = ("408 Request Timeout", "the request did not arrive in time");
        self.env.clone().timeout(STALL_MAX, self.read_head()).await.unwrap_or(Err(late))
    }

    async fn read_head(&mut self) -> Result<String, PlainReply> {
        let foreign =
            ("400 Bad Request", "this port speaks HTTP without TLS, and not Kafka's protocol");
        let (mut head, mut length) = (vec![0; HEAD_BYTES_MAX], 0);
        while length < head.len() {
            let read = self.stream.read(&mut head[length..]).await;
            length += read.ok().filter(|read| *read > 0).ok_or(foreign)?;
            let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
            let mut request = httparse::Request::new(&mut headers);
            match request.parse(&head[..length]) {
                Ok(httparse::Status::Partial) => continue,
                Ok(httparse::Status::Complete(_)) => {}
                Err(httparse::Error::TooManyHeaders) => break,
                Err(_) => return Err(foreign),
            }
            self.wants_body = request.method != Some("HEAD");
            self.knows_chunks = request.version == Some(1);
            return match request.method {
                Some("GET" | "HEAD") => Ok(request.path.unwrap_or_default().to_owned()),
                _ => Err(("405 Method Not Allowed", "use GET or HEAD")),
            };
        }
        Err(("431 Request Header Fields Too Large", "send fewer or shorter headers"))
    }

    pub(crate) async fn reply(&mut self, (status, text): PlainReply) -> io::Result<()> {
        let mut response = head(status, "", &format!("Content-Length: {}\r\n", text.len() + 1));
        if self.wants_body {
            response.extend([text, "\n"]);
        }
        self.send(response.as_bytes()).await
    }

    /// Begins a page of metrics. With chunks the client can tell a page that broke off from a whole one.
    pub(crate) async fn begin_page(&mut self) -> io::Result<()> {
        let framing = if self.knows_chunks { "Transfer-Encoding: chunked\r\n" } else { "" };
        self.send(head("200 OK", " version=0.0.4;", framing).as_bytes()).await
    }

    /// An empty piece ends the page.
    pub(crate) async fn send_piece(&mut self, piece: &[u8]) -> io::Result<()> {
        if !self.knows_chunks {
            return self.send(piece).await;
        }
        let size = format!("{:x}\r\n", piece.len());
        self.send(&[size.as_bytes(), piece, b"\r\n"].concat()).await
    }

    /// Closing a socket with unread bytes resets it, and the client could lose the response.
    pub(crate) async fn close(mut self) {
        let _gone = self.stream.shutdown().await;
        let (mut rest, mut nowhere) = (self.stream.take(LINGER_BYTES_MAX), tokio::io::sink());
        let _either = self.env.timeout(LINGER_MAX, tokio::io::copy(&mut rest, &mut nowhere)).await;
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let sent = self.env.timeout(STALL_MAX, self.stream.write_all(bytes)).await;
        sent.map_err(|_| io::ErrorKind::TimedOut)?
    }
}

fn head(status: &str, version: &str, framing: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain;{version} charset=utf-8\r\n{framing}\
         X-Content-Type-Options: nosniff\r\nCache-Control: no-store\r\nAllow: GET, HEAD\r\n\
         Connection: close\r\n\r\n"
    )
}
