//! UpdateFeatures (key 57): v0-2. Changes feature levels of the cluster (KIP-584). v1+ can validate a change without
//! making it (KIP-778). v2 has one result for all features, because all of them change or none.

use ottla_env::Env;
use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::drivers::controller::{ControllerDriver, ControllerRequest};

impl ControllerRequest for UpdateFeaturesRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, version: i16) -> ControllerCommand {
        ControllerCommand::UpdateFeatures { request: self, version }
    }

    fn response(reply: ControllerReply) -> Option<UpdateFeaturesResponse> {
        match reply {
            ControllerReply::UpdateFeatures(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> UpdateFeaturesResponse {
        let error_code = refusal.code.code();
        let error_message = refusal.message.clone();
        UpdateFeaturesResponse { error_code, error_message, ..Default::default() }
    }

    async fn decide<E: Env>(
        self,
        controller: &ControllerDriver<E>,
        version: i16,
    ) -> UpdateFeaturesResponse {
        controller.update_features(self, version).await
    }

    fn outcome(response: &UpdateFeaturesResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
