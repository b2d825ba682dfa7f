//! Keeps people from logging in with the name of a node (ADR 65).
//!
//! At many identity providers people choose their own names, and a node's user may do everything. A node knows its own user. It knows
//! the users of other nodes only as super users that could log in at a listener for nodes, so those are refused too.

use std::collections::BTreeSet;

use ottla_client::{LoginMechanism, TokenLogin};
use ottla_config::{BrokerConfig, SecurityProtocol, secured};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::private_fields::NodePrincipal;
use ottla_sasl::LoginRefusal;
use ottla_sasl::oauth::TokenHolder;
use ottla_sasl::scram::ScramMechanism;

use super::keyring::{Keyring, OwnLogin};
use super::{issuer, kerberos, users};

const NAMES_NODE: LoginRefusal = LoginRefusal::Token(
    "has the name of a node's own user; a person needs another name, and a node's client must be in ottla.oauthbearer.node.client.ids",
);
const MAY_NAME_NODE: LoginRefusal = LoginRefusal::Token(
    "has the name of a super user that may be a node; a person needs another name, or rights from a group, and a node's client must be in ottla.oauthbearer.node.client.ids",
);

/// Whether the token was issued to a client of the nodes, so that its name must not be checked.
pub(crate) fn is_token_of_node(config: &BrokerConfig, holder: &TokenHolder) -> bool {
    holder
        .client_id
        .as_ref()
        .is_some_and(|client| config.ottla.oauthbearer_node_client_ids.contains(client))
}

/// No claim tells a node's token from a person's at every provider. So where both log in by OAuth, the operator must name the nodes'
/// clients. Otherwise the nodes would refuse each other.
pub(super) fn check_client_ids(config: &BrokerConfig, keyring: &Keyring) -> Result<(), String> {
    let clients = &config.ottla.oauthbearer_node_client_ids;
    if let Some(console) =
        config.ottla.console_oidc_client_id.as_ref().filter(|id| clients.contains(id))
    {
        return Err(format!(
            "ottla.oauthbearer.node.client.ids has {console:?}, through which people log in to the console; give the nodes a client of their own"
        ));
    }
    let meets_people = |own: &OwnLogin<'_>| {
        matches!(own.security.token, Some(TokenLogin::Bearer(_)))
            && issuer::claim_rules(&config.layers, &own.listener.name)
                .is_ok_and(|rules| rules.is_for_people)
    };
    if clients.is_empty() && keyring.own_logins().iter().any(meets_people) {
        return Err("both nodes and people log in by OAuth; set ottla.oauthbearer.node.client.ids to the client ids of all nodes, so that no person can take a node's name".to_owned());
    }
    Ok(())
}

/// The principals as which this node logs in to other nodes. A node that is alone has none.
pub(crate) fn principals(
    config: &BrokerConfig,
    keyring: &Keyring,
    image: &MetadataImage,
) -> Vec<NodePrincipal> {
    if !has_peers(config, Some(image)) {
        return Vec::new();
    }
    let principal = |own: &OwnLogin<'_>| {
        let user = match own.listener.protocol {
            SecurityProtocol::Ssl => certificate_user(config, own),
            _ => user_of(config, own),
        };
        let mechanism = own.security.login.as_ref().map(|login| login.mechanism);
        NodePrincipal {
            is_super_user: user.as_ref().is_some_and(|user| is_super_user(config, user)),
            principal: user.map(|user| format!("User:{user}").into()).unwrap_or_default(),
            uses_scram: mechanism.is_some_and(|mechanism| mechanism != LoginMechanism::Plain),
        }
    };
    // A broker cannot tell the name that a controller's rules give its certificate.
    let is_knowable = |own: &&OwnLogin<'_>| {
        own.listener.protocol != SecurityProtocol::Ssl || keyring.tls(&own.listener.name).is_some()
    };
    keyring.own_logins().iter().filter(is_knowable).map(principal).collect()
}

/// The users who can log in here without a stored password: the node's own SCRAM users, and those of PLAIN.
pub(crate) fn with_password(config: &BrokerConfig, keyring: &Keyring) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for listener in config.served_listeners().filter(|one| one.protocol.has_login()) {
        let name = &listener.name;
        if config.sasl_mechanisms(name).iter().any(|offered| offered == users::PLAIN)
            && let Ok(all) = users::plain_users(config, name)
        {
            names.extend(all.users().map(|(user, _)| user.to_owned()));
        }
        let own = keyring.own_passwords().into_iter().map(|login| login.user);
        names.extend(own.filter(|user| {
            ScramMechanism::ALL.iter().any(|one| keyring.own_user(name, *one, user).is_some())
        }));
    }
    names
}

