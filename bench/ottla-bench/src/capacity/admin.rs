//! The loads that ask about a topic, that create topics, and that open connections.

use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{
    ApiVersionsRequest, DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest,
};
use ottla_random::SplitMix;

use super::connection::LoadConnection;
use super::encoded::{Encoded, VARIABLE};
use super::produce::{self, BATCH_INTERVAL_MS};
use super::stage::Stage;
use crate::fault::BenchResult;
use crate::topic;

const TOPIC_RESOURCE: i8 = 2;

pub(super) fn metadata(stage: &Stage) -> BenchResult<Encoded<MetadataRequest>> {
    let request = Encoded::new(9, &topic::metadata_request(&stage.topic))?;
    Ok(request.for_partitions(stage.load.partitions))
}

pub(super) fn offsets(stage: &Stage, timestamp: i64) -> BenchResult<Encoded<ListOffsetsRequest>> {
    let partitions = stage.load.partitions;
    let request = Encoded::new(6, &topic::offsets_request(&stage.topic, partitions, timestamp))?;
    Ok(request.for_partitions(partitions))
}

pub(super) fn configs(stage: &Stage) -> BenchResult<Encoded<DescribeConfigsRequest>> {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: stage.topic.clone(),
        configuration_keys: None,
        ..DescribeConfigsResource::default()
    };
    let resources = vec![resource];
    Encoded::new(4, &DescribeConfigsRequest { resources, ..DescribeConfigsRequest::default() })
}

/// Each request searches all partitions for another time, from the whole range of the stored batches.
pub(super) async fn offsets_by_time(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let request = offsets(stage, VARIABLE)?.with_variables();
    let range_ms = i64::from(stage.load.batches) * BATCH_INTERVAL_MS;
    let mut random = SplitMix::new(index as u64);
    let choose = |request: &mut Encoded<ListOffsetsRequest>| {
        request.set_variables(stage.created_ms - random.below_i64(range_ms));
    };
    stage.pipeline(connection, request, 1, choose).await
}

/// Creates a topic, writes to each of its partitions, and deletes it.
pub(super) async fn create_and_delete(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let prefix = stage.name_for(index);
    stage.wait_for_start().await;
    for cycle in 0u64.. {
        let name = format!("{prefix}-{cycle}");
        let create = topic::create_request(&name, stage.load.partitions, &[]);
        connection.call(&Encoded::new(5, &create)?).await?;
        // Kafka answers before its broker leads the new partitions.
        connection.call_with_retries(&produce::request(stage, &name, index)?).await?;
        connection.call(&Encoded::new(5, &topic::delete_request(&name))?).await?;
        if !stage.count(1) {
            break;
        }
    }
    Ok(())
}

/// A short-lived producer: it connects, asks for versions and metadata, sends one request, and closes its connection.
pub(super) async fn connect(stage: &Stage, index: i32) -> BenchResult<()> {
    let versions = Encoded::new(2, &ApiVersionsRequest::default())?;
    let metadata = metadata(stage)?;
    let produce = produce::request(stage, &stage.topic, index)?;
    stage.wait_for_start().await;
    loop {
        let mut connection = stage.endpoint.connect().await?;
        connection.call(&versions).await?;
        connection.call(&metadata).await?;
        connection.call(&produce).await?;
        connection.close().await?;
        if !stage.count(1) {
            return Ok(());
        }
    }
}
