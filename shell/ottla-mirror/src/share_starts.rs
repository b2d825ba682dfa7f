//! Finds the first unfinished record of a share group. The start offset that a cluster reports lags behind the last
//! acknowledgement, so copying it would deliver finished records again.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::copying::queues::QueueStates;
use ottla_client::copying::walk::{RecordWalk, offsets};
use ottla_client::{Admin, Client, Error, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;

/// The progress of a share group in the source.
#[derive(Default)]
pub(crate) struct ShareStarts {
    pub(crate) starts: BTreeMap<TopicPartition, i64>,
    /// The number of finished offsets after the start offsets.
    pub(crate) finished: u64,
    /// The ranges of those finished offsets, if the mirror may read `__share_group_state`.
    pub(crate) ranges: BTreeMap<TopicPartition, Vec<Range<i64>>>,
}

impl ShareStarts {
    pub(crate) async fn find<E: Env>(
        source: &Client<E>,
        group: &Str,
        partitions: &[TopicPartition],
    ) -> Result<ShareStarts> {
        // Read the end offsets before the lag, so that new records do not count as finished.
        let ends =
            offsets(source, partitions, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        let states = Admin::new(source.clone()).share_group_offsets(group).await?;
        let mut found = ShareStarts::default();
        let mut doubtful = Vec::new();
        let cluster = source.cluster();
        for (at, end) in ends {
            let Some((start, lag)) = states.get(&at).and_then(|one| Some((one.start?, one.lag)))
            else {
                continue;
            };
            let finished = lag.map_or(0, |lag| end - start - lag);
            match cluster.topic(&at.topic).map(|topic| topic.id) {
                Some(id) if finished > 0 && lag != Some(0) => {
                    doubtful.push((at, id, start, finished))
                }
                _ => drop(found.starts.insert(at, start + finished.max(0))),
            }
        }
        let keys = Vec::from_iter(doubtful.iter().map(|(at, id, ..)| (*id, at.partition)));
        let states = match read_states(source, group, &keys).await {
            // Few users may read `__share_group_state`, so go on without it. The caller warns of the records that will be delivered
            // again.
            Err(error) if !error.is_retriable() => QueueStates::default(),
            read => read?,
        };
        for (at, id, start, finished) in doubtful {
            let own = states.0.get(&(group.clone(), id, at.partition));
            let first_open = own.map_or(start, |own| own.first_unfinished(start));
            found.ranges.extend(own.map(|own| (at.clone(), own.finished_from(first_open))));
            found.finished += (finished - (first_open - start)).max(0).unsigned_abs();
            found.starts.insert(at, first_open);
        }
        Ok(found)
    }
}

/// Reads the partitions of `__share_group_state` that have these keys.
async fn read_states<E: Env>(
    source: &Client<E>,
    group: &Str,
    keys: &[(Uuid, i32)],
) -> Result<QueueStates> {
    let name = Str::from(STATES);
    let mut states = QueueStates::default();
    if keys.is_empty() {
        return Ok(states);
    }
    let cluster = source.topics(std::slice::from_ref(&name), false).await?;
    let count = cluster.topic(&name).map_or(1, |topic| topic.partitions.len().max(1));
    let shard = |(id, partition): &(Uuid, i32)| {
        // Java's hash of a string.
        let units = Vec::from_iter(format!("{group}:{id}:{partition}").encode_utf16());
        let hash = units
            .iter()
            .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add((*unit).into()));
        TopicPartition::new(&name, hash.checked_abs().unwrap_or(0) % count as i32)
    };
    let shards = Vec::from_iter(keys.iter().map(shard).collect_set());
    for (shard, end) in
        offsets(source, &shards, OffsetSpec::Latest, Isolation::ReadCommitted).await?
    {
        let mut walk = RecordWalk::new(source, &shard, 0..end);
        while let Some(record) = walk.next().await? {
            let applied = states.apply(record, |of, _| of == group);
            applied.map_err(|error| Error::Invalid(format!("cannot read {shard}: {error}")))?;
        }
    }
    Ok(states)
}

const STATES: &str = "__share_group_state";
