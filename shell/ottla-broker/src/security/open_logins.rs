//! Closes the connections whose user has been deleted, or whose delegation token has been ended. A changed password closes nothing,
//! so that clients can take the new one one after another.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_env::Disconnector;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_sasl::scram::ScramMechanism;
use parking_lot::Mutex;

use super::keyring::Keyring;
use super::users;

/// The connections of all listeners with SASL.
#[derive(Default)]
pub(crate) struct OpenLogins(Mutex<LoginTable>);

#[derive(Default)]
struct LoginTable {
    connections: BTreeMap<u64, (Option<LoginBasis>, Disconnector)>,
    next_number: u64,
}

/// One connection's entry. Dropping it removes the entry.
pub(crate) struct OpenLogin {
    logins: Arc<OpenLogins>,
    number: u64,
}

/// What must still exist for a login to go on. The end of an OAuth token or of a Kerberos principal is not known to a node.
#[derive(Clone)]
pub(crate) struct LoginBasis {
    pub(super) listener: Arc<str>,
    pub(super) user: Str,
    pub(super) credential: LoginCredential,
}

#[derive(Clone)]
pub(super) enum LoginCredential {
    Plain,
    Scram(ScramMechanism),
    /// If the token now ends before `end_ms`, the client must log in again, and then gets a shorter session.
    DelegationToken {
        id: Str,
        end_ms: i64,
    },
}

impl OpenLogins {
    pub(crate) fn add(self: &Arc<Self>, disconnector: Disconnector) -> OpenLogin {
        let mut table = self.0.lock();
        let number = table.next_number;
        table.next_number += 1;
        table.connections.insert(number, (None, disconnector));
        OpenLogin { logins: Arc::clone(self), number }
    }

    /// Whether this record can end a login.
    pub(crate) fn is_affected_by(record: &MetadataRecord) -> bool {
        match record {
            MetadataRecord::Config(change) => change.name.ends_with("sasl.jaas.config"),
            MetadataRecord::RemoveUserScramCredential(_)
            | MetadataRecord::DelegationToken(_)
            | MetadataRecord::RemoveDelegationToken(_) => true,
            _ => false,
        }
    }

    /// Call this after `image` has been published. A login that is not in the table by then compares itself with that image.
    pub(crate) fn close_ended(
        &self,
        config: &BrokerConfig,
        keyring: &Keyring,
        image: &MetadataImage,
    ) {
        let mut holds = login_check(config, keyring, image);
        let mut closed = BTreeMap::<Str, usize>::new();
        let mut table = self.0.lock();
        let ended = table
            .connections
            .extract_if(.., |_, (basis, _)| basis.as_ref().is_some_and(|basis| !holds(basis)));
        for (_, (basis, disconnect)) in ended {
            disconnect();
            if let Some(basis) = basis {
                *closed.entry(basis.user).or_default() += 1;
            }
        }
        drop(table);
        for (user, connections) in closed {
            tracing::info!(
                user = user.as_str(),
                connections,
                "connections closed: their user has been deleted, or their delegation token has been ended"
            );
        }
    }
}

/// Returns a function that says whether a login may go on.
pub(crate) fn login_check(
    config: &BrokerConfig,
    keyring: &Keyring,
    image: &MetadataImage,
) -> impl FnMut(&LoginBasis) -> bool {
    let mut plain_users = BTreeMap::new();
    move |LoginBasis { listener, user, credential }| match credential {
        LoginCredential::Plain => plain_users
            .entry(Arc::clone(listener))
            .or_insert_with(|| users::plain_users(config, listener))
            .as_ref()
            .is_ok_and(|all| all.password(user).is_some()),
        LoginCredential::Scram(mechanism) => {
            image.scram.get(user, mechanism.code()).is_some()
                || keyring.own_user(listener, *mechanism, user).is_some()
        }
        LoginCredential::DelegationToken { id, end_ms } => {
            image.delegation_tokens.get(id).is_some_and(|token| token.end_ms() >= *end_ms)
        }
    }
}

impl OpenLogin {
    pub(crate) fn set_basis(&self, basis: Option<LoginBasis>) {
        if let Some((own, _)) = self.logins.0.lock().connections.get_mut(&self.number) {
            *own = basis;
        }
    }
}

impl Drop for OpenLogin {
    fn drop(&mut self) {
        self.logins.0.lock().connections.remove(&self.number);
    }
}
