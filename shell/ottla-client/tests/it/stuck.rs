//! Tests that stuck work is visible in surveys and in the health of a cluster with three nodes, also after restarts.

use std::time::Duration;

use ottla_client::admin::{ConfigChange, GroupOverview, NewTopic, Resource};
use ottla_client::{
    Admin, ClientOptions, Producer, ProducerOptions, ProducerRecord, ShareAcquireMode,
    ShareConsumer, ShareConsumerOptions, TopicPartition,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::Str;

use crate::world::World;

const GROUP: Str = Str::from_static("g");
const MINUTE: Duration = Duration::from_secs(60);

async fn write(world: &World, partition: i32, records: usize) {
    let options = ClientOptions { client_id: "writer".to_owned(), ..ClientOptions::default() };
    let producer = Producer::new(world.client_with(options), ProducerOptions::default()).unwrap();
    for _ in 0..records {
        let record = ProducerRecord { partition: Some(partition), ..ProducerRecord::new("t", "x") };
        producer.send(record).await.unwrap().await.unwrap();
    }
    producer.close().await;
}

async fn surveyed(admin: &Admin<SimEnv>) -> GroupOverview {
    admin.survey_listed(admin.list_groups().await.unwrap()).await.unwrap().groups.remove(0)
}

async fn restart_all(world: &World) {
    for id in 1..=3 {
        world.kill(id);
        world.restart(id).await;
        world.env.sleep(MINUTE / 4).await;
    }
}

fn worker(world: &World) -> ShareConsumer<SimEnv> {
    let mut options = ShareConsumerOptions::new(GROUP);
    options.acquire_mode = ShareAcquireMode::RecordLimit;
    let mut consumer = ShareConsumer::new(world.client(), options);
    consumer.subscribe(["t"]);
    consumer
}

async fn finish(worker: &mut ShareConsumer<SimEnv>, jobs: usize) {
    for _ in 0..jobs {
        let job = worker.poll_up_to(1, MINUTE).await.unwrap().remove(0);
        worker.accept(job);
        worker.commit().await.into_iter().for_each(|outcome| outcome.result.unwrap());
    }
}

/// The places of the problems that contain `words`.
async fn named(admin: &Admin<SimEnv>, words: &str) -> Vec<String> {
    let mut problems = admin.cluster_status().await.unwrap().problems();
    problems.retain(|one| one.problem.contains(words));
    let places = problems.into_iter().flat_map(|one| one.places);
    places.map(|place| place[2..].split(" (").next().unwrap().to_owned()).collect()
}

/// The queues that `health` notes because their waiting jobs stand still. They must never make it fail.
async fn stalled(admin: &Admin<SimEnv>) -> Vec<String> {
    assert_eq!(named(admin, "stand still").await, [""; 0]);
    let notes = admin.cluster_status().await.unwrap().notes();
    let places = notes.iter().filter(|note| note.contains("waiting jobs")).flat_map(|note| {
        let (_, places) = note.split_once(" (").unwrap();
        places.split(", ")
    });
    places.map(|place| place[2..].split(" (").next().unwrap().to_owned()).collect()
}

/// With one replica, the coordinator has no replica of two of the partitions. With three it follows them.
#[test]
fn removed_records_stay_counted_after_the_group_has_passed_them() {
    for replicas in [1, 3] {
        World::run(1, 3, async |world| {
            let admin = Admin::new(world.client());
            let topic = NewTopic {
                partitions: Some(3),
                replication_factor: Some(replicas),
                ..NewTopic::new("t")
            };
            admin.create_topic(&topic, false).await.unwrap();
            let partitions = [0, 1, 2].map(|index| TopicPartition::new("t", index));
            let commit = async |offset: i64| {
                world.env.sleep(Duration::from_secs(2)).await;
                admin
                    .set_group_offsets(&GROUP, &partitions.clone().map(|one| (one, offset)).into())
                    .await
                    .unwrap();
            };
            let delete = async |offset: i64| {
                for partition in &partitions {
                    admin.delete_records(partition, offset).await.unwrap();
                }
            };
            for index in 0..3 {
                write(world, index, 10).await;
            }
            commit(0).await;
            commit(2).await;
            delete(2).await;
            assert_eq!(surveyed(&admin).await.removed_unread(), Some(0));
            delete(7).await;
            assert_eq!(surveyed(&admin).await.removed_unread(), Some(15));
            commit(8).await;
            commit(10).await;
            restart_all(world).await;
            let described = admin.describe_group(&GROUP).await.unwrap();
            let described = admin.survey_described(&[described]).await.unwrap().groups.remove(0);
            for group in [surveyed(&admin).await, described] {
                assert_eq!((group.lag(), group.removed_unread()), (Some(0), Some(15)));
            }
        });
    }
}

#[test]
fn a_queue_without_workers_has_its_backlog_its_oldest_job_and_its_removed_jobs() {
    World::run(2, 3, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        let partition = TopicPartition::new("t", 0);
        let figures = async || {
            let group = surveyed(&admin).await;
            (group.lag(), group.lag_ms().map(|ms| ms / 600_000), group.removed_unread())
        };
        let work = async |jobs| {
            let mut worker = worker(world);
            finish(&mut worker, jobs).await;
            worker.close().await;
        };
        // Records that are gone before the group exists were never its jobs.
        write(world, 0, 4).await;
        admin.delete_records(&partition, 3).await.unwrap();
        admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
        world.env.sleep(10 * MINUTE).await;
        write(world, 0, 9).await;
        assert_eq!(figures().await, (Some(10), Some(1), Some(0)));
        work(1).await;
        assert_eq!(figures().await, (Some(9), Some(0), Some(0)));
        admin.delete_records(&partition, 8).await.unwrap();
        assert_eq!(figures().await, (Some(5), Some(0), Some(4)));
        work(2).await;
        restart_all(world).await;
        work(1).await;
        assert_eq!(figures().await, (Some(2), Some(0), Some(4)));
    });
}

