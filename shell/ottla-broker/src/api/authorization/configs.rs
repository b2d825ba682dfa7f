//! ACL checks of the APIs for settings.

use ottla_metadata::image::ResourceType;
use ottla_protocol::ErrorCode;
use ottla_protocol::acl::AclResourceType::{Group, Topic};
use ottla_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as IncrementalResult;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::{Admitted, Authorize, take_denied};
use crate::api::access::{RequestAccess, message};

impl Authorize for DescribeConfigsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let results = take_denied(
            &mut self.resources,
            |asked| check(access, asked.resource_type, &asked.resource_name),
            |asked, error| DescribeConfigsResult {
                error_code: error.code(),
                error_message: message(error),
                resource_type: asked.resource_type,
                resource_name: asked.resource_name.clone(),
                ..Default::default()
            },
        );
        Admitted::Without(DescribeConfigsResponse { results, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.results.extend(denied.results);
    }
}

impl Authorize for AlterConfigsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let responses = take_denied(
            &mut self.resources,
            |asked| check(access, asked.resource_type, &asked.resource_name),
            |asked, error| AlterConfigsResourceResponse {
                error_code: error.code(),
                error_message: message(error),
                resource_type: asked.resource_type,
                resource_name: asked.resource_name.clone(),
                ..Default::default()
            },
        );
        Admitted::Without(AlterConfigsResponse { responses, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.responses.extend(denied.responses);
    }
}

impl Authorize for IncrementalAlterConfigsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let responses = take_denied(
            &mut self.resources,
            |asked| check(access, asked.resource_type, &asked.resource_name),
            |asked, error| IncrementalResult {
                error_code: error.code(),
                error_message: message(error),
                resource_type: asked.resource_type,
                resource_name: asked.resource_name.clone(),
                ..Default::default()
            },
        );
        Admitted::Without(IncrementalAlterConfigsResponse { responses, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.responses.extend(denied.responses);
    }
}

/// The settings of everything but topics and groups belong to the cluster.
fn check(access: &RequestAccess, resource_type: i8, name: &str) -> Result<(), ErrorCode> {
    match ResourceType::from_code(resource_type) {
        Some(ResourceType::Topic) => access.check(Topic, name),
        Some(ResourceType::Group) => access.check(Group, name),
        _ => access.check_cluster(),
    }
}
