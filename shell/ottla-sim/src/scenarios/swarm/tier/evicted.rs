//! Checks of tiered storage after the last fault: local retention deletes local records, unneeded objects are deleted, and the
//! searches by timestamp were right.
//!
//! `STEADY` is the main topic of the simulated cluster. It exists for the whole run, and no client deletes its records.

use std::path::Path;
use std::time::Duration;

use ottla_client::{Consumer, ConsumerOptions, OffsetSpec, TopicPartition};
use ottla_env::sim::{Random, SimEnv};

use super::super::closing::CHECK_INTERVAL;
use super::super::work::caller::RawClient;
use super::super::work::{SHORT, STEADY};
use super::super::{SwarmRun, files, replicas};
use super::objects::ServedLog;
use super::tier_reader::{EARLIEST, EARLIEST_LOCAL, LATEST, list_offset};

const WARM_UP_MAX: Duration = Duration::from_secs(6);

impl SwarmRun<'_> {
    /// Waits until there are records in the tier, so that the faults can hit them. Runs without frequent flushes do not wait, so
    /// their faults begin before the first upload.
    pub(in super::super) async fn warm_up_tier(&self) {
        if self.setup.choice.tier.is_none_or(|tier| tier.scrub_interval.is_none()) {
            return;
        }
        let began = self.sim.now();
        let mut caller = self.caller();
        while self.sim.now().since(began) < WARM_UP_MAX && evicts(&mut caller).await.is_err() {
            self.sim.sleep(2 * CHECK_INTERVAL).await;
        }
    }

    /// Waits until each leader of `STEADY` has some records only in the tier, so that the final read has to use the tier.
    pub(in super::super) async fn until_evicted(&self) -> Result<(), String> {
        if self.store.is_none() {
            return Ok(());
        }
        let mut caller = self.caller();
        self.until_tier_is(async || evicts(&mut caller).await).await
    }

    /// Runs the final checks of the tier. Returns the served logs, which the bucket and the local files together must hold.
    pub(in super::super) async fn close_tier(&self) -> Result<Vec<ServedLog>, String> {
        let Some(work) = self.setup.choice.tier else { return Ok(Vec::new()) };
        let served = self.served_logs().await?;
        self.judge_searches().await?;
        self.until_swept().await?;
        self.until_tier_is(async || {
            self.check_objects_deleted(&served)?;
            if work.evicts_all {
                self.check_local_records_deleted()?;
            }
            let status = self.admin().cluster_status().await.map_err(|error| error.to_string())?;
            match status.problems().into_iter().find(|one| one.problem.contains("tier")) {
                Some(problem) => Err(format!("{problem:?}")),
                None => Ok(()),
            }
        })
        .await?;
        Ok(served)
    }

    async fn until_tier_is(
        &self,
        mut in_order: impl AsyncFnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let count = || self.store.as_ref().map_or(0, |faulty| faulty.store.objects().len());
        let mut began = self.sim.now();
        let mut most = count();
        while let Err(text) = in_order().await {
            // Restart the time limit while uploads make progress: a leader with hundreds of tiny segments needs a long time for
            // them.
            if count() > most {
                (began, most) = (self.sim.now(), count());
            }
            if self.left(began).is_zero() {
                return Err(format!("liveness: tier: {text}"));
            }
            self.sim.sleep(2 * CHECK_INTERVAL).await;
        }
        Ok(())
    }

    fn caller(&self) -> RawClient<SimEnv> {
        RawClient::new(&self.clients[0], &self.setup, &mut Random::new(0))
    }

    async fn served_logs(&self) -> Result<Vec<ServedLog>, String> {
        let env = &self.clients[0];
        let mut caller = self.caller();
        let mut served = Vec::new();
        let reported = self.metadata_of_all(env).await?.swap_remove(0);
        for ((topic, index), (id, _, leader, _, _, replicas)) in reported {
            if topic.starts_with("__") {
                continue;
            }
            self.setup.tier.lock().ids.insert(topic.to_string(), id);
            let partition = TopicPartition::new(topic, index);
            let [mut start, local, end] = bounds(&mut caller, leader, &partition).await?;
            if &*partition.topic == SHORT {
                start = start.max(end - self.setup.kept_records());
            }
            let address = self.cluster.addresses()[leader as usize - 1];
            let read = replicas::read(env, address, &partition, start, end).await;
            let (_, batches) = read.map_err(|text| format!("tier: {partition}: {text}"))?;
            self.setup.tier.lock().counts.evicted += (local - start).max(0);
            served.push(ServedLog { partition, id, replicas, batches, kept: start..end });
        }
        Ok(served)
    }

    /// Waits until the objects of deleted topics are gone.
    ///
    /// `docs/reference/tiered-storage.md` has one exception: objects stay if the topic's deletion marker has not reached the
    /// bucket, and every broker has restarted from a later metadata snapshot. Only runs with an operator have snapshots, so they
    /// also call this before their last restart.
    pub(in super::super) async fn until_swept(&self) -> Result<(), String> {
        let Some(faulty) = &self.store else { return Ok(()) };
        let mut deleted = self.setup.tier.lock().deleted.clone();
        let names: Vec<String> = faulty.store.objects().into_keys().collect();
        deleted.retain(|(id, at)| {
            self.setup.choice.operator.is_none()
                || self.cluster.has_broker_since(*at)
                || names.iter().any(|name| name.ends_with(&format!("/deleted/{id}")))
        });
        self.until_tier_is(async || {
            deleted.iter().try_for_each(|(id, _)| match self.objects_of(*id).first() {
                Some((_, object, _)) => {
                    Err(format!("the topic {id} is deleted, but {object:?} stays"))
                }
                None => Ok(()),
            })
        })
        .await
    }

    /// The bucket must keep no object below the log start offset.
    fn check_objects_deleted(&self, served: &[ServedLog]) -> Result<(), String> {
        // Skip runs in which records were lost, because the bucket may then keep the only copy of records that the log no longer
        // serves.
        let is_exact = |log: &&ServedLog| &*log.partition.topic != SHORT && self.losses.is_none();
        for ServedLog { partition, id, kept, .. } in served.iter().filter(is_exact) {
            for (index, object, _) in self.objects_of(*id) {
                if index == partition.partition && object.offsets.end <= kept.start {
                    return Err(format!(
                        "{partition} begins at {}, but {object:?} stays",
                        kept.start
                    ));
                }
            }
        }
        Ok(())
    }

    /// No replica may keep records of `STEADY` that are older than its local retention.
    fn check_local_records_deleted(&self) -> Result<(), String> {
        for (id, node) in (1..).zip(0..self.setup.choice.nodes) {
            for directory in self.cluster.directories(node) {
                for (name, found) in files::read(&self.cluster.disk(node), Path::new(directory))? {
                    if name.starts_with(STEADY)
                        && let Some(batch) = found.batches.first()
                    {
                        return Err(format!("n{id} keeps {name} from {} on", batch.base_offset));
                    }
                }
            }
        }
        Ok(())
    }

    async fn judge_searches(&self) -> Result<(), String> {
        let searches = std::mem::take(&mut self.setup.tier.lock().searches);
        for index in 0..self.setup.choice.partitions {
            let own: Vec<_> = searches.iter().filter(|one| one.partition == index).collect();
            let Some(end) = own.iter().map(|one| one.end.max(one.found + 1)).max() else {
                continue;
            };
            let times = self.times_below(TopicPartition::new(STEADY, index), end).await?;
            for search in own {
                let right = times.iter().find(|(_, time_ms)| *time_ms >= search.time_ms);
                let right = right.map_or(-1, |(offset, _)| *offset);
                if search.found != right && (search.found >= 0 || right < search.end) {
                    return Err(format!("tier: the answer to {search:?} is {right}"));
                }
            }
        }
        Ok(())
    }

    /// The offsets and times of a partition's records, at least of those below `end`.
    async fn times_below(
        &self,
        partition: TopicPartition,
        end: i64,
    ) -> Result<Vec<(i64, i64)>, String> {
        let options = ConsumerOptions { reset: Some(OffsetSpec::Earliest), ..Default::default() };
        let mut consumer = Consumer::new(self.admin().client().clone(), options);
        consumer.assign([partition.clone()]);
        let began = self.sim.now();
        let mut times = Vec::new();
        while consumer.position(&partition).is_none_or(|next| next < end) {
            if self.left(began).is_zero() {
                return Err(format!("liveness: {partition} cannot be read to {end}"));
            }
            let read = consumer
                .poll(CHECK_INTERVAL)
                .await
                .map_err(|error| format!("{partition}: {error}"))?;
            times.extend(read.iter().map(|record| (record.offset, record.timestamp)));
        }
        let _ = consumer.close().await;
        Ok(times)
    }
}

/// Fails unless each leader of `STEADY` has some records only in the tier.
async fn evicts(caller: &mut RawClient<SimEnv>) -> Result<(), String> {
    let (_, leaders) = caller.topic(STEADY).await.ok_or("no node names the leaders")?;
    for (index, leader) in (0..).zip(leaders) {
        let partition = TopicPartition::new(STEADY, index);
        let [start, local, _] = bounds(caller, leader, &partition).await?;
        if local <= start {
            return Err(format!("n{leader} evicts nothing of {partition} from {start} on"));
        }
    }
    Ok(())
}

/// The log start offset, the local log start offset and the end offset of a log.
async fn bounds(
    caller: &mut RawClient<SimEnv>,
    leader: i32,
    partition: &TopicPartition,
) -> Result<[i64; 3], String> {
    let mut found = [EARLIEST, EARLIEST_LOCAL, LATEST];
    for one in &mut found {
        let listed = list_offset(caller, leader, partition, *one).await;
        *one = listed.ok_or_else(|| format!("n{leader} lists no offset {one} of {partition}"))?;
    }
    Ok(found)
}
