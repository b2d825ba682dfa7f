//! A broker whose disk is full asks to be fenced, so that other brokers lead its partitions and their leaders do not
//! wait for it. It keeps its replicas, and asks to serve again as soon as the disk has room.

use ottla_env::Env;
use ottla_metadata::image::MetadataImage;

use super::LifecycleDriver;

const COORDINATED_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];

impl<E: Env> LifecycleDriver<E> {
    /// Whether to ask the controller to fence this broker. It does not if it has the only live in-sync replica of a partition,
    /// because clients can still read that. Nor does it if a coordinator needs its replica: the reserved disk space still takes
    /// those records, and fencing would stop commits.
    pub(super) fn wants_fence_for_full_disk(&self) -> bool {
        if !self.data_dirs.iter().any(|dir| dir.takes_no_records()) {
            return false;
        }
        let image = self.metadata.image();
        let own = self.node.node_id;
        let is_other_live =
            |id: i32| id != own && image.brokers.get(id).is_some_and(|one| !one.fenced);
        let has_other_live = |isr: &[i32]| isr.iter().any(|id| is_other_live(*id));
        let mut led_here = image.topics.in_sync_of(own);
        image.brokers.iter().any(|broker| is_other_live(broker.id))
            && led_here.all(|id| {
                let partition = image.topics.partition(id.topic_id, id.partition);
                partition.is_none_or(|partition| has_other_live(&partition.isr))
            })
            && !self.is_needed_by_coordinator(&image, &is_other_live)
    }

    fn is_needed_by_coordinator(
        &self,
        image: &MetadataImage,
        is_other_live: &dyn Fn(i32) -> bool,
    ) -> bool {
        let topics = COORDINATED_TOPICS.into_iter().filter_map(|name| image.topics.get(name));
        let mut partitions = topics.flat_map(|topic| {
            topic.partitions.iter().map(|(index, state)| (topic.id, *index, state))
        });
        partitions.any(|(topic_id, index, state)| {
            let Some(log) = self.data_dirs.partition(topic_id, index) else { return false };
            let least = usize::try_from(log.config().min_insync_replicas)
                .unwrap_or(1)
                .min(state.replicas.len());
            state.isr.iter().filter(|id| is_other_live(**id)).count() < least
        })
    }
}