#[test]
fn health_names_a_queue_whose_worker_hangs_until_it_goes_on() {
    World::run(3, 3, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
        write(world, 0, 5).await;
        let after = async |time| {
            world.env.sleep(time).await;
            stalled(&admin).await
        };
        assert_eq!(after(2 * MINUTE).await, [""; 0]);
        let mut worker = worker(world);
        finish(&mut worker, 1).await;
        assert_eq!(after(MINUTE / 2).await, [""; 0]);
        assert_eq!(after(MINUTE).await, ["t-0 of g"]);
        restart_all(world).await;
        assert_eq!(after(2 * MINUTE).await, ["t-0 of g"]);
        finish(&mut worker, 1).await;
        assert_eq!(after(MINUTE / 4).await, [""; 0]);
    });
}

#[test]
fn health_names_a_queue_whose_worker_is_restarted_during_each_job() {
    World::run(7, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
        write(world, 0, 5).await;
        let mut found = Vec::new();
        for _ in 0..4 {
            let mut worker = worker(world);
            assert_eq!(worker.poll_up_to(1, MINUTE).await.unwrap().len(), 1);
            world.env.sleep(Duration::from_secs(20)).await;
            found = stalled(&admin).await;
            worker.close().await;
            world.env.sleep(Duration::from_secs(5)).await;
        }
        assert_eq!(found, ["t-0 of g"]);
    });
}

#[test]
fn a_held_job_counts_as_waiting_only_while_its_worker_says_that_it_has_failed() {
    World::run(12, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
        write(world, 0, 1).await;
        let mut worker = worker(world);
        let mut held = worker.poll_up_to(1, MINUTE).await.unwrap().remove(0);
        for has_failed in [false, true, false] {
            for _ in 0..9 {
                match has_failed {
                    true => worker.renew_with_reason(&mut held, "503"),
                    false => worker.renew(&mut held),
                }
                assert_eq!(worker.poll_up_to(1, Duration::from_secs(10)).await.unwrap().len(), 0);
            }
            assert_eq!(stalled(&admin).await.len(), usize::from(has_failed));
        }
    });
}

#[test]
fn jobs_that_wait_for_their_key_stand_still_too() {
    World::run(11, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        let by_key = [ConfigChange::Set("ottla.share.order.by.key".into(), "true".into())];
        admin.alter_configs(&Resource::Group(GROUP), &by_key, false).await.unwrap();
        admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
        let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
        for _ in 0..5 {
            let record = ProducerRecord { key: Some("k".into()), ..ProducerRecord::new("t", "x") };
            producer.send(record).await.unwrap().await.unwrap();
        }
        let mut worker = worker(world);
        let mut held = worker.poll_up_to(5, MINUTE).await.unwrap().remove(0);
        for _ in 0..9 {
            worker.renew(&mut held);
            assert_eq!(worker.poll_up_to(5, Duration::from_secs(10)).await.unwrap().len(), 0);
        }
        assert_eq!(stalled(&admin).await, ["t-0 of g"]);
    });
}

