//! Answers ListPartitionReassignments. With a tagged field, Ottla's own tools can also ask for the balancer's report and history.

use ottla_balance::{BalanceHistory, BalanceReport};
use ottla_config::BalanceMode;
use ottla_env::Env;
use ottla_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use ottla_protocol::private_fields::{BalancerFinding, SlowBroker};
use ottla_trees::IndirectSort;

use super::ControllerDriver;

impl<E: Env> ControllerDriver<E> {
    pub(crate) async fn list_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
        version: i16,
    ) -> ListPartitionReassignmentsResponse {
        let is_asked = BalanceReport::is_asked(&request.unknown_tagged_fields);
        let wants_history = BalanceHistory::is_asked(&request.unknown_tagged_fields)
            && self.config.get().ottla.balance != BalanceMode::Off;
        let wants_findings = BalancerFinding::is_asked(&request.unknown_tagged_fields)
            && self.config.get().ottla.balance == BalanceMode::On;
        let mut response = self.ask_machine(request, version).await;
        if is_asked && response.error_code == 0 {
            let mode = match self.config.get().ottla.balance {
                BalanceMode::Off => "off",
                BalanceMode::Advise => "advise",
                BalanceMode::On => "on",
            };
            let last = self.balance_report.lock().clone();
            response
                .unknown_tagged_fields
                .push(BalanceReport { mode: mode.into(), ..last }.field());
        }
        if wants_history && response.error_code == 0 {
            let history = self.balance_history.lock().clone();
            response.unknown_tagged_fields.extend(history.map(|history| history.field()));
        }
        if wants_findings && response.error_code == 0 {
            response.unknown_tagged_fields.push(BalancerFinding::field(&self.balancer_findings()));
        }
        response.unknown_tagged_fields.indirect_sort_by_key(|field| field.tag);
        response
    }

    fn balancer_findings(&self) -> Vec<BalancerFinding> {
        let report = self.balance_report.lock();
        let findings = report.hindrances.iter().filter_map(|blocker| {
            let (topic, index) = blocker.partition.as_ref()?;
            let place = format!("{topic}-{index} (broker {})", blocker.broker);
            Some(BalancerFinding { problem: blocker.text.clone(), place })
        });
        findings.collect()
    }

    /// Returns the brokers that the controller knows to have stalled repeatedly. The list is empty if this node is not the active
    /// controller.
    pub(crate) async fn slow_brokers(&self) -> Vec<SlowBroker> {
        let request = ListPartitionReassignmentsRequest {
            topics: Some(Vec::new()),
            unknown_tagged_fields: vec![SlowBroker::question()],
            ..Default::default()
        };
        let response = self.ask_machine(request, 0).await;
        SlowBroker::among(&response.unknown_tagged_fields).unwrap_or_default()
    }
}
