//! ACL checks of the APIs for producer ids and transactions.

use ottla_protocol::ErrorCode;
use ottla_protocol::acl::AclResourceType::{Group, Topic, TransactionalId};
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListTransactionsRequest, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::{Admitted, Authorize, take_denied};
use crate::api::access::RequestAccess;
use crate::api::handlers::add_partitions_to_txn;

impl Authorize for InitProducerIdRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let checked = match &self.transactional_id {
            Some(id) => access.check(TransactionalId, id),
            None => access.check_some(Topic),
        };
        Admitted::whole(checked, |error| InitProducerIdResponse {
            error_code: error.code(),
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        })
    }
}

/// If one topic is denied, no partition is added.
impl Authorize for AddPartitionsToTxnRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        if access.version >= add_partitions_to_txn::BROKER_VERSION {
            return Admitted::whole(access.check_cluster(), |error| AddPartitionsToTxnResponse {
                error_code: error.code(),
                ..Default::default()
            });
        }
        let topics = &self.v3_and_below_topics;
        let whole = access.check(TransactionalId, &self.v3_and_below_transactional_id);
        if whole.is_ok() && topics.iter().all(|topic| access.allows(Topic, &topic.name)) {
            return Admitted::All;
        }
        let results_by_topic_v3_and_below =
            add_partitions_to_txn::results(topics, |name, index| {
                let known =
                    access.image.topics.get(name).and_then(|topic| topic.partitions.get(&index));
                match whole.and_then(|()| access.check(Topic, name)) {
                    Err(error) => error,
                    Ok(()) if known.is_none() => ErrorCode::UnknownTopicOrPartition,
                    Ok(()) => ErrorCode::OperationNotAttempted,
                }
            });
        Admitted::Refused(AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below,
            ..Default::default()
        })
    }
}

impl Authorize for AddOffsetsToTxnRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let checked = access
            .check(TransactionalId, &self.transactional_id)
            .and_then(|()| access.check(Group, &self.group_id));
        Admitted::whole(checked, |error| AddOffsetsToTxnResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

impl Authorize for EndTxnRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(TransactionalId, &self.transactional_id), |error| {
            EndTxnResponse { error_code: error.code(), ..Default::default() }
        })
    }
}

impl Authorize for WriteTxnMarkersRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let Err(error) = access.check_cluster() else { return Admitted::All };
        let partition = |index: &i32| WritableTxnMarkerPartitionResult {
            partition_index: *index,
            error_code: error.code(),
            ..Default::default()
        };
        let markers = self.markers.iter().map(|marker| {
            let topics = marker.topics.iter().map(|topic| WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: topic.partition_indexes.iter().map(partition).collect(),
                ..Default::default()
            });
            WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: topics.collect(),
                ..Default::default()
            }
        });
        Admitted::Refused(WriteTxnMarkersResponse {
            markers: markers.collect(),
            ..Default::default()
        })
    }
}

impl Authorize for DescribeTransactionsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let transaction_states = take_denied(
            &mut self.transactional_ids,
            |id| access.check(TransactionalId, id),
            |id, error| TransactionState {
                transactional_id: id.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        Admitted::Without(DescribeTransactionsResponse { transaction_states, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
        for state in &mut response.transaction_states {
            state.topics.retain(|topic| access.allows(Topic, &topic.topic));
        }
        response.transaction_states.extend(denied.transaction_states);
    }
}

impl Authorize for ListTransactionsRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }

    fn complete(response: &mut Self::Response, _: Self::Response, access: &RequestAccess) {
        let states = &mut response.transaction_states;
        states.retain(|state| access.allows(TransactionalId, &state.transactional_id));
    }
}