#[test]
fn the_time_without_a_worker_is_no_stall() {
    for jobs_before in [1, 5] {
        World::run(10, 1, async |world| {
            world.create_topic("t", 1).await;
            let admin = Admin::new(world.client());
            admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
            write(world, 0, jobs_before).await;
            let mut first = worker(world);
            finish(&mut first, 1).await;
            world.env.sleep(Duration::from_secs(6)).await;
            first.close().await;
            world.env.sleep(Duration::from_secs(42)).await;
            write(world, 0, 3).await;
            let mut second = worker(world);
            assert_eq!(second.poll_up_to(1, MINUTE).await.unwrap().len(), 1);
            world.env.sleep(Duration::from_secs(25)).await;
            assert_eq!(stalled(&admin).await, [""; 0]);
            world.env.sleep(MINUTE).await;
            assert_eq!(stalled(&admin).await, ["t-0 of g"]);
        });
    }
}

#[test]
fn a_worker_of_another_topic_is_no_worker_of_a_queue() {
    World::run(8, 1, async |world| {
        let admin = Admin::new(world.client());
        for topic in ["t", "u"] {
            world.create_topic(topic, 1).await;
            admin.start_share_group(&GROUP, &topic.into(), 1).await.unwrap();
        }
        let mut other = worker(world);
        other.subscribe(["u"]);
        assert_eq!(other.poll_up_to(1, MINUTE / 4).await.unwrap().len(), 0);
        write(world, 0, 5).await;
        let mut worker = worker(world);
        finish(&mut worker, 1).await;
        worker.close().await;
        world.env.sleep(2 * MINUTE).await;
        assert_eq!(stalled(&admin).await, [""; 0]);
    });
}

/// kafkajs commits -2 or -1 when its offset is out of range.
#[test]
fn a_negative_commit_keeps_the_count_of_removed_records() {
    World::run(9, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        let partition = TopicPartition::new("t", 0);
        write(world, 0, 10).await;
        admin.set_group_offsets(&GROUP, &[(partition.clone(), 2)].into()).await.unwrap();
        admin.delete_records(&partition, 7).await.unwrap();
        for offset in [-2, -1, 10] {
            admin.set_group_offsets(&GROUP, &[(partition.clone(), offset)].into()).await.unwrap();
            let described = admin.describe_group(&GROUP).await.unwrap();
            let described = admin.survey_described(&[described]).await.unwrap().groups.remove(0);
            for group in [surveyed(&admin).await, described] {
                assert_eq!(group.removed_unread(), Some(5), "after a commit of {offset}");
            }
        }
    });
}

#[test]
fn a_worker_with_long_jobs_on_several_leaders_is_no_problem() {
    World::run(5, 3, async |world| {
        world.create_topic("t", 3).await;
        let admin = Admin::new(world.client());
        admin.start_share_group(&GROUP, &"t".into(), 3).await.unwrap();
        for partition in 0..3 {
            write(world, partition, 10).await;
        }
        let mut worker = worker(world);
        for _ in 0..8 {
            finish(&mut worker, 1).await;
            for _ in 0..5 {
                world.env.sleep(Duration::from_secs(5)).await;
                assert_eq!(stalled(&admin).await, [""; 0]);
            }
        }
    });
}

#[test]
fn jobs_in_a_partition_that_was_added_without_a_worker_are_backlog() {
    World::run(6, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        admin.start_share_group(&GROUP, &"t".into(), 1).await.unwrap();
        admin.create_partitions(&"t".into(), 2, false).await.unwrap();
        write(world, 1, 5).await;
        assert_eq!(surveyed(&admin).await.lag(), Some(5));
    });
}

#[test]
fn health_names_a_client_with_a_producer_for_each_record_until_it_stops() {
    World::run_with(4, 1, &[("ottla.memory.budget", "200000")], async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        write(world, 0, 200).await;
        assert_eq!(named(&admin, "new producers").await, [""; 0]);
        for _ in 0..520 {
            write(world, 0, 1).await;
        }
        let client = format!("client writer of user ANONYMOUS on {}", world.env.ip());
        assert_eq!(named(&admin, "new producers").await, [client]);
        world.env.sleep(4 * MINUTE).await;
        assert_eq!(named(&admin, "new producers").await, [""; 0]);
    });
}
