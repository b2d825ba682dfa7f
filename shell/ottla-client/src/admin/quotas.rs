//! Quotas of users, client ids and addresses.

use std::collections::BTreeMap;

use ottla_env::{Env, compile_once};
use ottla_protocol::Str;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use ottla_trees::{CollectTree, IndirectSort};

use super::Admin;
use crate::client::Target;
use crate::error::{Error, Result};

/// A quota entity: a name for `user`, `client-id`, both of them, or `ip`. `None` is the default, which applies to each name without
/// a quota of its own.
pub type QuotaHolder = BTreeMap<Str, Option<Str>>;

/// The quotas of one holder.
#[derive(Debug, Clone, PartialEq)]
pub struct ClientQuota {
    /// The user, client id or address that the quotas apply to (Kafka's quota entity).
    pub holder: QuotaHolder,
    /// By Kafka's keys, such as `producer_byte_rate`.
    pub limits: BTreeMap<Str, f64>,
}

impl<E: Env> Admin<E> {
    /// Lists all quotas, sorted.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn list_quotas(&self) -> Result<Vec<ClientQuota>> {
        compile_once(async move {
            let request = DescribeClientQuotasRequest::default();
            let doing = || "list quotas".to_owned();
            let answered = self.client.retry(Target::Any, &request, |response| {
                Error::check(response.error_code, doing, response.error_message.as_deref())
            });
            let quotas = answered.await?.entries.into_iter().flatten().map(|entry| ClientQuota {
                holder: entry
                    .entity
                    .into_iter()
                    .map(|part| (part.entity_type, part.entity_name))
                    .collect_map(),
                limits: entry
                    .values
                    .into_iter()
                    .map(|limit| (limit.key, limit.value))
                    .collect_map(),
            });
            let mut quotas: Vec<_> = quotas.collect();
            quotas.indirect_sort_by(|a, b| a.holder.cmp(&b.holder));
            Ok(quotas)
        })
        .await
    }

    /// Sets limits of a holder, and removes those with `None`. Its other limits stay.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn alter_quotas(
        &self,
        holder: &QuotaHolder,
        limits: &[(Str, Option<f64>)],
    ) -> Result<()> {
        self.send_quotas(holder, limits, false).await
    }

    /// Asks whether the cluster would accept [`Admin::alter_quotas`], and changes nothing.
    ///
    /// # Errors
    /// The same as for the change.
    pub async fn validate_quotas(
        &self,
        holder: &QuotaHolder,
        limits: &[(Str, Option<f64>)],
    ) -> Result<()> {
        self.send_quotas(holder, limits, true).await
    }

    async fn send_quotas(
        &self,
        holder: &QuotaHolder,
        limits: &[(Str, Option<f64>)],
        validate_only: bool,
    ) -> Result<()> {
        compile_once(async move {
            let entity = holder.iter().map(|(part, name)| EntityData {
                entity_type: part.clone(),
                entity_name: name.clone(),
                ..Default::default()
            });
            let ops = limits.iter().map(|(key, limit)| OpData {
                key: key.clone(),
                value: limit.unwrap_or(0.0),
                remove: limit.is_none(),
                ..Default::default()
            });
            let entry =
                EntryData { entity: entity.collect(), ops: ops.collect(), ..Default::default() };
            let request = AlterClientQuotasRequest {
                entries: vec![entry],
                validate_only,
                ..Default::default()
            };
            let doing = || "change quotas".to_owned();
            let answered = self.client.retry(Target::Controller, &request, |response| {
                let mut entries = response.entries.iter();
                entries.try_for_each(|entry| {
                    Error::check(entry.error_code, doing, entry.error_message.as_deref())
                })
            });
            answered.await.map(drop)
        })
        .await
    }
}
