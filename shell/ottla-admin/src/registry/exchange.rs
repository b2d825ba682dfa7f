//! Sends one request to the schema registry. It follows no redirects, so that credentials never go to another server.

use std::io;

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Response};
use ottla_client::web;
use ottla_env::Env as _;

use super::access::{RegistryClient, RegistryLogin};
use crate::{CommandResult, Failure};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const ANSWER_BYTES_MAX: usize = 256 << 20;

impl RegistryClient {
    /// Returns the status and the body.
    pub(super) async fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> CommandResult<(u16, Vec<u8>)> {
        let late =
            |who: &str| Failure::TimedOut(format!("{who} gave no answer in {:?}", self.timeout));
        if let Some(routes) = &self.local {
            let asking = routes(method.clone(), path.to_owned(), body.to_owned());
            return self
                .env
                .timeout(self.timeout, asking)
                .await
                .map_err(|_| late(&self.to_string()));
        }
        let login = match &self.login {
            RegistryLogin::Header(header) => Some(header.clone()),
            RegistryLogin::Bearer(bearer) => {
                let token = self.env.timeout(self.timeout, bearer.token(&self.env)).await;
                Some(format!("Bearer {}", token.map_err(|_| late("the token's issuer"))??))
            }
            RegistryLogin::None | RegistryLogin::Withheld => None,
        };
        let asking = self.ask_first_reachable((method, path), login, body);
        match self.env.timeout(self.timeout, asking).await {
            Ok(Ok(answer)) => Ok((answer.status().as_u16(), answer.into_body())),
            Ok(Err(error)) => Err(Failure::Unreachable(format!(
                "cannot reach {self}: {error}; --registry URL says where it is"
            ))),
            Err(_) => Err(late(&self.to_string())),
        }
    }

    /// Tries the addresses in order. It moves on to the next one only if nothing was sent yet, so that no change is applied twice.
    async fn ask_first_reachable(
        &self,
        (method, path): (&Method, &str),
        login: Option<String>,
        body: &str,
    ) -> io::Result<Response<Vec<u8>>> {
        let mut last = io::Error::other("it has no address");
        for address in &self.addresses {
            match web::connect(&self.env, &address.host, address.port).await {
                Err(error) => last = error,
                Ok(stream) => {
                    let target = format!("{}{path}", address.prefix);
                    let head = web::request(method, &address.authority, &target);
                    let head = head.header(ACCEPT, MEDIA_TYPE).header(CONTENT_TYPE, MEDIA_TYPE);
                    let head =
                        login.iter().fold(head, |head, login| head.header(AUTHORIZATION, login));
                    let tls = self.tls.as_ref().filter(|_| address.is_secure);
                    let tls = tls.map(|tls| (tls, address.host.as_str()));
                    return web::exchange(stream, tls, (head, body.to_owned()), ANSWER_BYTES_MAX)
                        .await;
                }
            }
        }
        Err(last)
    }
}
