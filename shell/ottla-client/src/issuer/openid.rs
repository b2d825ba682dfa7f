//! The requests of a client to its OpenID provider, for the console's sign-on and for `ottla login`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_env::Env;
use ottla_sasl::oauth::{IssuerKeys, ProviderMetadata, form, url_encoded};
use serde_json::Value;

use super::{IssuerUrl, complaint};
use crate::web::WebAddress;

/// A client as its provider knows it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct OpenIdClient {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Option<String>,
    /// A PEM file with the provider's CAs.
    pub truststore: Option<String>,
    /// The key or the flag that sets `truststore`, for errors.
    pub truststore_setting: &'static str,
}

/// A failed request. Its message has no secret.
#[derive(Debug, Clone)]
pub struct ProviderError {
    /// The error code of OAuth, such as `invalid_grant`, or empty.
    pub code: String,
    pub message: String,
    /// The provider cannot be reached, or is overloaded.
    pub is_temporary: bool,
}

impl ProviderError {
    /// Whether the provider may have missed the client's credentials.
    fn may_concern_client(&self) -> bool {
        matches!(self.code.as_str(), "invalid_client" | "unauthorized_client" | "invalid_request")
    }
}

impl From<String> for ProviderError {
    fn from(message: String) -> ProviderError {
        ProviderError { code: String::new(), message, is_temporary: false }
    }
}

impl OpenIdClient {
    /// Checks the issuer's URL and the truststore, without a request.
    ///
    /// # Errors
    /// If one of them cannot be used.
    pub async fn check<E: Env>(&self, env: &E) -> Result<(), String> {
        if WebAddress::parse(&self.issuer).is_none()
            || self.issuer.contains(['?', '#'])
            || self.issuer.contains(DISCOVERY_PATH)
        {
            return Err(format!(
                "write the issuer like https://id.example.com/realms/shop, without {DISCOVERY_PATH}"
            ));
        }
        self.address(env, &self.issuer).await.map(drop)
    }

    /// # Errors
    /// If the provider does not answer with its own metadata.
    pub async fn discover<E: Env>(&self, env: &E) -> Result<ProviderMetadata, ProviderError> {
        let url = format!("{}{DISCOVERY_PATH}", self.issuer.trim_end_matches('/'));
        Ok(ProviderMetadata::new(&self.issuer, self.fetch(env, &url, None, &[]).await?)?)
    }

    /// # Errors
    /// If the provider does not answer with a key set.
    pub async fn keys<E: Env>(
        &self,
        env: &E,
        provider: &ProviderMetadata,
    ) -> Result<IssuerKeys, ProviderError> {
        let set = self.fetch(env, provider.endpoint("jwks_uri")?, None, &[]).await?;
        Ok(IssuerKeys::parse(&set.to_string())
            .map_err(|fault| format!("cannot use the provider's keys: {fault}"))?)
    }

    /// Asks for the claims of the user to whom the token endpoint has given `tokens`.
    ///
    /// # Errors
    /// If the provider refuses, or does not answer.
    pub async fn userinfo<E: Env>(
        &self,
        env: &E,
        provider: &ProviderMetadata,
        tokens: &Value,
    ) -> Result<Value, ProviderError> {
        let token = tokens["access_token"].as_str().unwrap_or_default();
        let url = provider.endpoint("userinfo_endpoint")?;
        let claims = self.fetch(env, url, Some((&format!("Bearer {token}"), "")), &[token]).await?;
        if claims.is_object() {
            Ok(claims)
        } else {
            Err("the provider's userinfo endpoint answers with something other than plain JSON"
                .to_owned()
                .into())
        }
    }

