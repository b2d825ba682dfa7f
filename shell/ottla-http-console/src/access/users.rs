//! Lists the users with a SCRAM password, sets a password, and deletes a user.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::Admin;
use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_console::pages::access::{UserLine, UsersPage};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};

use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::frame;

pub(super) async fn list(call: Arc<HttpCall>) -> HttpResult<UsersPage> {
    let mut users = Admin::new(call.client()?).list_users().await?;
    let gateway = &call.node()?.gateway;
    let query = frame::table_query(&call, "name");
    let config = gateway.config();
    let image = gateway.image();
    let mut acls = BTreeMap::<&str, usize>::new();
    image.acls.iter().for_each(|(_, acl)| *acls.entry(&acl.principal).or_default() += 1);
    users.retain(|user| query.matches(&user.name));
    query.order(&mut users, |one, other| one.name.cmp(&other.name));
    let table = query.page_of(users, |user| {
        let principal = format!("User:{}", user.name);
        UserLine {
            name: DisplayName::of(&user.name),
            mechanisms: user.mechanisms.join(", "),
            is_super_user: config.super_users().any(|one| one == principal),
            acls: acls.get(principal.as_str()).copied().unwrap_or(0),
        }
    });
    Ok(UsersPage {
        table,
        may_change: frame::may_change(
            &call,
            AclOperation::Alter,
            AclResourceType::Cluster,
            CLUSTER_NAME,
        ),
    })
}

/// Plans the change that sets a user's password. The equivalent command that the console shows never contains the password.
pub(super) async fn set(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let is_new = form.text("user").is_empty();
    let name = if is_new { DisplayName::of(form.required("name")?) } else { form.name("user") };
    let admin = Admin::new(call.client()?);
    let user = Str::from(&name.0);
    let password = form.text("password").to_owned();
    Ok(ConsoleChange::new(ShellCommand::ottla("user set").arg(&user), async move {
        if password.is_empty() {
            return Err(HttpError::new(422, "fill in the password"));
        }
        if is_new && admin.list_users().await?.iter().any(|known| known.name == user) {
            return Err(HttpError::new(
                409,
                "this user exists; its row has a button for a new password",
            ));
        }
        admin.set_password(&user, &password).await?;
        Ok(ChangeDone::new(format!("{name} can log in.")))
    }))
}

pub(super) async fn delete(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let admin = Admin::new(call.client()?);
    let name = form.name("user");
    let shown = name.to_string();
    let change = ConsoleChange::new(ShellCommand::ottla("user delete").arg(&name.0), async move {
        let user = admin.list_users().await?.into_iter().find(|user| user.name == name.0);
        admin
            .delete_user(
                &user.ok_or_else(|| HttpError::new(404, format!("there is no user {name}")))?,
            )
            .await?;
        Ok(ChangeDone::new(format!("Deleted the user {name}.")))
    });
    Ok(change.confirmed_by(&shown))
}
