//! The address of an issuer on the web, and its redirects.

use std::io;

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use hyper::{Method, Response};
use ottla_env::Env;
use ottla_tls::{ClientTls, TlsSettings};

use super::DOCUMENT_BYTES_MAX;
use crate::web::{self, WebAddress};

const REDIRECTS_MAX: usize = 10;

/// An address, and the settings for https. A URL with http needs these only after a redirect.
#[derive(Clone, PartialEq, Eq)]
pub struct WebEndpoint {
    pub(super) address: WebAddress,
    pub(super) tls: Result<TlsSettings, String>,
}

impl WebEndpoint {
    /// Fetches a document, following redirects, and returns the status and the body. The credentials and the client certificate are
    /// sent only to the origin of the configured URL.
    pub(super) async fn fetch<E: Env>(
        &self,
        env: &E,
        mut post: Option<(&str, &str)>,
    ) -> io::Result<(u16, Vec<u8>)> {
        let mut address = self.address.clone();
        for _ in 0..=REDIRECTS_MAX {
            let answer = self.ask(env, &address, post).await?;
            let status = answer.status().as_u16();
            let location = answer.headers().get(LOCATION).map(|text| text.to_str().unwrap_or(" "));
            let (301..=303 | 307 | 308, Some(location)) = (status, location) else {
                return Ok((status, answer.into_body()));
            };
            post = post.filter(|_| status != 303);
            address = address.redirected(location, post.is_some()).map_err(io::Error::other)?;
        }
        Err(io::Error::other(format!("it redirects more than {REDIRECTS_MAX} times")))
    }

    async fn ask<E: Env>(
        &self,
        env: &E,
        address: &WebAddress,
        post: Option<(&str, &str)>,
    ) -> io::Result<Response<Vec<u8>>> {
        let (authorization, form) = post.unwrap_or_default();
        let method = if form.is_empty() { Method::GET } else { Method::POST };
        let mut head =
            web::request(&method, &address.authority, &address.target).header(ACCEPT, "*/*");
        if !authorization.is_empty() {
            head = head.header(AUTHORIZATION, authorization);
        }
        if !form.is_empty() {
            head = head.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let request = (head, form.to_owned());
        let tls = address.is_secure.then(|| ClientTls::new(&self.tls_towards(address)?));
        let tls = tls.transpose().map_err(io::Error::other)?;
        let stream = web::connect(env, &address.host, address.port).await?;
        let tls = tls.as_ref().map(|tls| (tls, address.host.as_str()));
        web::exchange(stream, tls, request, DOCUMENT_BYTES_MAX as usize).await
    }

    fn tls_towards(&self, address: &WebAddress) -> Result<TlsSettings, String> {
        let settings = self.tls.clone()?;
        Ok(if address.has_origin_of(&self.address) {
            settings
        } else {
            settings.without_keystore()
        })
    }
}

impl WebAddress {
    /// Returns the address that a `Location` header names, if it is safe to follow.
    fn redirected(&self, location: &str, has_login: bool) -> Result<WebAddress, String> {
        let scheme = if self.is_secure { "https" } else { "http" };
        let origin = self.origin();
        let path = self.path();
        let url = match location.find([':', '/', '?']).map(|at| location.split_at(at)) {
            Some((_, rest)) if rest.starts_with(':') => location.to_owned(),
            Some(("", rest)) if rest.starts_with("//") => format!("{scheme}:{location}"),
            Some(("", rest)) if rest.starts_with('/') => format!("{origin}{location}"),
            Some(("", _)) => format!("{origin}{path}{location}"),
            _ => format!("{origin}{}/{location}", path.rsplit_once('/').unwrap_or_default().0),
        };
        match WebAddress::parse(&url) {
            None => Err("it redirects to something that is not an http or https URL".to_owned()),
            Some(next) if self.is_secure && !next.is_secure => {
                Err(format!("it redirects to {next} without TLS, which is not followed"))
            }
            Some(next) if has_login && !next.has_origin_of(self) => Err(format!(
                "it redirects to {next}, and the secret goes to no other scheme, host or port; set that URL if you trust it"
            )),
            Some(next) => Ok(next),
        }
    }

    fn has_origin_of(&self, other: &WebAddress) -> bool {
        (self.is_secure, &self.host, self.port) == (other.is_secure, &other.host, other.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_certificate_goes_to_the_first_origin_alone() {
        let store = |key: &str| (key == "ssl.keystore.location").then(|| "own".to_owned());
        let own = TlsSettings::read(store, |_| Ok(b"key".to_vec())).unwrap();
        let address = WebAddress::parse("https://id.example/keys").unwrap();
        let endpoint = WebEndpoint { address, tls: Ok(own.clone()) };
        for (url, is_shown) in [
            ("https://ID.example:443/other", true),
            ("https://id.example:444/keys", false),
            ("https://cdn.id.example/keys", false),
        ] {
            let used = endpoint.tls_towards(&WebAddress::parse(url).unwrap()).unwrap();
            assert_eq!(
                [used == own, used != own.clone().without_keystore()],
                [is_shown; 2],
                "{url}"
            );
        }
    }

    #[test]
    fn a_redirect_is_followed_only_if_it_is_safe() {
        let first = WebAddress::parse("https://id.example/a/keys?x=/1").unwrap();
        for (location, has_login, expected) in [
            ("/b?u=http://c", true, Ok("https://id.example/b?u=http://c")),
            ("new", true, Ok("https://id.example/a/new")),
            ("?y", true, Ok("https://id.example/a/keys?y")),
            ("https://id.example:443/b#c", true, Ok("https://id.example:443/b")),
            ("//cdn.example/b", false, Ok("https://cdn.example/b")),
            ("//cdn.example/b", true, Err("the secret")),
            ("https://id.example:444/b", true, Err("the secret")),
            ("http://id.example/b", false, Err("without TLS")),
            ("file:///keys", false, Err("not an http")),
            ("https://ann@id.example/b", false, Err("not an http")),
        ] {
            match (first.redirected(location, has_login), expected) {
                (Err(fault), Err(part)) => assert!(fault.contains(part), "{location}: {fault}"),
                (found, _) => {
                    assert_eq!(found.ok(), expected.ok().and_then(WebAddress::parse), "{location}")
                }
            }
        }
    }
}
