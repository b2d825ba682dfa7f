//! ACLs, users, quotas, and the question whether a user may do something.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::name::DisplayName;
use crate::shown::DisplayByteRate;
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "acls.html")]
pub struct AclsPage {
    /// False if this node has no authorizer.
    pub is_enforced: bool,
    pub super_users: Vec<DisplayName>,
    pub table: TablePage<AclLine>,
    #[serde(skip)]
    pub may_change: bool,
}

/// One ACL as a table row. Its values are spelled as in `ottla acl`, in lower case.
#[derive(Serialize)]
pub struct AclLine {
    pub principal: DisplayName,
    pub allows: bool,
    pub operation: String,
    pub resource_type: String,
    pub name: DisplayName,
    pub is_prefix: bool,
    pub host: DisplayName,
}

#[derive(Template, Serialize)]
#[template(path = "users.html")]
pub struct UsersPage {
    pub table: TablePage<UserLine>,
    #[serde(skip)]
    pub may_change: bool,
}

#[derive(Serialize)]
pub struct UserLine {
    pub name: DisplayName,
    pub mechanisms: String,
    pub is_super_user: bool,
    pub acls: usize,
}

#[derive(Template, Serialize)]
#[template(path = "quotas.html")]
pub struct QuotasPage {
    pub table: TablePage<QuotaLine>,
    #[serde(skip)]
    pub may_change: bool,
}

#[derive(Serialize)]
pub struct QuotaLine {
    /// Says to whom the quota applies, for example `user ann with each client id`.
    pub holder: String,
    pub key: String,
    pub limit: f64,
    /// The user and client id of the quota, encoded for the hidden field of the form that deletes it.
    #[serde(skip)]
    pub field: String,
}

#[derive(Template, Serialize)]
#[template(path = "rights.html")]
pub struct RightsPage {
    pub user: String,
    /// The names of the user's groups, separated by semicolons or commas.
    pub groups: String,
    pub operation: String,
    pub resource_type: String,
    pub name: String,
    pub host: String,
    /// `Err` says which input is missing for the permission check.
    #[serde(serialize_with = "flat")]
    pub answer: Result<RightsAnswer, String>,
}

#[derive(Serialize)]
pub struct RightsAnswer {
    pub is_allowed: bool,
    /// The result of the permission check as a sentence, for example `ann may read the topic orders`.
    pub sentence: String,
    pub reason: &'static str,
    pub rules: Vec<AclLine>,
}

fn flat<S: serde::Serializer>(
    answer: &Result<RightsAnswer, String>,
    to: S,
) -> Result<S::Ok, S::Error> {
    answer.as_ref().ok().serialize(to)
}

/// The types of resources, each with the operations that it has.
const RESOURCES: [(&str, &str); 4] = [
    ("topic", "read write create delete alter describe describe-configs alter-configs"),
    ("group", "read delete describe describe-configs alter-configs"),
    ("transactional-id", "write describe"),
    (
        "cluster",
        "describe alter create describe-configs alter-configs cluster-action idempotent-write",
    ),
];

fn operations() -> Vec<&'static str> {
    let mut all = Vec::new();
    for operation in RESOURCES.iter().flat_map(|(_, operations)| operations.split(' ')) {
        all.extend((!all.contains(&operation)).then_some(operation));
    }
    all
}

impl QuotaLine {
    fn shown_limit(&self) -> String {
        match self.key.as_str() {
            "producer_byte_rate" | "consumer_byte_rate" => {
                DisplayByteRate::from(self.limit).to_string()
            }
            "request_percentage" => format!("{} %", self.limit),
            _ => format!("{}/s", self.limit),
        }
    }
}

macro_rules! access_page {
    ($page:ident, $title:literal) => {
        impl ConsolePage for $page {
            const SECTION: ConsoleSection = ConsoleSection::Access;
            const STYLE: Option<&'static str> = Some("sections.css");

            fn title(&self) -> String {
                $title.to_owned()
            }
        }
    };
}

access_page!(AclsPage, "ACLs");
access_page!(UsersPage, "Users");
access_page!(QuotasPage, "Quotas");
access_page!(RightsPage, "Check a right");
