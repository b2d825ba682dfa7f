//! The state of a streams group that is not replicated.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_request::TaskOffset;
use ottla_trees::{CollectTree, SharedMap};

use super::layout::{self, TaskLayout};
use super::task::{TASKS_MAX, TaskKey};
use super::topology::AppTopology;
use crate::group::consumer::GroupRefusal;

/// The in-memory state of one streams group. Clones share their memory, so a copy is cheap.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamsMemory {
    /// The last layout (the numbers of tasks and of internal topics' partitions), with the metadata offset at which it was checked
    /// against the topics. It stays valid until they change, because a group never changes its topology.
    layout: Option<(i64, Arc<TaskLayout>)>,
    pub(super) offsets: SharedMap<Str, ReportedOffsets>,
    /// Version of the members' endpoints. A member that sends a different value gets the endpoints of all members.
    pub(super) endpoint_epoch: i32,
    /// A member with an endpoint has left since `endpoint_epoch` last changed.
    pub(super) has_lost_endpoint: bool,
    /// The member that has asked the whole application to stop.
    pub(super) shutdown_by: Option<Str>,
}

/// The changelog offsets of the state on a member's disk, and the end offsets of the changelogs.
#[derive(Debug, Clone, Default)]
pub(super) struct ReportedOffsets {
    pub(super) local: Arc<BTreeMap<TaskKey, i64>>,
    pub(super) ends: Arc<BTreeMap<TaskKey, i64>>,
}

impl StreamsMemory {
    /// The layout for the topics in `image`. It is computed again only if one of them has changed.
    pub(super) fn layout(
        &mut self,
        topology: &AppTopology,
        image: &MetadataImage,
    ) -> Result<Arc<TaskLayout>, GroupRefusal> {
        let known = self.layout.take().filter(|(offset, known)| {
            *offset == image.next_offset || known.hash == layout::hash(topology, image)
        });
        let layout = match known {
            Some((_, known)) => known,
            None => Arc::new(TaskLayout::of(topology, image)?),
        };
        self.layout = Some((image.next_offset, Arc::clone(&layout)));
        Ok(layout)
    }

    /// Keeps the offsets of a heartbeat. A missing list has not changed.
    pub(super) fn note_offsets(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let read = |offsets: &Vec<TaskOffset>| {
            let offsets = offsets.iter().take(TASKS_MAX);
            Arc::new(
                offsets.map(|o| ((o.subtopology_id.detach(), o.partition), o.offset)).collect_map(),
            )
        };
        let known = self.offsets.get(&request.member_id).cloned().unwrap_or_default();
        let offsets = ReportedOffsets {
            local: request.task_offsets.as_ref().map_or(known.local, read),
            ends: request.task_end_offsets.as_ref().map_or(known.ends, read),
        };
        self.offsets.insert(request.member_id.detach(), offsets);
    }

    pub(super) fn note_shutdown(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| request.member_id.detach());
        }
    }
}
