//! ListGroups: the groups of a shard, filtered by state and type. The filters ignore case.

use ottla_protocol::Str;
use ottla_protocol::messages::list_groups_response::ListedGroup;

use crate::group::classic::GroupState;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::soft::LiveGroups;

/// Types of groups.
const STREAMS: &str = "streams";
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
const SHARE: &str = "share";

pub(crate) fn list(
    groups: &LiveGroups,
    hard: &Hard,
    states: &[Str],
    types: &[Str],
) -> Vec<ListedGroup> {
    let wanted = |filter: &[Str], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let stored = hard.groups().iter().filter(|(id, _)| !groups.live.contains_key(*id));
    let stored = stored.map(|(id, group)| match group {
        StoredGroup::Streams(known) => (id, known.state(), Str::from(STREAMS), STREAMS),
        StoredGroup::Classic(known) => {
            let state =
                if known.members.is_empty() { GroupState::Empty } else { GroupState::Stable };
            (id, state.name(), known.protocol_type.clone().unwrap_or_default(), CLASSIC)
        }
        StoredGroup::Consumer(known) => (id, known.state().name(), Str::from(CONSUMER), CONSUMER),
        StoredGroup::Share(known) => (id, known.state_name(), Str::from(SHARE), SHARE),
    });
    let live = groups.live.iter().map(|(id, group)| {
        (id, group.state().name(), group.protocol_type.clone().unwrap_or_default(), CLASSIC)
    });
    stored
        .chain(live)
        .filter(|(_, state, _, kind)| wanted(states, state) && wanted(types, kind))
        .map(|(id, state, protocol_type, kind)| ListedGroup {
            group_id: id.clone(),
            protocol_type,
            group_state: Str::from(state),
            group_type: Str::from(kind),
            ..Default::default()
        })
        .collect()
}
