//! Writes the table of rights as `docs/reference/rights.md`.

use ottla_protocol::ApiKey;

use super::{Denial, Right, RightCase};

const HEAD: &str = "\
# Rights

The operations that each API needs on a node that enforces [ACLs](../guide/acls.md). A request needs all rows of its API that
apply to it. This page is generated from `pure/ottla-metadata/src/rights.rs`.

An entry is one topic, group, transactional id or other resource of the request. If a request asks for all topics, the answer
leaves out the denied ones instead. The settings of brokers, loggers and client metrics belong to the cluster.

| API | key | needs | applies | if denied |
|--|--|--|--|--|
";

/// The text of the page.
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for key in ApiKey::ALL.iter().copied() {
        let Some(rights) = super::of(key) else { continue };
        let nothing = rights.is_empty().then(|| "nothing | always |".to_owned());
        for cells in rights.iter().map(cells).chain(nothing) {
            page += &format!("| {} | {} | {cells} |\n", key.name(), key.code());
        }
    }
    page
}

fn cells(right: &Right) -> String {
    let instead = right.or_cluster.map(|operation| format!(", or {operation} on CLUSTER"));
    let case = match right.case {
        None => "always",
        Some(RightCase::Transactional) => "to transactions",
        Some(RightCase::NotTransactional) => "to groups",
        Some(RightCase::ShareState) => "to share coordinators",
        Some(RightCase::Idempotent) => "without a transactional id; any one topic is enough",
        Some(RightCase::FromClient) => "to the request of a client",
        Some(RightCase::FromBroker) => "to the request of a broker",
        Some(RightCase::OnController) => "on a controller listener",
        Some(RightCase::AutoCreation) => "if the topic would be auto-created",
        Some(RightCase::NewSettings) => "only to the settings in the answer",
        Some(RightCase::ByName) => "to topics given by name",
        Some(RightCase::OtherOwner) => "to a token for another owner",
        Some(RightCase::ByTokenId) => "to the tokens of others, without the right on their owner",
        Some(RightCase::ByOwner) => "to the tokens of others, without the right on the token",
    };
    let denial = match right.denial {
        Denial::Request => format!("{} for the request", right.error.name()),
        Denial::Entry => format!("{} for the entry", right.error.name()),
        Denial::LeftOut => "left out of the answer".to_owned(),
    };
    let Right { operation, resource_type, .. } = right;
    format!("{operation} on {resource_type}{} | {case} | {denial}", instead.unwrap_or_default())
}