    /// Sends a form to an endpoint, with the client's credentials (RFC 6749, section 2.3.1).
    ///
    /// A secret goes into the header or into the form, and never into both, because Okta and others refuse that. The metadata does
    /// not say which way one client must take, or one endpoint. Google and Dex list the header, but read `client_id` only from the
    /// form of a device request. So that request begins with the form, and a client that is refused tries the other way.
    ///
    /// # Errors
    /// If the provider refuses, or does not answer.
    pub async fn post<E: Env>(
        &self,
        env: &E,
        provider: &ProviderMetadata,
        endpoint: &str,
        fields: &[(&str, &str)],
    ) -> Result<Value, ProviderError> {
        let prefers_form =
            endpoint == "device_authorization_endpoint" && provider.takes_form_login();
        let uses_header = provider.takes_basic_login() && !prefers_form;
        let url = provider.endpoint(endpoint)?;
        match self.post_once(env, url, fields, uses_header).await {
            Err(first) if self.client_secret.is_some() && first.may_concern_client() => {
                let second = self.post_once(env, url, fields, !uses_header).await;
                second.map_err(|second| if second.may_concern_client() { first } else { second })
            }
            outcome => outcome,
        }
    }

    async fn post_once<E: Env>(
        &self,
        env: &E,
        url: &str,
        fields: &[(&str, &str)],
        uses_header: bool,
    ) -> Result<Value, ProviderError> {
        let mut fields = fields.to_vec();
        let mut authorization = String::new();
        match &self.client_secret {
            Some(secret) if uses_header => {
                let pair = format!("{}:{}", url_encoded(&self.client_id), url_encoded(secret));
                authorization = format!("Basic {}", STANDARD.encode(pair));
            }
            secret => {
                fields.push(("client_id", &self.client_id));
                fields.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
            }
        }
        let secrets =
            fields.iter().filter(|(name, _)| SECRET_FIELDS.contains(name)).map(|(_, value)| *value);
        let secrets = Vec::from_iter(
            secrets
                .chain(authorization.strip_prefix("Basic "))
                .chain(self.client_secret.as_deref()),
        );
        self.fetch(env, url, Some((&authorization, &form(&fields))), &secrets).await
    }

    /// The result is null if the response is not JSON.
    async fn fetch<E: Env>(
        &self,
        env: &E,
        url: &str,
        post: Option<(&str, &str)>,
        secrets: &[&str],
    ) -> Result<Value, ProviderError> {
        let url = self.address(env, url).await?;
        let (status, body) = url.fetch(env, post).await.map_err(|fault| ProviderError {
            is_temporary: true,
            ..format!("cannot reach the provider at {url}: {fault}")
                .replace(TRUSTSTORE_KEY, self.truststore_setting)
                .into()
        })?;
        let document: Value = serde_json::from_slice(&body).unwrap_or_default();
        let code = document["error"].as_str().unwrap_or_default().to_owned();
        if (200..300).contains(&status) && code.is_empty() {
            return Ok(document);
        }
        let secrets = Vec::from_iter(
            secrets.iter().flat_map(|secret| [url_encoded(secret), (*secret).to_owned()]),
        );
        let message =
            format!("the provider at {url} answers with {}", complaint(status, &body, &secrets));
        Err(ProviderError { code, message, is_temporary: status == 429 || status >= 500 })
    }

    async fn address<E: Env>(&self, env: &E, url: &str) -> Result<IssuerUrl, String> {
        let reading = env.clone();
        let url = url.to_owned();
        let truststore = self.truststore.clone();
        let ssl = move |key: &str| match key {
            TRUSTSTORE_KEY => truststore.clone(),
            "ssl.truststore.type" => Some("PEM".to_owned()),
            _ => None,
        };
        let parsed = env.run_blocking(move || IssuerUrl::parse(&url, ssl, reading.disk())).await;
        parsed
            .map_err(|_| "the process is stopping")?
            .map_err(|fault| fault.replace(TRUSTSTORE_KEY, self.truststore_setting))
    }
}

const TRUSTSTORE_KEY: &str = "ssl.truststore.location";
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const SECRET_FIELDS: [&str; 5] = ["code", "code_verifier", "device_code", "refresh_token", "token"];
