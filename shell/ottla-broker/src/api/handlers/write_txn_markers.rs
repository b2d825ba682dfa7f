//! WriteTxnMarkers (key 27): v1-2. The transaction coordinator ends transactions in partitions that this node leads. The response
//! follows when the markers are committed. v2 (KIP-1228) has the version of the client's protocol.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::TransactionalProducer;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use ottla_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::api::context::RequestContext;
use crate::drivers::coordinator::TransactionEnd;
use crate::drivers::transactions::markers::MarkerOutcomes;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let ends = request.markers.iter().map(end_of).collect();
    let written = node.coordinators.markers.write_here(ends).await;
    let markers = request.markers.iter().zip(written);
    let markers = markers.map(|(marker, outcomes)| result(marker.producer_id, outcomes));
    WriteTxnMarkersResponse { markers: markers.collect(), ..Default::default() }
}

/// The end of a transaction, and the partitions that need its marker.
fn end_of(marker: &WritableTxnMarker) -> (TransactionEnd, Vec<(Str, i32)>) {
    let end = TransactionEnd {
        producer: TransactionalProducer { id: marker.producer_id, epoch: marker.producer_epoch },
        commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        version: marker.transaction_version.into(),
    };
    let partitions = marker
        .topics
        .iter()
        .flat_map(|topic| topic.partition_indexes.iter().map(|index| (topic.name.clone(), *index)));
    (end, partitions.collect())
}

fn result(producer_id: i64, outcomes: MarkerOutcomes) -> WritableTxnMarkerResult {
    let mut topics: BTreeMap<Str, Vec<WritableTxnMarkerPartitionResult>> = BTreeMap::new();
    for ((topic, partition_index), error) in outcomes {
        let error_code = error.code();
        let result =
            WritableTxnMarkerPartitionResult { partition_index, error_code, ..Default::default() };
        topics.entry(topic).or_default().push(result);
    }
    let topics = topics.into_iter().map(|(name, partitions)| WritableTxnMarkerTopicResult {
        name,
        partitions,
        ..Default::default()
    });
    WritableTxnMarkerResult { producer_id, topics: topics.collect(), ..Default::default() }
}
