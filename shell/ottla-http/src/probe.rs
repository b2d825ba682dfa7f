//! The client's side of a health check.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};

use ottla_env::Env;
use ottla_env::os::OsEnv;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::server::resolve;

const RESPONSE_BYTES_MAX: u64 = 4096;

/// Gets `path`, and returns the status and the first line of the body. A wildcard address means this machine.
///
/// # Errors
/// If the address cannot be reached, or does not speak HTTP.
pub async fn probe(env: &OsEnv, host: &str, port: u16, path: &str) -> io::Result<(u16, String)> {
    let mut address = resolve(env, host, port).await?;
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    let mut stream = env.connect(address).await?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
    let mut bytes = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut bytes).await?;
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    let Ok(httparse::Status::Complete(head)) = response.parse(&bytes) else {
        return Err(io::Error::other("the answer is not HTTP"));
    };
    let line =
        String::from_utf8_lossy(&bytes[head..]).chars().take_while(|c| !c.is_control()).collect();
    Ok((response.code.unwrap_or_default(), line))
}
