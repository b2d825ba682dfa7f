//! Keeps people from logging in with the name of a node (ADR 65).
//!
//! At many identity providers people choose their own names, and a node's user may do everything. A node knows its own user. It knows
//! the users of other nodes only as super users that could log in at a listener for nodes, so those are refused too.

use ottla_client::LoginMechanism;
use ottla_config::{BrokerConfig, SecurityProtocol, secured};
use ottla_metadata::image::MetadataImage;
use ottla_sasl::LoginRefusal;
use ottla_sasl::scram::ScramMechanism;

use super::keyring::Keyring;
use super::users;

pub(crate) const NAMES_NODE: LoginRefusal =
    LoginRefusal::Token("has the name of a node's own user; a person needs another name");
const MAY_NAME_NODE: LoginRefusal = LoginRefusal::Token(
    "has the name of a super user whose password or certificate a node may use; a person needs another name, or rights from a group",
);

/// Checks the name of a token's user against the nodes that log in with a password or a certificate.
pub(crate) fn check(
    config: &BrokerConfig,
    keyring: &Keyring,
    image: Option<&MetadataImage>,
    user: &str,
) -> Result<(), LoginRefusal> {
    let peers = keyring.own_logins();
    if user == "ANONYMOUS"
        || peers.iter().any(|(_, own)| own.login.as_ref().is_some_and(|login| login.user == user))
    {
        return Err(NAMES_NODE);
    }
    if !config.has_peers()
        || !config.super_users().any(|principal| principal.strip_prefix("User:") == Some(user))
    {
        return Ok(());
    }
    let has_scram_keys = |mechanism| {
        image.is_none_or(|image| users::scram_credential(image, mechanism, user).is_some())
    };
    let may_be_node =
        peers.iter().any(|(listener, own)| match own.login.as_ref().map(|login| login.mechanism) {
            Some(LoginMechanism::Plain) => users::plain_users(config, &listener.name)
                .is_ok_and(|all| all.password(user).is_some()),
            Some(_) => ScramMechanism::ALL.into_iter().any(has_scram_keys),
            None if listener.protocol == SecurityProtocol::Ssl => {
                let rules = secured::tls_text(
                    &config.layers,
                    &listener.name,
                    listener.protocol,
                    "ssl.principal.mapping.rules",
                );
                user.contains('=') || rules.is_some_and(|rules| rules.contains("RULE:"))
            }
            None => false,
        });
    if may_be_node { Err(MAY_NAME_NODE) } else { Ok(()) }
}
