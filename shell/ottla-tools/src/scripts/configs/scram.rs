//! SCRAM passwords of users (KIP-554). A password leaves this process only salted, and no message repeats it.

use ottla_client::Target;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use ottla_sasl::scram::{ITERATIONS, ScramKeys, ScramMechanism};
use ottla_trees::IndirectSort;

use super::KeyChanges;
use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::layout::{escape_control, joined};
use crate::scripts::requests;

pub(super) async fn describe(
    call: &ScriptCall,
    admin: &OsAdmin,
    user: Option<&str>,
) -> ScriptOutcome {
    let request = DescribeUserScramCredentialsRequest { users: None, ..Default::default() };
    let answered = requests::ask(admin, Target::Any, &request, |answer| {
        vec![(answer.error_code, answer.error_message.as_deref())]
    });
    for mut found in
        answered.await?.results.into_iter().filter(|one| user.is_none_or(|user| one.user == user))
    {
        found.credential_infos.indirect_sort_by_key(|one| one.mechanism);
        let credentials = found.credential_infos.iter().map(|one| {
            format!(
                "{}=iterations={}",
                ScramMechanism::by_code(one.mechanism).map_or("UNKNOWN", ScramMechanism::name),
                one.iterations
            )
        });
        say!(
            call,
            "SCRAM credential configs for user-principal '{}' are {}",
            escape_control(&found.user),
            joined(credentials, ", ")
        );
    }
    Ok(())
}

pub(super) async fn alter(
    call: &ScriptCall,
    admin: &OsAdmin,
    user: &str,
    changes: &KeyChanges<'_>,
) -> ScriptOutcome {
    // Apache Kafka accepts only one change per user in a request, so each change gets its own. All are validated before the first
    // is sent.
    let all = changes.iter().map(|(key, value)| request(call, Str::copy_from(user), key, *value));
    for request in all.collect::<ScriptOutcome<Vec<_>>>()? {
        let answered = requests::ask(admin, Target::Controller, &request, |answer| {
            answer
                .results
                .iter()
                .map(|one| (one.error_code, one.error_message.as_deref()))
                .collect()
        });
        answered.await?;
    }
    Ok(())
}

fn request(
    call: &ScriptCall,
    name: Str,
    key: &str,
    value: Option<&str>,
) -> ScriptOutcome<AlterUserScramCredentialsRequest> {
    let Some(scram) = ScramMechanism::by_name(key) else {
        return fail(format!(
            "{key} is not SCRAM-SHA-256 or SCRAM-SHA-512; change quotas in a call of their own"
        ));
    };
    let mut request = AlterUserScramCredentialsRequest::default();
    let mechanism = scram.code();
    let Some(value) = value else {
        request.deletions.push(ScramCredentialDeletion { name, mechanism, ..Default::default() });
        return Ok(request);
    };
    let Some((iterations, password)) = credential(value) else {
        return fail(format!(
            "write {key}=[iterations=N,password=TEXT]; iterations are optional, from {ITERATIONS} to {ITERATIONS_MAX}"
        ));
    };
    let salt = format!("{:016x}{:016x}", call.env.random_u64(), call.env.random_u64());
    let salted_password =
        ScramKeys::salted_password(scram, password, salt.as_bytes(), iterations).0.into();
    let iterations = iterations.cast_signed();
    let salt = salt.into();
    request.upsertions.push(ScramCredentialUpsertion {
        name,
        mechanism,
        iterations,
        salt,
        salted_password,
        ..Default::default()
    });
    Ok(request)
}

fn credential(text: &str) -> Option<(u32, &str)> {
    let (count, rest) =
        text.strip_prefix("iterations=").map_or(Some(("-1", text)), |rest| rest.split_once(','))?;
    let count = if count == "-1" { ITERATIONS } else { count.parse().ok()? };
    let password = rest.strip_prefix("password=").filter(|password| !password.is_empty())?;
    (ITERATIONS..=ITERATIONS_MAX).contains(&count).then_some((count, password))
}

/// The maximum number of SCRAM iterations that brokers accept.
const ITERATIONS_MAX: u32 = 16_384;
