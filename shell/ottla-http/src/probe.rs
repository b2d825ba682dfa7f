//! The client's side of a health check.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};

use hyper::Method;
use ottla_client::web;
use ottla_env::Env;
use ottla_env::os::OsEnv;

use crate::server::resolve;

const ANSWER_BYTES_MAX: usize = 1 << 20;
const LINE_CHARS_MAX: usize = 4096;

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
    let request = web::request(&Method::GET, &address.to_string(), path);
    let stream = env.connect(address).await?;
    let answer = web::exchange(stream, None, (request, String::new()), ANSWER_BYTES_MAX).await?;
    let text = String::from_utf8_lossy(answer.body());
    let line = text.chars().take_while(|c| !c.is_control()).take(LINE_CHARS_MAX).collect();
    Ok((answer.status().as_u16(), line))
}
