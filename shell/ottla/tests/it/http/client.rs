//! A minimal HTTP/1.1 client for the tests. It shares no code with the server.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use base64::Engine as _;
use serde_json::Value;

use crate::node::WAIT_MAX;

#[derive(Clone)]
pub(super) struct WebClient {
    pub(super) address: String,
    pub(super) headers: Vec<String>,
}

/// A response whose body is not yet read.
pub(super) struct WebResponse {
    pub(super) status: u16,
    /// The status line and the headers, in lower case.
    pub(super) head: String,
    pub(super) stream: BufReader<TcpStream>,
    request: String,
}

impl WebClient {
    pub(super) fn with(&self, header: &str) -> WebClient {
        WebClient {
            address: self.address.clone(),
            headers: [&self.headers[..], &[header.to_owned()]].concat(),
        }
    }

    pub(super) fn login(&self, user: &str, password: &str) -> WebClient {
        let pair = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
        self.with(&format!("Authorization: Basic {pair}"))
    }

    pub(super) fn get(&self, path: &str) -> WebResponse {
        self.send("GET", path, "")
    }

    pub(super) fn send(&self, method: &str, path: &str, body: &str) -> WebResponse {
        self.send_on(self.connect(), method, path, body)
    }

    pub(super) fn connect(&self) -> BufReader<TcpStream> {
        let stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(3 * WAIT_MAX)).unwrap();
        BufReader::new(stream)
    }

    pub(super) fn send_on(
        &self,
        mut stream: BufReader<TcpStream>,
        method: &str,
        path: &str,
        body: &str,
    ) -> WebResponse {
        let request = self.ask(&mut stream, method, path, body);
        WebResponse::read(stream, request)
    }

    /// Sends a request and does not wait. Returns its name for messages.
    pub(super) fn ask(
        &self,
        stream: &mut BufReader<TcpStream>,
        method: &str,
        path: &str,
        body: &str,
    ) -> String {
        let has = |name: &str| self.headers.iter().any(|header| header.starts_with(name));
        let mut lines = vec![format!("{method} {path} HTTP/1.1")];
        lines.extend((!has("Host")).then(|| format!("Host: {}", self.address)));
        lines
            .extend((!has("Transfer-Encoding")).then(|| format!("Content-Length: {}", body.len())));
        lines.extend(self.headers.iter().cloned());
        stream
            .get_mut()
            .write_all(format!("{}\r\n\r\n{body}", lines.join("\r\n")).as_bytes())
            .unwrap();
        format!("{} {:?}", lines[0], self.headers)
    }
}

impl WebResponse {
    pub(super) fn read(mut stream: BufReader<TcpStream>, request: String) -> WebResponse {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut head).unwrap() > 0, "no response to {request}");
        }
        WebResponse {
            status: head[9..12].parse().unwrap(),
            head: head.to_ascii_lowercase(),
            stream,
            request,
        }
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Reads the next chunk of the body. The result is empty at the end of the body.
    pub(super) fn chunk(&mut self) -> Vec<u8> {
        let mut size = String::new();
        self.stream.read_line(&mut size).unwrap();
        let mut bytes = vec![0; usize::from_str_radix(size.trim(), 16).unwrap() + 2];
        self.stream.read_exact(&mut bytes).unwrap();
        bytes.truncate(bytes.len() - 2);
        bytes
    }

    pub(super) fn text(&mut self) -> String {
        let mut bytes =
            vec![0; self.header("content-length").map_or(0, |length| length.parse().unwrap())];
        self.stream.read_exact(&mut bytes).unwrap();
        if self.header("transfer-encoding").is_some() {
            bytes = std::iter::repeat_with(|| self.chunk())
                .take_while(|chunk| !chunk.is_empty())
                .flatten()
                .collect();
        }
        String::from_utf8(bytes).unwrap()
    }

    /// Asserts the status, and returns the body as JSON, or null if it is not JSON.
    #[track_caller]
    pub(super) fn expect(mut self, status: u16) -> Value {
        let text = self.text();
        assert_eq!(self.status, status, "{}: {text}", self.request);
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// The `error_code` of a refusal.
    #[track_caller]
    pub(super) fn refusal(mut self) -> u64 {
        let text = self.text();
        let code =
            serde_json::from_str::<Value>(&text).ok().and_then(|body| body["error_code"].as_u64());
        code.unwrap_or_else(|| panic!("{}: {} {text}", self.request, self.status))
    }
}
