//! Users with a SCRAM password (KIP-554).

use bytes::Bytes;
use ottla_env::{Env, compile_once};
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::scram::{ITERATIONS, ScramKeys, ScramMechanism, SecretBytes};

use super::Admin;
use crate::client::Target;
use crate::error::{Error, Result};

/// Random bytes of a salt.
const SALT_BYTES: usize = 25;

/// A user with a SCRAM password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserListing {
    /// The user name, without `User:`.
    pub name: Str,
    /// Names of the mechanisms by which the user can log in.
    pub mechanisms: Vec<&'static str>,
}

impl<E: Env> Admin<E> {
    /// Lists the users with a SCRAM password.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn list_users(&self) -> Result<Vec<UserListing>> {
        compile_once(async move {
            let request = DescribeUserScramCredentialsRequest::default();
            let doing = || "list users".to_owned();
            let answered = self.client.retry(Target::Any, &request, |response| {
                Error::check(response.error_code, doing, response.error_message.as_deref())
            });
            let users = answered.await?.results.into_iter().map(|result| {
                let codes = result.credential_infos.iter().map(|info| info.mechanism);
                let mechanisms =
                    codes.filter_map(ScramMechanism::by_code).map(ScramMechanism::name);
                UserListing { name: result.user, mechanisms: mechanisms.collect() }
            });
            Ok(users.collect())
        })
        .await
    }

    /// Sets a user's password for both SCRAM mechanisms, and creates the user if necessary. The password itself does
    /// not leave this process.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn set_password(&self, user: &Str, password: &str) -> Result<()> {
        let upsertions = ScramMechanism::ALL.map(|mechanism| {
            let mut random = [0; SALT_BYTES];
            self.client.env().fill_random(&mut random);
            let salt = SecretBytes(random.to_vec()).text().into_bytes();
            let salted = ScramKeys::salted_password(mechanism, password, &salt, ITERATIONS);
            ScramCredentialUpsertion {
                name: user.clone(),
                mechanism: mechanism.code(),
                iterations: ITERATIONS.cast_signed(),
                salt: salt.into(),
                salted_password: Bytes::from(salted.0),
                ..Default::default()
            }
        });
        let upsertions = upsertions.into();
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        self.alter_users(&request, || format!("set the password of {user:?}")).await
    }

    /// Deletes a user's passwords, so that the user cannot log in any more. Ottla also closes her connections and ends her tokens.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn delete_user(&self, user: &UserListing) -> Result<()> {
        let known = user.mechanisms.iter().filter_map(|name| ScramMechanism::by_name(name));
        let deletions = known.map(|mechanism| ScramCredentialDeletion {
            name: user.name.clone(),
            mechanism: mechanism.code(),
            ..Default::default()
        });
        let deletions = deletions.collect();
        let request = AlterUserScramCredentialsRequest { deletions, ..Default::default() };
        self.alter_users(&request, || format!("delete the user {:?}", user.name)).await
    }

    /// Ottla changes both mechanisms of a user at once. Apache Kafka takes only one in a request.
    async fn alter_users(
        &self,
        request: &AlterUserScramCredentialsRequest,
        doing: impl Fn() -> String,
    ) -> Result<()> {
        match self.alter_credentials(request, &doing).await {
            Err(error) if error.code() == Some(ErrorCode::DuplicateResource) => {}
            outcome => return outcome,
        }
        for deletion in &request.deletions {
            let single = AlterUserScramCredentialsRequest {
                deletions: vec![deletion.clone()],
                ..Default::default()
            };
            self.alter_credentials(&single, &doing).await?;
        }
        for upsertion in &request.upsertions {
            let single = AlterUserScramCredentialsRequest {
                upsertions: vec![upsertion.clone()],
                ..Default::default()
            };
            self.alter_credentials(&single, &doing).await?;
        }
        Ok(())
    }

    async fn alter_credentials(
        &self,
        request: &AlterUserScramCredentialsRequest,
        doing: impl Fn() -> String,
    ) -> Result<()> {
        let answered = self.client.retry(Target::Controller, request, |response| {
            response.results.iter().try_for_each(|result| {
                Error::check(result.error_code, &doing, result.error_message.as_deref())
            })
        });
        answered.await.map(|_| ())
    }
}
