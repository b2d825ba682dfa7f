//! One request to the registry, by hyper on a connection of its own. It follows no redirect, so a login goes nowhere else.

use std::error::Error;
use std::pin::pin;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use ottla_env::Env as _;
use tokio::io::{AsyncRead, AsyncWrite};

use super::access::{RegistryAddress, RegistryClient, RegistryLogin};
use crate::commands::{CommandResult, Failure};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const ANSWER_BYTES_MAX: usize = 256 << 20;

type Exchanged = Result<(u16, Bytes), Box<dyn Error + Send + Sync>>;

impl RegistryClient {
    /// Returns the status and the body.
    pub(super) async fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> CommandResult<(u16, Bytes)> {
        let login = match &self.login {
            RegistryLogin::Header(header) => Some(header.clone()),
            RegistryLogin::Bearer(bearer) => {
                let late = |_| {
                    Failure::TimedOut(format!(
                        "the token's issuer gave no answer in {:?}",
                        self.timeout
                    ))
                };
                Some(format!(
                    "Bearer {}",
                    self.env
                        .timeout(self.timeout, bearer.token(&self.env))
                        .await
                        .map_err(late)??
                ))
            }
            RegistryLogin::None | RegistryLogin::Withheld => None,
        };
        let request = |address: &RegistryAddress| {
            let head = Request::builder()
                .method(method)
                .uri(format!("{}{path}", address.prefix))
                .header(HOST, &address.authority);
            let head = head
                .header(USER_AGENT, "ottla")
                .header(CONNECTION, "close")
                .header(ACCEPT, MEDIA_TYPE)
                .header(CONTENT_TYPE, MEDIA_TYPE);
            login
                .iter()
                .fold(head, |head, login| head.header(AUTHORIZATION, login))
                .body(Full::from(body.to_owned()))
        };
        match self.env.timeout(self.timeout, self.ask_first_reachable(request)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                let cause = error.source().map_or(error.to_string(), ToString::to_string);
                Err(Failure::Unreachable(format!(
                    "cannot reach {self}: {cause}; --registry URL says where it is"
                )))
            }
            Err(_) => {
                Err(Failure::TimedOut(format!("{self} gave no answer in {:?}", self.timeout)))
            }
        }
    }

    /// Goes on to the next address only while nothing was sent, so that no change is made twice.
    async fn ask_first_reachable(
        &self,
        request: impl Fn(&RegistryAddress) -> hyper::http::Result<Request<Full<Bytes>>>,
    ) -> Exchanged {
        let mut last = std::io::Error::other("the host name has no address");
        for address in &self.addresses {
            let sockets =
                self.env.resolve(&address.host, address.port).await.unwrap_or_else(|error| {
                    last = error;
                    Vec::new()
                });
            for socket in sockets {
                let request = request(address)?;
                match (
                    self.env.connect(socket).await,
                    self.tls.as_ref().filter(|_| address.is_secure),
                ) {
                    (Ok(stream), Some(tls)) => {
                        return ask(tls.connect(&address.host, stream).await?, request).await;
                    }
                    (Ok(stream), None) => return ask(stream, request).await,
                    (Err(error), _) => last = error,
                }
            }
        }
        Err(last.into())
    }
}

async fn ask(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Exchanged {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut answer = pin!(async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head.status.as_u16(), Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes()))
    });
    // The connection moves the bytes. After it has ended, the answer is whole or has its error.
    tokio::select! {
        biased;
        answer = &mut answer => return answer,
        _ended = connection => {}
    }
    answer.await
}
