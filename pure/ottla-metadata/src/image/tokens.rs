//! Delegation tokens. Their secret (HMAC) is computed on demand and not stored.

use ottla_protocol::Str;
use ottla_protocol::messages::DelegationTokenRecord;
use ottla_trees::SharedMap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    pub owner: Str,
    pub requester: Str,
    pub renewers: Vec<Str>,
    pub issue_timestamp_ms: i64,
    pub max_timestamp_ms: i64,
    pub expiration_timestamp_ms: i64,
}

impl DelegationToken {
    /// The time at which the token expires unless it is renewed.
    pub fn end_ms(&self) -> i64 {
        self.expiration_timestamp_ms.min(self.max_timestamp_ms)
    }

    /// The owner, the requester and the renewers, written like `User:ann`.
    pub fn principals(&self) -> impl Iterator<Item = &Str> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers)
    }

    pub(crate) fn record(&self, token_id: &Str) -> DelegationTokenRecord {
        DelegationTokenRecord {
            owner: self.owner.clone(),
            requester: self.requester.clone(),
            renewers: self.renewers.clone(),
            issue_timestamp: self.issue_timestamp_ms,
            max_timestamp: self.max_timestamp_ms,
            expiration_timestamp: self.expiration_timestamp_ms,
            token_id: token_id.clone(),
            ..Default::default()
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct DelegationTokens {
    by_id: SharedMap<Str, DelegationToken>,
}

impl DelegationTokens {
    pub fn get(&self, token_id: &str) -> Option<&DelegationToken> {
        self.by_id.get(token_id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Str, &DelegationToken)> {
        self.by_id.iter()
    }

    pub(super) fn set(&mut self, record: &DelegationTokenRecord) {
        let token = DelegationToken {
            owner: record.owner.detach(),
            requester: record.requester.detach(),
            renewers: record.renewers.iter().map(Str::detach).collect(),
            issue_timestamp_ms: record.issue_timestamp,
            max_timestamp_ms: record.max_timestamp,
            expiration_timestamp_ms: record.expiration_timestamp,
        };
        self.by_id.insert(record.token_id.detach(), token);
    }

    pub(super) fn remove(&mut self, token_id: &str) {
        self.by_id.remove(token_id);
    }
}
