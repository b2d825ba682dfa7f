//! Handles UpdateFeatures. The metadata quorum stores `kraft.version`, and the controller all other feature levels.

use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::KRAFT_VERSION;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::{ControllerDriver, ControllerRequest};

impl<E: Env> ControllerDriver<E> {
    /// Raises `kraft.version` if the request asks for that, and then submits the other feature levels to the controller.
    pub(crate) async fn update_features(
        &self,
        request: UpdateFeaturesRequest,
        version: i16,
    ) -> UpdateFeaturesResponse {
        let mut updates = request.feature_updates.iter();
        let Some(update) = updates.find(|update| *update.feature == *KRAFT_VERSION) else {
            return self.ask_machine(request, version).await;
        };
        // `kraft.version` cannot be lowered again, so the whole request is validated before it is raised. If this node
        // loses its leadership in between, the next controller gets the request and changes the remaining levels.
        let validation = UpdateFeaturesRequest { validate_only: true, ..request.clone() };
        let validated = self.ask_machine(validation, version).await;
        if validated.error_code != ErrorCode::None.code() {
            return validated;
        }
        let raised = self.raft.upgrade(update.max_version_level, request.validate_only).await;
        match raised {
            Ok(()) => self.ask_machine(request, version).await,
            Err(ErrorCode::NotLeaderOrFollower) => {
                request.refused(&Refusal::bare(ErrorCode::NotController), version)
            }
            Err(code) => {
                let message = "cannot change kraft.version now: every voter of the metadata quorum must first report \
                               that it supports this version. Voters do that by themselves: try again later";
                request.refused(&Refusal::new(code, message), version)
            }
        }
    }
}