fn certificate_user(config: &BrokerConfig, own: &OwnLogin<'_>) -> Option<String> {
    let listener = own.listener;
    let asks =
        secured::tls_text(&config.layers, &listener.name, listener.protocol, "ssl.client.auth");
    if asks.is_none_or(|word| word.trim().eq_ignore_ascii_case("none")) {
        return Some("ANONYMOUS".to_owned());
    }
    own.security.tls.as_ref()?.own_user().map(str::to_owned)
}

fn has_peers(config: &BrokerConfig, image: Option<&MetadataImage>) -> bool {
    config.has_peers() || !config.is_broker() || image.is_none_or(|image| image.brokers.len() > 1)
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
    if user == "ANONYMOUS" || logins.iter().any(|own| user_of(config, own).as_deref() == Some(user))
    {
        return Err(NAMES_NODE);
    }
    if !is_super_user(config, user) {
        return Ok(());
    }
    // Some node logs in by OAuth, so its user may be any super user, whatever this node's own mechanism is.
    if !config.ottla.oauthbearer_node_client_ids.is_empty() {
        return Err(MAY_NAME_NODE);
    }
    let has_peers = has_peers(config, image);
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

/// `None` for a certificate, and for a token whose claims are not known.
fn user_of(config: &BrokerConfig, own: &OwnLogin<'_>) -> Option<String> {
    if let Some(TokenLogin::Kerberos(login)) = &own.security.token {
        return login.user(&kerberos::static_rules(&config.layers, &own.listener.name).value);
    }
    match &own.security.login {
        Some(login) => Some(login.user.clone()),
        None if own.listener.protocol == SecurityProtocol::Plaintext => Some("ANONYMOUS".into()),
        None => {
            let rules = issuer::claim_rules(&config.layers, &own.listener.name).ok()?;
            rules.user(own.claims.get()?).ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::{Layers, Setting};
    use ottla_env::Env;
    use ottla_env::os::OsEnv;

    use super::*;

    #[tokio::test]
    async fn only_a_token_of_a_client_of_the_nodes_may_have_their_names() {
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
        let with_clients = |clients| {
            let all = settings.into_iter().chain([("ottla.oauthbearer.node.client.ids", clients)]);
            BrokerConfig::build(Layers::new(all.map(|(key, value)| Setting::flag(key, value))))
                .unwrap()
        };
        let env = OsEnv::new().unwrap();
        let faults = Keyring::open(&env, &with_clients("")).err().unwrap();
        assert!(faults[0].contains("set ottla.oauthbearer.node.client.ids"), "{faults:?}");
        let config = with_clients("ka, kb");
        let keyring = Keyring::open(&env, &config).unwrap();
        keyring.learn_own_claims(&env, &config).await;
        let users =
            Vec::from_iter(keyring.own_logins().iter().filter_map(|own| user_of(&config, own)));
        assert!(users.contains(&"ANONYMOUS".to_owned()), "it has no login at the controller");
        let issuer = keyring.issuer("NODES").unwrap();
        for (claims, is_exempt) in [
            ("azp=ka aud=kafka", true),
            ("client_id=kb sid=1", true),
            ("aud=kb", true),
            ("azp=cli aud=ka", false),
            ("aud=kafka", false),
            ("scope=none", false),
        ] {
            let pairs =
                claims.split(' ').chain(["sub=one"]).filter_map(|pair| pair.split_once('='));
            let pairs =
                Vec::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
            let token = ottla_sasl::oauth::unsecured_token(&pairs, env.wall_ms(), 600);
            let holder = issuer.check(&env, &token).await.unwrap();
            assert_eq!(is_token_of_node(&config, &holder), is_exempt, "{claims}");
        }
        assert_eq!(
            ["one", "two", "ann"].map(|user| check(&config, &keyring, None, user)),
            [Err(NAMES_NODE), Err(MAY_NAME_NODE), Ok(())]
        );
    }

    #[tokio::test]
    async fn a_node_without_oauth_or_groups_protects_the_names_of_nodes_with_oauth() {
        let settings = [("super.users", "User:two"), ("ottla.oauthbearer.node.client.ids", "ka")];
        let config = BrokerConfig::build(Layers::new(
            settings.map(|(key, value)| Setting::flag(key, value)),
        ))
        .unwrap();
        let keyring = Keyring::open(&OsEnv::new().unwrap(), &config).unwrap();
        assert!(issuer::claim_rules(&config.layers, "CONTROLLER").unwrap().is_for_people);
        assert_eq!(check(&config, &keyring, None, "two"), Err(MAY_NAME_NODE));
    }
}
