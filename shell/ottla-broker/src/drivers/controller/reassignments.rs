//! Answers ListPartitionReassignments. A request of Ottla may ask for the balancer's report too.

use ottla_balance::BalanceReport;
use ottla_config::BalanceMode;
use ottla_env::Env;
use ottla_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::ControllerDriver;

impl<E: Env> ControllerDriver<E> {
    pub(crate) async fn list_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
        version: i16,
    ) -> ListPartitionReassignmentsResponse {
        let is_asked = BalanceReport::is_asked(&request.unknown_tagged_fields);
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
        response
    }
}
