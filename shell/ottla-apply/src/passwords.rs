//! Compares the passwords of the files with those of the cluster. A cluster has only salted hashes, so only a login can tell.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use ottla_client::admin::UserListing;
use ottla_client::{Client, ClientSecurity, Login, LoginMechanism};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use crate::declaration::Declaration;
use crate::files;

const LOGINS_AT_ONCE: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PasswordMatch {
    Same,
    Different,
    /// The caller's listener does not offer SCRAM, or did not answer.
    Unknown,
}

/// Has an entry for each declared user who exists, and whose password is given.
pub(crate) async fn compare_all(
    client: &Client<OsEnv>,
    declared: &Declaration,
    stored: &BTreeMap<Str, UserListing>,
) -> BTreeMap<Str, PasswordMatch> {
    let given = declared
        .users
        .iter()
        .flatten()
        .filter_map(|(name, (user, _))| Some((stored.get(name)?, files::password(user).ok()?)));
    let mut matches = BTreeMap::new();
    for some in Vec::from_iter(given).chunks(LOGINS_AT_ONCE) {
        let compared = some.iter().map(async |(user, password)| {
            (user.name.clone(), compare(client, &user.name, &user.mechanisms, password).await)
        });
        matches.extend(join_all(compared).await);
    }
    matches
}

/// Tries each of the user's mechanisms, because Kafka's tools set the password of each by itself.
pub(crate) async fn compare(
    client: &Client<OsEnv>,
    user: &str,
    mechanisms: &[&str],
    password: &str,
) -> PasswordMatch {
    let ClientSecurity { tls, login, token, .. } = client.security();
    if login.is_none() && token.is_none() {
        return PasswordMatch::Unknown;
    }
    let mut outcome = PasswordMatch::Unknown;
    for mechanism in mechanisms.iter().filter_map(|name| LoginMechanism::by_name(name)) {
        let login = Login { mechanism, user: user.to_owned(), password: password.to_owned() };
        let security = ClientSecurity::new(tls.clone(), Some(login));
        match Client::connect_with(client.env().clone(), client.options().clone(), security).await {
            Ok(_) => outcome = PasswordMatch::Same,
            Err(error) if error.code() == Some(ErrorCode::SaslAuthenticationFailed) => {
                return PasswordMatch::Different;
            }
            Err(_) => {}
        }
    }
    outcome
}
