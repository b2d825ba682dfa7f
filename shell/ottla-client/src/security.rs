//! Encryption and login of a client's connections.

use ottla_env::Disk;
use ottla_kerberos::GSSAPI;
pub use ottla_kerberos::KerberosLogin;
use ottla_sasl::jaas::{self, LoginModule};
use ottla_sasl::oauth::OAUTHBEARER;
pub use ottla_tls::{ClientTls, TlsSettings};

use crate::bearer::BearerLogin;
use crate::login::{Login, LoginMechanism};

/// Kafka's `security.protocol` with its settings. The default is PLAINTEXT.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ClientSecurity {
    /// The TLS settings, for SSL and SASL_SSL.
    pub tls: Option<ClientTls>,
    /// A login with a password, for SASL_PLAINTEXT and SASL_SSL.
    pub login: Option<Login>,
    /// A login with a token, for SASL_PLAINTEXT and SASL_SSL. It is used in place of `login`.
    pub token: Option<TokenLogin>,
}

/// A login with a token.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum TokenLogin {
    /// A delegation token, by SCRAM. The user is its id, and the password is its HMAC in base64.
    Delegation(Login),
    /// OAUTHBEARER.
    Bearer(BearerLogin),
    /// GSSAPI, with a ticket of Kerberos.
    Kerberos(KerberosLogin),
}

impl ClientSecurity {
    /// Combines TLS and a login with a password. With neither, connections are PLAINTEXT.
    pub fn new(tls: Option<ClientTls>, login: Option<Login>) -> ClientSecurity {
        ClientSecurity { tls, login, token: None }
    }

    /// Logs in with a token.
    #[must_use]
    pub fn with_token(self, token: TokenLogin) -> ClientSecurity {
        ClientSecurity { login: None, token: Some(token), ..self }
    }

    /// Logs in as Kafka's Java client would. Asks `value` for `sasl.mechanism`, `sasl.jaas.config`,
    /// `sasl.kerberos.service.name` and the keys `sasl.oauthbearer.*`. Reads the truststore of a token issuer, `krb5.conf` and a keytab
    /// from `disk`.
    ///
    /// # Errors
    /// If a setting is missing or wrong. The text names no secret.
    pub fn with_sasl(
        self,
        value: impl Fn(&str) -> Option<String>,
        disk: &impl Disk,
    ) -> Result<ClientSecurity, String> {
        self.read_sasl(&value, disk)
    }

    // Each caller has another closure, and would compile this again (ADR 31).
    #[inline(never)]
    fn read_sasl(
        self,
        value: &dyn Fn(&str) -> Option<String>,
        disk: &impl Disk,
    ) -> Result<ClientSecurity, String> {
        let value = |key: &str| {
            value(key).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
        };
        let name = value("sasl.mechanism").unwrap_or_default();
        let module = value("sasl.jaas.config").map(|text| jaas::module(&text)).transpose();
        let module = module.map_err(|fault| format!("sasl.jaas.config: {fault}"))?;
        if name.eq_ignore_ascii_case(OAUTHBEARER) {
            let module = module.unwrap_or_else(|| LoginModule::new(OAUTHBEARER));
            return Ok(
                self.with_token(TokenLogin::Bearer(BearerLogin::read(&module, value, disk)?))
            );
        }
        let service_name = value("sasl.kerberos.service.name");
        // GSSAPI is the default of Kafka's clients. Without a sign of Kerberos, the mechanism was more likely forgotten.
        let has_kerberos =
            module.as_ref().map_or(service_name.is_some(), |module| module.serves(GSSAPI));
        if name.eq_ignore_ascii_case(GSSAPI) || name.is_empty() && has_kerberos {
            let module = module.unwrap_or_else(|| LoginModule::new(GSSAPI));
            let login = KerberosLogin::read(disk, &module, service_name.as_deref())?;
            return Ok(self.with_token(TokenLogin::Kerberos(login)));
        }
        let mechanism = LoginMechanism::by_name(&name).ok_or_else(|| {
            format!("set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI, not to {name:?}")
        })?;
        let module = module.ok_or("sasl.jaas.config is missing")?;
        let option = |name: &str| {
            let found = module.option(name).map(str::to_owned);
            found.ok_or_else(|| format!("sasl.jaas.config has no {name}"))
        };
        let login = Login { mechanism, user: option("username")?, password: option("password")? };
        Ok(match module.option("tokenauth").is_some_and(|on| on.eq_ignore_ascii_case("true")) {
            true => self.with_token(TokenLogin::Delegation(login)),
            false => ClientSecurity::new(self.tls, Some(login)),
        })
    }
}
