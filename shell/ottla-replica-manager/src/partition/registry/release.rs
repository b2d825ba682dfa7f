//! Closes the replicas that a metadata snapshot no longer assigns to this node. A snapshot hides the records that removed them.
//! Their logs are not touched here.

use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ErrorCode;

use super::{Assigned, HostedTopic, PartitionRegistry};

impl<E: Env> PartitionRegistry<E> {
    /// Forgets every partition that has no replica on this node in `image`.
    pub(crate) fn release_unassigned(&self, image: &MetadataImage) -> Vec<Assigned<E>> {
        let _changing = self.changing.lock();
        let mut gone = Vec::new();
        for topic in self.topics() {
            let is_assigned = |index| {
                let state = image.topics.partition(topic.id, index);
                state.is_some_and(|state| state.replicas.contains(&self.node_wide.node_id()))
            };
            if topic.partitions().all(|partition| is_assigned(partition.index())) {
                continue;
            }
            let mut kept = topic.partitions.clone();
            for place in &mut kept {
                if let Some(partition) = place.take_if(|one| !is_assigned(one.index())) {
                    partition.close(ErrorCode::NotLeaderOrFollower);
                    gone.push(Assigned::Gone(partition));
                }
            }
            let name = topic.name.clone();
            let validation = topic.validation.clone();
            self.publish(HostedTopic::new(name, topic.id, kept, validation));
        }
        gone
    }
}
