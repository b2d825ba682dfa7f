//! Keeps people from logging in with the name of a node (ADR 65).
//!
//! At many identity providers people choose their own names, and a node's user may do everything. A node knows its own user. It knows
//! the users of other nodes only as super users that could log in at a listener for nodes, so those are refused too.

use ottla_client::LoginMechanism;
use ottla_config::secured::PeerListener;
use ottla_config::{BrokerConfig, SecurityProtocol, secured};
use ottla_metadata::image::MetadataImage;
use ottla_sasl::LoginRefusal;
use ottla_sasl::oauth::{TokenHolder, audiences_of, has_login_claims};
use ottla_sasl::scram::ScramMechanism;

use super::keyring::{Keyring, OwnLogin};
use super::{issuer, users};

const NAMES_NODE: LoginRefusal =
    LoginRefusal::Token("has the name of a node's own user; a person needs another name");
const MAY_NAME_NODE: LoginRefusal = LoginRefusal::Token(
    "has the name of a super user that may be a node; a person needs another name, or rights from a group",
);

/// Whether a token that arrives at `listener` may be a node's, so that its name must not be checked.
///
/// A node's token resembles this node's own: in its audience, and in lacking the claims of a person's login. Until that token is known,
/// every token passes at a listener for nodes, because a refusal would stop the replication.
pub(crate) fn may_be_token_of_node(
    config: &BrokerConfig,
    keyring: &Keyring,
    listener: &str,
    holder: &TokenHolder,
) -> bool {
    let is_for_its_client =
        holder.client_id.as_ref().map(|client| holder.audiences.contains(client));
    let mut logins = keyring.own_logins();
    logins.retain(|own| own.security.token.is_some());
    if logins.is_empty() {
        // Brokers may use OAuth towards a controller that itself uses a password.
        return PeerListener::of_controllers(&config.layers).name == listener
            && is_for_its_client == Some(false)
            && !holder.has_login_claims;
    }
    logins.iter().any(|own| {
        let is_for_nodes = own.listener.name == listener;
        let Some(claims) = own.claims.get() else { return is_for_nodes };
        if holder.has_login_claims && !has_login_claims(claims) {
            return false;
        }
        let audiences = audiences_of(claims);
        let mut own_names =
            ["azp", "client_id", "sub"].into_iter().filter_map(|name| claims[name].as_str());
        let is_own_for_its_client = own_names.any(|name| {
            audiences
                .iter()
                .any(|audience| audience == name || audience.ends_with(&format!("/{name}")))
        });
        if audiences == holder.audiences
            || audiences.iter().any(|own| holder.audiences.contains(own))
        {
            return is_own_for_its_client || is_for_its_client != Some(true);
        }
        // Each node may have a client of its own, and so another audience.
        is_for_nodes
            && is_own_for_its_client
            && (holder.client_id.is_some() || user_of(config, own) != Some(&holder.user))
    })
}

/// Whether this node is known to log in to others as a user who is not in `super.users`.
pub(crate) fn lacks_super_user(config: &BrokerConfig, keyring: &Keyring) -> bool {
    keyring.own_logins().iter().any(|own| {
        let is_anonymous = own.listener.protocol == SecurityProtocol::Plaintext;
        user_of(config, own)
            .or(is_anonymous.then_some("ANONYMOUS"))
            .is_some_and(|user| !is_super_user(config, user))
    })
}

fn is_super_user(config: &BrokerConfig, user: &str) -> bool {
    config.super_users().any(|principal| principal.strip_prefix("User:") == Some(user))
}

/// Checks the name of a person.
pub(crate) fn check(
    config: &BrokerConfig,
    keyring: &Keyring,
    image: Option<&MetadataImage>,
    user: &str,
) -> Result<(), LoginRefusal> {
    let logins = keyring.own_logins();
    if user == "ANONYMOUS" || logins.iter().any(|own| user_of(config, own) == Some(user)) {
        return Err(NAMES_NODE);
    }
    if !is_super_user(config, user) {
        return Ok(());
    }
    let has_peers = config.has_peers() || image.is_none_or(|image| image.brokers.len() > 1);
    let has_scram_keys = |mechanism| {
        image.is_none_or(|image| users::scram_credential(image, mechanism, user).is_some())
    };
    let may_be_node = logins.iter().any(|OwnLogin { listener, security, .. }| {
        match security.login.as_ref().map(|login| login.mechanism) {
            None if listener.protocol == SecurityProtocol::Ssl => {
                let rules = secured::tls_text(
                    &config.layers,
                    &listener.name,
                    listener.protocol,
                    "ssl.principal.mapping.rules",
                );
                user.contains('=') || rules.is_some_and(|rules| rules.contains("RULE:"))
            }
            _ if !has_peers => false,
            Some(LoginMechanism::Plain) => users::plain_users(config, &listener.name)
                .is_ok_and(|all| all.password(user).is_some()),
            Some(_) => ScramMechanism::ALL.into_iter().any(has_scram_keys),
            None => security.token.is_some(),
        }
    });
    if may_be_node { Err(MAY_NAME_NODE) } else { Ok(()) }
}

fn user_of<'a>(config: &BrokerConfig, own: &'a OwnLogin<'_>) -> Option<&'a str> {
    match &own.security.login {
        Some(login) => Some(&login.user),
        None => own.claims.get()?
            [issuer::claim_rules(&config.layers, &own.listener.name).ok()?.user_claim]
            .as_str(),
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::{Layers, Setting};
    use ottla_env::os::OsEnv;

    use super::*;

    #[tokio::test]
    async fn only_a_token_with_the_audience_of_the_nodes_may_have_their_names() {
        let settings = [
            ("process.roles", "broker"),
            ("node.id", "1"),
            ("controller.quorum.voters", "9@127.0.0.1:1"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "NODES://127.0.0.1:0"),
            ("listener.security.protocol.map", "NODES:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "NODES"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
            (
                "sasl.jaas.config",
                "a.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=one unsecuredLoginStringClaim_aud=kafka unsecuredLoginStringClaim_azp=ka;",
            ),
            ("ottla.oauthbearer.allow.unsecured", "true"),
            ("ottla.oauthbearer.groups.claim.name", "groups"),
            ("super.users", "User:one;User:two"),
        ];
        let config = BrokerConfig::build(Layers::new(
            settings.map(|(key, value)| Setting::flag(key, value)),
        ))
        .unwrap();
        let env = OsEnv::new().unwrap();
        let keyring = Keyring::open(&env, &config).unwrap();
        keyring.learn_own_claims(&env).await;
        assert!(lacks_super_user(&config, &keyring), "it is ANONYMOUS at the controller");
        for (listener, audiences, client_id, has_login_claims, is_exempt) in [
            ("NODES", "kafka", None, false, true),
            ("CLIENTS", "kafka", Some("two"), false, true),
            ("NODES", "cli", Some("other"), false, false),
            ("NODES", "kafka", Some("cli"), true, false),
            ("NODES", "cli", None, false, false),
            ("NODES", "cli kafka", Some("cli"), false, false),
        ] {
            let audiences = audiences.split(' ').map(str::to_owned).collect();
            let holder = TokenHolder {
                audiences,
                client_id: client_id.map(str::to_owned),
                has_login_claims,
                ..TokenHolder::default()
            };
            assert_eq!(
                may_be_token_of_node(&config, &keyring, listener, &holder),
                is_exempt,
                "{listener}: {holder:?}"
            );
        }
        assert_eq!(
            ["one", "two", "ann"].map(|user| check(&config, &keyring, None, user)),
            [Err(NAMES_NODE), Err(MAY_NAME_NODE), Ok(())]
        );
    }
}
